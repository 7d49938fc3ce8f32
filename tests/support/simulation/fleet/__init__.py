"""
Many workers that are mostly idle, and a trickle of jobs. See "Fleets" in the README of the model tests.
"""
