"""
Converts a library's JSON and task names to sqlqueue's.
"""

import hashlib
import json
import re
from functools import lru_cache
from typing import Any

from sqlqueue._model.jobs.options import JOB_NAME
from sqlqueue.errors import ArgumentError

__all__ = ["job_name", "not_json", "parse", "unparse"]

# Both libraries carry NaN and the infinities, which a payload cannot hold as they are.
_DECODER = json.JSONDecoder(parse_constant=lambda name: {"$float": name})
CONSTANT = re.compile(r'\{"\$float": "(NaN|-?Infinity)"\}')


def parse(text: str | bytes, serializer: str) -> Any:
    """
    Parse a library's JSON, replacing NaN and the infinities with placeholders.

    Raises:
        ArgumentError: the serializer did not write JSON.
    """
    try:
        return _DECODER.decode(text if isinstance(text, str) else text.decode())
    except ValueError:
        pass  # not chained: the error holds the whole text
    raise not_json(serializer)


def unparse(value: Any) -> str:
    text = json.dumps(value)
    return CONSTANT.sub(r"\1", text) if "$float" in text else text


def not_json(serializer: str) -> ArgumentError:
    return ArgumentError(
        f"sqlqueue stores only JSON, and never unpickles what is in its tables: use JSON instead of {serializer}"
    )


@lru_cache(maxsize=4096)
def job_name(name: str) -> str:
    """
    The job name for a task: its own name if that is valid, or else a sanitized one with a hash.
    """
    if JOB_NAME.fullmatch(name):
        return name
    return f"{re.sub('[^A-Za-z0-9_.:-]', '_', name)[:180]}-{hashlib.sha256(ascii(name).encode()).hexdigest()[:8]}"
