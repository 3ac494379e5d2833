"""The diagnosis names a job that keeps timing out, and the keys that wait for a retry, to users who may read."""

import contextlib
import json
import re
import uuid

import pytest

from cluster import eventually, fetch, running_cluster
from cluster_helpers import outcome
from native_session import Session, protocol
from queue_helpers import interrupt, open_channel, publish, status

pytestmark = pytest.mark.slow

LONG_MS = 3_600_000


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=2) as cluster:
        yield cluster


def declare(cluster, keys, **arguments):
    """Returns a strictly ordered queue with a message for each of `keys`."""
    queue, channel = uuid.uuid4().hex, open_channel(cluster)
    channel.declare(queue, durable=True, arguments={
        "x-key-source": "correlation-id", "x-strict-order": True,
        **{"x-" + name.replace("_", "-"): value for name, value in arguments.items()}})
    channel.connection.close()
    publish(cluster, queue, [key.encode() for key in keys],
            lambda body: {"correlation_id": body.decode(), "message_id": "id-" + body.decode()})
    return queue


def diagnosis(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}/diagnosis")


def attention(cluster, queue):
    return next((item for item in cluster.get("attention")["items"] if item["name"] == queue), None)


class Worker(Session):
    """Fetches jobs one by one, so that the test decides their states."""

    def __init__(self, cluster):
        super().__init__(cluster.endpoint(), "/", cluster.login or ("guest", "guest"))

    def fetch(self, queue):
        """Waits for a job, and returns its tag."""
        return eventually(lambda: self.request([protocol.Request(get={"queue": queue})])[0].get_ok.tag)

    def fail(self, queue, reason):
        tag = self.fetch(queue)
        self._send(settle=protocol.Settle(settled=[
            {"tags": {"first": tag, "last": tag}, "outcome": "OUTCOME_REQUEUE", "reason": reason}]))


@pytest.fixture
def worker(broker):
    with contextlib.closing(Worker(broker)) as session:
        yield session


def time_out(cluster, worker, queue):
    worker.fetch(queue)
    eventually(lambda: status(cluster, queue)["messages_unacknowledged"] == 0)


@pytest.mark.parametrize("arguments", [{}, {"partitions": 4}, {"fair": True}], ids=str)
def test_a_job_that_keeps_timing_out_is_named_until_it_leaves(broker, worker, arguments):
    queue = declare(broker, ["ann"], consumer_timeout=300, **arguments)
    time_out(broker, worker, queue)
    assert diagnosis(broker, queue)["cause"] != "timeout_loop"
    time_out(broker, worker, queue)
    found = diagnosis(broker, queue)
    assert found["cause"] == "timeout_loop"
    assert "with the key 'ann' and the id 'id-ann' has reached the consumer timeout (300ms) 2 times" in found["text"]
    assert "raise x-consumer-timeout or call extend()" in broker.segue("queue", "show", queue)
    worker.fetch(queue)
    assert diagnosis(broker, queue)["cause"] == "timeout_loop"
    eventually(lambda: status(broker, queue)["messages_unacknowledged"] == 0)
    broker.segue("queue", "purge", queue)
    eventually(lambda: diagnosis(broker, queue)["text"] == "No messages are waiting.")


def test_a_timeout_loop_in_backoff_needs_attention(broker, worker):
    queue = declare(broker, ["ann"], consumer_timeout=300, retry_delay=1000, retry_factor=100)
    for _ in range(2):
        time_out(broker, worker, queue)
    assert "with the key 'ann'" in diagnosis(broker, queue)["text"]
    listed = eventually(lambda: attention(broker, queue))
    assert listed["cause"] == "timeout_loop" and "ann" not in listed["text"]


def test_many_jobs_that_time_out_in_turn_are_a_loop(broker, worker):
    queue = declare(broker, [f"key{number}" for number in range(20)], consumer_timeout=300, retry_delay=1000)
    for _ in range(40):
        worker.fetch(queue)
    eventually(lambda: diagnosis(broker, queue)["cause"] == "timeout_loop")


def test_a_new_consumer_timeout_ends_the_loop(broker, worker):
    queue = uuid.uuid4().hex
    broker.segue("queue", "declare", queue, "-a", "x-consumer-timeout=300")
    publish(broker, queue, [b"job"])
    for _ in range(2):
        time_out(broker, worker, queue)
    assert diagnosis(broker, queue)["text"].startswith("A job has reached")
    broker.segue("queue", "declare", queue, "--update", "-a", f"x-consumer-timeout={LONG_MS}")
    eventually(lambda: diagnosis(broker, queue)["cause"] == "no_consumer")


