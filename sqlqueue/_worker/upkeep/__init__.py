"""
A worker's periodic work: its heartbeat, operators' requests, repairs and the cleaning of tables.
"""
