"""
Engines, connections and transactions: the queue's own, and the application's.
"""
