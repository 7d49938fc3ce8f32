"""
Several worker processes under one supervising process: `sqlqueue work --processes` and `--reload`.
"""
