"""
The simulation of rate limits, circuit breakers and replacing pushes. See README.md in `tests/simulation`.
"""
