"""
The command `reencrypt`: stored arguments move to the first encryption key.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict
from itertools import islice

import click

from .._admin import reencryption
from .._queue import parts_of
from .app import Failure, WrongUsage, load_jobs, open_queue, takes_app
from .job_options import takes_json
from .output import add_to_total, plural, print_json, print_lines
from .shards import on_all_shards

__all__ = ["reencrypt"]

MAX_NAMED = 10


@click.command()
@takes_json
@takes_app
@on_all_shards
def reencrypt(as_json: bool) -> None:
    """
    Rewrite stored Sensitive arguments under the first encryption key, and say which old keys can go.

    Workers may go on running. Give all processes the new first key before. Exits 1 if a value cannot be decrypted.
    """
    load_jobs(queue := open_queue(needs_app=True))
    parts = parts_of(queue)
    if not parts.registry.keyring:
        raise WrongUsage("the Queue of your application has no encryption_keys")
    report = reencryption.reencrypt(parts.database, parts.registry)
    if as_json:
        old_keys = [asdict(use) | {"can_go": use.can_go} for use in report.old_keys]
        print_json(asdict(report) | {"unknown_jobs": sorted(report.unknown_jobs), "old_keys": old_keys})
    else:
        print_lines(_describe(report, parts.registry.keyring.ids[0], parts.database.shard))
    add_to_total("rewritten", report.rewritten)
    for index, use in enumerate(report.old_keys, 1):
        add_to_total(f"uses of encryption_keys[{index}]", use.rows + use.unique_keys)
    if report.unreadable:
        raise Failure(f"{plural(len(report.unreadable), 'row')} cannot be decrypted")


def _describe(report: reencryption.Reencrypted, first: str, shard: str | None) -> Iterator[str]:
    yield f"rewrote {plural(report.rewritten, 'row')} under encryption_keys[0] (id {first})"
    if report.busy:
        yield f"left {plural(report.busy, 'row')} of running jobs or open transactions: run this again later"
    for place, why in islice(report.unreadable.items(), MAX_NAMED):
        yield f"{place}: {why}"
    if report.unknown_jobs:
        yield f"plain arguments stay as they are in jobs that the application lacks: {', '.join(sorted(report.unknown_jobs)[:MAX_NAMED])}"
    if report.plain_unique_keys:
        yield f"from before encryption, and held until their jobs or unique_for end: {plural(report.plain_unique_keys, 'unique key')}"
    for index, use in enumerate(report.old_keys, 1):
        unused = "can go" if shard is None else f"is not needed on shard {shard}"  # the others may need it
        verdict = unused if use.can_go else f"is still needed by {plural(use.rows, 'row')} and {plural(use.unique_keys, 'unique key')}"
        yield f"encryption_keys[{index}] (id {use.id}) {verdict}"
