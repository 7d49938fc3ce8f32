"""
Logs, events and traces. None of them can change what becomes of a job.
"""
