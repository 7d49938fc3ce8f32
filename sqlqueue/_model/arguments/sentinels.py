"""
A `sentinel` as the default of a parameter or field means "not given". So it is stored by leaving the value out.
"""

from collections.abc import Mapping
from typing import Any

__all__ = ["sentinels_among", "without_sentinels"]


def sentinels_among(defaults: Mapping[str, object]) -> dict[str, sentinel]:
    return {name: default for name, default in defaults.items() if type(default) is sentinel}


def without_sentinels(values: Mapping[str, Any], sentinels: Mapping[str, sentinel]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if name not in sentinels or value is not sentinels[name]}
