"""
The Python code of an Alembic revision.
"""

from dataclasses import dataclass

from sqlqueue import migrations
from sqlqueue._database.schema import Tables

from ._tables import names_of

LINES_TO_PASTE = """\
from alembic import op
{code.imports}


def upgrade():
    {code.upgrade}


def downgrade():
    {code.downgrade}"""


@dataclass(frozen=True, slots=True)
class RevisionCode:
    """
    The message and statements to fill into an Alembic revision template.
    """

    message: str
    module: str
    """The module of sqlqueue that the two statements use."""
    upgrade: str
    downgrade: str

    @property
    def imports(self) -> str:
        return f"from sqlqueue import {self.module}"

    def __str__(self) -> str:
        return LINES_TO_PASTE.format(code=self)


def upgrade_code(tables: Tables, after: int | None) -> RevisionCode:
    """
    The code of a revision that upgrades the tables from version `after` to the newest.
    """
    arguments = f"op, version={migrations.VERSION}"
    if after is not None:
        arguments += f", after={after}" if after else ", unversioned=True"
    arguments += _name_arguments(tables)
    return RevisionCode(
        message=f"{_title(tables)} version {migrations.VERSION}",
        module="migrations",
        upgrade=f"migrations.upgrade({arguments})",
        downgrade=f"migrations.downgrade({arguments})",
    )


def repair_code(tables: Tables) -> RevisionCode:
    return RevisionCode(
        message=f"{_title(tables)} repair",
        module="install",
        upgrade=f"install.repair(op{_name_arguments(tables)})",
        downgrade="pass",
    )


def _title(tables: Tables) -> str:
    return f"{tables.jobs.fullname.removesuffix('jobs')}tables"


def _name_arguments(tables: Tables) -> str:
    prefix, schema = names_of(tables)
    arguments = f", prefix={prefix!r}" if prefix != "sqlqueue_" else ""
    return arguments + (f", schema={schema!r}" if schema is not None else "")
