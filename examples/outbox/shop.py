"""
The sending service. `python -m outbox.shop` takes an order, and `sqlqueue work --app outbox.shop:queue` publishes it.
"""

import os
from datetime import timedelta

from sqlalchemy import String, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from sqlqueue import Queue
from sqlqueue.relay import RabbitMQ, RedisStreams


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    item: Mapped[str] = mapped_column(String(100))


engine = create_engine(os.environ.get("SHOP_URL", "sqlite:///shop.db"))
queue = Queue(engine, metadata=Base.metadata)
url = os.environ.get("BROKER_URL", "amqp://localhost")
broker = RedisStreams(url) if url.startswith("redis") else RabbitMQ(url, exchange="shop")
events = queue.relay("events", broker, keep=timedelta(days=7))  # kept messages can be sent again


def sell(session: Session, item: str) -> Order:
    order = Order(item=item)
    session.add(order)
    session.flush()
    events.push(session, "orders.paid", {"order": order.id, "item": item}, key=f"order:{order.id}")
    return order


if __name__ == "__main__":
    Base.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        print(f"order {sell(session, 'teapot').id} is paid")
