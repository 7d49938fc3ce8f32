"""
Chains and batches, as they are pushed and as they are stored.

What runs later is stored as JSON: the rest of a chain beside its present link, and the callbacks of a batch in the row
of the batch.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from typing import Any, NamedTuple, cast

from sqlqueue._model.session_types import AnyAsyncSession, AnySession
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import ArgumentError, OptionError

from .job import NOTHING, BoundJob, Job, Pushable, Pushed, PushTarget
from .options import PushOptions

__all__ = [
    "CALLBACKS",
    "STANDALONE",
    "Batch",
    "Chain",
    "Membership",
    "Workflow",
    "batch",
    "chain",
    "checked_part",
    "depth_of",
    "jobs_in",
    "pack",
    "replace_jobs",
    "replace_payloads",
    "shards_in",
    "split",
    "starting",
    "unpack",
    "with_headers",
    "with_shard",
]

MAX_LINKS = 100
MAX_DEPTH = 100  # well within Python's recursion limit
NAME_LENGTH = 190


class Membership(NamedTuple):
    """
    The chain and the batch that a job belongs to, as they are stored in its row.
    """

    chain: str | None = None
    """The links that follow, packed."""
    batch: int | None = None
    """The batch that the job is a member of."""


STANDALONE = Membership()


class _Workflow(Pushable):
    __slots__ = ()

    def push(self, session: AnySession, /) -> Pushed:
        """
        Write everything that can start now, in the caller's transaction.

        The id is that of the batch, or of the first link of a chain, which may be a batch too.

        An empty batch without callbacks writes nothing, and has the id 0.

        Raises:
            NotTransactional: this connection would not commit it together with your work.
        """
        pusher = self._target()
        return NOTHING if pusher is None else pusher.push_workflow(session, self)

    async def push_async(self, session: AnyAsyncSession, /) -> Pushed:
        """
        `push` for an AsyncSession or AsyncConnection.
        """
        pusher = self._target()
        if pusher is None:
            return NOTHING
        return await pusher.run_sync(session, "push", lambda sync: pusher.push_workflow(sync, self))

    def _target(self) -> PushTarget | None:
        first = next(jobs_in(cast("Workflow", self)), None)
        return None if first is None else first.pusher


@dataclass(frozen=True, slots=True)
class Chain(_Workflow):
    """
    Jobs and batches that run one after another. Made by `chain`.
    """

    links: tuple[BoundJob | Batch, ...]


@dataclass(frozen=True, slots=True)
class Batch(_Workflow):
    """
    Jobs that run at the same time and are counted together. Made by `batch`.
    """

    members: tuple[Workflow, ...] = field(repr=False)
    name: str = ""
    on_success: Workflow | None = None
    on_failure: Workflow | None = None
    on_finish: Workflow | None = None
    stop_on_failure: bool = False
    depth: int = field(init=False, repr=False, compare=False)
    """How many levels of batches it has, those of callbacks included."""

    def __post_init__(self) -> None:
        parts = (*self.members, self.on_success, self.on_failure, self.on_finish)
        object.__setattr__(self, "depth", 1 + max(map(depth_of, parts)))


type Workflow = BoundJob | Chain | Batch
CALLBACKS = ("on_success", "on_failure", "on_finish")


def chain(*links: Workflow) -> Chain:
    """
    Let jobs run one after another: the next link is written when the one before is done, in the same transaction.

    A link is a bound job, a batch, or another chain. If a job fails permanently, the chain stops there.
    `queue.failed.retry` resumes it. `Discard` skips a link. The `delay` and the `deadline` of a link count from the end
    of the link before.

    Raises:
        OptionError: there are no links or more than 100, or a link after the first has a unique key.

    Example:
        `chain(build_report.bind(99), upload.bind(99), tell_owner.bind(99)).push(session)`
    """
    flat: list[BoundJob | Batch] = []
    for link in links:
        checked_part(link, "a link")
        flat += link.links if isinstance(link, Chain) else [link]
    if not 1 <= len(flat) <= MAX_LINKS:
        raise OptionError(
            f"a chain must have 1 to {MAX_LINKS} links, not {len(flat)}: "
            "use batch(…) for jobs that need not wait for each other"
        )
    for link in flat[1:]:
        _check_not_unique(link)
    return Chain(tuple(flat))


def batch(
    jobs: Iterable[Workflow],
    /,
    *,
    name: str = "",
    on_success: Workflow | None = None,
    on_failure: Workflow | None = None,
    on_finish: Workflow | None = None,
    stop_on_failure: bool = False,
) -> Batch:
    """
    Let jobs run at the same time, count them together, and push a callback when all are done.

    A member is a bound job, a chain, which counts as one, or another batch. So is a callback. Each callback is pushed
    once. A failed member that is retried and done then counts as done, so the batch can still succeed.

    Args:
        name: a label to show in lists of batches.
        on_success: pushed when all members are done.
        on_failure: pushed when the first member has failed permanently.
        on_finish: pushed when no member is left to run, whether they succeeded or not.
        stop_on_failure: True to skip the members that have not started when one has failed permanently.

    Raises:
        OptionError: an option is not valid, a callback has a unique key, or batches are nested more than 100 deep.

    Example:
        ```python
        imports = [import_user.bind(row) for row in rows]
        pushed = batch(imports, name="import", on_success=send_summary.bind()).push(session)
        queue.batches.get(pushed.id).progress  # in percent
        ```
    """
    if not isinstance(name, str) or len(name) > NAME_LENGTH or not name.isprintable():
        raise OptionError(f"name must be a string of at most {NAME_LENGTH} characters in one line")
    if not isinstance(stop_on_failure, bool):
        raise OptionError("stop_on_failure must be True or False")
    members = tuple(checked_part(job, "a member") for job in jobs)
    for callback in (on_success, on_failure, on_finish):
        if callback is not None:
            _check_not_unique(checked_part(callback, "a callback"))
    made = Batch(members, name, on_success, on_failure, on_finish, stop_on_failure)
    if made.depth > MAX_DEPTH:
        raise OptionError(f"batches can be nested at most {MAX_DEPTH} deep")
    return made


def depth_of(item: Workflow | None) -> int:
    if isinstance(item, Chain):
        return max(map(depth_of, item.links), default=0)
    return item.depth if isinstance(item, Batch) else 0


def checked_part(item: Any, what: str) -> Any:
    """
    Validate and return a link, member or callback.

    Raises:
        TypeError: not a bound job, a chain or a batch.
        OptionError: it would replace another job.
    """
    if isinstance(item, BoundJob):
        if item.options.on_conflict == "replace":
            raise OptionError(f'on_conflict: {item.name} is part of a chain or batch, where "replace" is not possible')
    elif not isinstance(item, Chain | Batch):
        given = type_name(item)
        if isinstance(item, Job):
            given = f"the job {item.name}: bind its arguments with {item.name}.bind(…)"
        raise TypeError(f"{what} must be a bound job, a chain or a batch, not {given}")
    return item


def _check_not_unique(item: Workflow) -> None:
    for job in jobs_in(item):
        if job.options.unique:
            raise OptionError(
                f"unique: {job.name} is written later, by a worker. "
                "If another job had the key by then, this one would be lost. "
                "Only the first link of a chain and the members of a batch can have a unique key"
            )


def jobs_in(item: Workflow) -> Iterator[BoundJob]:
    """
    All jobs of a workflow, those of callbacks included.
    """
    if isinstance(item, BoundJob):
        yield item
        return
    parts = item.links if isinstance(item, Chain) else (*item.members, item.on_success, item.on_failure, item.on_finish)
    for part in parts:
        if part is not None:
            yield from jobs_in(part)


def replace_jobs(item: Workflow, change: Callable[[BoundJob], BoundJob]) -> Workflow:
    """
    A copy of the workflow with `change` applied to each job.
    """
    if isinstance(item, BoundJob):
        return change(item)
    if isinstance(item, Chain):
        return Chain(tuple(cast("BoundJob | Batch", replace_jobs(link, change)) for link in item.links))
    callbacks: dict[str, Any] = {
        name: replace_jobs(callback, change) for name in CALLBACKS if (callback := getattr(item, name)) is not None
    }
    return replace(item, members=tuple(replace_jobs(member, change) for member in item.members), **callbacks)


def with_headers(item: Workflow, headers: Mapping[str, str]) -> Workflow:
    """
    The workflow with more headers for all its jobs.
    """

    def add(job: BoundJob) -> BoundJob:
        return replace(job, options=replace(job.options, headers={**(job.options.headers or {}), **headers}))

    return replace_jobs(item, add)


def with_shard[W: Workflow](item: W, shard: str | None) -> W:
    if not shard:
        return item
    return cast(W, replace_jobs(item, lambda job: replace(job, options=replace(job.options, shard=shard))))


def shards_in(*items: Workflow) -> set[str]:
    """
    The `shard` options of all jobs in these workflows.
    """
    return {job.options.shard for item in items for job in jobs_in(item) if job.options.shard is not None}


def starting(item: Workflow) -> Iterator[BoundJob]:
    """
    The jobs that can start as soon as the workflow is pushed.
    """
    first = item.links[0] if isinstance(item, Chain) else item
    if isinstance(first, BoundJob):
        yield first
    else:
        for member in first.members:
            yield from starting(member)


def split(item: Workflow) -> tuple[BoundJob | Batch, str | None]:
    """
    A chain's first link and the rest as JSON. A job or batch has no rest.
    """
    if not isinstance(item, Chain):
        return item, None
    first, *rest = item.links
    return first, pack(Chain(tuple(rest))) if rest else None


# --- as it is stored --------------------------------------------------------------------------------------------------

NOT_STORED = ("unique", "unique_until", "unique_for", "on_conflict", "max_delay", "shard")
STORED = tuple(option.name for option in fields(PushOptions) if option.name not in NOT_STORED)


def pack(item: Workflow) -> str:
    """
    Serialize a job, chain or batch as JSON.
    """
    return json.dumps(_packed(item), separators=(",", ":"))


def unpack(text: str) -> Workflow:
    """
    Parse a stored job, chain or batch. Its jobs have all their push options, but no pusher.

    Raises:
        ArgumentError: the text was not written by `pack`.
    """
    try:
        return _unpacked(json.loads(text))  # type: ignore[no-any-return]
    except (AttributeError, KeyError, RecursionError, TypeError, ValueError) as error:
        raise ArgumentError(f"a chain or batch cannot be read: {type(error).__name__}") from None


def replace_payloads(text: str, change: Callable[[str, str], str]) -> str:
    """
    Replace each payload in a stored chain or batch with `change(name, payload)`.

    Everything else is kept, including fields that a newer release has added.
    """
    has_changed = False

    def visit(packed: dict[str, Any]) -> dict[str, Any]:
        nonlocal has_changed
        if "job" in packed and isinstance(packed.get("options"), dict):  # headers may have any name, but are strings
            old = packed["payload"]
            packed["payload"] = change(packed["job"], old)
            has_changed |= old != packed["payload"]
        return packed

    changed = json.loads(text, object_hook=visit)
    return json.dumps(changed, separators=(",", ":")) if has_changed else text


def _packed(item: Workflow) -> dict[str, Any]:
    if isinstance(item, BoundJob):
        options = {name: value for name in STORED if (value := getattr(item.options, name)) is not None}
        times = {name: value.isoformat() for name, value in options.items() if isinstance(value, datetime)}
        return {"job": item.name, "payload": item.payload, "options": options | times}
    if isinstance(item, Chain):
        return {"chain": [_packed(link) for link in item.links]}
    callbacks = {name: _packed(callback) for name in CALLBACKS if (callback := getattr(item, name)) is not None}
    members = [_packed(member) for member in item.members]
    return {"batch": members, "name": item.name, "stop": item.stop_on_failure, **callbacks}


def _unpacked(packed: dict[str, Any]) -> Any:
    if "job" in packed:
        # A newer release may have stored other options.
        options = {name: value for name, value in packed["options"].items() if name in STORED}
        for name in ("available_at", "deadline"):
            if isinstance(options.get(name), str):
                options[name] = datetime.fromisoformat(options[name])
        return BoundJob(packed["job"], packed["payload"], PushOptions(**options), cast(Any, None))
    if "chain" in packed:
        return Chain(tuple(_unpacked(link) for link in packed["chain"]))
    callbacks = {name: _unpacked(packed[name]) for name in CALLBACKS if name in packed}
    members = tuple(_unpacked(member) for member in packed["batch"])
    return Batch(members, packed["name"], stop_on_failure=packed["stop"], **callbacks)
