"""
A cheaper start for the Python processes of tests.
"""

import os
from pathlib import Path


def python_path(*folders: object) -> str:
    """A PYTHONPATH with these folders, and with the sitecustomize.py next to this file."""
    return os.pathsep.join(map(str, (*folders, Path(__file__).parent)))
