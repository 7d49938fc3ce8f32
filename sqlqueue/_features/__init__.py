"""
One folder for each feature, with its rules and the SQL for its own tables. Features do not import each other.
"""
