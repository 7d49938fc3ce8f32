"""
The stored state of chains and batches.
"""
