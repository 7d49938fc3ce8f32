"""
The CLI's exceptions, which print as one line.
"""

import re
import traceback
from collections.abc import Iterator
from contextlib import contextmanager

import click
from sqlalchemy.exc import DBAPIError, SQLAlchemyError

from sqlqueue._database.advice import unusable
from sqlqueue.errors import ArgumentError, OptionError, RegistrationError, SqlQueueError, UnknownJob, UnusableDatabase

from .output import printable

__all__ = ["PASSWORD", "Failure", "NotHere", "WrongUsage", "in_one_line"]

PASSWORD = re.compile(r"(://[^/\s:@]*):(?!password@)[^\s]*@")  # an example may have the word itself


class Failure(click.ClickException):
    """
    One line that says why the command has failed. The program exits 1.

    Args:
        may_lack_variable: the cause may be an environment variable that is not set.
    """

    def __init__(self, message: str, *, may_lack_variable: bool = False) -> None:
        super().__init__(printable(PASSWORD.sub(r"\1:***@", " ".join(message.split()))))
        self.may_lack_variable = may_lack_variable


class WrongUsage(Failure):
    """
    One line that says what is wrong with the command line, the settings or the application. The program exits 2.
    """

    exit_code = 2


class NotHere(Failure):
    """
    The command's target does not exist in this database. The command still succeeds if another shard has it.
    """


@contextmanager
def in_one_line() -> Iterator[None]:
    """
    Turn sqlqueue's and the database's errors into a one-line `Failure`.
    """
    try:
        yield
    except (ArgumentError, OptionError, RegistrationError, UnknownJob) as error:
        raise WrongUsage(str(error)) from error
    except SqlQueueError as error:
        raise Failure(str(error), may_lack_variable=isinstance(error, UnusableDatabase)) from error
    except DBAPIError as error:
        raise Failure(str(unusable(error)), may_lack_variable=True) from error
    except SQLAlchemyError as error:
        raise Failure(f"the database cannot be used: {error}") from error
    except (TypeError, ValueError) as error:
        frames = traceback.extract_tb(error.__traceback__)
        if any(frame.name == "_get_server_version_info" for frame in frames) and "bytes" in str(error):
            problem = "the database has the encoding SQL_ASCII, in which the driver cannot read text"
            raise Failure(f"{problem}: use one that is created with ENCODING 'UTF8'") from error
        # Drivers raise these for an option of the URL that they do not know.
        if not any(frame.name == "connect" and "sqlalchemy" in frame.filename for frame in frames):
            raise
        raise WrongUsage(f"url: the driver does not take these options: {error}") from error
