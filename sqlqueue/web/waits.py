"""
The buttons that end the wait of a job. Each returns a message for the user and for the log.
"""

from __future__ import annotations

import sqlalchemy as sa

from .._admin.display import why_not_run
from .._jobs.steps import Kind
from .._jobs.typed_values import parse_value
from .view import View

__all__ = ["run_job", "send_value"]


def run_job(view: View) -> str:
    id = view.path["id"]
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
    if wait is None or wait.kind not in (Kind.SIGNAL, Kind.RECEIVE):
        return f"nothing was sent, because job {id} is not waiting for this value any more"

    def send(connection: sa.Connection) -> str:
        if wait.mailbox is not None:
            view.queue.post(connection, wait.mailbox, value)
            return f"value posted to the mailbox of job {id}"
        return {
            "accepted": f"signal sent to job {id}",
            "duplicate": f"nothing was sent, because job {id} has just received another signal",
            "late": f"the signal is late, because the wait of job {id} has just timed out",
        }[view.queue.signal(connection, wait.name, value)]

    return view.parts.database.write(send)
