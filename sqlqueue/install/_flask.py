"""
The projects of Flask-Migrate and Flask-Alembic, whose settings are in the application.
"""

import os
import sys
from pathlib import Path
from typing import Any

import sqlalchemy as sa

from ._project import TEMPLATE, Project


def project_of_current_app(folder: Path | None) -> Project | None:
    """
    The project that `flask db` would use. None outside an application's context, or if the application has no project.

    Args:
        folder: the folder of scripts, if the user has named one.
    """
    flask = sys.modules.get("flask")
    if flask is None or not flask.has_app_context():
        return None
    extensions = flask.current_app.extensions
    if "migrate" in extensions:
        return _of_flask_migrate(extensions["migrate"].migrate, folder)
    if "alembic" in extensions:
        return _of_flask_alembic(extensions["alembic"], extensions.get("sqlalchemy"), folder)
    return None


def _of_flask_migrate(extension: Any, folder: Path | None) -> Project | None:
    own_folder = Path(extension.directory).resolve()
    folder = folder or own_folder
    if not (folder / TEMPLATE).is_file():
        return None
    config = extension.get_config(os.path.relpath(folder), opts=["quiet"])
    options = () if folder == own_folder else ("-d", os.path.relpath(folder))
    command = ("flask", extension.command, "upgrade", *options)
    databases = _urls_of_binds(extension.db, default_name="")
    return Project(config, Path.cwd(), command, is_flask=True, databases=databases, default_database="")


def _of_flask_alembic(extension: Any, db: Any, folder: Path | None) -> Project | None:
    if folder not in (None, Path(extension.script_directory.dir).resolve()):
        return None
    urls = _urls_of_binds(db, default_name="default")
    urls |= {name: engine.url for name, engine in extension.engines.items()}
    return Project(
        extension.config,
        Path.cwd(),
        command=("flask", extension.command_name, "upgrade") if extension.command_name else (),
        is_flask=True,
        branch="default",
        databases={name: urls.get(name) for name in extension.metadatas},
        default_database="default",
    )


def _urls_of_binds(db: Any, *, default_name: str) -> dict[str, sa.URL]:
    """
    Flask-SQLAlchemy's URLs by bind key. The default comes first, so it is preferred to a bind with the same URL.
    """
    engines = getattr(db, "engines", {})
    return {key or default_name: engines[key].url for key in sorted(engines, key=bool)}
