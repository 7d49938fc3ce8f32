"""
The one way to wait, for `ordered_by`, `limit` and `WithoutOverlapping`.

A claim parks the jobs that are blocked, and the transaction that frees a turn or a slot brings back the next. Each key
has a row that both lock, so no wakeup is lost. A push never touches these rows, so no transaction of the application's
holds anybody up.

`Turns` and `Limits` implement `Gate`. The rest of the package goes through `Admission`, and does not tell them apart.
"""
