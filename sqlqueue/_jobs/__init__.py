"""
Values that need no database: jobs, options, arguments, contexts, outcomes and the registry.
"""
