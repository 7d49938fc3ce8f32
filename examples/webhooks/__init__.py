"""
A service that sends signed webhooks for many customers.
"""
