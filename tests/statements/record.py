"""
Records what the scenarios send through SQLAlchemy, and renders it as the files in schemas/statements/.
"""

from __future__ import annotations

import re
import textwrap
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

import sqlalchemy as sa

from sqlqueue import Queue
from tests.statements.layout import lay_out
from tests.statements.scenarios import SCENARIOS
from tests.support.rows import listening

FOLDER = Path(__file__).parents[2] / "schemas" / "statements"
HEADING = """\
-- What sqlqueue sends to {name} on its hot paths. Recorded by `python -m tests.statements`; do not edit.
-- Parameters are shown as :name or ?, and lists of ids or values as (...).
-- A long statement is shown once and then referred to. BEGIN is left out where the driver sends it."""
CLAMP = "-- clamp(x) stands for a CASE that limits a timestamp to the years 1000 to 9999, so that the driver can read it."

ONCE_PER_PROCESS = re.compile(r"SELECT 1 FROM (pg_catalog|information_schema|pragma_)")  # which version the tables have
REPLACEMENTS = {
    r"/\* \d+ \*/ ": "/* :period */ ",  # makes PostgreSQL plan the statement anew
    r"%\((\w+)\)s": r":\1",
    r"%s": "?",
    r"%%": "%",
    r"\bIN \((\d+|:\w+_\d+(::\w+)?|\?)(, ?(\d+|:\w+_\d+(::\w+)?|\?))*\)": "IN (...)",
    r"\s+": " ",
    r"(?<=\() | (?=\))": "",
    r"CASE WHEN (\S+) < (TIMESTAMPTZ \S+) THEN \2 WHEN \1 > (TIMESTAMPTZ \S+) THEN \3 ELSE \1 END": r"clamp(\1)",
}


def record(url):
    """The statements of each section, by its title. The database has to be empty."""
    sections, thread = {}, threading.current_thread()

    @contextmanager
    def section(title):
        def note(statement):
            if threading.current_thread() is thread and not ONCE_PER_PROCESS.match(statement):
                sections.setdefault(title, []).append(normalize(statement))

        def execute(connection, cursor, statement, parameters, context, is_many):
            note(with_names(statement, context.compiled))

        with ExitStack() as stack:
            stack.enter_context(listening(sa.Engine, "before_cursor_execute", execute))
            stack.enter_context(listening(sa.Engine, "commit", lambda connection: note("COMMIT")))
            yield
        assert title in sections, f"nothing was sent in: {title}"

    engine = sa.create_engine(url)
    metadata = Queue(engine).metadata
    metadata.create_all(engine)
    for scenario in SCENARIOS:
        with Queue(url) as queue:
            scenario(queue, engine, section)
        with engine.begin() as connection:
            for name in metadata.tables.keys() - {"sqlqueue_controls"}:  # that holds the version
                connection.execute(metadata.tables[name].delete())
    engine.dispose()
    return sections


def with_names(statement, compiled):
    """SQLite's driver takes parameters by position, and SQLAlchemy knows their names."""
    names = [name for name in getattr(compiled, "positiontup", None) or () if not compiled.binds[name].expanding]
    return re.sub(r"\?", lambda _: f":{names.pop(0)}", statement) if len(names) == statement.count("?") else statement


def normalize(statement):
    for pattern, replacement in REPLACEMENTS.items():
        statement = re.sub(pattern, replacement, statement)
    return statement.strip()


def render(name, sections):
    parts, shown = [HEADING.format(name=name)], {}
    for title, statements in sections.items():
        parts.append(f"\n-- {title} ".ljust(121, "-"))
        for statement in statements:
            if "\n" in (text := lay_out(statement)) and statement in shown:
                parts.append(f"-- as in «{shown[statement]}»: {textwrap.shorten(statement, 90, placeholder=' ...')}")
            else:
                parts.append(f"{text};")
                shown[statement] = title.partition(":")[0]
    if any("clamp(" in statement for statement in shown):
        parts[0] += f"\n{CLAMP}"
    return "\n\n".join(parts) + "\n"
