"""
New seeds for the tests that are marked `explore`. SQLQUEUE_TEST_SEED replays one instead.
"""

import os
import secrets

VARIABLE = "SQLQUEUE_TEST_SEED"


def new_seeds(count):
    """Consecutive seeds for a simulation, which between them go through its workloads and faults."""
    if given := os.environ.get(VARIABLE):
        return [int(given, 10 if given.isdigit() else 16)]  # the seeds of the model tests are hexadecimal
    first = secrets.randbits(32)
    return range(first, first + count)


def new_model_seed():
    """The text from which a model test derives the seeds of its runs. A failure shows it among the test's output."""
    seed = os.environ.get(VARIABLE) or secrets.token_hex(4)
    print(f"{VARIABLE}={seed}")
    return seed
