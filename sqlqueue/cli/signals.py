"""
`sqlqueue signal`, `post` and `signals`: send a signal or a value for a mailbox, and list those that no job has taken.
"""

from dataclasses import asdict

import click

from sqlqueue._model.arguments.typed_values import parse_value
from sqlqueue._model.text import shell
from sqlqueue._queue import parts_of

from ._types import DURATION
from .app import Failure, open_queue, takes_database
from .job_options import reports_json, takes_json, takes_limit
from .output import format_time, print_json, print_report, print_table, say_if_cut

REFUSALS = {
    "duplicate": "this key already has a signal, whose value is kept; to send several values",
    "late": "the wait for this key has timed out; to keep a key open after a timeout",
}


@click.command()
@click.argument("key")
@click.argument("value", required=False)
@click.option("--expire-after", type=DURATION, default="30d", show_default=True, help="Keep the key for this time.")
@reports_json
@takes_database
def signal(key: str, value: str | None, expire_after: float) -> None:
    """
    Send a signal to the job that waits for a key.

    VALUE is JSON, or plain words, which are a string. What is nearly JSON, such as False, is refused. The exit code is
    1 if the signal is late or a duplicate.
    """
    parsed = _parsed(value)
    queue = open_queue(shards="one")
    database = parts_of(queue).database
    answer = database.write(lambda connection: queue.signal(connection, key, parsed, expire_after=expire_after))
    print_report(answer=answer)
    if answer != "accepted":
        raise Failure(f"{answer}: {REFUSALS[answer]}, use «sqlqueue post» and context.receive()")
    print_report(answer)


@click.command()
@click.argument("key")
@click.argument("value", required=False)
@click.option("--expire-after", type=DURATION, default="30d", show_default=True, help="Keep the value for this time.")
@reports_json
@takes_database
def post(key: str, value: str | None, expire_after: float) -> None:
    """
    Add a value to a mailbox.

    VALUE is read as for the command signal. A job takes it with context.receive().
    """
    parsed = _parsed(value)
    queue = open_queue(shards="one")
    parts_of(queue).database.write(lambda connection: queue.post(connection, key, parsed, expire_after=expire_after))
    print_report("posted", posted=True)


def _parsed(value: str | None) -> object:
    return None if value is None else parse_value(value, "VALUE", quote=shell.quote)


@click.command()
@takes_limit
@takes_json
@takes_database
def signals(limit: int, as_json: bool) -> None:
    """
    List the signals and posted values that no job has taken, the oldest first.
    """
    found = open_queue().untaken_signals(limit + 1)
    rows = [
        (format_time(signal.sent_at), format_time(signal.expires_at), signal.kind, signal.job or "-", signal.key)
        for signal in found[:limit]
    ]
    if as_json:
        print_json([asdict(signal) for signal in found[:limit]])
    else:
        print_table(("sent at", "expires at", "kind", "job", "key"), rows, "no untaken signals", numbers=[3])
    say_if_cut(len(found) > limit)
