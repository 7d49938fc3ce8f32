"""
Text from and for people: durations, URLs, names of types, and descriptions of failures.
"""
