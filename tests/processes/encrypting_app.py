"""
An isolated job with a secret. The keys come from the file `keys` in the current directory.
"""

from pathlib import Path
from typing import Annotated

from sqlqueue import Queue, Sensitive

queue = Queue(encryption_keys=Path("keys").read_text().split())


@queue.job(name="send", isolated=True)
def send(token: Annotated[str, Sensitive]) -> None:
    Path("send.notes").write_text(f"{token}\n")
