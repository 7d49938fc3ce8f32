"""
The async drivers that the tests of pushing run on, by database.
"""

from __future__ import annotations

ONE_ASYNC_DRIVER = {"sqlite": ["aiosqlite"], "postgresql": ["asyncpg"], "mysql": ["asyncmy"], "mariadb": ["aiomysql"]}
ASYNC_DRIVERS = {
    "sqlite": ["sqlite+aiosqlite"],
    "postgresql": ["postgresql+psycopg", "postgresql+asyncpg"],
    "mysql": ["mysql+aiomysql", "mysql+asyncmy"],
    "mariadb": ["mysql+aiomysql", "mariadb+asyncmy"],  # one of them through SQLAlchemy's own MariaDB dialect
}
