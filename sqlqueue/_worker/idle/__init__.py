"""
How an idle worker learns of new jobs, of controls and of other workers.
"""
