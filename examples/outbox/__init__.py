"""
Two services with a database each, and RabbitMQ between them: every paid order is shipped exactly once.
"""
