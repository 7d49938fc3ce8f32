"""
Each of Celery's settings, signals and worker flags is honoured by `celery worker`, without meaning here, warned about or refused.

A release of Celery that adds one fails here until somebody has decided which.
"""

import logging
from fnmatch import fnmatch

import pytest
from celery import bootsteps, signals
from celery.app.defaults import DEFAULTS
from celery.bin.worker import worker as command
from celery.concurrency.base import BasePool

from sqlqueue import NotConfigured, SqlQueueError, Worker
from sqlqueue.celery import attach
from tests.support.workers import work_off_in_threads

pytestmark = pytest.mark.databases("sqlite")

BACKENDS = "arangodb azureblockblob cache cassandra cosmosdbsql couchbase database elasticsearch gcs mongodb redis result s3"
HONOURED = {
    "by Celery's result backends": " ".join(f"{name}_*" for name in BACKENDS.split()),
    "by Celery's sender and its tracer": """
        accept_content enable_utc imports include timezone task_allow_error_cb_on_chord_header task_always_eager task_annotations
        task_create_missing_queues task_eager_propagates task_ignore_result task_inherit_parent_priority task_remote_tracebacks
        task_repr_maxlevels task_routes task_store_eager_result task_store_errors_even_if_ignored task_track_started
        worker_deduplicate_successful_tasks signal:before_task_publish signal:after_task_publish signal:task_sent signal:task_prerun
        signal:task_postrun signal:task_success signal:task_retry signal:task_failure signal:task_internal_error""",
    "by Celery's beat": """
        beat_cron_starting_deadline beat_max_loop_interval beat_schedule beat_schedule_filename beat_scheduler beat_sync_every
        signal:beat_init signal:beat_embedded_init --beat --schedule_filename --scheduler""",
    "by Celery's command and its worker object": """
        worker_hijack_root_logger worker_log_color worker_log_datefmt worker_log_format worker_redirect_stdouts
        worker_redirect_stdouts_level worker_task_log_datefmt worker_task_log_format worker_timer worker_timer_precision
        signal:celeryd_init signal:celeryd_after_setup signal:import_modules signal:worker_init signal:worker_shutdown
        signal:worker_shutting_down signal:setup_logging signal:after_setup_logger signal:after_setup_task_logger
        signal:user_preload_options --detach --loglevel --logfile --pidfile --uid --gid --umask --executable --include --purge""",
    "by our adapter: see the other tests in this folder": """
        task_acks_late task_acks_on_failure task_acks_on_failure_or_timeout task_acks_on_timeout task_default_exchange
        task_default_exchange_type task_create_missing_queue_exchange_type task_default_priority task_default_queue
        task_default_rate_limit task_default_routing_key task_queues task_reject_on_worker_lost worker_disable_rate_limits
        task_publish_retry task_publish_retry_policy task_queue_max_priority
        broker_url broker_write_url broker_transport broker_transport_options signal:task_received signal:task_revoked""",
    "by our pool and consumer: see processes/test_celery_command.py": """
        broker_connection_retry broker_connection_retry_on_startup task_retry_on_worker_lost task_soft_time_limit task_time_limit
        worker_concurrency worker_max_memory_per_child worker_max_tasks_per_child worker_pool_start_method worker_soft_shutdown_timeout
        signal:heartbeat_sent signal:worker_before_create_process signal:worker_process_init signal:worker_process_shutdown
        signal:worker_ready --hostname --concurrency --time_limit --soft_time_limit --max_tasks_per_child --max_memory_per_child
        --pool_start_method --queues --exclude_queues --without_heartbeat --heartbeat_interval""",
}
WITHOUT_MEANING = {
    "there is no connection to a broker": """
        broker_channel_error_retry broker_connection_max_retries broker_connection_timeout broker_failover_strategy broker_heartbeat
        broker_heartbeat_checkrate broker_host broker_login_method broker_native_delayed_delivery_queue_type broker_password
        broker_pool_acquire_timeout broker_pool_limit broker_port broker_read_url broker_use_ssl broker_user broker_vhost
        task_compression task_create_missing_queue_type task_default_delivery_mode task_default_queue_type
        worker_cancel_long_running_tasks_on_connection_loss
        worker_detect_quorum_queues""",
    "workers exchange no messages, and revocations are in the database": """
        control_* event_* beat_remote_control_max_tick_age worker_enable_remote_control worker_pool_restarts worker_state_db
        --statedb --without_gossip --without_mingle""",
    "a worker holds only tasks that it can start within half a second": """
        worker_disable_prefetch worker_enable_prefetch_count_reduction worker_enable_soft_shutdown_on_idle worker_eta_task_limit
        worker_prefetch_multiplier --disable_prefetch --optimization --prefetch_multiplier""",
    "they tune the insides of Celery's pool": "worker_autoscaler worker_lost_wait worker_pool_putlocks worker_proc_alive_timeout",
    "they belong to a pool or a serializer that is refused": "signal:eventlet_* security_*",
}


