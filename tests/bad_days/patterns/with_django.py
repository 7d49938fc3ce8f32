"""
A job on the queue of the recipe's own file.
"""

from importlib import import_module

import pymysql
from django import setup
from django.conf import settings
from django.db import connection, transaction
from ledger import PARTS, reach, url
from sqlalchemy import make_url

pymysql.install_as_MySQLdb()
target = make_url(url())
backend = {"sqlite": "sqlite3"}.get(target.get_backend_name(), target.get_backend_name())
access = {"NAME": target.database, "USER": target.username, "PASSWORD": target.password, "HOST": target.host, "PORT": target.port}
settings.configure(
    DATABASES={"default": {"ENGINE": f"django.db.backends.{backend}", **{name: value or "" for name, value in access.items()}}},
    INSTALLED_APPS=["shop"],
)
setup()
queue = import_module("shop.queue").queue


@queue.job
def django(order: int) -> None:
    with transaction.atomic(), connection.cursor() as cursor:
        for part in PARTS:
            cursor.execute("INSERT INTO entries (order_id, part) VALUES (%s, %s)", [order, part])
            reach(order, part)
