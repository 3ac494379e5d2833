"""A resize delays only the keys of which an old partition still has messages."""

import json

import pytest
from pika import spec

from cluster import eventually
from queue_helpers import FAULTS, bodies, cluster_for, interrupt, open_channel, pending, publish, status, take
from test_keyed_queues import BY_ID, by_key, consumer, key_of, send
from test_partitions import KEYS, resize, states

pytestmark = pytest.mark.slow

KINDS = {"plain": {}, "groups": {"x-message-groups": True}, "fair": {"x-fair": True},
         "quorum": {"x-queue-type": "quorum"}}


def start_jobs(cluster, keys):
    """Publishes one message for each key. Returns a channel that holds them, with tags from 1."""
    worker = open_channel(cluster)
    for _ in send(cluster, keys, [0]):
        assert worker.get("k", no_ack=False)
    return worker


def assert_idle(cluster, taker, ready):
    """Waits until only `ready` messages are left in the new partitions, and checks that `taker` gets none."""
    def left():
        return sum(part["messages"] for part in status(cluster, "k")["partitions"] if part["state"] != "draining")

    eventually(lambda: left() == ready)
    assert not pending(taker, "k")


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("before, after", [(1, 4), (2, 8), (4, 1)])
def test_each_key_waits_only_for_its_own_job(cluster, channel, kind, before, after):
    channel.declare("k", arguments=BY_ID | KINDS[kind])
    if before > 1:
        resize(cluster, before)
        eventually(lambda: states(cluster) == [(before, "open")] * before)
    worker = open_channel(cluster)
    for key in "long", "short":
        send(cluster, [key], [0])
        assert worker.get("k", no_ack=False)
    resize(cluster, after)
    sent = send(cluster, ["long", "short"] + KEYS, range(1, 4))
    publish(cluster, "k", [b"keyless"])
    taker = consumer(cluster, 100)
    others = [body for body in sent if key_of(body) in KEYS] + [b"keyless"]
    assert by_key(bodies(take(taker, len(others)))) == by_key(others)
    assert_idle(cluster, taker, 6)
    worker.ack(2)
    assert bodies(take(taker, 3)) == [b"short:1", b"short:2", b"short:3"]
    assert_idle(cluster, taker, 3)
    worker.ack(1)
    assert bodies(take(taker, 3)) == [b"long:1", b"long:2", b"long:3"]
    eventually(lambda: states(cluster) == [(after, "open")] * after)


def test_other_keys_flow_once_the_old_partition_is_down_to_a_thousand(cluster, channel):
    channel.declare("k", arguments=BY_ID)
    keys = [f"old{number}" for number in range(1100)]
    send(cluster, keys, [0])
    worker = consumer(cluster, len(keys))
    take(worker, len(keys), ack=False)
    resize(cluster, 2)
    send(cluster, keys, [1])
    eventually(lambda: "Other keys wait too" in cluster.segue("queue", "show", "k"))
    worker.ack(100, multiple=True)
    assert sorted(bodies(take(worker, 100))) == sorted(f"{key}:1".encode() for key in keys[:100])
    assert_idle(cluster, worker, 1000)
    assert "Other keys wait too" not in cluster.segue("queue", "show", "k")


@pytest.mark.parametrize("kind", ["plain", "groups"])
def test_long_runs_of_a_waiting_key_are_passed_over_on_disk(cluster, channel, kind):
    channel.declare("k", arguments=BY_ID | KINDS[kind])
    old = send(cluster, ["busy"], range(6000))
    resize(cluster, 2)
    new = send(cluster, ["busy"], range(6000, 18_000))
    others = send(cluster, KEYS, [0])
    for node in "n1", "n2":
        cluster.stop(node)
    for node in "n1", "n2":
        cluster.start(node)
    eventually(lambda: status(cluster, "k").get("messages") == len(old + new + others))
    taker = consumer(cluster, 0)
    received = bodies(take(taker, len(old + others), ack=False))
    assert by_key(received) == by_key(old + others) and not pending(taker, "k")
    taker.ack(len(received), multiple=True)
    assert bodies(take(taker, len(new), ack=False)) == new


@pytest.mark.parametrize("limit", [{"x-message-ttl": 20_000}, {"x-max-length": 3}], ids=["ttl", "length"])
def test_limits_spare_other_keys_beside_an_idle_consumer(cluster, channel, limit):
    channel.declare("k", arguments=BY_ID | limit)
    worker = start_jobs(cluster, ["long"])
    taker = consumer(cluster, 1000)
    resize(cluster, 2)
    sent = send(cluster, KEYS, [0])
    assert sorted(bodies(take(taker, len(sent)))) == sorted(sent)
    worker.ack(1)


