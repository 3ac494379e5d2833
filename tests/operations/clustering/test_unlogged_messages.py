"""Messages that nobody asked to keep, and large broadcasts, in a replicated cluster. See
docs/design/unlogged-messages.md."""

import os
import re
import subprocess

import paho.mqtt.client as paho
import pytest
from pika import spec

from amqp_client import Connection, properties
from cluster import eventually, fetch
from queue_helpers import open_channel, status, take

pytestmark = pytest.mark.slow


@pytest.fixture
def broker(make_cluster):
    return make_cluster(nodes=3, routers=2, replicas=3, settings={"shards": 4}, host="127.0.0.1", mqtt=True)


def metric(broker, name):
    pages = (fetch(broker.address(node["id"], "metrics"), "GET", "/metrics").body for node in broker.config["nodes"])
    return sum(float(re.search(rf"^{name}\S* (\S+)", page.decode(), re.M)[1]) for page in pages)


def syncs(broker):
    return metric(broker, "segue_node_fsync_duration_seconds_count")


def link_bytes(broker):
    ports = " or ".join("sport = :" + node["endpoint"].rpartition(":")[2] for node in broker.config["nodes"])
    sockets = subprocess.run(["ss", "-tinH", "state", "established", f"( {ports} )"], capture_output=True, text=True,
                             check=True).stdout
    return sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", sockets)))


def leader_of(broker, queue):
    return status(broker, queue)["node"]


def exclusive_queue(channel):
    return channel.call(spec.Queue.Declare(exclusive=True)).queue


def test_request_and_reply_needs_no_sync_even_with_persistent_replies(broker):
    responder, caller = open_channel(broker, prefetch=10), open_channel(broker)
    responder.declare("requests")
    responder.consume("requests")
    replies = exclusive_queue(caller)
    caller.consume(replies, no_ack=True)
    before = syncs(broker)
    for _ in range(1000):
        caller.publish("requests", b"request")
        take(responder, 1)
        responder.publish(replies, b"reply", "", properties(delivery_mode=2))
        assert take(caller, 1, ack=False)[0].body == b"reply"
    assert syncs(broker) - before <= 200


def test_qos_0_to_a_connected_subscriber_needs_no_sync(broker):
    client, received = paho.Client("device", clean_session=False), []
    client.on_subscribe = lambda *_: received.append("subscribed")
    client.on_message = lambda *event: received.append(event[2].payload)
    client.connect(*broker.mqtt_address())
    client.subscribe("topic", qos=1)
    while not received:
        assert client.loop() == 0
    before = syncs(broker)
    for number in range(1, 1001):
        client.publish("topic", str(number))
        while len(received) <= number:
            assert client.loop() == 0
    assert received[1:] == [b"%d" % number for number in range(1, 1001)]
    assert syncs(broker) - before <= 200
    client.disconnect()


def test_a_clean_stop_keeps_the_unacknowledged_messages_in_order(broker):
    channel = open_channel(broker)
    channel.declare("jobs")
    channel.consume("jobs")
    leader = leader_of(broker, "jobs")
    bodies = [b"%d" % number for number in range(50)]
    for body in bodies:
        channel.publish("jobs", body)
        take(channel, 1, ack=False)
    assert broker.stop(leader) == 0
    channel.connection.close()
    channel = open_channel(broker)
    channel.consume("jobs")
    assert [(message.body, message.method.redelivered) for message in take(channel, 50)] == [(b, True) for b in bodies]


def test_a_long_job_survives_a_crash(broker):
    channel = open_channel(broker)
    channel.declare("jobs")
    channel.consume("jobs")
    leader = leader_of(broker, "jobs")
    channel.publish("jobs", os.urandom(32 << 10))
    body = take(channel, 1, ack=False)[0].body

    def is_on_disk(node):
        return any(body[:64] in file.read_bytes() for file in (broker.data_dir(node["id"]) / "wal").iterdir())

    eventually(lambda: all(map(is_on_disk, broker.config["nodes"])))
    broker.kill(leader)
    channel.send(spec.Basic.Nack(1, requeue=True))
    repeat = take(channel, 1)[0]
    assert repeat.body == body and repeat.method.redelivered


def test_a_large_broadcast_crosses_each_link_once(broker):
    channel = open_channel(broker)
    for _ in range(20):
        queue = exclusive_queue(channel)
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
        channel.consume(queue, no_ack=True)
    before = link_bytes(broker)
    for _ in range(100):
        channel.publish("", body := os.urandom(64 << 10), "amq.fanout")
        assert {message.body for message in take(channel, 20, ack=False)} == {body}
    assert link_bytes(broker) - before <= 2.5 * 100 * (64 << 10)

    other = Connection(broker.address("r2", "amqp")).channel()
    assert leader_of(broker, exclusive_queue(other)) != leader_of(broker, queue)
