"""
The public names of our exceptions, for display. They are stored under the private names that earlier releases used.
"""

import re

__all__ = ["PRIVATE_MODULES", "stored_name", "with_public_names"]

OUTCOMES = "Discard|Fail|Release|Retry"
PRIVATE_MODULES = ("sqlqueue._outcomes", "sqlqueue._jobs.outcomes", "sqlqueue._model.deliveries.outcomes")
PRIVATE_NAME = re.compile(rf"\b(?:{'|'.join(map(re.escape, PRIVATE_MODULES))})\.({OUTCOMES})\b")
PUBLIC_NAME = re.compile(rf"sqlqueue\.({OUTCOMES})", re.IGNORECASE)


def with_public_names(text: str) -> str:
    """
    Replace private class names in an error's text with public ones, such as `sqlqueue.Fail`.
    """
    return PRIVATE_NAME.sub(r"sqlqueue.\1", text)


def stored_name(text: str) -> str:
    """
    The stored form of a public class name such as `sqlqueue.Fail`, for a search. Other text is unchanged.
    """
    found = PUBLIC_NAME.fullmatch(text)
    return text if found is None else f"sqlqueue._outcomes.{found[1]}"
