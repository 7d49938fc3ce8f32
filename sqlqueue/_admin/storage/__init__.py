"""
Work on whole tables: pruning, re-encrypting and copying.
"""
