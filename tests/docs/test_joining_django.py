"""
`queue.joining` on the connection of the Django recipe, whose transactions SQLAlchemy does not see.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.test_recipes import DJANGO

RECIPE = Path(__file__).parents[2] / "docs/recipes/django.md"
REQUESTS = """
from contextlib import suppress
import django
from celery import Celery
from django.db import transaction
from sqlqueue.celery import attach

django.setup()
queue.metadata.create_all(create_engine(url))
app = Celery("shop", broker="memory://")
attach(app, queue)

@app.task
def note(value): ...

with django_engine.connect() as session, queue.joining(session):
    with transaction.atomic():
        note.delay_on_commit("first")
    with transaction.atomic():
        note.delay_on_commit("hook")
        note.delay("joined")
    with suppress(InterruptedError), transaction.atomic():
        note.delay("dropped")
        note.delay_on_commit("dropped")
        raise InterruptedError
    note.delay("outside")
print(*(queue.arguments(id)["value"] for id in sorted(job.id for job in queue.find())))
"""


@pytest.mark.integration
@pytest.mark.databases("sqlite", "postgresql", "mysql")
def test_a_send_commits_by_itself_while_django_has_no_transaction(fresh_database, tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/jobs.py").touch()
    (tmp_path / "settings.py").write_text(DJANGO["settings.py"])
    recipe = RECIPE.read_text().split("```")[1].removeprefix("python")
    environment = os.environ | {"DATABASE_URL": fresh_database.url, "DJANGO_SETTINGS_MODULE": "settings"}
    command = [sys.executable, "-c", recipe + REQUESTS]
    output = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True, timeout=60)
    assert output == "first joined hook outside\n"
