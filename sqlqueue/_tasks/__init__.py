"""
What the adapters for Celery and Dramatiq share. It imports neither library.
"""
