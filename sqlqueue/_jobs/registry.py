"""
The jobs of a queue, the routes that change their options, and the subscribers to its events.
"""

from __future__ import annotations

import importlib
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from functools import lru_cache, partial
from typing import Any, Protocol

from .._arguments.annotations import UnsupportedAnnotation, is_event_class
from .._arguments.argument_keys import arguments_key, literal_arguments_key
from .._arguments.encryption import Keyring, is_encrypted
from .._arguments.serialization import RESERVED, Serializer, from_json, to_json
from .._arguments.task_payloads import arguments_only, task_entry
from ..errors import OptionError, RegistrationError, UnknownJob
from .backoff import Backoff
from .chunked import ChunkedJob
from .context import Layer
from .job import Job
from .middleware import is_async_layer
from .options import DEFAULT_BACKOFF, JOB_NAME, NO_HANDLER_OPTIONS, NO_PUSH_OPTIONS, HandlerOptions, PushOptions, check_job_name
from .signature import UnresolvedAnnotations
from .stored_keys import Spellings, stored_key
from .tasks import Library, Task

__all__ = ["Registry", "check_event"]

Options = tuple[PushOptions, HandlerOptions]


class Outlet(Protocol):
    """
    The connections through which a job's handler reaches another system: a relay's broker.
    """

    @property
    def is_holding(self) -> bool:
        """
        Whether the handler would only release its jobs now.
        """

    def shorten_pause(self, seconds: float, /) -> None:
        """
        A test has let this much time pass.
        """

    def close(self) -> None: ...


