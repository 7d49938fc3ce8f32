import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext
from tests.support.network import Network
from tests.support.vanishing import PAY


@pytest.fixture
def network(database, queue):
    with Network(database.url) as network:
        yield network


@pytest.fixture
def account(observer):
    """A business table with one row. Returns a function that reads its balance."""
    with observer.connect() as connection:
        connection.exec_driver_sql("DROP TABLE IF EXISTS silent_accounts")
        connection.exec_driver_sql("CREATE TABLE silent_accounts (id integer PRIMARY KEY, balance integer)")
        connection.exec_driver_sql("INSERT INTO silent_accounts VALUES (1, 0)")

    def balance():
        with observer.connect() as connection:
            return connection.scalar(sa.text("SELECT balance FROM silent_accounts"))

    return balance


@pytest.fixture
def attempts(queue):
    """Those of the second worker, whose handler gives up on a lock after a second."""
    attempts = []

    @queue.job(name="pay", backoff=Fixed(0), max_attempts=2)
    def pay(context: JobContext, session: Session):
        attempts.append(context.attempt)
        is_postgresql = session.get_bind().name == "postgresql"
        session.execute(sa.text("SET LOCAL lock_timeout = '100ms'" if is_postgresql else "SET innodb_lock_wait_timeout = 1"))
        session.execute(PAY)

    return attempts
