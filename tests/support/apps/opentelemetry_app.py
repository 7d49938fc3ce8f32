"""
An application that exports its telemetry to notes, in batches that are never due.
"""

import os
import threading
from pathlib import Path

from celery import Celery
from opentelemetry import logs, metrics, trace
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor, ConsoleLogRecordExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import ConsoleMetricExporter, PeriodicExportingMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

from sqlqueue import Queue
from sqlqueue.celery import attach
from sqlqueue.opentelemetry import instrument

NEVER = 3_600_000


def note(name, value):
    with Path(f"{name}.notes").open("a") as file:
        file.write(f"{value}\n")


def noting(kind, exporter):
    def write(item):
        note(kind, getattr(item, "name", os.getpid()))
        return ""

    return exporter(formatter=write)


def tracer_provider(kind):
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(noting(kind, ConsoleSpanExporter), schedule_delay_millis=NEVER))
    return provider


trace.set_tracer_provider(tracer_provider("spans"))
metrics.set_meter_provider(MeterProvider([PeriodicExportingMetricReader(noting("metrics", ConsoleMetricExporter), NEVER)]))
logs.set_logger_provider(LoggerProvider())
logs.get_logger_provider().add_log_record_processor(
    BatchLogRecordProcessor(noting("logs", ConsoleLogRecordExporter), schedule_delay_millis=NEVER)
)

queue = Queue(os.environ["SQLQUEUE_URL"])
instrument(queue, tracer_provider=tracer_provider("runs"))
app = Celery("shop", broker="memory://")
attach(app, queue)


@app.task(name="mail")
def mail():
    with trace.get_tracer("shop").start_as_current_span("mail"):
        metrics.get_meter("shop").create_counter("mails").add(1)
        logs.get_logger("shop").emit(body="sent")
    note("ran", os.getpid())


@queue.job(name="hang")
def hang():
    metrics.get_meter_provider().force_flush = threading.Event().wait
    mail()
    threading.Event().wait()


if __name__ == "__main__":
    for _ in range(3):
        mail.delay()
