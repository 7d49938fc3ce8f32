"""
The buttons that end the wait of a job. Each returns a message for the user and for the log.
"""

from functools import partial

import sqlalchemy as sa

from sqlqueue._admin.controls import lock_open_waits
from sqlqueue._admin.jobs.display import why_not_run
from sqlqueue._features.steps.signals import lock_row, mailbox_key
from sqlqueue._model.arguments.typed_values import parse_value
from sqlqueue._model.runs.steps import Kind
from sqlqueue.errors import SqlQueueError

from .job_pages import job_page
from .problems import Unchanged
from .view import Rendering, View, typed_text

__all__ = ["run_job", "send_value"]


def run_job(view: View) -> str:
    id = view.path["id"]
    if (name := view.typed.get("sleep")) is not None:
        if not view.parts.admin.controls.end_sleep(id, lambda sleep: sleep.name == name):
            raise Unchanged(f"nothing was changed, because job {id} is not in this sleep any more")
    elif not view.queue.run_now(id):
        raise Unchanged(f"nothing was changed: {why_not_run(id, view.queue.lookup(id))}")
    return f"job {id} is due now"


def send_value(view: View) -> Rendering | str:
    """
    Send a signal, or post to a mailbox. If the value is refused, show the job's page with what was typed.
    """
    try:
        return _send(view)
    except SqlQueueError as error:
        return job_page(view, problem=f"nothing was sent: {error}")


def _send(view: View) -> str:
    """
    Send the value if the job still has the wait that its page showed.

    The message names neither the key nor the value, because it is logged.
    """
    id = view.path["id"]
    text = typed_text(view.typed.get("value", ""))
    value = parse_value(text, "the value") if text.strip() else None
    job = view.queue.lookup(id)
    waits = () if job is None else job.waits
    shown = (view.typed.get("kind"), view.typed.get("name"))
    wait = next((wait for wait in waits if (wait.kind, wait.name) == shown), None)
    too_late = f"nothing was sent, because job {id} is not waiting for this value any more"
    if wait is None or wait.kind not in (Kind.SIGNAL, Kind.RECEIVE):
        raise Unchanged(too_late)

    def post(connection: sa.Connection, mailbox: str) -> None:
        # Unlike a signal's key, a mailbox would accept the value of a concurrent request too.
        tables = view.parts.database.tables
        lock_row(connection, tables, mailbox_key(mailbox), mailbox)  # before the job, as in any post
        if not any((other.kind, other.name) == shown for other in lock_open_waits(connection, tables, id)):
            raise Unchanged(too_late)
        view.queue.post(connection, mailbox, value)

    if wait.mailbox is not None:
        view.parts.database.write(partial(post, mailbox=wait.mailbox))
        return f"value posted to the mailbox of job {id}"
    match view.parts.database.write(lambda connection: view.queue.signal(connection, wait.name, value)):
        case "duplicate":
            raise Unchanged(f"nothing was sent, because job {id} has just received another signal")
        case "late":
            raise Unchanged(f"the signal is late, because the wait of job {id} has just timed out")
    return f"signal sent to job {id}"
