"""
The receiving service. `python -m outbox.warehouse` creates its tables, and `sqlqueue work --app outbox.warehouse:queue` ships.
"""

import os
from datetime import timedelta

from sqlalchemy import String, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from sqlqueue import Queue


class Base(DeclarativeBase):
    pass


class Shipment(Base):
    __tablename__ = "shipments"
    order_id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    item: Mapped[str] = mapped_column(String(100))


engine = create_engine(os.environ.get("WAREHOUSE_URL", "sqlite:///warehouse.db"))
queue = Queue(engine, metadata=Base.metadata)


@queue.job(name="ship", keep=timedelta(days=7))
def ship(session: Session, order_id: int, item: str) -> None:
    session.merge(Shipment(order_id=order_id, item=item))  # so that a replay corrects the row
    print(f"order {order_id} is shipped")


if __name__ == "__main__":
    Base.metadata.create_all(engine)
