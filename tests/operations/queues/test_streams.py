"""Streams through AMQP and the CLI. tests/compat compares them with RabbitMQ's."""

import json
import subprocess
import time
from datetime import datetime, timezone

import pytest
from pika import spec

from amqp_client import Closed
from cluster import eventually
from monitoring import Scrape
from queue_helpers import (FAULTS, bodies, cluster_for, interrupt, open_channel, pending, publish, refusal,
                           set_policy, status, take)

pytestmark = pytest.mark.slow

STREAM = {"x-queue-type": "stream"}
TRACKED = {"x-stream-automatic-offset-tracking": True}


def numbered(numbers, size=0):
    return [(b"%d" % number).ljust(size) for number in numbers]


def declare(cluster, arguments=None):
    open_channel(cluster).declare("s", arguments=STREAM | (arguments or {}))


def reader(cluster, start=None, prefetch=100, tag="", arguments=None):
    channel = open_channel(cluster, prefetch)
    position = {} if start is None else {"x-stream-offset": start}
    channel.consume("s", consumer_tag=tag, arguments=position | (arguments or {}))
    return channel


def offsets(messages):
    return [message.properties.headers["x-stream-offset"] for message in messages]


def next_second():
    """Waits until a new second begins, and returns it."""
    second = int(time.time()) + 1
    eventually(lambda: time.time() >= second)
    return datetime.fromtimestamp(second, timezone.utc)


@pytest.mark.parametrize("on_disk", [False, True])
def test_each_reader_starts_where_it_asks(cluster, on_disk):
    declare(cluster)
    publish(cluster, "s", numbered(range(3000), 1000))
    second = next_second()
    publish(cluster, "s", numbered(range(3000, 4000), 1000))
    if on_disk:
        interrupt(cluster, "s", "restart")
    starts = [("first", 0), (-5, 0), ("1h", 0), (1234, 1234), (second, 3000), ("last", 3999), ("next", 4000),
              (None, 4000), (datetime(2100, 1, 1), 4000), (4001, 4001)]
    readers = [(reader(cluster, start), first) for start, first in starts]
    for channel, first in readers:
        if first < 4000:
            assert offsets(take(channel, 1)) == [first]
    pending(readers[-2][0], "s")
    publish(cluster, "s", numbered([4000, 4001], 1000))
    for channel, first in readers:
        expected = range(first + (first < 4000), 4002)
        messages = take(channel, len(expected))
        assert (offsets(messages), bodies(messages)) == (list(expected), numbered(expected, 1000))
    assert status(cluster, "s")["messages"] == 4002


def test_settling_only_returns_credit(cluster):
    declare(cluster)
    publish(cluster, "s", numbered(range(4)),
            lambda _: {"content_type": "a/b", "expiration": "0", "headers": {"x-stream-offset": "mine", "z": 1}})
    channel = reader(cluster, "first", prefetch=1)
    for offset, settle in enumerate([spec.Basic.Ack(1), spec.Basic.Nack(2, requeue=True), spec.Basic.Reject(3, False)]):
        [message] = eventually(lambda: pending(channel, "s"))
        assert message.properties.headers == {"x-stream-offset": offset, "z": 1}
        assert (message.properties.content_type, message.method.redelivered) == ("a/b", False)
        channel.send(settle)
    assert offsets(take(channel, 1) + take(reader(cluster, "first"), 4)) == [3, 0, 1, 2, 3]


def test_filters_are_exact(cluster):
    declare(cluster)
    publish(cluster, "s", numbered(range(4000)),
            lambda body: {"headers": {"x-stream-filter-value": "-abc"[int(body) % 4]}} if int(body) % 4 else {})
    for arguments, remainders in [({"x-stream-filter": "b"}, {2}), ({"x-stream-filter": ["c", "a"]}, {1, 3}),
                                  ({"x-stream-filter": "a", "x-stream-match-unfiltered": True}, {0, 1})]:
        expected = [number for number in range(4000) if number % 4 in remainders]
        assert offsets(take(reader(cluster, "first", arguments=arguments), len(expected))) == expected


def test_retention_by_size_frees_the_disk_and_moves_a_slow_reader_on(cluster):
    declare(cluster, {"x-max-length-bytes": 100_000})
    slow = reader(cluster, prefetch=1)
    publish(cluster, "s", numbered(range(5000), 1000))
    expected = {"first_offset": 4900, "next_offset": 5000, "max_lag": 100, "readers": {}}
    eventually(lambda: status(cluster, "s")["stream"] == expected)
    assert offsets(take(slow, 101))[1:] == list(range(4900, 5000))
    interrupt(cluster, "s", "restart")
    assert status(cluster, "s")["disk_bytes"] < 1_500_000
    assert offsets(take(reader(cluster, 7), 1)) == [4900]


