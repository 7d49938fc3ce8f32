"""
Explains why `sqlqueue jobs run` left a job unchanged, and which command ends its wait.
"""

from sqlqueue._admin.jobs.display import can_run_now, why_not_run
from sqlqueue._admin.jobs.step_queries import StepInfo
from sqlqueue._model.runs.steps import Kind
from sqlqueue._model.text import shell
from sqlqueue._queue import Queue, parts_of

__all__ = ["explain_unchanged"]


def explain_unchanged(queue: Queue, id: int) -> str:
    job = parts_of(queue).admin.reports.record(id)
    reason = why_not_run(id, job)
    if job is None or not job.waits:
        return reason
    if can_run_now(job, skip_wait=True):
        return f"{reason}: to end its sleep, add --skip-wait"
    return f"{reason}: {_how_to_end(job.waits[-1], parts_of(queue).database.shard)}"


def _how_to_end(wait: StepInfo, shard: str | None) -> str:
    on_shard = "" if shard is None else f" --shard {shard}"
    if wait.kind == Kind.JOIN:
        return f"to list them, use «sqlqueue jobs list --batch {wait.batch}{on_shard}»"
    command = f"signal {shell.quote(wait.name)}" if wait.mailbox is None else f"post {shell.quote(wait.mailbox)}"
    return f"to send it, use «sqlqueue {command} VALUE{on_shard}»"
