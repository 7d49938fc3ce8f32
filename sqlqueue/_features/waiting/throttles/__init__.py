"""
Rate limits and circuit breakers, which are both called throttles.

- `permits.py` and `breakers.py` decide whether a job may start.
- `throttles.py` parks the refused jobs in waiting lists, and `throttle_rows.py` stores everything else.
- `pacer.py` keeps a worker's alarms. When one rings, `rounds.py` wakes waiters: `pacing.py` says how many, and
  `precedence.py` says which.
"""
