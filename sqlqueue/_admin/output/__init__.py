"""
Following the output of jobs: `following.py` has each follower's side, and `reader.py` reads for all of them.
"""
