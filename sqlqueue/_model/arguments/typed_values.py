"""
Reads a value that a person has typed: JSON, or plain words, which are a string.

Text that is nearly JSON is refused. As a string, `False` would be true, and a signal cannot be taken back.
"""

import ast
import json
import re
from collections.abc import Callable
from contextlib import suppress

from sqlqueue._model.text.parsing import tidy
from sqlqueue.errors import OptionError

from .json_codecs import JSON
from .serialization import DECODER

__all__ = ["parse_value", "syntax_error"]

TYPED_JSON = json.JSONDecoder(parse_constant=DECODER.parse_constant, strict=False)  # a string may have line breaks
MAX_QUOTED = 200
"""An error repeats a text up to this length."""
CONSTANTS = {"true": True, "false": False, "null": None, "none": None, "nil": None, "undefined": None}
OPENING = "{[\"'\u2018\u2019\u201c\u201d\u201e"
STRAIGHT_QUOTES = str.maketrans("\u2018\u2019\u201c\u201d\u201e", '\'\'"""')
# Without the forms of telephone numbers and postal codes, such as +4930123 and 007.
NEARLY_A_NUMBER = re.compile(r"-?(\d+(\.\d+)?|\.\d+|\d+\.|\d+(,\d+)+(\.\d+)?)")


def parse_value(text: str, name: str, *, quote: Callable[[str], str] | None = str) -> JSON:
    """
    The JSON value of a text, or else the text itself.

    Args:
        quote: quotes the corrections that an error suggests, as for a shell. None if the text may be a secret.

    Raises:
        OptionError: the text is nearly JSON.
    """
    if text in ("NaN", "Infinity", "-Infinity"):  # only Python's JSON has these
        return text
    with suppress(ValueError, RecursionError):
        value: JSON = TYPED_JSON.decode(text.strip())
        return value
    if not _is_nearly_json(text):
        return text
    if quote is None or len(text) > MAX_QUOTED:
        raise OptionError(f"{name} is nearly JSON{syntax_error(text)}. Correct it, or write a string in double quotes")
    # In a string with a bare backslash or an inner quote, the outer quotes are not part of the value.
    content = text[1:-1] if len(text) > 1 and text[0] == text[-1] == '"' else text
    as_string = f"{quote(json.dumps(content, ensure_ascii=False))} for the string"
    if (meant := _meant(text)) is None:
        raise OptionError(f"{name} is nearly JSON{syntax_error(text)}. Correct it, or write {as_string}")
    raise OptionError(f"{name} is nearly JSON: write {quote(meant)} for the JSON value, or {as_string}")


def syntax_error(text: str) -> str:
    """
    A clause that says where a text stops being JSON, without quoting it. Empty if that is not known.
    """
    try:
        json.loads(text)
    except json.JSONDecodeError as error:
        return f": {error.msg.removesuffix(' at')} at line {error.lineno}, column {error.colno}"
    except ValueError, RecursionError:
        pass
    return ""


def _is_nearly_json(text: str) -> bool:
    if text.lstrip("\ufeff\u200b").lstrip().startswith(tuple(OPENING)):
        return True
    bare = tidy(text).rstrip(",;").rstrip()
    if NEARLY_A_NUMBER.fullmatch(bare):
        return not re.fullmatch(r"0\d+", text.strip())
    return bare.lower() in CONSTANTS or (bare.startswith("(") and _meant(text) is not None)


def _meant(text: str) -> str | None:
    """
    The JSON for a text that is a Python literal, give or take quotes and the case of constants.
    """
    source = tidy(f"<{text}>")[1:-1].strip().translate(STRAIGHT_QUOTES).rstrip(",;")  # the brackets protect quotes
    if len(source) > MAX_QUOTED or "\\" in source or re.fullmatch(r"[-\d.]+,[\d,.]+", source):
        return None
    with suppress(SyntaxError, ValueError, TypeError, RecursionError, MemoryError):
        tree = _Constants().visit(ast.parse(source, mode="eval"))
        return json.dumps(ast.literal_eval(tree), ensure_ascii=False, allow_nan=False)
    return None


class _Constants(ast.NodeTransformer):
    def visit_Name(self, node: ast.Name) -> ast.AST:
        word = node.id.lower()
        return ast.Constant(CONSTANTS[word]) if word in CONSTANTS else node