@pytest.mark.parametrize("fault", [None, "restart", "kill", "failover"])
def test_a_new_age_limit_applies_to_the_stored_messages_and_their_own_ttl_does_not(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    declare(cluster, {"x-max-age": "1D"})
    publish(cluster, "s", numbered(range(3000), 1000), lambda _: {"expiration": "1"})
    if fault:
        interrupt(cluster, "s", fault)
    next_second()
    assert offsets(take(reader(cluster, "first"), 3000)) == list(range(3000))
    set_policy(cluster, "s", {"max-age": "1s"})
    eventually(lambda: status(cluster, "s")["messages"] == 0)
    channel = reader(cluster, "first")
    publish(cluster, "s", [b"new"])
    assert offsets(take(channel, 1)) == [3000]


@pytest.mark.parametrize("fault", [None, *FAULTS])
def test_a_policy_lengthens_the_retention(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    cluster.segue("policy", "set", "p", "--pattern", "^s$", "max-age=7D", "max-length-bytes=1000000")
    declare(cluster, {"x-max-age": "1s", "x-max-length-bytes": 10_000})
    publish(cluster, "s", numbered(range(60), 1000))
    next_second(), next_second()
    if fault:
        interrupt(cluster, "s", fault)
    assert status(cluster, "s")["messages"] == 60
    cluster.segue("policy", "delete", "p")
    eventually(lambda: status(cluster, "s")["messages"] == 0)


def test_an_operator_policy_only_caps_the_retention(cluster):
    def kept():
        publish(cluster, "s", numbered(range(60), 1000))
        return status(cluster, "s")["messages"]

    def cap(definition):
        cluster.api("PUT", "operator-policies/%2F/cap", {"pattern": "^s$", "definition": definition})

    declare(cluster, {"x-max-length-bytes": 10_000})
    cap({"max-length-bytes": 30_000})
    eventually(lambda: kept() == 10)
    cluster.segue("policy", "set", "p", "--pattern", "^s$", "max-age=7D", "max-length-bytes=1000000")
    eventually(lambda: kept() == 30)
    cap({"max-age": "1s"})
    eventually(lambda: status(cluster, "s")["messages"] == 0)


def test_a_node_applies_the_policies_that_it_missed_before_any_retention(cluster, tmp_path):
    # A node applies a policy to a limited number of queues at a time, in the order of their names.
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps({"queues": [{"name": f"a{n}", "vhost": "/", "durable": True} for n in range(2000)]}))
    cluster.segue("definitions", "import", path)
    channel = open_channel(cluster)
    name = next(name for name in map("s{}".format, range(99))
                if channel.declare(name, arguments=STREAM) and status(cluster, name)["node"] == "n2")
    publish(cluster, name, numbered(range(10), 1000))
    cluster.stop("n2")
    # The update takes effect, although the command fails to get the stream's counts from its node.
    refusal(cluster, "queue", "declare", name, "--update", "-a", "x-queue-type=stream", "-a", "x-max-length-bytes=1000")
    cluster.segue("policy", "set", "p", "--pattern", "^s", "max-length-bytes=1000000")
    cluster.start("n2")
    eventually(lambda: status(cluster, name).get("effective_policy_definition"))
    stream = status(cluster, name)
    assert (stream["arguments"]["x-max-length-bytes"], stream["messages"]) == (1000, 10)


def test_an_import_sets_policies_before_it_declares_streams(cluster, tmp_path):
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps({
        "queues": [{"name": "s", "vhost": "/", "durable": True, "arguments": STREAM | {"x-max-age": "1s"}}],
        "policies": [{"name": "p", "vhost": "/", "pattern": "^s$", "definition": {"max-age": "7D"}}]}))
    output = cluster.segue("definitions", "import", path, "--dry-run")
    assert output.index("+ policy 'p'") < output.index("+ queue 's'")


def test_a_reader_gets_no_expired_message_from_the_cache(cluster):
    declare(cluster)
    publish(cluster, "s", numbered(range(3000), 1000))
    began = next_second()
    eventually(lambda: time.time() >= began.timestamp() + 4)
    publish(cluster, "s", numbered(range(3000, 3010), 1000))
    interrupt(cluster, "s", "restart")
    assert offsets(take(reader(cluster, "first"), 3010)) == list(range(3010))
    set_policy(cluster, "s", {"max-age": "4s"})
    eventually(lambda: status(cluster, "s")["messages"] <= 10)
    channel = reader(cluster, "first")
    publish(cluster, "s", [b"new"])
    assert offsets(take(channel, 1))[0] >= 3000


