"""
Runs jobs of every kind in front of a backlog that PostgreSQL has not counted, and finds the statements that read too much for it.
"""

import time
from contextlib import contextmanager

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue, Worker, batch, chain

BACKLOG = 20_000
HISTORIES = {
    "empty": ["fill", "delete", "ANALYZE"],
    "full, then empty": ["fill", "ANALYZE", "delete", "ANALYZE"],
    "vacuumed": ["fill", "ANALYZE", "delete", "VACUUM ANALYZE"],
    "a few jobs": ["fill", "ANALYZE", "delete"],
    "a few jobs after a burst": ["burst", "delete", "VACUUM", "one", "ANALYZE", "delete"],
}
SIZES = {"one": 2, "fill": 50, "burst": BACKLOG}
TABLES = ("jobs", "keys", "turns", "batches", "finished_jobs")
COUNTERS = """
    SELECT sum(pg_stat_get_xact_blocks_fetched(oid)),
        sum(pg_stat_get_xact_tuples_inserted(oid) + pg_stat_get_xact_tuples_updated(oid) + pg_stat_get_xact_tuples_deleted(oid))
    FROM unnest('{%s}'::oid[]) AS oid"""


def fill(connection, count):
    numbers = f"FROM generate_series(1, {count}) AS n"
    for statement in (
        f"""INSERT INTO sqlqueue_jobs (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at)
        SELECT 'default', 'filler', '{{}}', -1, 0, 5, now(), now(), now() {numbers}""",
        f"""INSERT INTO sqlqueue_jobs
            (queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at, ordered_by)
        SELECT 'other', 'filler', '{{}}', 0, 0, 5, now(), now() + '1 day', now(), 'key ' || n {numbers} WHERE mod(n, 2) = 0""",
        f"INSERT INTO sqlqueue_keys (key, expires_at) SELECT 'key ' || n, now() + '1 day' {numbers}",
        f"""INSERT INTO sqlqueue_batches (name, total, pending, failed, skipped, stop_on_failure, created_at, finished_at)
        SELECT '', 1, 0, 0, 0, false, now(), now() {numbers}""",
        f"""INSERT INTO sqlqueue_finished_jobs
            (id, queue, name, payload, priority, attempts, max_attempts, state, created_at, due_at, finished_at, expires_at)
        SELECT -n, 'default', 'filler', '{{}}', 0, 1, 5, 'done', now(), now(), now(), now() + '1 day' {numbers}""",
    ):
        connection.exec_driver_sql(statement)


def prepare(connection, history):
    for table in TABLES:
        connection.exec_driver_sql(f"ALTER TABLE sqlqueue_{table} SET (autovacuum_enabled = false)")
    for step in HISTORIES[history]:
        if step in SIZES:
            fill(connection, SIZES[step])
        elif step == "delete":
            connection.exec_driver_sql("; ".join(f"DELETE FROM sqlqueue_{table}" for table in TABLES))
        else:
            connection.exec_driver_sql(f"{step} {', '.join(f'sqlqueue_{table}' for table in TABLES)}")


@contextmanager
def metering(connection):
    """The statements that touch many more buffers than their rows need, with the highest number."""
    relations = connection.exec_driver_sql("SELECT oid FROM pg_class WHERE starts_with(relname, 'sqlqueue_')").scalars()
    counters, costly, searches = COUNTERS % ",".join(map(str, relations)), {}, []

    def before(connection, cursor, *_):
        connection.info["counters"] = cursor.connection.execute(counters).fetchone()

    def after(connection, cursor, statement, parameters, *_):
        buffers, written = (
            int(new - old) for new, old in zip(cursor.connection.execute(counters).fetchone(), connection.info["counters"], strict=True)
        )
        if "WITH RECURSIVE lane" in statement:  # only the first: later ones pass over dead rows, whatever their plan
            if searches:
                return
            searches.append(statement)
        asked = max(len(parameters), str(parameters.get("ids")).count(",")) if isinstance(parameters, dict) else 0
        if buffers > 100 + 30 * max(written, asked, cursor.rowcount):
            statement = " ".join(statement.split())
            costly[statement] = max(buffers, costly.get(statement, 0))

    listeners = {"before_cursor_execute": before, "after_cursor_execute": after}
    for name, listener in listeners.items():
        sa.event.listen(sa.Engine, name, listener)
    try:
        yield costly
    finally:
        for name, listener in listeners.items():
            sa.event.remove(sa.Engine, name, listener)


def pushes_of(queue, ran):
    """What to push, and how many runs follow from them."""

    def work():
        time.sleep(0.05)  # after quick jobs it would prefetch hundreds, and the next claim would pay for their dead rows
        ran.append(1)

    def plain():
        work()

    def transactional(session: Session):
        work()

    def pages(context: JobContext, session: Session):
        context.checkpoint(1)
        work()

    def broken():
        work()
        raise ValueError

    def slow(context: JobContext):
        context.checkpoint(1)
        time.sleep(0.5)  # until a renewal
        work()

    queue.job(name="filler")(lambda: time.sleep(0.05))
    jobs = []
    for handler in (plain, transactional):
        job, limited, kept = (
            queue.job(name=f"{handler.__name__}.{number}", **options)(handler)
            for number, options in enumerate([{}, {"limit": 1}, {"keep": 600}])
        )
        for number in range(3):
            unique = job.options(unique=f"unique {number}")
            jobs += [unique.bind()]  # and a duplicate
            jobs += [job.bind(), limited.bind(), kept.bind(), unique.bind(), job.options(ordered_by=handler.__name__).bind()]
        jobs += [chain(job.bind(), job.bind()), batch([job.bind(), job.bind()], on_success=job.bind())]
    jobs += [queue.job(name=one.__name__, max_attempts=2, backoff=Fixed(0), priority=1)(one).bind() for one in (pages, broken, slow)]
    return jobs, 2 * (15 + 2 + 3) + 4


def costly_statements(url, history):
    engine, ran = sa.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool), []
    with Queue(url) as queue, engine.connect() as connection:
        prepare(connection, history)
        jobs, runs = pushes_of(queue, ran)
        fill(connection, BACKLOG)
        with metering(connection) as costly:
            with queue.begin() as session:
                for job in jobs:
                    job.push(session)
            worker, until = Worker(queue, concurrency=3, lease=1), time.monotonic() + 60
            worker.start()
            while len(ran) < runs and time.monotonic() < until:
                time.sleep(0.02)
            time.sleep(0.1)  # for claims in the backlog
            worker.stop()
    assert len(ran) >= runs
    return costly
