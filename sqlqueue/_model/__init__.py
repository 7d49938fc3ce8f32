"""
Values and rules that need no database.

Each folder imports only those after it: `jobs/`, `telemetry/`, `runs/`, `deliveries/`, `arguments/`, `text/`.
"""
