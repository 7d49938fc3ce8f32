"""
A claimed job and its outcome, as values that pass between the claim, the run and the settlement.
"""