class OtherPool(BasePool):
    pass


# A value, and words of the message.
WARNED = {
    "worker_send_task_events": (True, "no events"),
    "task_send_sent_event": (True, "no events"),
    "beat_enable_remote_control": (True, "beat_enable_remote_control"),
    "--task_events": (True, "no events"),
    "--autoscale": ((2, 1), "does not end idle"),
    "signal:task_unknown": (None, "never sent"),
    "signal:task_rejected": (None, "never sent"),
}
REFUSED = {
    "task_protocol": (1, "version 2"),
    "task_serializer": ("pickle", "JSON"),
    "worker_agent": ("shop:Agent", "remove this setting"),
    "worker_consumer": ("shop:Consumer", "remove this setting"),
    "worker_direct": (True, "a queue with -Q"),
    "worker_pool": (OtherPool, "use prefork, threads, solo or gevent"),
    "--pool": (OtherPool, "use prefork, threads, solo or gevent"),
}


def test_everything_is_in_exactly_one_class():
    names = [*DEFAULTS, *(f"--{option.name}" for option in command.params)]
    names += [f"signal:{name}" for name, value in vars(signals).items() if isinstance(value, signals.Signal)]
    patterns = " ".join([*HONOURED.values(), *WITHOUT_MEANING.values(), *WARNED, *REFUSED]).split()
    assert [name for name in names if sum(fnmatch(name, pattern) for pattern in patterns) != 1] == []


@pytest.fixture
def use(app, listen):
    """Builds Celery's worker object and sends a task, with one setting, flag or receiver."""

    def use(name, value):
        flags = {name[2:]: value} if name.startswith("--") else {}
        if name.startswith("signal:"):
            listen(getattr(signals, name.partition(":")[2]))
        elif not flags:
            app.conf[name] = value
        app.WorkController(**flags)
        app.send_task("any")

    return use


@pytest.mark.parametrize("name", WARNED)
def test_what_has_no_effect_is_warned_about(use, caplog, name):
    value, words = WARNED[name]
    use(name, value)
    assert words in caplog.text


@pytest.mark.parametrize("name", REFUSED)
def test_what_cannot_work_is_refused(use, name):
    value, words = REFUSED[name]
    with pytest.raises(SqlQueueError, match=words):
        use(name, value)


def test_consumer_bootsteps_and_a_second_beat_are_refused(make_app, queue):
    attach(app := make_app(), queue, schedules=True)
    with pytest.raises(NotConfigured, match="each task twice"):
        app.WorkController(beat=True)
    app.steps["consumer"].add(bootsteps.ConsumerStep)
    for start in (app.WorkController, Worker(queue, stop_when_empty=True).run):
        with pytest.raises(NotConfigured, match=r"consumer bootsteps cannot run .*ConsumerStep"):
            start()


class TestOurOwnWorker:
    def test_it_says_nothing_about_a_plain_application(self, app, queue, caplog):
        app.conf.worker_concurrency = 10
        work_off_in_threads(queue, queues="celery")
        assert [record.message for record in caplog.records if record.levelno >= logging.WARNING] == []

    @pytest.mark.parametrize(
        ("settings", "words"),
        [
            ({"worker_concurrency": 1}, "worker_concurrency has no effect"),
            ({"worker_max_tasks_per_child": 100}, "worker_max_tasks_per_child has no effect"),
            ({"worker_log_format": "%(message)s"}, "worker_log_format has no effect"),
            ({"task_routes": {"mail.*": "mail"}}, "are not served round-robin"),
        ],
    )
    def test_it_names_each_difference_and_the_cure(self, app, queue, caplog, settings, words):
        app.conf.update(settings)
        work_off_in_threads(queue)
        assert ["«celery worker»" in message for message in caplog.messages if words in message] == [True]

    def test_it_names_signals_that_it_does_not_send_and_refuses_bootsteps(self, app, queue, caplog, listen):
        listen(signals.heartbeat_sent)
        work_off_in_threads(queue)
        assert "heartbeat_sent is not sent" in caplog.text
        app.steps["worker"].add(bootsteps.StartStopStep)
        with pytest.raises(NotConfigured, match="no bootsteps: run «celery worker»"):
            work_off_in_threads(queue)
