"""
Loads the dotenv file that `--env-file` or `env_file` names.
"""

import io
import os
from collections.abc import Mapping
from pathlib import Path

from sqlqueue._model.text.extras import install_command

from .errors import WrongUsage

__all__ = ["env_file_hint", "load_env_file", "unset_variables"]


def load_env_file(path: Path, source: str) -> set[str]:
    """
    Set the file's variables, except those that are set already. Returns the names of the new ones.

    Args:
        source: what errors call the setting.
    """
    try:
        from dotenv import load_dotenv
    except ImportError:
        raise WrongUsage(f"{source} needs another package: {install_command('dotenv')}") from None
    before = set(os.environ)
    try:
        text = path.read_text(encoding="utf-8-sig")  # editors on Windows may write a byte order mark
        load_dotenv(stream=io.StringIO(text))
    except OSError as error:
        raise WrongUsage(f"{source}: {path} cannot be read: {error.strerror}") from None
    except ValueError:  # its message may quote a secret
        raise WrongUsage(f"{source}: {path} must be UTF-8 text with lines of the form NAME=value") from None
    return set(os.environ) - before


def unset_variables(names: set[str]) -> None:
    for name in names:
        os.environ.pop(name, None)


def env_file_hint(options: Mapping[str, object]) -> str:
    """
    Advice to append to an error: use `--env-file`. Empty unless the current directory has an unread `.env`.

    Args:
        options: the command's common options.
    """
    if options.get("has_read_env_file") or not os.path.isfile(".env"):
        return ""
    return "; if your settings are in the .env here, add --env-file .env"
