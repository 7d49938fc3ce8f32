"""
A job on the queue of the recipe's own files.
"""

from ledger import PARTS, url, write
from pyramid.threadlocal import get_current_request
from shop import main
from shop.queue import queue

app = main({}, **{"sqlalchemy.url": url()})


@queue.job
def last_part(order):
    write(get_current_request().dbsession, order, PARTS[-1])


@queue.job
def pyramid(order):
    last_part.enqueue(order)
    for part in PARTS[:-1]:
        write(get_current_request().dbsession, order, part)
