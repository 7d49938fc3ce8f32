"""
The workers that are registered in the database.
"""
