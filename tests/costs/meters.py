"""
Meters for what a driver sends, the rows that PostgreSQL's plans read, and calls of the package's functions.

Each adds to a `Counter` whose keys are pairs: the name of a count, and the function or statement that has caused it.
"""

from __future__ import annotations

import json
import os
import socket
import sqlite3
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from unittest.mock import patch

import sqlalchemy as sa

import sqlqueue

PACKAGE = str(Path(sqlqueue.__file__).parent) + os.sep
# Whether and when these are calls depends on Python's version.
NOT_FUNCTIONS = {"<listcomp>", "<setcomp>", "<dictcomp>", "<genexpr>", "__annotate__"}
AUTO_EXPLAIN = {"log_min_duration": 0, "log_analyze": "on", "log_timing": "off", "log_format": "json", "log_level": "notice"}


def call_tracer(counts, folder=PACKAGE):
    """For `sys.settrace`. A generator or coroutine counts once, however often it resumes."""

    def trace(frame, event, argument):
        code = frame.f_code
        if code.co_filename.startswith(folder) and frame.f_trace_lines and code.co_name not in NOT_FUNCTIONS:
            frame.f_trace_lines = False  # marks the frame as counted
            counts["calls", f"{code.co_filename.removeprefix(folder)} {code.co_qualname}"] += 1

    return trace


@contextmanager
def tracing(trace):
    before = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(before)


def database_meter(url, counts):
    """A context manager that gives the URL to connect to. A statement outside a transaction counts as a commit."""
    url = sa.make_url(url)
    return {"sqlite": sqlite_meter, "mysql": mysql_meter, "postgresql": postgresql_meter}[url.get_backend_name()](url, counts)


def driver_meter(url, counts):
    """`database_meter` that counts in the thread that sends, and leaves out PostgreSQL's plans and the preparing of statements."""
    url = sa.make_url(url)
    return psycopg_meter(url, counts) if url.get_backend_name() == "postgresql" else database_meter(url, counts)


def first_word(statement):
    return "".join(statement.split(maxsplit=1)[:1]).upper()


@contextmanager
def sqlite_meter(url, counts):
    def connect(*args, **options):
        def note(statement):
            word = first_word(statement)
            counts["round_trips", word] += 1
            counts["commits", word] += word == "COMMIT" or not (connection.in_transaction or word == "BEGIN")

        connection = sqlite3.connect(*args, **options)
        connection.execute("PRAGMA synchronous = OFF")  # only saves time
        connection.set_trace_callback(note)
        return connection

    with patch("sqlite3.dbapi2.connect", connect):
        yield url


@contextmanager
def mysql_meter(url, counts):
    from pymysql.connections import Connection
    from pymysql.constants.SERVER_STATUS import SERVER_STATUS_IN_TRANS

    send = Connection._execute_command  # every command goes through it, also a ping

    def note(connection, command, statement):
        word = first_word(statement if isinstance(statement, str) else statement.decode(errors="replace"))
        stands_alone = connection.get_autocommit() and not connection.server_status & SERVER_STATUS_IN_TRANS
        counts["round_trips", word or "ping"] += 1
        counts["commits", word] += word == "COMMIT" or (stands_alone and word not in ("", "SET", "BEGIN", "ROLLBACK"))
        return send(connection, command, statement)

    with patch.object(Connection, "_execute_command", note):
        yield url


@contextmanager
def psycopg_meter(url, counts):
    from psycopg import Connection, Cursor

    def sending(send):
        def note(cursor, *args, **options):
            connection = cursor.connection
            is_first = not connection.pgconn.transaction_status
            counts["round_trips", "BEGIN"] += is_first and not connection.autocommit
            counts["round_trips", "statement"] += 1
            counts["commits", "statement"] += is_first and connection.autocommit
            return send(cursor, *args, **options)

        return note

    def ending(end, word):
        def note(connection):
            is_sent = bool(connection.pgconn.transaction_status)
            counts["round_trips", word] += is_sent
            counts["commits", word] += is_sent and word == "COMMIT"
            end(connection)

        return note

    with (
        patch.multiple(Cursor, execute=sending(Cursor.execute), executemany=sending(Cursor.executemany)),
        patch.multiple(Connection, commit=ending(Connection.commit, "COMMIT"), rollback=ending(Connection.rollback, "ROLLBACK")),
    ):
        yield url


@contextmanager
def postgresql_meter(url, counts):
    """A proxy that reads the server's answers. auto_explain adds each executed plan to them, which takes a superuser."""

    def accept():
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                server = socket.create_connection((url.host, url.port or 5432))
                for end in (client, server):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=forward, args=(client, server), daemon=True).start()
                threading.Thread(target=forward_answers, args=(server, client, counts), daemon=True).start()

    settings = ["session_preload_libraries=auto_explain", *(f"auto_explain.{name}={value}" for name, value in AUTO_EXPLAIN.items())]
    query = {"sslmode": "disable", "gssencmode": "disable", "options": " ".join(f"-c {setting}" for setting in settings)}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield url.set(host="127.0.0.1", port=listener.getsockname()[1]).update_query_dict(query)
        with suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)  # ends `accept`


def forward(client, server):
    with suppress(OSError):
        while data := client.recv(65536):
            server.sendall(data)
        server.shutdown(socket.SHUT_WR)


def forward_answers(server, client, counts):
    """Counts a message before it passes it on, so the counts are complete when the driver returns."""
    tag, pending = "", b""
    with server, client, suppress(OSError):
        while data := server.recv(65536):
            pending, start = pending + data, 0
            while start + 5 <= len(pending) and (end := start + 1 + int.from_bytes(pending[start + 1 : start + 5])) <= len(pending):
                kind, body, start = pending[start : start + 1], pending[start + 5 : end], end
                if kind == b"C":  # CommandComplete
                    tag = first_word(body.rstrip(b"\0").decode())
                elif kind == b"Z":  # ReadyForQuery, with "I" outside a transaction
                    counts["round_trips", tag or "prepare or ping"] += 1
                    counts["commits", tag] += body == b"I" and tag not in ("", "ROLLBACK", "DEALLOCATE")
                    tag = ""
                elif kind == b"N" and b"plan:\n" in body:  # NoticeResponse
                    explained = json.loads(body.partition(b"plan:\n")[2].partition(b"\0")[0])
                    count_rows(explained["Plan"], " ".join(explained["Query Text"].split())[:90], counts)
            client.sendall(pending[:start])
            pending = pending[start:]


def count_rows(node, statement, counts):
    """A row is examined each time that a scan reads it, and discarded each time that a condition of a scan or a join rejects it."""
    removed = sum(rows for name, rows in node.items() if name.startswith("Rows Removed by"))
    counts["rows_discarded", statement] += round(removed * node["Actual Loops"])
    if node["Node Type"].endswith("Scan"):
        counts["rows_examined", statement] += round((node["Actual Rows"] + removed) * node["Actual Loops"])
    for child in node.get("Plans", ()):
        count_rows(child, statement, counts)
