"""
Logs, events and traces. None of them can change a job's outcome.
"""