@pytest.mark.parametrize("kind", [{}, {"x-max-priority": 3}, {"x-fair": True}], ids=["plain", "priority", "fair"])
def test_waiting_messages_expire_are_dropped_and_are_purged(cluster, channel, kind):
    def hold(count, **more):
        publish(cluster, "k", [f"long:{number}".encode() for number in range(count)],
                lambda body: {"correlation_id": "long", "priority": 2} | more)
        sent = send(cluster, KEYS[:1], [0])
        assert bodies(take(taker, 1)) == sent

    channel.declare("k", arguments=BY_ID | kind | {"x-max-length": 5})
    resize(cluster, 2)
    eventually(lambda: states(cluster) == [(2, "open")] * 2)
    worker = start_jobs(cluster, ["long"])
    resize(cluster, 1)
    taker = consumer(cluster, 10)
    hold(3, expiration="500")
    assert_idle(cluster, taker, 0)
    hold(3)
    assert channel.call(spec.Queue.Purge(queue="k")).message_count == 3
    hold(8)
    assert_idle(cluster, taker, 5)
    worker.ack(1)
    assert bodies(take(taker, 5)) == [f"long:{number}".encode() for number in range(3, 8)]


def test_a_message_in_backoff_holds_its_key_and_gets_pass_over_it(cluster, channel):
    channel.declare("k", arguments=BY_ID | {"x-retry-delay": 3_600_000})
    worker = start_jobs(cluster, ["retried"])
    worker.send(spec.Basic.Reject(delivery_tag=1, requeue=True))
    eventually(lambda: status(cluster, "k")["messages_unacknowledged"] == 0)
    resize(cluster, 2)
    send(cluster, ["retried"], [1])
    sent = send(cluster, KEYS, [0])
    assert sorted(eventually(lambda: channel.get("k")).body for _ in sent) == sorted(sent)
    assert channel.get("k") is None and channel.ready("k") == 1


def test_a_poison_message_blocks_only_its_key(cluster, channel):
    channel.declare("k", arguments=BY_ID | KINDS["groups"])
    send(cluster, ["poison"], [0])
    resize(cluster, 4)
    send(cluster, ["poison"], [1])
    missing, taker = set(send(cluster, KEYS, [0])), consumer(cluster, 10)

    def serve():
        for _ in range(20 if missing else 0):
            message = taker.receive()
            if message.body == b"poison:0":
                taker.send(spec.Basic.Reject(delivery_tag=message.method.delivery_tag, requeue=True))
            else:
                missing.remove(message.body)
                taker.ack(message.method.delivery_tag)
        return not missing

    eventually(serve)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_key_keeps_waiting_across_a_fault(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    open_channel(cluster).declare("k", arguments=BY_ID)
    sent = send(cluster, ["long"], [0])
    taker = consumer(cluster, 0)
    resize(cluster, 2)
    waiting = send(cluster, ["long"], range(1, 4))
    sent += send(cluster, KEYS, [0])
    assert sorted(bodies(take(taker, len(sent), ack=False))) == sorted(sent)
    if fault == "move":
        for part in status(cluster, "k")["partitions"]:
            cluster.segue("shard", "move", part["shard"], "n1" if part["node"] == "n2" else "n2", "--wait")
    else:
        interrupt(cluster, "k", fault)
    taker.connection.close()
    eventually(lambda: status(cluster, "k").get("messages_ready") == len(sent + waiting))
    taker = consumer(cluster, 0)
    assert sorted(bodies(take(taker, len(sent), ack=False))) == sorted(sent) and not pending(taker, "k")
    taker.ack(len(sent), multiple=True)
    assert bodies(take(taker, len(waiting))) == waiting


def test_a_key_waits_for_a_worker_that_has_held_it_since_before_a_failure(cluster, channel):
    channel.declare("k", arguments=BY_ID | {"x-message-groups": True})
    worker = start_jobs(cluster, ["long"])
    interrupt(cluster, "k", "kill")
    resize(cluster, 2)
    send(cluster, ["long", "other"], [1])
    taker = consumer(cluster, 100)
    assert bodies(take(taker, 1)) == [b"other:1"]
    assert_idle(cluster, taker, 1)
    worker.ack(1)
    assert bodies(take(taker, 1)) == [b"long:1"]


@pytest.mark.parametrize("method", ["consume", "get"])
def test_the_blocking_key_and_its_consumer_are_named(cluster, channel, method):
    def diagnosis():
        return json.loads(cluster.segue("queue", "show", "k", "--json"))["diagnosis"]["text"]

    channel.declare("k", arguments=BY_ID)
    send(cluster, ["acme"], [0])
    resize(cluster, 2)
    eventually(lambda: "The resize waits for the key 'acme', held by no consumer." in diagnosis())
    worker = open_channel(cluster, 1)
    if method == "consume":
        worker.consume("k", consumer_tag="reports")
        worker.receive()
        holder = "the consumer 'reports' of "
    else:
        worker.get("k", no_ack=False)
        holder = ""
    assert f"the key 'acme', held by {holder}" in diagnosis() and " on connection r1/" in diagnosis()
    assert "2 partitions, resizing" in cluster.segue("queue", "list")

    def resize_ms():
        return max(node["resize_ms"] for node in json.loads(cluster.segue("status", "--json"))["nodes"])

    eventually(resize_ms)
    worker.ack(1)
    eventually(lambda: not resize_ms() and "resize" not in diagnosis())
