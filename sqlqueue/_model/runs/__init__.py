"""
A job while it runs: its lease, each call of its handler, its context and its middleware.
"""
