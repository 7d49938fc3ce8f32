"""
Helpers for the jobs and keys that a release has stored.
"""

import sqlalchemy as sa

PROBED = {"first_times": ["only-slash"], "duplicates": [], "limits": ["released", "released"], "error": "for good"}


def make_due(queue):
    with queue.begin() as session:
        session.execute(sa.text("UPDATE sqlqueue_jobs SET available_at = created_at"))
