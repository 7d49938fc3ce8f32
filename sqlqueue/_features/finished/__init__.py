"""
What is kept of jobs that have run: finished jobs, their results, and the errors of failed attempts.
"""
