"""When queues are deleted and consumers replaced, as an AMQP client sees it."""

import time

import pytest
from pika import spec

from amqp_client import Closed, Message, properties
from cluster import eventually

pytestmark = pytest.mark.slow


def exists(cluster, queue):
    return queue in [entry["name"] for entry in cluster.get("queues")]


def publish(channel, *bodies):
    """Waits until the queue has the messages, and returns how many are ready."""
    for body in bodies:
        channel.publish("single", body)
    return channel.ready("single")


def subscribe(connection, queue="single", priority=0):
    channel = connection.channel()
    channel.tag = channel.consume(queue, arguments={"x-priority": priority})
    return channel


def declare_single(channel, queue_type):
    channel.declare("single", arguments={"x-single-active-consumer": True, "x-queue-type": queue_type})


def test_a_passive_declare_renews_x_expires_but_monitoring_does_not(cluster, channel):
    for queue, expires in ("renewed", 3000), ("watched", 4000):
        channel.declare(queue, arguments={"x-expires": expires})

    def watched_is_gone():
        channel.ready("renewed")
        cluster.api("GET", "queues/%2F/renewed")
        return not exists(cluster, "watched")

    eventually(watched_is_gone)
    assert channel.ready("renewed") == 0


def test_a_delay_on_an_idle_node_does_not_end_early(channel):
    channel.call(spec.Exchange.Declare(exchange="later", type="x-delayed-message",
                                       arguments={"x-delayed-type": "fanout"}))
    channel.call(spec.Queue.Bind(queue="q", exchange="later"))
    channel.consume("q", no_ack=True)
    for _ in range(10):
        began = time.time()
        channel.publish("", exchange="later", encoded=properties(headers={"x-delay": 50}))
        channel.receive()
        assert time.time() - began >= 0.049
        # Leave the node idle, so that the next message wakes it.
        time.sleep(0.03)


def test_if_empty_ignores_unacknowledged_messages(channel):
    channel.publish("q", b"held")
    assert channel.get("q", no_ack=False)
    assert channel.call(spec.Queue.Delete(queue="q", if_empty=True)).message_count == 0


@pytest.mark.parametrize("end", ["cancel", "channel", "connection"])
def test_an_auto_delete_queue_is_gone_when_the_end_of_its_consumer_is_confirmed(connect, end):
    observer = connect()
    for number in range(20):
        queue, channel, probe = f"auto{number}", connect().channel(), observer.channel()
        probe.call(spec.Confirm.Select())
        channel.declare(queue, auto_delete=True)
        tag = channel.consume(queue)
        {"cancel": lambda: channel.call(spec.Basic.Cancel(tag)), "channel": channel.close,
         "connection": channel.connection.close}[end]()
        # A publish is routed without asking the queue's node.
        probe.publish(queue, mandatory=True)
        assert isinstance(probe.receive(), Message), "the message was not returned"


@pytest.mark.separate_processes
def test_cancelling_returns_while_an_auto_delete_queue_cannot_be_deleted(cluster, channel):
    for number in range(16):
        channel.declare(f"auto{number}", auto_delete=True)
    queue = next(entry["name"] for entry in cluster.get("queues") if entry["auto_delete"] and entry["node"] == "n2")
    tag = channel.consume(queue)
    cluster.kill("n1")
    assert isinstance(channel.call(spec.Basic.Cancel(tag)), spec.Basic.CancelOk)
    with pytest.raises(Closed, match="404 NOT_FOUND - no queue"):
        channel.ready(queue)
    cluster.start("n1")
    assert channel.connection.channel().declare(queue, auto_delete=True)
    assert channel.connection.channel().consume(queue)


@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_the_standby_with_the_highest_priority_takes_over_at_a_cancel(channel, queue_type):
    declare_single(channel, queue_type)
    active, _, successor, _ = (subscribe(channel.connection, priority=priority) for priority in (9, 1, 5, 5))
    publish(channel, b"long job")
    assert active.receive().body == b"long job"
    active.call(spec.Basic.Cancel(active.tag))
    publish(channel, b"next job")
    assert successor.receive().body == b"next job"


def test_the_standby_starts_with_the_deliveries_of_a_closed_channel(channel):
    declare_single(channel, "classic")
    active = channel.connection.channel()
    active.call(spec.Basic.Qos(prefetch_count=1))
    active.consume("single")
    standby = subscribe(channel.connection)
    publish(channel, b"1", b"2")
    assert active.receive().body == b"1"
    active.close()
    assert [standby.receive().body for _ in range(2)] == [b"1", b"2"]


def test_a_higher_priority_replaces_the_active_consumer_of_a_quorum_queue_once_it_has_settled(channel):
    declare_single(channel, "quorum")
    low = subscribe(channel.connection)
    publish(channel, b"1")
    assert low.receive().body == b"1"
    high = subscribe(channel.connection, priority=10)
    assert publish(channel, b"2") == 1
    low.ack(1)
    assert high.receive().body == b"2"
    high.call(spec.Basic.Cancel(high.tag))
    publish(channel, b"3")
    assert low.receive().body == b"3"


def test_a_higher_priority_does_not_replace_the_active_consumer_of_a_classic_queue(channel):
    declare_single(channel, "classic")
    low, _ = subscribe(channel.connection), subscribe(channel.connection, priority=10)
    publish(channel, b"1")
    assert low.receive().body == b"1"


@pytest.mark.parametrize("holder", ["consumer", "cancelled consumer", "get"])
def test_a_consumer_timeout_closes_the_channel_of_the_delivery(channel, holder):
    channel.declare("slow", arguments={"x-consumer-timeout": 200})
    channel.publish("slow", b"job")
    channel.publish("q", b"no timeout")
    assert channel.get("q", no_ack=False)
    slow = channel.connection.channel()
    with pytest.raises(Closed, match="406 .* acknowledgement on channel 2 timed out. Timeout value used: 200 ms"):
        if holder == "get":
            assert slow.get("slow", no_ack=False)
        else:
            tag = slow.consume("slow")
            assert slow.receive().body == b"job"
        if holder == "cancelled consumer":
            slow.call(spec.Basic.Cancel(tag))
        slow.receive()
    assert eventually(lambda: channel.get("slow")).method.redelivered


def test_drop_head_drops_the_highest_priority_first(channel):
    channel.declare("short", arguments={"x-max-priority": 9, "x-max-length": 2})
    for body, priority in (b"low1", 0), (b"high1", 9), (b"high2", 9), (b"low2", 0):
        channel.publish("short", body, encoded=properties(priority=priority))
    eventually(lambda: channel.ready("short") == 2)
    assert [channel.get("short").body for _ in range(2)] == [b"low1", b"low2"]
