import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from sqlqueue.relay import Message
from tests.support.relay import send
from tests.support.servers import Database
from tests.support.workers import PATIENCE

ROOT = Path(__file__).parents[2]


@pytest.mark.slow
def test_the_warehouse_ships_an_order_of_the_shop_once(rabbitmq, tmp_path):
    shop, warehouse = (Database("sqlite", f"sqlite:///{tmp_path}/{name}.db") for name in ("shop", "warehouse"))
    urls = {"RABBITMQ_URL": rabbitmq.url, "SHOP_URL": shop.url, "WAREHOUSE_URL": warehouse.url}
    python, settings = [sys.executable, "-m"], {"cwd": ROOT / "examples", "env": os.environ | urls, "text": True}
    with subprocess.Popen([*python, "outbox.warehouse"], stdout=subprocess.PIPE, **settings) as receiver:
        try:
            subprocess.run([*python, "outbox.shop"], check=True, **settings)
            item = json.loads(shop.committed("SELECT payload FROM sqlqueue_jobs")[0][0])["item"]
            assert receiver.stdout.readline() == "waiting for orders\n"
            subprocess.run([*python, "sqlqueue", "work", "--app", "outbox.shop:queue", "--stop-when-empty"], check=True, **settings)
            assert receiver.stdout.readline() == "order 1 is shipped\n"
            send(
                rabbitmq.destination(exchange="shop", timeout=PATIENCE),
                Message(item["id"], item["topic"], json.dumps(item["body"]).encode()),
            )
            assert receiver.stdout.readline() == "order 1 was shipped before\n"
        finally:
            receiver.kill()
    assert warehouse.committed("SELECT order_id, item FROM shipments") == [(1, "teapot")]
