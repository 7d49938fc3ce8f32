"""
Each test process starts a broker when it first needs it. Tests share it, and use topics of their own.
"""

import pytest

from tests.support.brokers import SQS, Kafka, RabbitMQ, Redis
from tests.support.servers import needed


def running(kind):
    @pytest.fixture(scope="session", name=kind.name)
    def fixture(tmp_path_factory):
        with kind(needed(kind.find(), kind.name, "sqlite"), tmp_path_factory.mktemp(kind.name)) as broker:
            yield broker

    return fixture


rabbitmq, redis, kafka, sqs = map(running, (RabbitMQ, Redis, Kafka, SQS))
