"""
Enters the context of a Flask application, as the `flask` command does.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from sqlqueue.install._errors import InstallError
from sqlqueue.install._project import describe

__all__ = ["flask_context", "is_flask_app"]


def is_flask_app(value: object) -> bool:
    flask = sys.modules.get("flask")
    return flask is not None and isinstance(value, flask.Flask)


@contextmanager
def flask_context(given: object) -> Iterator[str | None]:
    """
    Enter the given application's context, or else that of the one which `flask` finds in the current directory.

    An Alembic revision can usually be written without the application. So a failure to load it is only yielded, and
    added to a later error.
    """
    try:
        app: Any = given if is_flask_app(given) else _load()
    except (Exception, SystemExit) as error:
        reason = describe(error)
    else:
        with app.app_context():
            yield None
        return
    try:
        yield reason
    except InstallError as error:
        advice = "if you use `flask db`, set FLASK_APP to an application that loads"
        raise InstallError(f"{error} ({advice}: {reason})") from error


def _load() -> Any:
    from flask.cli import ScriptInfo, load_dotenv
    from flask.helpers import get_load_dotenv

    os.environ["FLASK_RUN_FROM_CLI"] = "true"  # makes an unguarded app.run() return
    if get_load_dotenv():
        load_dotenv()
    return ScriptInfo(app_import_path=os.environ.get("FLASK_APP")).load_app()
