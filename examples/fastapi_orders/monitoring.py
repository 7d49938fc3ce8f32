"""
Logs, errors and metrics. They work in jobs as they do in requests.
"""

import logging
import os

import sentry_sdk
from prometheus_client import Counter

from sqlqueue.logs import JSONFormatter
from sqlqueue.sentry import SqlQueueIntegration

handler = logging.StreamHandler()
handler.setFormatter(JSONFormatter())  # a line from a job has its id and name
logging.basicConfig(level=logging.INFO, handlers=[handler])

if dsn := os.environ.get("SENTRY_DSN"):
    # Request bodies have card tokens.
    sentry_sdk.init(dsn, integrations=[SqlQueueIntegration()], traces_sample_rate=0.1, max_request_body_size="never")

shipments = Counter("orders_shipments", "Runs that have prepared a shipment.")