def blocked_keys(cluster, queue):
    return re.findall(r"The key '(.*?)' waits for a retry at 2\S+Z", diagnosis(cluster, queue)["text"])


@pytest.mark.parametrize("arguments", [{}, {"partitions": 4}, {"fair": True}], ids=str)
def test_a_few_blocked_keys_are_named(broker, worker, arguments):
    keys = [f"key{number}" for number in range(8)]
    queue = declare(broker, keys * 2, retry_delay=LONG_MS, **arguments)
    for _ in keys:
        worker.fail(queue, b"no stock")
    eventually(lambda: "In all, 8 keys wait." in diagnosis(broker, queue)["text"])
    named = blocked_keys(broker, queue)
    assert len(set(named)) == len(named) == 3 and set(named) < set(keys)
    shown = broker.segue("queue", "show", queue)
    assert shown.count("after the error 'no stock'") == 3 and "`segue queue retry`" in shown


def test_blocked_keys_are_read_from_the_disk(make_cluster):
    cluster = make_cluster(nodes=1)
    queue = declare(cluster, ["ann", "bob"], retry_delay=LONG_MS)
    with contextlib.closing(Worker(cluster)) as worker:
        for _ in range(2):
            worker.fail(queue, b"no stock")
        eventually(lambda: blocked_keys(cluster, queue) == ["ann", "bob"])
    interrupt(cluster, queue, "restart")
    assert blocked_keys(cluster, queue) == ["ann", "bob"]


def test_keys_and_reasons_are_escaped_and_shortened(broker, worker):
    queue = declare(broker, ["\x1b[2J" + "\u00e9" * 100], retry_delay=LONG_MS)
    worker.fail(queue, "\u202e".encode() + b"x" * 400)
    [key] = eventually(lambda: blocked_keys(broker, queue))
    assert key == "\\x1b[2J" + "\u00e9" * 38 + "..."
    text = diagnosis(broker, queue)["text"]
    assert text.isprintable() and "x" * 100 in text and "x" * 130 not in text


def test_a_user_who_may_not_read_sees_no_key_id_or_reason(make_cluster):
    cluster = make_cluster(nodes=1)
    blocked = declare(cluster, ["secret-1"] * 2, retry_delay=LONG_MS, partitions=2)
    looping = declare(cluster, ["secret-2"], consumer_timeout=300)
    with contextlib.closing(Worker(cluster)) as worker:
        worker.fail(blocked, b"secret-3")
        for _ in range(2):
            time_out(cluster, worker, looping)
    assert re.search("secret-1.*secret-3", diagnosis(cluster, blocked)["text"])
    assert "id-secret-2" in diagnosis(cluster, looping)["text"]
    cluster.api("PUT", "users/root", {"password": "root", "tags": "administrator"})
    cluster.login = ("root", "root")
    cluster.api("PUT", "users/watcher", {"password": "watcher", "tags": "monitoring"})
    cluster.api("PUT", "permissions/%2F/watcher", {"configure": "", "write": ".*", "read": ""})

    eventually(lambda: attention(cluster, blocked) and attention(cluster, looping), 60)
    views = [json.dumps(cluster.get("attention"))]  # even for an administrator
    cluster.login = ("watcher", "watcher")
    assert diagnosis(cluster, looping)["cause"] == "timeout_loop"
    assert "`segue queue retry`" in diagnosis(cluster, blocked)["text"]
    views += [outcome(cluster, "status")[1], json.dumps(cluster.get("queues"))]
    views += [fetch(cluster.address(name, "metrics"), "GET", "/metrics").body.decode() for name in ("r1", "n1")]
    assert "segue_" in views[-1]
    with contextlib.closing(Worker(cluster)) as session:
        for queue in blocked, looping:
            views += [cluster.segue("queue", "show", queue), cluster.segue("queue", "show", queue, "--json"),
                      json.dumps(diagnosis(cluster, queue)), json.dumps(status(cluster, queue))]
            views += map(str, session.request([protocol.Request(list_queues={}),
                                               protocol.Request(queue_status={"name": queue, "diagnose": True})]))
    assert "repeated_timeout" in views[-1]
    for view in views:
        assert view and "secret-" not in view
