"""
Jobs with steps on the simulation's workers. They have their own plans and checks, as one job takes many leases and ends in none of them.
"""
