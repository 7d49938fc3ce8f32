"""
Interrupting handlers that run too long.
"""
