"""
For `work --import` beside examples/agent: its model stops after three words, until the file `open` exists.
"""

import asyncio
from itertools import count
from pathlib import Path

from agent import jobs

words = count(1)


async def gate():
    if next(words) == 3:
        while not Path("open").exists():  # another process creates it
            await asyncio.sleep(0.02)


jobs.pace = gate
