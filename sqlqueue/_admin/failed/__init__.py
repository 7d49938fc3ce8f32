"""
Listing, retrying and forgetting failed jobs.
"""
