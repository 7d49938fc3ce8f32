"""
Runs the steps and waits of a handler.

    runner.py           what a context calls: one step or wait from its name to its result, and the end of the handler
    branches.py         concurrent steps: when each task of an async handler may go on, as task_states.py sees them
    step_tasks.py       lets the step of a cancelled task finish
    connection_lock.py  lets the tasks use the database one at a time
    history.py          the stored steps, and the fenced writes of new ones; recorder.py groups those of several jobs
    calls.py            calls the function of a step, in its transaction; retries.py counts its failures
    spans.py            traces each call
    waits.py            sleeps, signals and mailboxes; joins.py has children, and suspending.py ends the run
    permit_waits.py     the wait for the permits of a rate limit
    inheritance.py      what children take over from their parent
    results.py          a step's result as JSON
    errors.py           which errors are stored, and when they end the job; stored_errors.py has their format
    origins.py          which step has failed the run, and its traceback without our frames
    uncommitted.py      steps that write in a transaction of the handler, which own_sessions.py finds
    drift.py            warns when a run differs from the job's record; checksums.py compares arguments
"""
