"""
Values that need no database: jobs, options, contexts, outcomes and the registry.
"""
