"""
Shards on servers of their own, of which the last is killed again and again: `python -m tests.chaos.harness --shards 3`.

Orders and their jobs are written through a ShardedSession. `sqlqueue work` runs a transactional handler that writes the receipts.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress
from itertools import pairwise
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker

from sqlqueue import Fixed, JobContext, Queue
from tests.support.servers import Servers

LONGEST_PAUSE = 3.0
"""Between two receipts of a shard that stays up. The other one is down for longer."""
DOWN, UP = (3.5, 6.0), (2.0, 6.0)
PATIENCE = 120.0


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "chaos_orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    shard: Mapped[str] = mapped_column(sa.String(20))


class Receipt(Base):
    __tablename__ = "chaos_receipts"
    id: Mapped[int] = mapped_column(primary_key=True)
    shard: Mapped[str] = mapped_column(sa.String(20))
    order_id: Mapped[int]
    at: Mapped[float] = mapped_column(sa.Double)
    pid: Mapped[int]


def send_receipt(context: JobContext, session: Session, order_id: int) -> None:
    order = session.get_one(Order, order_id)
    session.add(Receipt(shard=order.shard, order_id=order.id, at=time.time(), pid=os.getpid()))
    session.flush()
    time.sleep(random.uniform(0, 0.05))  # so that crashes hit open transactions


def create() -> Queue:
    engines = {name: sa.create_engine(url, pool_pre_ping=True) for name, url in json.loads(os.environ["CHAOS_SHARDS"]).items()}
    choosers = dict.fromkeys(("identity_chooser", "execute_chooser"), lambda *args, **kwargs: list(engines))
    sessions = sessionmaker(class_=ShardedSession, shards=engines, shard_chooser=lambda mapper, row, **_: row.shard, **choosers)
    queue = Queue(shards=engines, session_factory=sessions, max_attempts=100, backoff=Fixed(0.5))
    queue.job(name="send_receipt")(send_receipt)
    return queue


def take_orders(queue: Queue, shard: str, dice: random.Random, calm: threading.Event) -> None:
    while not calm.wait(dice.uniform(0, 0.04)):
        with suppress(sa.exc.DBAPIError), queue.begin() as session:
            session.add(order := Order(shard=shard))
            session.flush()
            queue.push_named(session, "send_receipt", {"order_id": order.id}, shard=shard)
            if dice.random() < 0.1:
                session.rollback()


def rage_on_shards(database: str, count: int, seconds: float, seed: int, folder: Path) -> list[str]:
    """
    Print the counts, and return the violations.
    """
    dice, calm, violations, crashes = random.Random(seed), threading.Event(), list[str](), 0
    with ExitStack() as stack:
        servers = {f"shard-{number + 1}": stack.enter_context(closing(Servers({}))).get(database) for number in range(count)}
        *_, victim = servers
        instance = servers[victim].instance
        assert instance is not None
        os.environ["CHAOS_SHARDS"] = json.dumps({name: server.shared.url for name, server in servers.items()})
        engines = {name: sa.create_engine(server.shared.url, poolclass=sa.NullPool) for name, server in servers.items()}
        for engine in engines.values():
            Base.metadata.create_all(engine)
        queue, log = stack.enter_context(create()), stack.enter_context((folder / "work.log").open("w"))
        program, app = [sys.executable, "-m", "sqlqueue"], ["--app", f"{__name__}:create()"]
        subprocess.run([*program, "migrate", *app], stdout=log, check=True)
        instance.kill()  # it is down at the workers' start too
        work = stack.enter_context(subprocess.Popen([*program, "work", *app, "--lease", "5", "--wait-for-database", "2"], stderr=log))
        stack.callback(work.terminate)
        stack.callback(calm.set)
        producers = [threading.Thread(target=take_orders, args=(queue, name, random.Random(dice.random()), calm)) for name in servers]
        for producer in producers:
            producer.start()
        until = time.monotonic() + seconds
        while True:
            time.sleep(dice.uniform(*DOWN))
            instance.start()
            if time.monotonic() > until:
                break
            time.sleep(dice.uniform(*UP))
            instance.kill()
            crashes += 1
        calm.set()
        ended = time.time()
        for producer in producers:
            producer.join()
        print(f"chaos: {database}, seed {seed}: {victim} has crashed {crashes} times")
        for name, engine in engines.items():
            if not queue.shard(name).wait_empty(PATIENCE) or queue.shard(name).failed.count():
                violations.append(f"[left] {name} has waiting or failed jobs")
            violations += judge(name, engine, ended, stays_up=name != victim)
        work.terminate()
        if (code := work.wait(PATIENCE)) != 0:
            violations.append(f"[exit] sqlqueue work has ended with {code}")
    return violations


def judge(name: str, engine: sa.Engine, ended: float, *, stays_up: bool) -> list[str]:
    with Session(engine) as session:
        orders, receipts = Counter(session.scalars(sa.select(Order.id))), session.scalars(sa.select(Receipt)).all()
    written = Counter(receipt.order_id for receipt in receipts)
    pause = max((later - earlier for earlier, later in pairwise(sorted([*(one.at for one in receipts), ended]))), default=0.0)
    print(f"chaos: {name}: {orders.total()} orders, {written.total()} receipts, at most {pause:.1f} s between two")
    checks = {
        "[harness] has no orders": not orders,
        f"[lost] has no receipt for the orders {sorted(orders - written)}": orders - written,
        f"[effects] has a receipt too many for the orders {sorted(written - orders)}": written - orders,
        "[effects] has receipts of another shard": any(receipt.shard != name for receipt in receipts),
        f"[outages] has paused for {pause:.1f} s": stays_up and pause > LONGEST_PAUSE,
        "[outages] has had its worker replaced": stays_up and len({receipt.pid for receipt in receipts}) > 1,
    }
    return [text.replace("] ", f"] {name} ", 1) for text, is_violated in checks.items() if is_violated]
