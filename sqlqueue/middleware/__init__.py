"""
Middleware: functions that run around handlers.

From the outside in, `Queue(middleware=[…])` applies to all jobs, `Queue(queue_middleware={"mail": […]})` to the jobs of
one queue, and `@queue.job(middleware=[…])` to one job.

A middleware is a callable `(context, call_next)`. `call_next()` runs the rest, once. It returns what the handler
returned, and raises what the handler raised. An outcome that the handler returned (`Release`, `Fail`, `Discard`) is
raised, too. The middleware may raise or return an outcome in the same way. Around a transactional handler it runs
outside the transaction: when `call_next()` has returned, the job's completion is committed, and nothing changes it any
more.

```python
def timed(context, call_next):
    began = time.monotonic()
    try:
        return call_next()
    finally:
        print(context.name, time.monotonic() - began)
```

It may be an `async def` that awaits `call_next()`. Mixing sync and async middleware and handlers costs a thread switch.
A generator function of the context that yields once, where the handler runs, serves both kinds without that.

The built-in middleware keeps its state in the table of keys, in transactions of its own and by the database's clock. A
key is a string, or a function of the context that returns one: `lambda context:
f"account:{context.arguments['account']}"`. All jobs that name a key share it, as with `Key(…)`. Without a key every job
name has its own. A job that has to wait loses no attempt.
"""

from sqlqueue._model.runs.context import CallNext, Middleware

from .concurrency import WithoutOverlapping
from .exceptions import FailOn, SkipIf, ThrottlesExceptions
from .rate_limit import RateLimited

__all__ = ["CallNext", "FailOn", "Middleware", "RateLimited", "SkipIf", "ThrottlesExceptions", "WithoutOverlapping"]
