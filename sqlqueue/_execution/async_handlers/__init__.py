"""
The event loop of async handlers, and the bridges between plain and async code.
"""
