"""
The one way into the jobs table (`enqueue`) and the one way out (`Transition.remove`).

Only this package knows how features combine.

Rows are locked in this order: jobs, unique keys, turns, limits. Jobs and unique keys may be held by a transaction of
the application's, so workers skip them instead of waiting. Batches are locked from the inside out, and never by a
transaction that holds turns or limits. The fold of a group waits for no lock, so it needs no order.
"""
