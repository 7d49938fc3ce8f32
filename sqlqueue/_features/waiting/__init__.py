"""
The one way to wait: for `ordered_by`, `limit`, `WithoutOverlapping`, rate limits, circuit breakers and replaced jobs.

A job that is blocked is parked, and the transaction that makes room brings back the next. Each key has a row that both
lock, so no wakeup is lost. A push never touches these rows, so no transaction of the application's holds anybody up.
At a rate limit or a circuit breaker it is time that makes room, and a worker's timer that brings back the next.

`Turns`, `Limits`, `Throttles` and `Replacements` implement `Gate`. The rest of the package goes through `Admission`.
"""
