"""
Create or upgrade the tables: directly, or with a revision for an Alembic project.
"""

from __future__ import annotations

from sqlqueue import _autogenerate
from sqlqueue._database import OFFLINE_URLS as OFFLINE_URLS
from sqlqueue._deprecated import Operations, create_tables, render_ddl, render_operations, tables_exist

from ._direct import migrate, render_sql, repair
from ._errors import AlreadyInstalled, InstallError
from ._revisions import Revision, write_revision

__all__ = ["InstallError", "Revision", "exclude_from_autogenerate", "migrate", "render_sql", "repair", "write_revision"]
# These names are deprecated.
__all__ += ["AlreadyInstalled", "Operations", "create_tables", "render_ddl", "render_operations", "tables_exist"]


def exclude_from_autogenerate() -> None:
    """
    Keep `alembic revision --autogenerate` and `alembic check` from dropping or changing the queue's tables.

    With Alembic before 1.18, call it at the top of `env.py`. With later releases it does nothing, because they load
    sqlqueue's plugin.
    """
    if not _autogenerate.has_plugins():
        _autogenerate.setup_without_plugins()
