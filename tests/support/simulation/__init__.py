"""
Real workers on a real database, driven from one thread in virtual time. See README.md in `tests/simulation`.
"""
