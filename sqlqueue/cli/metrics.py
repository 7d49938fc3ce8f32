"""
What `--metrics-port` serves: the queue's metrics, and the application's own from this process and its children.
"""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from prometheus_client import REGISTRY, CollectorRegistry, start_http_server
from prometheus_client.core import Metric
from prometheus_client.multiprocess import MultiProcessCollector
from prometheus_client.registry import Collector

from .._queue import Queue
from .._telemetry.logs import log
from .._telemetry.tracing import untraced
from ..prometheus import Metrics
from .app import WrongUsage

__all__ = ["serving_metrics"]

VARIABLE = "PROMETHEUS_MULTIPROC_DIR"
FILE = re.compile(r"(counter|histogram|summary|gauge_[a-z]+)_(.+)\.db")


@contextmanager
def serving_metrics(queue: Queue, port: int, *, has_children: bool) -> Iterator[None]:
    """
    The client chooses its mode when it is imported. So the variable that is set here switches only the children to files, and in this
    process everything works that the multiprocess mode lacks.
    """
    with ExitStack() as stack:
        given = os.environ.get(VARIABLE)
        if has_children and not given:
            os.environ[VARIABLE] = stack.enter_context(TemporaryDirectory(prefix="sqlqueue-metrics-", ignore_cleanup_errors=True))
            stack.callback(os.environ.pop, VARIABLE, None)
        registry = CollectorRegistry()
        registry.register(_Everything(Metrics(queue).registry, os.environ.get(VARIABLE), is_ours=not given))
        try:
            server, thread = start_http_server(port, registry=registry)
        except OSError as error:
            raise WrongUsage(f"--metrics-port {port}: {error.strerror}") from None
        stack.callback(thread.join)
        stack.callback(server.shutdown)
        log.info("metrics are served on port %d", server.server_port)
        yield


class _Everything(Collector):
    """
    Args:
        is_ours: only our children write to the directory. Otherwise this process does too, and the files are not ours to delete.
    """

    def __init__(self, own: CollectorRegistry, directory: str | None, *, is_ours: bool) -> None:
        self._own = own
        self._directory = directory
        self._is_ours = is_ours
        self._ended: list[Metric] = []
        """What children have counted that have ended. Their files would pile up."""
        self._lock = threading.Lock()

    def collect(self) -> Iterable[Metric]:
        here, filed = list(REGISTRY.collect()), self._read_files()
        application = _sum(here, filed) if self._is_ours else [*here, *filed]
        with untraced():
            return list({family.name: family for family in (*application, *self._own.collect())}.values())

    def _read_files(self) -> list[Metric]:
        if self._directory is None:
            return []
        with self._lock:
            live = []
            for file in Path(self._directory).glob("*.db"):
                if (parts := FILE.fullmatch(file.name)) is None:
                    continue
                if self._is_ours and not _is_alive(int(parts[2])):
                    self._ended = _sum(self._ended, [] if parts[1].startswith("gauge") else _merge([file]))
                    file.unlink()
                else:
                    live.append(file)
            return _sum(self._ended, _merge(live))


def _merge(files: list[Path]) -> list[Metric]:
    written = [str(file) for file in files if file.stat().st_size]  # the client cannot read one that was just created
    return list(MultiProcessCollector.merge(written))  # type: ignore[no-untyped-call]


def _sum(first: Iterable[Metric], second: Iterable[Metric]) -> list[Metric]:
    """
    Counters, histograms and summaries are added up. Of a gauge the second wins.
    """
    families = {family.name: family for family in first}
    for family in second:
        known = families.get(family.name)
        samples = {(one.name, *sorted(one.labels.items())): one for one in known.samples} if known and family.type != "gauge" else {}
        families[family.name] = total = Metric(family.name, family.documentation, family.type)
        for one in family.samples:
            key = (one.name, *sorted(one.labels.items()))
            samples[key] = type(one)(one.name, one.labels, one.value + (samples[key].value if key in samples else 0))
        total.samples = list(samples.values())
    return list(families.values())


def _is_alive(pid: int) -> bool:
    with suppress(ProcessLookupError, PermissionError):  # another user's process has the id by now
        os.kill(pid, 0)
        return True
    return False
