"""
Jobs as an application defines and pushes them: their options, chains and batches, and the registry.
"""
