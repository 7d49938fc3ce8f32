"""
The rows of the table: where the manual shows each pattern, and what that page promises.
"""

from dataclasses import dataclass
from enum import Enum


class Promise(Enum):
    EXACTLY_ONCE = "exactly once"
    ALL_OR_NOTHING = "at least once, and all parts equally often"
    AT_LEAST_ONCE = "at least once"
    AT_MOST_ONCE = "at most once"


@dataclass(frozen=True)
class Pattern:
    job: str
    module: str
    """In `patterns/`."""
    section: str
    """In `docs/`. The files of a recipe are taken from its page."""
    promise: Promise
    may_fail_on: tuple[str, ...] = ()
    """The days on which the page lets a job fail that was running when they struck."""
    apologizes: bool = False
    """Each failure is followed by a compensation."""

    @property
    def has_session(self):
        return self.promise in (Promise.EXACTLY_ONCE, Promise.ALL_OR_NOTHING) or self.job.endswith("with_a_session")


EXACTLY_ONCE, ALL_OR_NOTHING, AT_LEAST_ONCE, AT_MOST_ONCE = Promise
LOST = "guides/handlers.md#stop-when-the-job-is-cancelled-or-lost"
STOPPING = "guides/handlers.md#stop-early-at-a-deploy"
OWN_SESSION = "guides/handlers.md#use-a-session-of-your-own"
CURRENT_SESSION = "guides/pushing.md#push-without-passing-a-session"
ONE_RUN = "guides/retries.md#run-a-job-at-most-once"
STEPS = "guides/steps.md#split-a-job-into-steps"
SAGA = "guides/steps.md#retry-a-step-and-compensate-if-it-fails"

PATTERNS = [
    Pattern("own_session", "handlers", "tutorial.md#write-a-job", ALL_OR_NOTHING),
    Pattern("own_scoped_session", "handlers", OWN_SESSION, ALL_OR_NOTHING),
    Pattern("own_scoped_session_async", "handlers", OWN_SESSION, ALL_OR_NOTHING),
    Pattern("timeout", "scoped", "guides/handlers.md#set-a-timeout", ALL_OR_NOTHING),
    Pattern("shared_client", "asynchronous", "guides/handlers.md#share-a-client-between-jobs", AT_LEAST_ONCE),
    Pattern("lost", "handlers", LOST, AT_LEAST_ONCE),
    Pattern("lost_in_a_step", "handlers", LOST, AT_LEAST_ONCE),
    Pattern("lost_in_a_pool", "handlers", LOST, AT_LEAST_ONCE),
    Pattern("lost_in_the_pool_of_a_step", "handlers", LOST, AT_LEAST_ONCE),
    Pattern("lost_before_a_checkpoint", "handlers", LOST, AT_LEAST_ONCE),
    Pattern("stopping", "handlers", STOPPING, AT_LEAST_ONCE),
    Pattern("stopping_in_a_step", "handlers", STOPPING, AT_LEAST_ONCE),
    Pattern("scoped", "scoped", CURRENT_SESSION, ALL_OR_NOTHING),
    Pattern("enqueue", "scoped", CURRENT_SESSION, ALL_OR_NOTHING),
    Pattern("scoped_chunks", "scoped", CURRENT_SESSION, ALL_OR_NOTHING),
    Pattern("isolated", "scoped", "guides/isolated.md", ALL_OR_NOTHING),
    Pattern("transactional", "handlers", "guides/transactional.md#use-your-own-session-factory", EXACTLY_ONCE),
    Pattern("transactional_core", "handlers", "guides/transactional.md#write-without-the-orm", EXACTLY_ONCE),
    Pattern("transactional_async", "asynchronous", "guides/asyncio.md", EXACTLY_ONCE),
    Pattern("checkpoints", "handlers", "guides/long-jobs.md", EXACTLY_ONCE),
    Pattern("checkpoints_without_a_session", "handlers", "guides/long-jobs.md", AT_LEAST_ONCE),
    Pattern("at_most_once", "handlers", ONE_RUN, AT_MOST_ONCE, ("error", "death")),
    Pattern("at_most_once_until_lost", "handlers", ONE_RUN, AT_MOST_ONCE, ("error", "death", "outage")),
    Pattern("at_most_once_until_stopping", "handlers", STOPPING, AT_MOST_ONCE, ("error", "deploy", "death")),
    Pattern("at_most_once_with_a_session", "handlers", ONE_RUN, AT_MOST_ONCE, ("error", "death", "restart", "outage")),
    Pattern("on_failure", "handlers", "guides/retries.md#react-to-a-permanent-failure", AT_LEAST_ONCE, ("error", "death"), apologizes=True),
    Pattern("chunks", "handlers", "guides/chunked.md", AT_LEAST_ONCE),
    Pattern("transactional_chunks", "handlers", "guides/chunked.md#commit-many-jobs-together", EXACTLY_ONCE),
    Pattern("once", "handlers", "guides/unique.md#ignore-a-repeated-webhook", EXACTLY_ONCE),
    Pattern("steps", "steps", STEPS, AT_LEAST_ONCE),
    Pattern("steps_with_sessions", "steps", STEPS, EXACTLY_ONCE),
    Pattern("saga", "steps", SAGA, EXACTLY_ONCE),
    Pattern("saga_with_one_attempt", "steps", SAGA, EXACTLY_ONCE, ("death",)),
    Pattern("saga_async", "asynchronous", SAGA, EXACTLY_ONCE),
    Pattern("caught_error", "steps", "guides/steps.md#sleep-or-poll", EXACTLY_ONCE),
    Pattern("children", "steps", "guides/steps.md#wait-for-child-jobs", EXACTLY_ONCE),
    Pattern("steps_at_once", "asynchronous", "guides/steps.md#run-steps-at-once", AT_LEAST_ONCE),
    Pattern("streamed", "steps", "guides/agents.md", EXACTLY_ONCE),
    Pattern("fastapi", "with_fastapi", "recipes/fastapi.md", EXACTLY_ONCE),
    Pattern("flask", "with_flask", "recipes/flask.md", ALL_OR_NOTHING),
    Pattern("pyramid", "with_pyramid", "recipes/pyramid.md", ALL_OR_NOTHING),
    Pattern("django", "with_django", "recipes/django.md", ALL_OR_NOTHING),
    Pattern("celery", "with_celery", "recipes/celery.md", AT_MOST_ONCE, ("error", "death")),
    Pattern("celery_with_retries", "with_celery", "recipes/celery.md", ALL_OR_NOTHING),
    Pattern("base_class", "scoped", "recipes/celery.md#a-task-base-class-becomes-middleware", ALL_OR_NOTHING),
]
BY_JOB = {pattern.job: pattern for pattern in PATTERNS}
