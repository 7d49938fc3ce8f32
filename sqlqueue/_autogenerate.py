"""
A plugin for Alembic, so that `alembic revision --autogenerate` and `alembic check` leave the queue's tables to `sqlqueue install`.

Alembic finds this module by its entry point, in every project that has this library installed. It calls `setup` while it is still being
imported itself. So everything is imported where it is used.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from alembic.autogenerate.api import AutogenContext
    from alembic.operations.ops import UpgradeOps

__all__ = ["setup"]


class _Plugin(ModuleType):
    """
    Makes this module a list of one module. Alembic before 1.20.1 expects a list, and its import fails without one.
    """

    def __iter__(self) -> Iterator[ModuleType]:
        yield self


sys.modules[__name__].__class__ = _Plugin


def setup(plugin: Any) -> None:
    """
    Let Alembic call `leave_tables` after it has compared all tables.
    """
    from alembic.util import DispatchPriority

    plugin.add_autogenerate_comparator(leave_tables, "autogenerate", priority=DispatchPriority.LAST)


def leave_tables(context: AutogenContext, upgrade: UpgradeOps) -> Any:
    """
    Remove the changes that Alembic has found in the queue's tables. Tables that it has created itself are left to it.
    """
    from alembic.util import PriorityDispatchResult

    from ._database.schema import build_tables
    from .migrations import _citus, find_version

    assert context.connection is not None
    names = [*(table.name for table in build_tables(None, prefix="").all), _citus.NAME]
    left = set()
    for op in list(upgrade.ops):
        table = getattr(op, "table_name", "")
        schema = getattr(op, "schema", None)
        prefixes = {table.removesuffix(name) for name in names if table.endswith(name)}
        if any(find_version(context.connection, prefix, schema) is not None for prefix in prefixes):
            upgrade.ops.remove(op)
            left.add(table)
    if left:  # Alembic has logged them as removed, added or changed
        logging.getLogger("alembic.autogenerate.sqlqueue").info("Left to `sqlqueue install`: %s", ", ".join(sorted(left)))
    return PriorityDispatchResult.CONTINUE
