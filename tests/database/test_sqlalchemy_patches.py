"""
What the package needs of SQLAlchemy's internals, where no other test shows it at once. See docs/contributing/patches.md.
"""

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import own_database

pytestmark = pytest.mark.integration


@pytest.mark.databases("postgresql")
def test_a_copy_of_the_applications_pool_connects_with_a_timeout(queue, engine):
    for tested, has_timeout in ((own_database(queue).engine, True), (engine, False)):
        with tested.connect() as connection:
            assert ("connect_timeout" in connection.connection.driver_connection.info.get_parameters()) is has_timeout


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("kind", [sa.QueuePool, sa.NullPool])
def test_a_copied_pool_keeps_its_timeout_and_its_logger_after_a_dispose(database, kind):
    engine = sa.create_engine(database.url, poolclass=kind)
    with Queue(engine) as queue:
        own = own_database(queue).engine
        own.dispose()
        with own.connect() as connection:
            assert "connect_timeout" in connection.connection.driver_connection.info.get_parameters()
        assert own.pool.logger.name == engine.pool.logger.name


@pytest.mark.databases("mysql", "mariadb")
def test_mysql_gets_no_commit_or_rollback_in_autocommit(queue):
    def counters(connection):
        status = connection.exec_driver_sql("SHOW SESSION STATUS WHERE Variable_name IN ('Com_commit', 'Com_rollback')").all()
        return connection.connection.thread_id(), status

    before = own_database(queue).read(counters, autocommit=True)
    assert own_database(queue).read(counters, autocommit=True) == before
