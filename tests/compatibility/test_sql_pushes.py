"""
The statements that release 1.0 has printed and documented. Users' triggers and programs contain them, so never edit the files.
"""

from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pytest

from sqlqueue import JobContext, Queue
from sqlqueue.testing import Clock
from tests.support.cli import done
from tests.support.sql_clients import type_into_client
from tests.support.waking import Runs, asleep

pytestmark = pytest.mark.compatibility

FOLDER = Path(__file__).with_name("sql_pushes")
ARGUMENTS = ("it's \\ é", datetime(2027, 1, 31, 14, 30, tzinfo=UTC), Decimal("12.50"), UUID(int=7))


def test_the_statements_and_triggers_of_1_0_push_their_jobs(fresh_database):
    """P6: from a database client, and from a trigger."""
    done("migrate", "--url", fresh_database.url)
    type_into_client(fresh_database, (FOLDER / f"{fresh_database.name.replace('mariadb', 'mysql')}.sql").read_text())
    ran = []
    with Queue(fresh_database.url) as queue:
        queue.job(name="send_receipt")(lambda order_id: ran.append(order_id))

        @queue.job(name="refund")
        def refund(context: JobContext, text: str, at: datetime, amount: Decimal, id: UUID):
            ran.append((context.queue, context.max_attempts, dict(context.headers), text, at, amount, id))

        queue.drain().assert_all_done()
        assert sorted(ran) == [7, 8]
        [delayed] = queue.search("ann", state="delayed")
        assert (delayed.priority, delayed.ordered_by, delayed.deadline is None) == (3, "ann", False)
        Clock(queue).advance(minutes=10)
        queue.drain().assert_all_done()
    assert ran[2:] == [("money", 4, {"tenant": "shop"}, *ARGUMENTS)]


@pytest.mark.databases("postgresql")
def test_the_notification_of_1_0_wakes_a_worker(queue, database):
    statement = (FOLDER / "postgresql.sql").read_text().split("\n\n")[0].replace("send_receipt", "note").replace('"order_id":7', "")
    runs = Runs(queue)
    with asleep(queue) as worker:
        type_into_client(database, statement)
        runs.await_wakeups(worker)
