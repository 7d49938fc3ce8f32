"""
A job on the queue of the recipe's own files.
"""

from ledger import write_all
from shop import create_app, db, queue

app = create_app()


@queue.job
def flask(order: int) -> None:
    write_all(db.session, order)
    db.session.commit()
