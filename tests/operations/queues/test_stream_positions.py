"""The stored positions of named stream readers: what holds them, and how an operator changes them."""

import json

import pika
import pytest
from pika import spec

from cluster import eventually
from queue_helpers import FAULTS, cluster_for, interrupt, open_channel, pending, publish, refusal, take
from test_streams import TRACKED, declare, numbered, offsets, reader

pytestmark = pytest.mark.slow


def fill(cluster, count):
    declare(cluster)
    publish(cluster, "s", numbered(range(count)))


def named(cluster, prefetch=100, name="me"):
    return reader(cluster, "first", prefetch, name, TRACKED)


def positions(cluster):
    return cluster.get("queues/%2F/s")["stream"]["readers"]


def stop(cluster, channel):
    """Closes the channel, and waits until the node has dropped its consumer."""
    pending(channel, "s")
    channel.close()
    eventually(lambda: cluster.get("queues/%2F/s")["consumers"] == 0)


def test_pika_skips_nothing_when_it_stops(cluster):
    fill(cluster, 300)
    handled = []

    def handle(channel, method, _, body):
        if not stopping:
            handled.append(int(body))
            channel.basic_ack(method.delivery_tag)
            if len(handled) % 10 == 0:
                stopping.append(True)
                channel.stop_consuming()

    for _ in range(3):
        stopping = []
        host, port = cluster.address(listener="amqp").rsplit(":", 1)
        with pika.BlockingConnection(pika.ConnectionParameters(host, int(port))) as connection:
            channel = connection.channel()
            channel.basic_qos(prefetch_count=100)
            channel.basic_consume("s", handle, consumer_tag="me", arguments=TRACKED | {"x-stream-offset": "first"})
            channel.start_consuming()
        eventually(lambda: positions(cluster)["me"] >= len(handled))
    assert handled == list(range(30))


@pytest.mark.parametrize("returns", [spec.Basic.Nack(20, multiple=True, requeue=True),
                                     spec.Basic.RecoverAsync(requeue=True), None], ids=["nack", "recover", "close"])
def test_returned_messages_hold_the_position(cluster, returns):
    fill(cluster, 20)
    channel = named(cluster)
    take(channel, 20, ack=False)
    channel.send(spec.Basic.Ack(5, multiple=True))
    if returns:
        channel.send(returns)
    stop(cluster, channel)
    assert positions(cluster) == {"me": 5}


@pytest.mark.parametrize("moves", [False, True])
def test_a_requeue_holds_the_position_until_the_reader_is_far_past_it(cluster, moves):
    fill(cluster, 3000)
    channel = named(cluster)

    def read(count):
        """Requeues every 50th message."""
        for _ in range(count):
            tag = channel.receive().method.delivery_tag
            channel.send(spec.Basic.Reject(tag, requeue=True) if tag % 50 == 0 else spec.Basic.Ack(tag))

    read(300)
    if moves:
        interrupt(cluster, "s", "move")
    read(300)
    assert positions(cluster) == {"me": 49}
    read(2400)
    stop(cluster, channel)
    position = positions(cluster)["me"]
    assert 49 < position < 2000 and position % 50 == 49


@pytest.mark.parametrize("fault", FAULTS)
def test_a_reader_that_stops_after_a_fault_skips_nothing(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    fill(cluster, 10)
    channel = named(cluster)
    take(channel, 10, ack=False)
    channel.send(spec.Basic.Ack(3, multiple=True))
    eventually(lambda: positions(cluster) == {"me": 3})
    publish(cluster, "s", numbered([10]))  # syncs the position
    take(channel, 1, ack=False)
    interrupt(cluster, "s", fault)
    publish(cluster, "s", numbered([11]))
    [last] = take(channel, 1, ack=False)
    channel.send(spec.Basic.Nack(last.method.delivery_tag, multiple=True, requeue=True))
    stop(cluster, channel)
    assert positions(cluster) == {"me": 3}


def test_a_position_advances_again_after_a_restart(cluster):
    fill(cluster, 10)
    channel = named(cluster)
    take(channel, 10, ack=False)
    interrupt(cluster, "s", "restart")
    publish(cluster, "s", numbered([10]))
    take(channel, 1)
    eventually(lambda: positions(cluster) == {"me": 11})


@pytest.mark.parametrize("fault", FAULTS)
def test_a_reset_and_a_deletion_are_durable(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    fill(cluster, 10)
    for name in "back", "end", "gone", "middle":
        cluster.segue("consume", "s", "--from", "first", "--reader", name, "--count", 3)
    eventually(lambda: cluster.get("queues/%2F/s")["consumers"] == 0)
    for name, start in ("back", "first"), ("end", "next"), ("middle", 7):
        cluster.segue("position", "reset", "s", name, "--to", start)
    cluster.segue("position", "delete", "s", "gone")
    interrupt(cluster, "s", fault)
    assert positions(cluster) == {"back": 0, "end": 10, "middle": 7}
    assert offsets(take(named(cluster, name="middle"), 1) + take(named(cluster, name="gone"), 1)) == [7, 0]


def test_only_the_position_of_a_stopped_reader_can_change(cluster):
    fill(cluster, 10)
    channel = named(cluster)
    take(channel, 10, ack=False)
    assert "is connected" in refusal(cluster, "position", "reset", "s", "me", "--to", 5)
    assert "is connected" in refusal(cluster, "position", "delete", "s", "me")
    cluster.api("DELETE", "queues/%2F/s/positions/other", status=404)
    channel.call(spec.Basic.Cancel("me"))
    cluster.api("PUT", "queues/%2F/s/positions/me", {"offset": -1}, status=400)
    cluster.api("PUT", "queues/%2F/s/positions/me", {"offset": 5}, status=204)
    channel.send(spec.Basic.Ack(10, multiple=True))
    pending(channel, "s")
    assert positions(cluster) == {"me": 5}
    cluster.api("DELETE", "queues/%2F/s/positions/me", status=204)
    assert positions(cluster) == {}
    open_channel(cluster).declare("q")
    assert "not a stream" in refusal(cluster, "position", "list", "q")


def test_the_list_has_every_position(cluster):
    declare(cluster)
    channel, names = open_channel(cluster, 1), [f"reader{number}" for number in range(250)]
    for name in names:
        channel.consume("s", consumer_tag=name, arguments=TRACKED)
    listed = json.loads(cluster.segue("position", "list", "s", "--json"))
    assert listed == [{"reader": name, "offset": 0} for name in sorted(names)]
    assert cluster.segue("position", "list", "s").split()[:4] == ["READER", "OFFSET", "reader0", "0"]
