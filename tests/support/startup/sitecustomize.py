"""
Runs first in the Python processes that tests start: see `python_path`.
"""

import gc

gc.set_threshold(50_000)  # with the default, imports set off hundreds of collections that find nothing
