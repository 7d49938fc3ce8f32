"""
The receiving service: `python -m outbox.warehouse`.
"""

# kombu is only partly typed.
# mypy: disable-error-code="attr-defined, no-untyped-call"

import os
from datetime import timedelta
from typing import Any

import kombu
from sqlalchemy import String, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from sqlqueue import Queue, Worker


class Base(DeclarativeBase):
    pass


class Shipment(Base):
    __tablename__ = "shipments"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int]
    item: Mapped[str] = mapped_column(String(100))


engine = create_engine(os.environ.get("WAREHOUSE_URL", "sqlite:///warehouse.db"))
queue = Queue(engine, metadata=Base.metadata)
paid_orders = kombu.Queue("warehouse", kombu.Exchange("shop", "topic"), routing_key="orders.paid")


def ship(body: dict[str, Any], message: Any) -> None:
    with Session(engine) as session, session.begin():
        if is_new := queue.once(session, message.properties["message_id"], expire_after=timedelta(days=30)):
            session.add(Shipment(order_id=body["order"], item=body["item"]))
    message.ack()  # after the commit: a crash in between only causes a duplicate
    print(f"order {body['order']} {'is shipped' if is_new else 'was shipped before'}", flush=True)


def main() -> None:
    Base.metadata.create_all(engine)
    worker = Worker(queue)  # deletes the expired ids
    worker.start()
    try:
        with (
            kombu.Connection(os.environ.get("RABBITMQ_URL", "amqp://localhost")) as connection,
            connection.Consumer(paid_orders, callbacks=[ship], prefetch_count=100),
        ):
            print("waiting for orders", flush=True)
            while True:
                connection.drain_events()
    finally:
        worker.stop()


if __name__ == "__main__":
    main()
