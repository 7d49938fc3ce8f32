"""
The application of an old worker, which has none of the jobs.
"""

from ledger import url

from sqlqueue import Queue

queue = Queue(url())
