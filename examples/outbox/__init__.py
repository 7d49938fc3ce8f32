"""
Two services with a database each, and RabbitMQ or Redis between them: every paid order is shipped exactly once.
"""
