"""
Isolated jobs: the handler and its middleware run in a child process, and the worker keeps the lease and settles the
job.

Process pool libraries do not fit. A running job has to talk to its worker, and its subprocesses have to die with it.
pebble offers neither, and in loky one dead child also breaks the jobs of all others.
"""
