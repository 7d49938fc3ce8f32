"""
The program `sqlqueue`: every command parses its options, calls the library and prints.
"""

# They add their commands to `main`.
from . import batches, controls, copy, doctor, failed, jobs, migrate, reencrypt, schedules, status, web, work
from .app import main

__all__ = ["batches", "controls", "copy", "doctor", "failed", "jobs", "main", "migrate", "reencrypt", "schedules", "status", "web", "work"]
