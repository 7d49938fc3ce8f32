"""
Rate limits and circuit breakers, which are both called throttles. They work like this:

1. A job requests a permit when it starts. `permits.py` is the token bucket, and `breakers.py` the circuit breaker.
2. A refused job does not sleep. Its settlement parks it in the throttle's waiting list (`throttles.py`).
3. The worker that parks the first job sets a timer in its memory for shortly before the next permit (`timers.py`).
4. When the timer fires, that worker runs a *tick* (`ticks.py`): a transaction that makes some waiters due again.
5. `wake_policy.py` says how many to wake and when to tick again. `wake_order.py` picks the waiters, as a claim would.
6. Any worker claims a woken job, which then requests its permit again. So a wrong wakeup never exceeds the limit.
7. Other workers that park jobs set standby timers, which take over if the first worker stops ticking.
8. If no timer is left, or the limit has changed, any worker's repair runs a tick (`throttle_stalls.py`).
9. The bucket and a description of the waiting list are rows in the keys table (`throttle_rows.py`).
10. A per-worker rate, as Celery has, differs: each worker has its own bucket and timer, and ticks inside its claim.
"""
