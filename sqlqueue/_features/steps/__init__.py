"""
The rows behind jobs that wait: their steps, their signals and mailboxes, and the results of their children.
"""
