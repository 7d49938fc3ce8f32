"""
`limit` and `WithoutOverlapping`: how many jobs of one key may run at once.
"""