@pytest.mark.parametrize("fault", FAULTS)
def test_readers_continue_without_a_gap_or_a_repeat(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    declare(cluster)
    publish(cluster, "s", numbered(range(500)))
    behind, waiting, named = reader(cluster, "first", 10), reader(cluster), reader(cluster, "first", 1, "me", TRACKED)
    seen = take(behind, 100)
    take(named, 20)
    eventually(lambda: status(cluster, "s")["stream"]["readers"] == {"me": 20})
    pending(named, "s")
    named.close()
    # A position is logged without a sync. The confirm of a later message proves that it is on disk.
    publish(cluster, "s", numbered(range(500, 501)))
    interrupt(cluster, "s", fault)
    publish(cluster, "s", numbered(range(501, 600)))
    assert offsets(seen + take(behind, 500)) == list(range(600))
    assert offsets(take(waiting, 100)) == list(range(500, 600))
    assert offsets(take(reader(cluster, "first", 1, "me", TRACKED), 1)) == [20]


def test_a_position_stays_before_the_oldest_unacknowledged_message(cluster):
    declare(cluster)
    publish(cluster, "s", numbered(range(10)))
    channel = reader(cluster, "first", tag="me", arguments=TRACKED)
    take(channel, 10, ack=False)
    for tag in 1, 2, 4, 10:
        channel.ack(tag)
    channel.close()
    assert offsets(take(reader(cluster, tag="me", arguments=TRACKED), 8)) == list(range(2, 10))


def test_the_cli_replays_a_stream(cluster):
    cluster.segue("queue", "declare", "s", "-a", "x-queue-type=stream")
    cluster.segue("publish", "--queue", "s", "--lines", stdin="a\nb\nc\n")
    assert cluster.segue("consume", "s", "--from", "first", "--until-empty") == "a\nb\nc\n"
    assert cluster.segue("consume", "s", "--until-empty") == ""
    assert json.loads(cluster.segue("consume", "s", "--from", 1, "--count", 1, "--ndjson"))["offset"] == 1
    named = "consume", "s", "--from", "2020-01-01T00:00:00Z", "--reader", "me", "--count", 1
    assert [cluster.segue(*named) for _ in range(2)] == ["a\n", "b\n"]
    assert "at offset 2" in cluster.segue("queue", "show", "s")
    assert "is a stream" in refusal(cluster, "queue", "purge", "s")
    assert "is a stream" in refusal(cluster, "move", "s", "--to-queue", "other")


def test_the_cli_continues_after_a_restart_of_its_router(cluster):
    declare(cluster)
    publish(cluster, "s", [b"a", b"b"])
    consumer = cluster.spawn("consume", "s", "--from", "first", stdout=subprocess.PIPE)
    assert [consumer.stdout.readline() for _ in range(2)] == ["a\n", "b\n"]
    cluster.kill("r1")
    cluster.start("r1")
    publish(cluster, "s", [b"c"])
    assert consumer.stdout.readline() == "c\n"


def test_unsupported_uses_are_refused(cluster):
    declare(cluster, {"x-max-age": "7D"})
    open_channel(cluster).declare("q")
    arguments = [{"x-max-age": age} for age in (5, "5", "5d", "0s")] + [
        {"x-message-ttl": 1}, {"x-max-length": 1}, {"x-max-priority": 1}, {"x-dead-letter-exchange": "x"},
        {"x-delivery-limit": 1}, {"x-fair": True}, {"x-stream-filter-size-bytes": 15}]
    refusals = [(spec.Queue.Declare(queue="t", durable=True, arguments=STREAM | one), 406) for one in arguments] + [
        (spec.Queue.Declare(queue="t", arguments=STREAM), 406),
        (spec.Queue.Declare(queue="t", durable=True, arguments={"x-max-age": "1h"}), 406),
        (spec.Queue.Declare(queue="s", durable=True, arguments=STREAM | {"x-max-age": "1D"}), 406),
        (spec.Basic.Consume(queue="q", arguments={"x-stream-offset": "first"}), 406),
        (spec.Basic.Consume(queue="s", arguments={"x-stream-offset": "3"}), 406),
        (spec.Basic.Consume(queue="s", arguments={"x-priority": 1}), 406),
        (spec.Basic.Consume(queue="s", arguments=TRACKED), 406),
        (spec.Basic.Consume(queue="s", no_ack=True), 540), (spec.Basic.Get(queue="s"), 540),
        (spec.Queue.Purge(queue="s"), 540)]
    for method, code in refusals:
        with pytest.raises(Closed, match=f": {code} "):
            open_channel(cluster, 1).call(method)
    with pytest.raises(Closed, match="406.*prefetch"):
        open_channel(cluster).consume("s")
    assert [queue["name"] for queue in cluster.get("queues")] == ["q", "s"]


def test_the_message_age_counts_only_what_a_consumer_has_yet_to_read(cluster):
    def age():
        return Scrape(cluster)("segue_queue_oldest_message_age_seconds", queue="s")

    declare(cluster)
    channel = reader(cluster, "first", prefetch=1)
    publish(cluster, "s", numbered(range(2)))
    first = channel.receive()
    eventually(lambda: age() > 0.1)
    channel.ack(first.method.delivery_tag)
    channel.receive()
    eventually(lambda: age() == 0)
    assert status(cluster, "s")["head_age_ms"] > 100


def test_if_empty_refuses_a_stream_that_has_messages(cluster):
    channel = open_channel(cluster)
    channel.declare("events", arguments={"x-queue-type": "stream"})
    publish(cluster, "events", [b"one"])
    with pytest.raises(Closed, match="not empty"):
        channel.call(spec.Queue.Delete(queue="events", if_empty=True))
    assert open_channel(cluster).ready("events") == 1