class Registry:
    """
    Finds jobs by name, and the options that they have now.

    Args:
        defaults: the options of pushes for which nothing else says more.
        handler_defaults: the backoff, `retry_on`, timeout and `keep` of jobs that have none.
    """

    def __init__(
        self,
        imports: Iterable[str],
        middleware: Sequence[Layer],
        queue_middleware: Mapping[str, Sequence[Layer]],
        defaults: PushOptions,
        handler_defaults: HandlerOptions,
    ) -> None:
        self.middleware = middleware
        """Around every handler of the queue."""
        self.queue_middleware = queue_middleware
        """Around the handlers of jobs that come from a queue, by its name."""
        self.routing: object = object()
        """Another object after every route. Options may be remembered as long as it is the same."""
        self._handler_options: dict[str, HandlerOptions] = {}
        """Remembered until a job or route is added. Then there is another dict."""
        self._never_rerun: tuple[object, frozenset[str]] = (None, frozenset())
        """What `not_repeated` has returned, and for which of these dicts."""
        self._imports = tuple(imports)
        self._imported = False
        self._defaults = defaults
        self._backoff = handler_defaults.backoff or DEFAULT_BACKOFF
        self.handler_defaults: HandlerOptions = HandlerOptions(timeout=handler_defaults.timeout, retry_on=handler_defaults.retry_on)
        self._keep = handler_defaults.keep or 0.0
        self.keeps_jobs: bool = self._keep > 0
        """False if no job has a `retention`."""
        self._lock = threading.Lock()
        self._jobs: dict[str, Job[..., Any]] = {}
        self._routes: dict[str, Options] = {}
        self._renamed: dict[str, str] = {}
        """The present names of jobs, by the names that they have had."""
        self._event_names: dict[type, str] = {}
        self._subscribers: dict[str, dict[str, Job[..., Any]]] = {}
        """Jobs by their names, by the name of the event that they subscribe to."""
        self._late_checks: list[Callable[[], None]] = []
        self.lifespan: Callable[[], AbstractAsyncContextManager[object]] | None = None
        """What is open while async handlers run."""
        self.async_names: set[str] = set()
        """The present and former names of the jobs that run on an event loop."""
        self.marked_at_start: set[str] = set()
        """The names of the tasks that fail when their worker dies after their start, unless a route has its own rule."""
        self.chunk_sizes: Mapping[str, int] = {}
        """Of the chunked handlers, by their present and former names."""
        self.outlets: Mapping[str, Outlet] = {}
        """By job name."""
        self.keyring: Keyring = Keyring()
        self.header_readers: list[Layer] = []
        """The outermost middleware, from the deprecated `queue.headers.read`."""
        self.libraries: list[Library] = []
        """Those that define tasks for this queue."""

    # --- jobs and routes --------------------------------------------------------------------------------------------------

    def add(self, *added: Job[..., Any]) -> None:
        """
        A native job takes over the name of a task, whichever comes first.

        Raises:
            RegistrationError: another function has the name, or an alias is another job's.
            OptionError: an earlier route gives a key for a limit that the job does not have.
        """
        with self._lock:
            jobs = dict(self._jobs)
            for job in added:
                if (known := jobs.get(job.name)) is not None and not isinstance(known, Task):
                    if isinstance(job, Task):
                        continue
                    if _place_of(known.function) != _place_of(job.function):
                        raise RegistrationError(f"two jobs are named {job.name}: {_place_of(known.function)} and {_place_of(job.function)}")
                jobs[job.name] = job
            self._change(jobs, self._routes)

    def route(self, name: str, row: PushOptions, code: HandlerOptions) -> None:
        """
        Let these options win over the decorator's. Options of an earlier route stay unless they are given again.

        Raises:
            RegistrationError: an alias is another job's.
            OptionError: a key for a limit, and the job has no limit. For a job that is not registered yet it is raised by `add`.
        """
        check_job_name(name)
        with self._lock:
            old_row, old_code = self._routes.get(name, (NO_PUSH_OPTIONS, NO_HANDLER_OPTIONS))
            self._change(self._jobs, {**self._routes, name: (row.with_defaults(old_row), code.with_defaults(old_code))})
        self.routing = object()

    def _change(self, jobs: dict[str, Job[..., Any]], routes: dict[str, Options]) -> None:
        """
        Replace jobs and routes, if they fit together.
        """
        if self.libraries:
            taken = {alias for name, job in jobs.items() for alias in _merge(routes, job, name).aliases or () if not isinstance(job, Task)}
            jobs = {name: job for name, job in jobs.items() if not (name in taken and isinstance(job, Task))}
        renamed: dict[str, str] = {}
        chunk_sizes: dict[str, int] = {}
        for name, job in jobs.items():
            code = _merge(routes, job, name)
            for alias in code.aliases or ():
                owner = alias if alias in jobs else renamed.setdefault(alias, name)
                if owner != name or alias == name:
                    raise RegistrationError(f"{name}: the alias {alias} is the name of {'itself' if owner == name else f'the job {owner}'}")
            for known_as in (name, *(code.aliases or ())):
                merged = _merge(routes, job, known_as, name)
                if merged.sensitive:
                    job.signature.mark_sensitive({*merged.sensitive, *(job.code.sensitive or ())})
                if isinstance(job, ChunkedJob):
                    job.check_options(merged)
                    chunk_sizes[known_as] = job.size
                if merged.limit_key is not None and merged.limit is None:
                    raise OptionError(f"limit_key: {known_as} has no limit; say with limit how many may run at once")
        self._check_on_failure(jobs, routes, renamed)
        self.async_names = {name for name in (*jobs, *renamed) if jobs[renamed.get(name, name)].signature.is_async}
        once = [name for name, job in jobs.items() if isinstance(job, Task) and job.code.on_worker_lost == "fail"]
        self.marked_at_start = {name for name in once if _merge(routes, None, name).on_worker_lost is None}
        self._jobs = jobs
        self._routes = routes
        self._renamed = renamed
        self.chunk_sizes = chunk_sizes
        self._handler_options = {}
        self.keeps_jobs |= any(job.code.keep for job in jobs.values()) or any(code.keep for _, code in routes.values())

    def _check_on_failure(self, jobs: Mapping[str, Job[..., Any]], routes: Mapping[str, Options], renamed: Mapping[str, str]) -> None:
        """
        A failure cannot be refused later, so whatever could keep its job from being pushed or from running is refused here.
        """
        sources = [name for name in (*jobs, *renamed) if name in routes or jobs[renamed.get(name, name)].code.on_failure]
        merged = {name: _merge(routes, jobs[renamed.get(name, name)], name, renamed.get(name, name)) for name in sources}
        targets = {name: code.on_failure for name, code in merged.items() if code.on_failure is not None}
        for name, target in targets.items():
            if target.name not in jobs or _place_of(jobs[target.name].function) != _place_of(target.function):
                raise RegistrationError(f"{name}: on_failure is {target.name}, which is a job of another queue")
            options = target.given.with_defaults(routes.get(target.name, (NO_PUSH_OPTIONS,))[0]).with_defaults(target.decorated)
            options.check_together()
            if options.unique:
                raise RegistrationError(
                    f"{name}: on_failure is {target.name}, which is unique, so a failure could be dropped as a duplicate"
                )
            following = target
            for _ in targets:
                if following is not None and following.name == name:
                    raise RegistrationError(f"{name}: on_failure leads back to this job, so its failures would never end")
                following = following and targets.get(following.name)
            source = jobs[renamed.get(name, name)].signature
            check = partial(target.signature.check_takes_arguments_of, source)
            check() if source.is_resolved and target.signature.is_resolved else self._late_checks.append(check)

    def find(self, name: str) -> Job[..., Any]:
        """
        The job that has this name, or has had it.

        Raises:
            UnknownJob: no job of this process has.
        """
        job = self._jobs.get(name) or self._jobs.get(self._renamed.get(name, name))
        if job is None:
            raise UnknownJob(
                f"no job named {name} is registered in this process: import its module, as in Queue(imports=[…]), "
                "or give a renamed job aliases=[…] with its old name"
            )
        return job

    def arguments_key(self, name: str, payload: str, /) -> str:
        """
        The key of `unique=True`. Without the job's code, the types and defaults of its arguments are unknown.
        """
        try:
            return self.find(name).signature.key_of(payload)
        except (UnknownJob, RegistrationError):
            return arguments_key(payload, lambda name: None, {})

    def unique_keys(self, name: str, payload: str, /) -> Spellings:
        """
        The stored spellings of the key of `unique=True`. That of a job that may be sensitive is never written plain.

        Raises:
            MissingKey: the payload is that of a stored schedule, and this process cannot decrypt it.
        """
        is_secret = RESERVED in payload and is_encrypted(from_json(payload))
        if is_secret:
            payload = to_json(self.keyring.decrypt(from_json(payload)))
        if RESERVED in payload and task_entry(stored := from_json(payload)):
            payload = arguments_only(stored)
            is_secret = is_secret and (self.is_sensitive(name) or not self.knows(name))
        plain, literal = (stored_key(key, name) for key in (self.arguments_key(name, payload), literal_arguments_key(payload)))
        former = [literal, *self.keyring.keyed(literal)] if literal != plain else []
        if not (keyed := self.keyring.keyed(plain)):
            return Spellings([plain], former)
        if self.is_sensitive(name):
            return Spellings(keyed, [plain, *former])
        # A process without the job's code has encrypted it, and one with the code has not. They meet at the keyed spellings.
        return Spellings(keyed, [plain, *former], rivals=[plain]) if is_secret else Spellings([plain, *keyed], former)

    def is_sensitive(self, name: str) -> bool:
        """
        Whether the job is known to have a `Sensitive` argument.
        """
        try:
            return bool(self.find(name).signature.sensitive)
        except (UnknownJob, RegistrationError):
            return False

    def may_show(self, name: str) -> Callable[[str], bool]:
        """
        `Signature.may_show` of a job. Without its code any argument may be sensitive.
        """
        try:
            signature = self.find(name).signature
            signature.resolve()
        except (UnknownJob, RegistrationError):
            return lambda argument: False
        return signature.may_show

    def encrypted(self, name: str, payload: str) -> str:
        """
        The payload as it is stored.
        """
        return self.keyring.encrypt(payload, self.may_show(name)) if self.keyring and self.is_sensitive(name) else payload

    def knows(self, name: str) -> bool:
        """
        Whether a job has this name, or has had it.
        """
        return name in self._jobs or name in self._renamed

    def is_task(self, name: str) -> bool:
        return isinstance(self._jobs.get(name), Task)

    def may_hold_secrets(self) -> bool:
        """
        Whether the application has any use for `Sensitive`.
        """
        own = (name for name in list(self._jobs) if not name.startswith("sqlqueue."))
        return bool(self.keyring) or any(code.sensitive for _, code in self._routes.values()) or any(map(self.is_sensitive, own))

    def stray_routes(self) -> list[str]:
        """
        The names that have a route and that no job has or has had.
        """
        return sorted(self._routes.keys() - self._jobs.keys() - self._renamed.keys())

    # --- options ----------------------------------------------------------------------------------------------------------

    def push_options(self, name: str, given: PushOptions) -> PushOptions:
        """
        All options of a push. Options of the push win over those of the route, then of the decorator, then of the queue.

        Raises:
            OptionError: they contradict each other.
        """
        options = self._merged(name, given)
        options.check_together()
        return options

    def _merged(self, name: str, given: PushOptions) -> PushOptions:
        given = self.routed(name, given)
        if (job := self._jobs.get(self._renamed.get(name, name))) is not None:
            given = given.with_defaults(job.decorated)
        return given.with_defaults(self._defaults)

    def routed(self, name: str, given: PushOptions) -> PushOptions:
        """
        The options of a push, and those of its route.
        """
        for known_as in dict.fromkeys((name, self._renamed.get(name, name))):
            if known_as in self._routes:
                given = given.with_defaults(self._routes[known_as][0])
        return given

    def handler_options(self, name: str) -> HandlerOptions:
        """
        The handler's options for jobs of this name, whether the job is registered or not. The route wins over the decorator.
        """
        remembered = self._handler_options
        found = remembered.get(name)
        if found is None:
            current = self._renamed.get(name, name)
            found = _merge(self._routes, self._jobs.get(current), name, current)
            if current not in self.outlets:  # a relay limits its own waits, and must not be interrupted in a send
                found = found.with_defaults(self.handler_defaults)
            if current in self._jobs:  # there may be any number of unknown names
                remembered[name] = found
        return found

    code = handler_options  # its released name, which the deprecated `queue.registry` exposes

    def backoff(self, name: str) -> Backoff:
        """
        The backoff policy for jobs of this name.
        """
        return self.handler_options(name).backoff or self._backoff

    def retention(self, name: str) -> float:
        """
        For how many seconds finished jobs of this name are kept.
        """
        keep = self.handler_options(name).keep
        return self._keep if keep is None else keep

    def shows_context(self, name: str, queue: str) -> bool:
        """
        Whether any code is given the context in a call of this chunked handler.
        """
        job = self.find(name)
        has_readers = bool(job.signature.takes_context or self.middleware or self.header_readers or queue in self.queue_middleware)
        return isinstance(job, ChunkedJob) and job.uses_middleware and has_readers

    def not_repeated(self) -> frozenset[str]:
        """
        The names of the jobs that fail when their worker dies, started or not. Former names are included.
        """
        version, found = self._never_rerun
        if version is not self._handler_options:
            version = self._handler_options  # before the names: a job that is added meanwhile is found next time
            names = {*self._jobs, *self._routes, *self._renamed} - self.marked_at_start
            found = frozenset(name for name in names if self.handler_options(name).on_worker_lost == "fail")
            self._never_rerun = version, found
        return found

    def queues(self) -> Mapping[str, list[str]]:
        """
        The names of the registered jobs, by the queue that they are pushed to.
        """
        found: dict[str, list[str]] = {}
        for name in list(self._jobs):
            found.setdefault(str(self._merged(name, NO_PUSH_OPTIONS).queue), []).append(name)
        return found

    def held_queues(self) -> set[str]:
        """
        The queues that are not worth a claim now, because the outlets of all their jobs are holding.
        """
        holding = {name for name, outlet in self.outlets.items() if outlet.is_holding}
        return {queue for queue, names in self.queues().items() if holding.issuperset(names)} if holding else set()

    def close_outlets(self) -> None:
        for outlet in self.outlets.values():
            outlet.close()

    def jobs(self, queues: Sequence[str] = ()) -> list[Job[..., Any]]:
        """
        The registered jobs that are pushed to these queues, or to any.
        """
        return [self._jobs[name] for queue, names in self.queues().items() if not queues or queue in queues for name in names]

    def async_jobs(self, queues: Sequence[str] = ()) -> list[Job[..., Any]]:
        return [job for job in self.jobs(queues) if job.signature.is_async]

    def needs_event_loop(self) -> bool:
        """
        Whether any handler or middleware is async.
        """
        groups = (self.middleware, *self.queue_middleware.values(), *(self.handler_options(name).middleware or () for name in self._jobs))
        return bool(self.async_jobs()) or any(is_async_layer(layer) for layers in groups for layer in layers)

    # --- imports ----------------------------------------------------------------------------------------------------------

    def modules(self) -> list[str]:
        """
        The modules that define the registered jobs.
        """
        return list(dict.fromkeys(name for job in list(self._jobs.values()) if (name := getattr(job.function, "__module__", None))))

    def import_all(self) -> None:
        """
        Import the queue's own modules and those of its libraries, if that has not been done.

        Raises:
            ImportError: a module is missing. Whatever else an import raises reaches the caller, too.
        """
        if not self._imported:
            for module in self._imports:
                importlib.import_module(module)
            self._imported = True
        for library in self.libraries:
            library.load()

    def load(self, modules: Iterable[str] = ()) -> None:
        """
        Import the queue's modules and these, and check what could not be checked before: annotations with names that were defined later.

        Raises:
            RegistrationError: an annotation cannot be resolved, or a job does not fit what it was registered for.
            ImportError: a module is missing.
        """
        self.import_all()
        for module in modules:
            importlib.import_module(module)
        for library in self.libraries:  # again, as these modules may define tasks
            library.load()
        unresolved: list[str] = []
        for job in list(self._jobs.values()):
            try:
                job.signature.resolve()
            except UnresolvedAnnotations as error:
                unresolved += error.args
        if unresolved:
            raise UnresolvedAnnotations(*unresolved)
        while self._late_checks:
            self._late_checks[-1]()
            self._late_checks.pop()

    # --- events that are published ----------------------------------------------------------------------------------------

    def name_event(self, kind: type, name: str) -> None:
        """
        Give an event class a name of its own.

        Raises:
            RegistrationError: not an event class, or one of the two is taken.
            OptionError: not a valid name.
        """
        check_event(name)
        check_event(kind)
        with self._lock:
            if self._event_names.get(kind, name) != name or _place_of(kind) in self._subscribers:
                raise RegistrationError(f"{_place_of(kind)} is known as an event already, as {self.event_name(kind)}")
            for other, taken in self._event_names.items():
                if taken == name and _place_of(other) != _place_of(kind):
                    raise RegistrationError(f"two events are named {name}: {_place_of(other)} and {_place_of(kind)}")
            self._event_names[kind] = name

    def event_name(self, kind: type) -> str:
        """
        The name of an event class: its module and name, unless it was given one.
        """
        return self._event_names.get(kind) or _place_of(kind)

    def subscribe(self, event: type | str, job: Job[..., Any]) -> None:
        """
        Let a job be pushed for each event of this class or name.

        Raises:
            RegistrationError: its function does not take the event. If its annotation is not known yet, `load` raises it.
        """
        if job.signature.is_resolved:
            _check_takes(job, event)
        else:
            self._late_checks.append(lambda: _check_takes(job, event))
        with self._lock:
            self._subscribers.setdefault(event if isinstance(event, str) else self.event_name(event), {})[job.name] = job

    def payloads(self, event: object) -> Iterator[tuple[Job[..., Any], dict[str, Any], bool]]:
        """
        The subscribers to an event, in the order of their registration, each with the payload of its job, and whether that is sensitive.

        Raises:
            ArgumentError: JSON cannot carry the event, or a subscriber cannot read it.
        """
        kind: Any = type(event)
        jobs = list(self._subscribers.get(self.event_name(kind), {}).values())
        encoded = _serializer(kind).encode(event) if jobs else None
        for job in jobs:
            parameter, annotation = job.signature.sole_parameter()
            payload = {parameter: encoded}
            if annotation is not kind:  # a subscriber by name has a class of its own, which may have other fields
                job.signature.decode(from_json(to_json(payload)))
            yield job, payload, _serializer(kind).is_sensitive


