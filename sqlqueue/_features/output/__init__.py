"""
The table of the jobs' output: emitted values, restarts and log records.
"""
