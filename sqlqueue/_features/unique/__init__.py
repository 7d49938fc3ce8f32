"""
Unique keys. Each is a row with the id of its job.

A push takes it in the caller's transaction, and the job's end frees it.
"""