def _merge(routes: Mapping[str, Options], job: Job[..., Any] | None, *names: str) -> HandlerOptions:
    """
    The handler options of a job. Routes of the first name win over those of the second.
    """
    code = NO_HANDLER_OPTIONS if job is None else job.code
    for name in reversed(list(dict.fromkeys(names))):
        if name in routes:
            code = routes[name][1].with_defaults(code)
    return code


@lru_cache(maxsize=256)
def _serializer(kind: type) -> Serializer:
    try:
        return Serializer(kind.__qualname__, kind)
    except NameError as error:
        raise UnresolvedAnnotations(f"{kind.__qualname__} cannot be an event: {error}.") from None
    except UnsupportedAnnotation as error:
        raise RegistrationError(f"{kind.__qualname__} cannot be an event: {error}") from None


def check_event(event: object) -> None:
    """
    Raises:
        RegistrationError: not an event class.
        OptionError: not a valid name of an event.
    """
    if isinstance(event, str):
        if not JOB_NAME.fullmatch(event):
            raise OptionError("event must have a name of 1 to 190 of the characters A-Z a-z 0-9 _ . : -")
    elif not is_event_class(event):
        given = event.__name__ if isinstance(event, type) else f"a {type(event).__name__}"
        raise RegistrationError(f"an event is a dataclass or pydantic model, not {given}")


def _check_takes(job: Job[..., Any], event: type | str) -> None:
    parameter, annotation = job.signature.sole_parameter()
    wanted = event if isinstance(event, type) else annotation
    if annotation is not wanted or not is_event_class(annotation):
        expected = wanted.__name__ if is_event_class(wanted) else "a dataclass or pydantic model"
        raise RegistrationError(f"{job.name}: parameter {parameter!r} has to be annotated as {expected}, the event that it subscribes to")


def _place_of(thing: Any) -> str:
    return f"{getattr(thing, '__module__', '?')}.{getattr(thing, '__qualname__', '?')}"
