"""
A small shop that shows what the queue promises: committed orders get their receipts, an order that was rolled back gets
none.

The pushes, the worker and the commands are real. Only the database is a temporary file.
"""

import shlex
import tempfile
from collections.abc import Callable

import click
from sqlalchemy import create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from sqlqueue._model.deliveries.backoff import Fixed
from sqlqueue._queue import Queue
from sqlqueue.cli import main as sqlqueue
from sqlqueue.errors import SqlQueueError

__all__ = ["DemoFailed", "run"]


class DemoFailed(SqlQueueError):
    """
    The queue has not kept its promise.
    """


queue: Queue = Queue()


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    email: Mapped[str]
    receipts: Mapped[int] = mapped_column(default=0)


@queue.job(name="send_receipt", max_attempts=2, backoff=Fixed(0.1))
def send_receipt(order_id: int) -> None:
    with queue.begin() as session:
        order = session.get_one(Order, order_id)
        if "@" not in order.email:
            raise ValueError("the address has no @")
        order.receipts += 1  # here a shop would send the mail


def place_order(session: Session, email: str) -> Order:
    order = Order(email=email)
    session.add(order)
    session.flush()  # the order gets its id
    send_receipt.push(session, order.id)  # the order and its job: both, or neither
    return order


def run(echo: Callable[[str], object] = click.echo) -> None:
    """
    Run the narrated demo, which takes a few seconds.

    Args:
        echo: prints the narration. The commands print their own output.

    Raises:
        DemoFailed: the numbers are not what the queue promises.
    """
    with tempfile.TemporaryDirectory(prefix="sqlqueue-") as folder:
        url = f"sqlite:///{folder}/shop.db"
        engine = create_engine(url)
        queue.reconfigure(engine)
        Base.metadata.create_all(engine)
        queue.metadata.create_all(engine)

        echo("Four customers place an order. Each order is in one transaction with the job that sends its receipt:")
        for email in ("ann@example.com", "bob@example.com", "carol"):
            with Session(engine) as session, session.begin():
                echo(f"    order {place_order(session, email).id} for {email}: committed")
        with Session(engine) as session:
            order = place_order(session, "dave@example.com")
            echo(f"    order {order.id} for dave@example.com: rolled back, and its job with it")
            session.rollback()
        _check("jobs", queue.size("default"), 3)
        _run_command("status", url)

        echo("\nA worker runs the jobs. Carol's address is wrong. Her job is tried twice, and then it has failed:")
        _run_command("work --max-jobs 4 --verbose", url)
        _check("failed jobs", queue.failed.count(), 1)
        _run_command("failed list", url)

        echo("\nSomebody corrects the address and retries the job:")
        with Session(engine) as session, session.begin():
            session.execute(select(Order).where(Order.email == "carol")).scalar_one().email = "carol@example.com"
        _run_command(f"failed retry --id {queue.failed.list()[0].id}", url)
        _run_command("work --max-jobs 1 --verbose", url)
        _run_command("status", url)

        with Session(engine) as session:
            receipts = {order.email: order.receipts for order in session.scalars(select(Order))}
        _check("receipts", receipts, {"ann@example.com": 1, "bob@example.com": 1, "carol@example.com": 1})
        queue.close()
        engine.dispose()
    echo("\nThe three committed orders got one receipt each. The one that was rolled back got none.")


def _run_command(command: str, url: str) -> None:
    """
    Run a `sqlqueue` command as if it were typed.
    """
    click.echo(f"\n$ sqlqueue {command}")
    # The URL is given here, so that no setting of the user's can lead to another database.
    sqlqueue([*shlex.split(command), "--app", "sqlqueue.demo:queue", "--url", url], standalone_mode=False)


def _check(what: str, found: object, promised: object) -> None:
    if found != promised:
        raise DemoFailed(f"the demo has failed: {what}: expected {promised}, found {found}")
