"""
How a claimer sleeps in virtual time, and how it hears of pushes.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from tests.support.internals import Listener, News, SocketWakeup
from tests.support.simulation.network import Effects
from tests.support.simulation.scheduler import Scheduler


class VirtualWakeup(SocketWakeup):
    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__()
        self._scheduler = scheduler

    def set(self) -> None:
        self.is_set = True

    def wait(self, timeout: float) -> None:
        self._scheduler.wait(lambda: self.is_set, self._scheduler.now + timeout)


class Notifications:
    """
    Tells listeners when to look: a real one would block, or watch the times of files.
    """

    def __init__(self, scheduler: Scheduler, database: str) -> None:
        self.are_sent = database in ("postgresql", "sqlite")
        self.commits = 0
        """How many may have news for a listener."""
        self.named_at: dict[str, float] = {}
        """When a notification has last named each worker."""
        self.scheduler = scheduler
        self._listeners: list[Listener] = []

    def publish(self, effects: Effects) -> None:
        self.commits += effects.notifies or effects.changes_jobs

    def listen(self, listen: Callable[..., Listener], *arguments: Any) -> Listener:
        """Replaces the dialect's function `listen`."""
        real = listen(*arguments)
        self._listeners.append(real)
        if real.connection is not None:
            real.connection.connection.dbapi_connection.add_notify_handler(self._note_name)
        return _VirtualListener(self, real)

    def _note_name(self, notification: Any) -> None:
        self.named_at[notification.payload.rpartition(" ")[2]] = self.scheduler.now

    def close(self) -> None:
        """Those of workers that were killed are still open."""
        for listener in self._listeners:
            with suppress(Exception):
                listener.close()


class _VirtualListener:
    def __init__(self, notifications: Notifications, real: Any) -> None:
        self.connection, self.announced, self.close = real.connection, real.announced, real.close
        self._notifications = notifications
        self._real = real
        self._seen = notifications.commits

    def wait(self, timeout: float, known: News = News.NONE) -> News:
        notifications, scheduler = self._notifications, self._notifications.scheduler
        wakeup, until = scheduler.current.process.claim_wakeup, scheduler.now + timeout
        news = News.NONE
        while True:
            scheduler.wait(lambda: wakeup.is_set or notifications.commits > self._seen, until)
            if notifications.commits > self._seen:
                news = max(news, self._hear())
            if news > known or wakeup.is_set or scheduler.now >= until:
                return news

    def _hear(self) -> News:
        self._seen = self._notifications.commits
        if self.connection is None:  # SQLite's file has changed
            return News.FOR_ANY
        # PostgreSQL sends the notifications of all earlier commits before it answers.
        self.connection.connection.dbapi_connection.execute("SELECT 1")
        return self._real.wait(0)
