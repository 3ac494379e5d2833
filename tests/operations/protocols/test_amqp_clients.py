"""Unchanged RabbitMQ clients. `./dev compat` runs more of them."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

import kombu
import pika
import pytest
from celery import Celery

from cluster import TIMEOUT, eventually


@pytest.fixture
def url(make_cluster):
    return f"amqp://guest:guest@{make_cluster(nodes=3).address(listener='amqp')}/%2F"


def test_pika_publishes_with_confirms_and_consumes(url):
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.exchange_declare("events", "fanout")
        queues = [f"q{number}" for number in range(6)]
        for queue in queues:
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, "events")
        channel.basic_publish("events", "", b"hello", pika.BasicProperties(headers={"n": 1}), mandatory=True)
        with pytest.raises(pika.exceptions.UnroutableError):
            channel.basic_publish("", "nowhere", b"", mandatory=True)
        for queue in queues:
            method, properties, body = next(channel.consume(queue, inactivity_timeout=TIMEOUT))
            assert (body, properties.headers) == (b"hello", {"n": 1})
            channel.basic_ack(method.delivery_tag)
            channel.cancel()


def test_amqp_tools(url):
    def run(program, *arguments):
        return subprocess.run([program, "--url", url, *arguments], capture_output=True, check=True,
                              timeout=TIMEOUT).stdout

    run("amqp-declare-queue", "--durable", "--queue", "q")
    for body in "one", "two":
        run("amqp-publish", "--routing-key", "q", "--body", body)
    assert run("amqp-get", "--queue", "q") == b"one"
    assert run("amqp-consume", "--queue", "q", "--count", "1", "cat") == b"two"
    run("amqp-delete-queue", "--queue", "q", "--if-empty")


@contextlib.contextmanager
def celery_worker(url, *options):
    command = [sys.executable, "-B", "-m", "celery", "--app", "celery_app", "worker", "--pool", "solo",
               "--concurrency", "1", "--without-mingle", *options]
    worker = subprocess.Popen(command, cwd=Path(__file__).parent, env=os.environ | {"AMQP_URL": url})
    try:
        yield
    finally:
        worker.kill()
        worker.wait()


def test_a_celery_worker_returns_results_while_it_holds_scheduled_tasks(url):
    with celery_worker(url, "--prefetch-multiplier", "1"), Celery(broker=url, backend="rpc://") as app:
        eventually(lambda: app.control.ping(limit=1))
        for _ in range(10):
            app.send_task("celery_app.add", (0, 0), countdown=3600)
        assert app.send_task("celery_app.add", (1, 2)).get(TIMEOUT) == 3
        assert app.send_task("celery_app.add", (3, 4), countdown=0.1).get(TIMEOUT) == 7


@pytest.mark.slow
def test_a_celery_worker_serves_all_its_busy_queues(url, tmp_path):
    queues, log, sample = ["emails", "billing", "reports", "images"], tmp_path / "tasks", 80
    log.touch()
    with Celery(broker=url) as app:
        for queue in queues * sample:
            app.send_task("celery_app.record", (str(log), queue), queue=queue)
    with celery_worker(url, "--queues", ",".join(queues)):
        eventually(lambda: len(log.read_text().split()) > sample)
    served, share = log.read_text().split()[:sample], sample / len(queues)
    assert all(share / 2 <= served.count(queue) <= 2 * share for queue in queues), served


def test_the_prefetch_count_of_kombu_limits_each_queue_separately(url):
    received = []
    with kombu.Connection(url) as connection:
        queues = [kombu.Queue(name) for name in ("jobs", "replies")]
        with kombu.Consumer(connection, queues, prefetch_count=1, callbacks=[lambda body, _: received.append(body)]):
            for queue in "jobs", "jobs", "replies":
                kombu.Producer(connection).publish(queue, routing_key=queue)
            while len(received) < 2:
                connection.drain_events(timeout=TIMEOUT)
    assert sorted(received) == ["jobs", "replies"]
