"""
Write the SQL in this folder from the steps in `sqlqueue/migrations/`.

    python schemas/write.py --write     after a change of the tables; without --write it only says what is not up to date
"""

import subprocess
import sys
from pathlib import Path

from sqlqueue._database import OFFLINE_URLS

HERE = Path(__file__).parent


def main() -> None:
    stale: list[str] = []
    for name in OFFLINE_URLS:
        command = [sys.executable, "-m", "sqlqueue", "migrate", "--sql", "--dialect", name]
        stale += write(HERE / f"{name}.sql", subprocess.run(command, cwd=HERE, stdout=subprocess.PIPE, text=True, check=True).stdout)
    if stale and "--write" not in sys.argv:
        sys.exit(f"not up to date: {', '.join(stale)} (nox -s schemas -- --write)")


def write(path: Path, text: str) -> list[str]:
    """Write the file if asked to; its name if it was not up to date."""
    if path.exists() and path.read_text() == text:
        return []
    if "--write" in sys.argv:
        path.write_text(text)
    return [path.name]


if __name__ == "__main__":
    main()
