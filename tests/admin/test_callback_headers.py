"""
The header by which a callback knows its batch is not one of the application's.
"""

import pytest

from sqlqueue import batch


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("headers", "text"), [({}, None), ({"tenant": "a"}, '{"tenant":"a"}')])
def test_reports_show_a_callback_with_the_headers_of_its_push(queue, headers, text):
    member, callback = queue.job(name="member")(lambda: None), queue.job(name="callback")(lambda: None)
    with queue.begin() as session:
        batch([member.bind()], on_success=callback.options(headers=headers, delay=3600).bind()).push(session)
    queue.drain()
    (job,) = queue.find()
    queue.cancel(job.id)
    assert (job.headers, queue.lookup(job.id).headers, queue.failed.get(job.id).headers) == (headers, headers, text)
