"""
A class for each database, with its SQL and the arguments of its driver.
"""
