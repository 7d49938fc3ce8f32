"""
Many workers that are mostly idle, and a trickle of jobs. See "Fleets" in tests/simulation/README.md.
"""
