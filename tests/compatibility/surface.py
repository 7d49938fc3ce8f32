"""
Print the commands, flags, routes and metrics of whichever sqlqueue is imported, one a line.
"""

import tempfile
from importlib.util import find_spec

import click
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.cli import main


def commands(command, path):
    yield path
    required = [one.opts[0] for one in command.params if one.required]
    yield from (f"{path} needs at most {number} parameters" for number in range(len(required), 3))
    for place, argument in enumerate(one for one in command.params if isinstance(one, click.Argument)):
        yield f"{path} argument {place}"
        if argument.nargs == -1:
            yield f"{path} argument {place} repeated"
    for option in (one for one in command.params if isinstance(one, click.Option)):
        for flag in (*option.opts, *option.secondary_opts):
            yield f"{path} {flag}{'' if option.is_flag else ' VALUE'}"
            yield from (f"{path} {flag} {choice}" for choice in getattr(option.type, "choices", ()))
            if option.multiple:
                yield f"{path} {flag} repeated"
    for name, inner in getattr(command, "commands", {}).items():
        yield from commands(inner, f"{path} {name}")


def routes(queue):
    from sqlqueue.web import dashboard

    for route in dashboard(queue, authorize=lambda request: True).routes:
        yield from (f"route {method} {route.path}" for method in getattr(route, "methods", ["GET"]))


def metrics(queue):
    from sqlqueue.prometheus import Metrics

    registry, job = Metrics(queue).registry, queue.job(name="job")(lambda: None)
    with queue.begin() as session:
        queue.push_many(session, [job.bind()] * 2)
    queue.drain(limit=1)
    yield from (f"metric {sample.name} {sorted(sample.labels.items())}" for family in registry.collect() for sample in family.samples)


if __name__ == "__main__":
    print(*commands(main, "sqlqueue"), sep="\n")
    if find_spec("sqlqueue.web"):
        with tempfile.TemporaryDirectory() as folder, Queue(engine := sa.create_engine(f"sqlite:///{folder}/queue.db")) as queue:
            queue.metadata.create_all(engine)
            print(*routes(queue), *metrics(queue), sep="\n")
