"""
Celery's side of `take-over` and `hand-back`. Senders and workers do not import it.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

import kombu

from celery import Celery
from sqlqueue._database.dialects.urls import BROKER_SCHEME
from sqlqueue._model.logs import log
from sqlqueue.celery._library import CeleryLibrary
from sqlqueue.celery._routing import is_own_broker
from sqlqueue.celery._transport import is_database
from sqlqueue.errors import NotConfigured, OptionError

from .broker import Broker, as_broker_error
from .rabbitmq import RabbitMQ
from .redis import Redis
from .sqs import SQS

__all__ = ["NO_BROKER_URL", "open_broker"]

NO_BROKER_URL = "the broker's URL must be one that Celery itself takes, such as redis://… or amqp://…"
BY_DRIVER: dict[str, type[Broker]] = {"py-amqp": RabbitMQ, "redis": Redis, "sqs": SQS}


@contextmanager
def open_broker(library: CeleryLibrary, url: str) -> Iterator[Broker]:
    connection = _connection(library.app, url)
    try:
        broker = _connect(library, connection)
        _warn_of_other_broker(library.app, connection)
        yield broker
    finally:
        with suppress(*connection.connection_errors, *connection.channel_errors):
            connection.release()


def _warn_of_other_broker(app: Celery, connection: kombu.Connection) -> None:
    """
    Warn if the URL is not `broker_url`. It is no error: one broker may have several addresses.
    """
    own = app.conf.broker_write_url
    if own and not str(own).startswith(BROKER_SCHEME) and not is_own_broker(app, connection):
        log.warning("this URL is not the application's broker_url: check its host, port, and database or virtual host")


def _connect(library: CeleryLibrary, connection: kombu.Connection) -> Broker:
    try:
        with as_broker_error(connection):
            connection.ensure_connection(max_retries=len(connection.alt), interval_start=0)
            return BY_DRIVER.get(connection.transport.driver_name, Broker)(library, connection)
    except ValueError:  # Redis's transport reads the URL's path only now
        raise OptionError(NO_BROKER_URL) from None


def _connection(app: Celery, url: str) -> kombu.Connection:
    """
    A broker connection with the application's settings. `app.connection` may lead to the database.
    """
    conf = app.conf
    on_sqs = {"fetch_message_attributes": ["SentTimestamp"]} if url.lower().startswith("sqs") else {}
    options = {
        "userid": conf.broker_user,
        "password": conf.broker_password,
        "virtual_host": conf.broker_vhost,
        "port": conf.broker_port,
        "login_method": conf.broker_login_method,
        "connect_timeout": conf.broker_connection_timeout,
        "ssl": conf.broker_use_ssl,
        "transport": conf.broker_transport,
        "transport_options": {**conf.broker_transport_options, "confirm_publish": True, **on_sqs},
    }
    try:
        connection = kombu.Connection(url, **options)
        if connection.transport and not is_database(connection):
            return connection
    except KeyError, ValueError:
        pass  # not chained: the error may quote a part of the password
    except (ImportError, AttributeError) as error:  # Kombu may use None for a missing module
        raise NotConfigured(f"Kombu cannot load its client for this broker, so install that: {error}") from None
    raise OptionError(NO_BROKER_URL)
