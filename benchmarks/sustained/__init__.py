"""
A steady load on PostgreSQL, with a snapshot held in the middle.
"""
