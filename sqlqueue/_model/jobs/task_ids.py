"""
Generates the id of a task that was pushed without its library, as by `push_named`, and so has none.
"""

from uuid import NAMESPACE_OID, UUID, uuid5

__all__ = ["job_id_in", "made_up_id"]

JOB_ID_BITS = 2**48 - 1
"""The last group of a UUID. It holds the job's id, so that a search finds the job by its primary key."""


def made_up_id(shard: str | None, name: str, job_id: int) -> str:
    """
    A UUID for a task pushed without an id. It contains the job's id, and is the same in each attempt.
    """
    digest = uuid5(NAMESPACE_OID, f"{shard}/{name}/{job_id}")
    return str(UUID(int=digest.int & ~JOB_ID_BITS | job_id & JOB_ID_BITS))


def job_id_in(task_id: str) -> int | None:
    """
    The job id inside a task id that `made_up_id` may have generated. Call that to verify it.
    """
    try:
        parsed = UUID(task_id)
    except ValueError:
        return None
    return parsed.int & JOB_ID_BITS if parsed.version == 5 else None
