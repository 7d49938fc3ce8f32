import pytest
import sqlalchemy as sa

from tests.support.network import Network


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
