"""
Whether two engines lead to the same database, judged without connecting.
"""

from enum import IntEnum
from pathlib import Path

import sqlalchemy as sa

from sqlqueue._database.dialects.urls import has_server, url_of

__all__ = ["Likeness", "address_of", "is_same_address", "is_same_database", "likeness"]

LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")
DEFAULT_PORTS = (5432, 3306)


class Likeness(IntEnum):
    """
    How certain it is that two engines reach the same tables.

    At one address, the user and the options of a URL may still select different schemas.
    """

    NOTHING = 0
    ADDRESS = 1
    LOGIN = 2
    CHECKED = 3
    """A row written through one engine was read through the other. Equal URLs may still differ in connect_args."""
    POOL = 4


def likeness(source: sa.URL | sa.Engine | None, engine: sa.Engine) -> Likeness:
    if source is None or not is_same_database(source, engine):
        return Likeness.NOTHING
    if isinstance(source, sa.Engine) and source.pool is engine.pool:
        return Likeness.POOL
    source_url = url_of(source)
    ours = (source_url.username, source_url.query.get("options"))
    theirs = (engine.url.username, engine.url.query.get("options"))
    return Likeness.LOGIN if ours == theirs else Likeness.ADDRESS


def is_same_database(source: sa.URL | sa.Engine | None, engine: sa.Engine) -> bool:
    return (isinstance(source, sa.Engine) and source.pool is engine.pool) or is_same_address(source, engine.url)


def is_same_address(source: sa.URL | sa.Engine | None, url: sa.URL) -> bool:
    if source is None:
        return False
    address = address_of(url)
    return address is not None and address == address_of(source.url if isinstance(source, sa.Engine) else source)


def address_of(url: sa.URL) -> object:
    """
    A URL's server and database name, or its SQLite file. None for one in memory, which no other engine sees.
    """
    if not has_server(url):
        return None if not url.database or url.database == ":memory:" else Path(url.database).resolve()
    host = None if url.host in LOCAL_HOSTS else url.host
    port = None if url.port in DEFAULT_PORTS else url.port
    return host, port, url.database, [url.query.get(name) for name in ("host", "port", "unix_socket")]
