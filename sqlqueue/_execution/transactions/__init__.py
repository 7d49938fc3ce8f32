"""
The sessions and transactions of transactional handlers.
"""
