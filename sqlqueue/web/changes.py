"""
The actions behind the pages' buttons. Each returns a message for the user and for the log.
"""

from collections.abc import Callable, Mapping

from .bulk import HANDLERS_GO_ON
from .format import with_notes
from .problems import Unchanged
from .retry_page import retry_with_changes
from .schedules import SCHEDULE_CHANGES
from .view import Rendering, View
from .waits import run_job, send_value

__all__ = ["CHANGES", "Change"]

type Change = Callable[[View], Rendering | str]
"""Instead of a message, it may return a page. It raises `Unchanged` if there is nothing to do."""


def _cancel_job(view: View) -> str:
    id = view.path["id"]
    if not view.queue.cancel(id):
        raise Unchanged(f"job {id} has already ended")
    return with_notes(f"job {id} cancelled", _notes_if_running(view, id))


def _cancel_tree(view: View) -> str:
    id = view.path["id"]
    if not view.queue.cancel(id, children=True):
        raise Unchanged(f"job {id} and its children have already ended")
    return with_notes(f"job {id} and its children cancelled", [HANDLERS_GO_ON])


def _delete_job(view: View) -> str:
    id = view.path["id"]
    if not view.queue.cancel(id):  # it may have failed, with an error that nobody has seen
        raise Unchanged(f"job {id} has already ended, so it was not deleted")
    notes = _notes_if_running(view, id)
    if not view.queue.failed.forget(id=id):
        raise Unchanged(f"job {id} was retried or deleted meanwhile")
    return with_notes(f"job {id} deleted", notes)


def _notes_if_running(view: View, id: int) -> list[str]:
    cancelled = view.queue.failed.get(id)
    return [HANDLERS_GO_ON] if cancelled is not None and cancelled.worker else []


def _rerun_job(view: View) -> str:
    id = view.path["id"]
    report = view.queue.finished.rerun(id)
    if report.left_out:
        raise Unchanged(f"job {id} cannot run again: {report.left_out[id]}")
    return f"job {id} pushed again as job {report.pushed[id]}"


def _cancel_batch(view: View) -> str:
    id = view.path["id"]
    if not view.queue.batches.cancel(id):
        raise Unchanged(f"batch {id} has already ended")
    return f"batch {id} cancelled. Members that have not started are skipped when a worker reaches them"


def _pause_queue(view: View) -> str:
    view.queue.pause(view.path["name"])
    return f"queue {view.path['name']} paused. Its jobs may start for two more seconds, and running ones go on"


def _resume_queue(view: View) -> str:
    if not view.queue.resume(view.path["name"]):
        raise Unchanged(f"queue {view.path['name']} was not paused")
    return f"queue {view.path['name']} resumed"


CHANGES: Mapping[str, Change] = {
    "/jobs/{id:int}/cancel": _cancel_job,
    "/jobs/{id:int}/cancel-tree": _cancel_tree,
    "/jobs/{id:int}/delete": _delete_job,
    "/jobs/{id:int}/rerun": _rerun_job,
    "/batches/{id:int}/cancel": _cancel_batch,
    "/queues/{name}/pause": _pause_queue,
    "/queues/{name}/resume": _resume_queue,
    "/jobs/{id:int}/run": run_job,
    "/jobs/{id:int}/signal": send_value,
    "/failed/{id:int}/retry": retry_with_changes,
    **SCHEDULE_CHANGES,
}
