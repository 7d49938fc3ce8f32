"""
The worker's process and its children: signals, memory, the import path, and messages between processes.
"""
