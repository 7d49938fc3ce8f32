"""
The driver: every statement that changes a row of the jobs table or the failed table.

A single SQL driver keeps jobs and failed-jobs tables per dialect, claims with a candidate SELECT plus a token-guarded
UPDATE, retries on deadlock, and lets a push join the caller's transaction.

| clause                        | where                                                                            |
| ----------------------------- | -------------------------------------------------------------------------------- |
| two tables per dialect        | `_database/schema.py` defines them, and `failed.py` moves rows between them      |
| SELECT plus guarded UPDATE    | `claim.py` writes the token, and `fence` in `states.py` checks it from then on   |
| retries on deadlock           | `Transactions.write` in `_database/connections/transactions.py`                  |
| in the caller's transaction   | `insert.py`, on the connection that `_producer/pusher.py` takes from the session |

The functions here take a connection and never commit. The layers above decide what happens to a job, and in which
transaction. Only the queue's own transactions are retried: a push cannot repeat the caller's work.

No column stores a job's state. It follows from these:

| state     | `available_at`          | `reserved_until` | `reserved_by`                    |
| --------- | ----------------------- | ---------------- | -------------------------------- |
| pending   | passed                  | NULL             | NULL, or what it last waited for |
| delayed   | its due or retry time   | NULL             | NULL, or `wait:` and a reason    |
| suspended | the end of its wait     | NULL             | `wait:` and the kind of wait     |
| parked    | the year 9900           | NULL             | NULL, or the key of a limit      |
| leased    | the end of its lease    | set              | its worker                       |
| abandoned | passed                  | set              | its last worker                  |

As time passes, delayed and suspended jobs become pending, and leased ones abandoned. These are the other transitions:

| from                       | to                          | function                                  |
| -------------------------- | --------------------------- | ----------------------------------------- |
| nothing                    | pending, delayed            | `insert.insert_job`, `insert.insert_jobs` |
| pending, delayed, parked   | pending, delayed            | `insert.replace_job`                      |
| pending, abandoned, parked | leased                      | `claim.lease_due`                         |
| leased, not yet handed out | as before, or due later     | `claim.undo_lease`                        |
| leased, abandoned          | leased                      | `renew.extend_leases`                     |
| leased, abandoned          | deleted                     | `settle.complete`, `own_row.delete_row`   |
| leased, abandoned          | pending, delayed, suspended | `settle.release_jobs`                     |
| leased, abandoned          | pending, abandoned          | `settle.return_jobs`                      |
| leased, pending            | parked                      | `wait.park`                               |
| parked                     | pending                     | `wait.unpark`                             |
| suspended, delayed         | pending                     | `wait.wake_suspended`, `wait.make_due`    |
| any                        | deleted                     | `settle.delete_jobs`                      |
| any                        | failed                      | `failed.copy_to_failed`, then deleted     |
| failed                     | pending                     | `failed.copy_from_failed`, then deleted   |
| failed                     | deleted                     | `failed.delete_failed`                    |

`settle.complete_one` and `wait.make_new_jobs_due` are variants of these. `own_row.py` has the statements with which a
running job locks, changes and renews its row, also in its handler's transaction. `edit.py` changes the contents of
rows, such as their errors and headers.
"""
