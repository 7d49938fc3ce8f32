"""
The program `sqlqueue`: every command parses its options, calls the library and prints.
"""

from . import batches, controls, copy, doctor, failed, jobs, migrate, schedules, status, web, work  # they add their commands to `main`
from .app import main

__all__ = ["batches", "controls", "copy", "doctor", "failed", "jobs", "main", "migrate", "schedules", "status", "web", "work"]
