"""
The traps of tests may come and go while a worker uses their engine.
"""

from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from tests.support.rows import listening


@pytest.mark.parametrize("name", ["do_execute", "before_cursor_execute", "checkout"])
def test_a_listener_may_be_removed_while_it_is_being_called(name):
    engine = sa.create_engine("sqlite://", poolclass=sa.NullPool)
    with ExitStack() as stack:
        stack.enter_context(listening(engine, name, lambda *arguments: stack.close()))
        with engine.connect() as connection:
            assert connection.scalar(sa.select(1)) == 1
