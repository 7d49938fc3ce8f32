"""
Finding, counting and describing jobs, whichever table they are in.
"""
