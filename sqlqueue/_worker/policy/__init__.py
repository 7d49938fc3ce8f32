"""
The worker's decisions: each takes the time and what was observed, and returns what to do.

Nothing here reads a clock, draws a random number, starts a thread or sends a statement.
"""
