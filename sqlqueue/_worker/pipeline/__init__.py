"""
The way of a job through a worker: `claimer.py`, `intake.py`, `slots.py`, `settler.py`, `outcome_reporter.py`.
"""
