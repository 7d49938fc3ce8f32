"""
Registering a job or a route takes no longer for the number of those before it.
"""

import pytest

from sqlqueue import Queue, RegistrationError
from sqlqueue._model.jobs import registry


def test_a_registration_reads_no_other_job(monkeypatch):
    queue, merge, merged = Queue(), registry._merge, []
    tidy = queue.job(name="tidy")(lambda: None)
    monkeypatch.setattr(registry, "_merge", lambda *arguments: (merged.append(None), merge(*arguments))[1])
    counts = set()
    for number in range(30):
        merged.clear()
        queue.job(name=f"job{number}", aliases=[f"old{number}"], on_failure=tidy)(lambda: None)
        queue.route(f"job{number}", limit=2)
        counts.add(len(merged))
    assert len(counts) == 1


def test_a_route_is_checked_against_the_jobs_that_it_affects():
    queue = Queue()
    tidy = queue.job(name="tidy")(lambda: None)
    job = queue.job(name="job", aliases=["old"], on_failure=tidy)(lambda: None)
    with pytest.raises(RegistrationError, match="which is unique"):
        queue.route("tidy", unique=True)
    with pytest.raises(RegistrationError, match="leads back"):
        queue.route("tidy", on_failure=job)
    with pytest.raises(RegistrationError, match="alias old is the name of the job job"):
        queue.job(name="other", aliases=["old"])(lambda: None)
