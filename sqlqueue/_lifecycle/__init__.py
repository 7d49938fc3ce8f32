"""
The one way into the jobs table and the one way out.
"""
