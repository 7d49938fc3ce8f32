"""
The tutorial's shop, in which the code of the pages runs.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.manual import blocks


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The current directory, with the shop of the README. What is imported from it is forgotten afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])
    code = blocks("docs/tutorial.md", "python")[0]
    assert code.startswith("# shop.py\n")
    (tmp_path / "shop.py").write_text(code)
    yield tmp_path
    sys.modules.pop("jobs", None)
    if (shop := sys.modules.pop("shop", None)) is not None:
        shop.queue.close()
        shop.engine.dispose()


@pytest.fixture
def shop(directory: Path) -> Any:
    """The shop as a module, with its tables."""
    import shop  # type: ignore[import-not-found]

    shop.Base.metadata.create_all(shop.engine)
    shop.queue.metadata.create_all(shop.engine)
    return shop
