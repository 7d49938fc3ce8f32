"""
Events and traces. Neither can change a job's outcome.
"""
