"""
The state of a claimed job in memory: its lease, each call of its handler, and the host that serves both.
"""
