"""
The shop of examples/fulfilment with short waits, and the process that places its orders and pays them. Run by test_orders.py.
"""

from __future__ import annotations

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa
from sqlalchemy.orm import Session

from examples.fulfilment import jobs
from examples.fulfilment.app import payment_received, place_order
from examples.fulfilment.models import Base, Order, engine, queue
from sqlqueue import JobContext
from tests.chaos.order_checker import IN_TIME, KINDS, answers, kind_of
from tests.support.workers import PATIENCE

__all__ = ["queue"]

jobs.COOL_OFF = timedelta(seconds=0.2)
SHORT, LONG = timedelta(seconds=1), timedelta(days=3)
"""An order that is paid in time has the long timeout. So a lost wakeup leaves its job stuck, however slow the machine is."""
WAITING, ENDING, GONE = 1, 2, 3
"""The stages of a wait: it is stored, a worker has claimed its job to record the timeout, and the job has ended."""
CUSTOMERS = 5 * len(KINDS)
DEADLOCK = 1213
SQLITE_HOLD, HOLD = 0.1, 1.5
"""The longest that a sender keeps its transaction open. On SQLite everybody waits for it."""


def soon() -> datetime:
    return datetime.now(UTC) + jobs.COOL_OFF


def fulfil_and_sleep(context: JobContext, order_id: int, pay_within: timedelta, fulfil=jobs.fulfil.function) -> None:
    """Every third order also sleeps for the time left until a date, until a later date, and until a past one."""
    fulfil(context, order_id, pay_within)
    if order_id % 3 == 0:
        moment = context.step("choose a date", soon)
        context.sleep("time left", moment - datetime.now(UTC))
        context.sleep("date", moment + jobs.COOL_OFF)
        context.sleep("past date", moment)


jobs.fulfil.function = fulfil_and_sleep


class Customers:
    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._is_sqlite = engine.dialect.name == "sqlite"
        patience = {"connect_args": {"timeout": 60}} if self._is_sqlite else {}
        self._engine = sa.create_engine(engine.url, pool_size=10, max_overflow=CUSTOMERS, **patience)  # default isolation level
        self._deadlines: dict[str, float] = {}
        self._stages: dict[str, int] = {}
        self._changed = threading.Condition()

    def watch_waits(self) -> None:
        """Follow each wait, to aim payments at its beginning and its end."""
        steps, rows = (Base.metadata.tables[f"sqlqueue_{name}"].c for name in ("steps", "jobs"))
        query = sa.select(steps.name, steps.due_at, steps.state, rows.reserved_until).where(steps.kind == "signal", rows.id == steps.job_id)
        while True:
            with self._engine.connect() as connection:
                found = connection.execute(query).all()
            stages = dict.fromkeys(self._stages, GONE)
            for key, due_at, state, lease in found:
                due = self._deadlines[key] = due_at.replace(tzinfo=due_at.tzinfo or UTC).timestamp()
                stages[key] = ENDING if state != "waiting" or (lease is not None and due < time.time()) else WAITING
            if stages != self._stages:
                with self._changed:
                    self._stages = stages
                    self._changed.notify_all()
            time.sleep(0.02)

    def _await(self, order: int, stage: int) -> None:
        with self._changed:
            has_come = self._changed.wait_for(lambda: self._stages.get(f"paid:{order}", 0) >= stage, 2 * PATIENCE)
        assert has_come, f"[stuck] order {order} does not reach stage {stage}"

    def buy(self, order: int) -> None:
        kind, dice = kind_of(order), random.Random(f"{self._seed} {order}")
        if kind == "before the job":
            self._pay(order, "a")
        with Session(self._engine) as session, session.begin():
            place_order(session, Order(id=order, item="teapot"), LONG if kind in IN_TIME else SHORT)
        if kind == "before the wait":
            time.sleep(dice.uniform(0, 0.1))
        elif kind != "before the job":
            self._await(order, GONE if kind == "late" else WAITING)
        if "deadline" in kind and dice.random() < 0.5:
            self._await(order, ENDING)
            time.sleep(dice.uniform(0, dice.choice((0.02, 0.5))))  # the job may be prefetched
        elif "deadline" in kind:
            time.sleep(max(self._deadlines[f"paid:{order}"] + dice.uniform(-0.1, 0.3) - time.time(), 0))
        elif kind in ("during the wait", "twice", "never"):
            time.sleep(dice.choice((0, 0, 1)) * dice.random())
        if "twice" in kind:
            with ThreadPoolExecutor(2) as both:
                list(both.map(self._pay, [order] * 2, "ab"))
        elif kind != "before the job":
            self._pay(order, "a", commits=kind != "never")
        print("customer: served", flush=True)

    def _pay(self, order: int, sender: str, *, commits: bool = True) -> None:
        dice = random.Random(f"{self._seed} {order} {sender}")
        if dice.random() < (0.2 if commits else 0.5):
            self._call_webhook(order, f"{order}{sender} rolled back", dice, Session.rollback)
        if commits:
            self._call_webhook(order, f"{order}{sender}", dice, Session.commit)

    def _call_webhook(self, order: int, payment: str, dice: random.Random, end) -> None:
        try:
            self._send(order, payment, dice, end)
        except sa.exc.OperationalError as error:
            # When an INSERT is rolled back, InnoDB gives gap locks to those who waited for its row, and these may deadlock.
            if error.orig.args[0] != DEADLOCK or "INSERT INTO sqlqueue_signals" not in error.statement:
                raise
            print("sender: deadlock", flush=True)
            self._call_webhook(order, payment, dice, end)  # as the payment provider would

    def _send(self, order: int, payment: str, dice: random.Random, end) -> None:
        with Session(self._engine) as session:
            if dice.random() < 0.4:  # under REPEATABLE READ, its snapshot is then older than what workers do next
                session.get(Order, order)
                time.sleep(dice.uniform(0, 0.2))
            answer = payment_received(session, order, payment)
            session.execute(answers.insert().values(order_id=order, payment=payment, answer=answer))
            if dice.random() < 0.25:
                print("sender: held open", flush=True)
                time.sleep(dice.uniform(0, SQLITE_HOLD if self._is_sqlite else HOLD))
            end(session)
        print(f"sender: {end.__name__}", flush=True)


def create_tables() -> None:
    if engine.dialect.name == "sqlite":
        with engine.connect() as connection:
            connection.exec_driver_sql("PRAGMA journal_mode = WAL")
    Base.metadata.create_all(engine)
    answers.create(engine)


def buy(orders: int, seed: int) -> None:
    customers = Customers(seed)
    threading.Thread(target=customers.watch_waits, daemon=True).start()
    with ThreadPoolExecutor(CUSTOMERS) as pool:
        list(pool.map(customers.buy, range(1, orders + 1)))
