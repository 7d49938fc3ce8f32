"""
Celery tasks, in the children of its default pool.
"""

import sqlalchemy as sa
from celery import Celery
from ledger import PARTS, send, url, write_all
from sqlalchemy.exc import OperationalError
from sqlalchemy.orm import scoped_session, sessionmaker

from sqlqueue import Queue
from sqlqueue.celery import attach

engine = sa.create_engine(url())
db = scoped_session(sessionmaker(engine))
queue = Queue(engine, current_session=db)
app = Celery("billing")
attach(app, queue)


@app.task
def celery(order):
    for part in PARTS:
        send(order, part)


@app.task(acks_late=True, autoretry_for=(ConnectionError, OperationalError))
def celery_with_retries(order):
    write_all(db, order)
    db.commit()
