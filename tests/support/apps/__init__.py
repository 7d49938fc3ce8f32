"""
Applications that the tests of several folders run, mostly in other processes.
"""
