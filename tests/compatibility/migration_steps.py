"""
Prints the SQL of the migrations, on every release that has them.
"""

import io

from alembic.migration import MigrationContext
from alembic.operations import Operations

from sqlqueue import migrations


def sql_of(version):
    """The upgrade from nothing to that version and the downgrade, for each database."""
    output = io.StringIO()
    for dialect in ("postgresql", "mysql", "mariadb", "sqlite"):
        options = {"as_sql": True, "literal_binds": True, "output_buffer": output}
        op = Operations(MigrationContext.configure(dialect_name=dialect, opts=options))
        migrations.upgrade(op, version)
        migrations.downgrade(op, version)
    return "".join(f"{' '.join(statement.split())};\n" for statement in output.getvalue().split(";\n\n")[:-1])


def newest():
    return migrations.VERSION, sql_of(migrations.VERSION)
