"""
Whether two engines lead to the same database, judged without connecting.
"""

from __future__ import annotations

from pathlib import Path

import sqlalchemy as sa

__all__ = ["is_same_database"]

LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")
DEFAULT_PORTS = (5432, 3306)


def is_same_database(source: sa.URL | sa.Engine | None, engine: sa.Engine) -> bool:
    if source is None:
        return False
    if isinstance(source, sa.Engine) and source.pool is engine.pool:
        return True
    address = _address(engine.url)
    return address is not None and address == _address(source.url if isinstance(source, sa.Engine) else source)


def _address(url: sa.URL) -> object:
    """
    Where a database is, whatever the driver and user. None for one in memory, which no other engine sees.
    """
    if url.get_backend_name() == "sqlite":
        return None if not url.database or url.database == ":memory:" else Path(url.database).resolve()
    host = None if url.host in LOCAL_HOSTS else url.host
    port = None if url.port in DEFAULT_PORTS else url.port
    return host, port, url.database, [url.query.get(name) for name in ("host", "port", "unix_socket")]
