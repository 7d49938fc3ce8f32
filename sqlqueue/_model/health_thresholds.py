"""
The thresholds of a worker's health, in seconds and in ascending order. Most are ages of its last heartbeat.
"""

__all__ = [
    "ALIVE_FOR",
    "DEAD_AFTER",
    "HEALTHY_FOR",
    "HEARTBEAT_SECONDS",
    "LONGEST_OUTAGE",
    "OVERDUE",
    "UNHEALTHY_AFTER",
    "WATCHED_FOR",
]

HEARTBEAT_SECONDS = 10.0
"""The mean time between two heartbeats. With jitter they are at most 12.5 seconds apart."""

OVERDUE = 13.0
"""A worker has missed a heartbeat. Notifications stop naming it, it loses its time slice, and others watch it."""

WATCHED_FOR = 15.0
"""How long others watch an overdue worker. After an outage all heartbeats are old, and each needs time for the next."""

HEALTHY_FOR = 30.0
"""For so long a worker appears in the replies of `celery inspect`. This allows for one lost heartbeat."""

UNHEALTHY_AFTER = 45.0
"""
A worker that cannot claim, renew or settle for so long reports that, and `sqlqueue health` fails. If its heartbeat is
this old, others may end its transactions. A live worker replaces a silent connection sooner.
"""

ALIVE_FOR = 60
"""For so long commands and the dashboard show a worker as alive, and pushes notify if it is asleep."""

LONGEST_OUTAGE = 300.0
"""A worker gives up if no statement has succeeded for so long, unless it is embedded in another program."""

DEAD_AFTER = 600.0
"""The worker's row and description are deleted."""
