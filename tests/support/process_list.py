"""
The list of sessions on MySQL and MariaDB.
"""

import threading
from contextlib import closing, contextmanager, suppress

import pymysql
import sqlalchemy as sa

from tests.support.workers import eventually


def process_table(engine):
    """MySQL 9 cannot show that of information_schema while a parallel test runs a statement with an emoji."""
    with engine.connect():  # the first connection learns the server's version
        has_newer_table = not engine.dialect.is_mariadb and engine.dialect.server_version_info >= (8, 0, 22)
    return "performance_schema.processlist" if has_newer_table else "information_schema.processlist"


@contextmanager
def running_beside(observer, literal):
    """Another session runs a statement with this SQL literal, which is given as bytes."""
    url = observer.url
    stranger = pymysql.connect(host=url.host, port=url.port, user=url.username, password=url.password)

    def sleep():
        with suppress(pymysql.OperationalError):  # MariaDB reports the kill
            stranger.query(b"DO SLEEP(600), LENGTH(" + literal + b")")

    thread = threading.Thread(target=sleep)
    is_running = sa.text(f"SELECT 1 FROM {process_table(observer)} WHERE id = {stranger.thread_id()} AND state = 'User sleep'")
    with closing(stranger), observer.connect() as connection:
        thread.start()
        try:
            eventually(lambda: connection.scalar(is_running))
            yield
        finally:
            connection.exec_driver_sql(f"KILL QUERY {stranger.thread_id()}")
            thread.join()
