"""
The buttons that end the wait of a job. Each returns a message for the user and for the log.
"""

from __future__ import annotations

import sqlalchemy as sa

from sqlqueue._admin.controls import lock_open_waits
from sqlqueue._admin.jobs.display import why_not_run
from sqlqueue._features.steps.signals import lock_row, mailbox_key
from sqlqueue._model.arguments.typed_values import parse_value
from sqlqueue._model.runs.steps import Kind

from .view import View

__all__ = ["run_job", "send_value"]


def run_job(view: View) -> str:
    id = view.path["id"]
    if (name := view.typed.get("sleep")) is not None:
        if view.parts.admin.controls.end_sleep(id, lambda sleep: sleep.name == name):
            return f"job {id} is due now"
        return f"nothing was changed, because job {id} is not in this sleep any more"
    if view.queue.run_now(id, skip_wait="skip_wait" in view.parameters):
        return f"job {id} is due now"
    return f"nothing was changed: {why_not_run(id, view.queue.lookup(id))}"


def send_value(view: View) -> str:
    """
    Send a signal, or post to a mailbox, if the job still has the wait that its page showed.

    The message names neither the key nor the value, because it is logged.
    """
    id = view.path["id"]
    text = view.typed.get("value", "")
    value = parse_value(text, "the value") if text.strip() else None
    job = view.queue.lookup(id)
    waits = () if job is None else job.waits
    shown = (view.typed.get("kind"), view.typed.get("name"))
    wait = next((wait for wait in waits if (wait.kind, wait.name) == shown), None)
    too_late = f"nothing was sent, because job {id} is not waiting for this value any more"
    if wait is None or wait.kind not in (Kind.SIGNAL, Kind.RECEIVE):
        return too_late

    def send(connection: sa.Connection) -> str:
        if wait.mailbox is not None:
            # Unlike a signal's key, a mailbox would accept the value of a concurrent request too.
            tables = view.parts.database.tables
            lock_row(connection, tables, mailbox_key(wait.mailbox), wait.mailbox)  # before the job, as in any post
            if not any((other.kind, other.name) == shown for other in lock_open_waits(connection, tables, id)):
                return too_late
            view.queue.post(connection, wait.mailbox, value)
            return f"value posted to the mailbox of job {id}"
        return {
            "accepted": f"signal sent to job {id}",
            "duplicate": f"nothing was sent, because job {id} has just received another signal",
            "late": f"the signal is late, because the wait of job {id} has just timed out",
        }[view.queue.signal(connection, wait.name, value)]

    return view.parts.database.write(send)
