"""
Schedules: their rules, their rows, and pushing what is due.
"""
