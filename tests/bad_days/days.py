"""
The columns of the table. Each day strikes halfway through a job, while sound jobs run before, beside and after it.

A day returns the orders that it has struck.
"""

import signal
import time

from sqlqueue.testing import Clock

BEFORE = (1, 2)
STRUCK, BESIDE, BETWEEN = 3, 4, 5
AFTER = (6, 7, 8)
SHORT_LEASE = 3


def begin(shop):
    """Returns the orders that are halfway. On SQLite that is only one, as it may hold the write lock."""
    shop.start_worker()
    shop.push(*BEFORE)
    shop.finish()
    running = (STRUCK, BESIDE) if shop.has_server else (STRUCK,)
    for order in running:
        shop.hold_halfway(order)
    return running


def end(shop):
    shop.finish()
    shop.push(*AFTER)
    shop.finish()


def error(shop):
    """The handler raises once, with an uncommitted write. The next jobs get its thread."""
    running = begin(shop)
    shop.release(STRUCK, fails=True)
    shop.push(*AFTER)
    jobs_of_an_order = 2 if shop.pattern.job == "children" else 1
    shop.finish(but=(len(running) - 1) * jobs_of_an_order)
    shop.release(*running)
    shop.finish()
    return {STRUCK}


def deploy(shop):
    """SIGTERM, and a new worker. In between, an old worker lacks the code of the new jobs."""
    running = begin(shop)
    shop.worker.send_signal(signal.SIGTERM)
    shop.await_log("no more jobs are taken|Waiting for application shutdown")
    time.sleep(0.3)  # a child process asks its worker ten times a second
    shop.release(*running)
    shop.worker.wait(60)
    shop.push(*AFTER)
    newest = shop.queue.find(limit=1)[0]
    shop.start_worker("before_the_deploy")
    shop.await_log(rf"(retrying|failed) {newest.id} .*no job named")
    shop.stop_worker()
    shop.start_worker()
    shop.finish()
    return set(running)


def death(shop):
    """SIGKILL, and a new worker after the leases have ended."""
    running = begin(shop)
    shop.stop_worker(signal.SIGKILL)
    time.sleep(0.3)  # for its children to notice
    shop.release(*running)
    Clock(shop.queue).advance(600)
    shop.start_worker()
    end(shop)
    return set(running)


def restart(shop):
    """The database drops all connections for a second: during a job, and between two."""
    running = begin(shop)
    shop.network.refuse()
    shop.release(STRUCK)
    time.sleep(1)
    shop.network.heal()
    shop.release(BESIDE)
    shop.finish()
    shop.push(BETWEEN)  # leaves a connection in the pool
    shop.finish()
    shop.network.refuse()
    time.sleep(1)
    shop.network.heal()
    end(shop)
    return set(running)


def outage(shop):
    """The database is away for longer than the lease. One job goes on during that, and one when its lease is back."""
    running = begin(shop)
    shop.network.refuse()
    shop.await_log("may run elsewhere now", times=len(running))
    time.sleep(0.3)  # for a child process to hear of it
    shop.release(STRUCK)
    time.sleep(0.5)
    shop.network.heal()
    shop.await_log("is still ours")
    shop.release(BESIDE)
    end(shop)
    return set(running)


def operator(shop):
    """Cancels the job, and retries it while its handler may still be running."""
    running = begin(shop)
    oldest = min(job.id for job in shop.queue.find())
    assert shop.queue.cancel(oldest, children=True)
    shop.await_log("is cancelled")
    assert shop.queue.failed.retry(reason="cancelled")
    shop.release(*running)
    end(shop)
    return {STRUCK}


DAYS = {day.__name__: day for day in (error, deploy, death, restart, outage, operator)}
