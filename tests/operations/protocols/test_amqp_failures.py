"""AMQP clients while nodes fail, shards move and resources run out."""

import os
import re
import threading
from pathlib import Path

import pytest
from pika import spec

from amqp_client import BODY, Closed, Connection, frame, properties
from cluster import eventually

pytestmark = pytest.mark.slow

QUEUES = [f"q{number}" for number in range(8)]
BURST = 200


class Traffic:
    """One connection publishes numbered messages with confirms, and another consumes them."""

    def __init__(self, cluster):
        self.publisher = Connection(cluster.address(listener="amqp")).channel()
        self.consumer = Connection(cluster.address(listener="amqp")).channel()
        self.sent = 0
        self.publisher.call(spec.Confirm.Select())
        for queue in QUEUES:
            self.publisher.declare(queue)
            self.consumer.consume(queue)

    def publish_during(self, disturb):
        """Publishes one burst before `disturb` and one after it, and waits for their confirms."""
        first = self.sent + 1
        for step in disturb, lambda: None:
            numbers = range(self.sent, self.sent + BURST)
            self.publisher.connection.write(b"".join(
                self.publisher.publish_frames(QUEUES[number % len(QUEUES)], b"%d" % number) for number in numbers))
            self.sent += BURST
            step()
        assert not self.publisher.await_confirms(range(first, self.sent + 1))

    def check(self):
        """Checks that every message arrives, and that each repeat is flagged as redelivered."""
        seen = set()
        while len(seen) < self.sent:
            message = self.consumer.receive()
            assert message.body not in seen or message.method.redelivered
            seen.add(message.body)
            self.consumer.ack(message.method.delivery_tag)
        assert seen == {b"%d" % number for number in range(self.sent)}


@pytest.mark.separate_processes
def test_clients_stay_connected_through_node_crashes_and_shard_moves(make_cluster):
    cluster = make_cluster(nodes=3)
    traffic = Traffic(cluster)
    for node in "n1", "n2", "n3":
        traffic.publish_during(lambda: (cluster.kill(node), cluster.start(node, wait=False)))
    traffic.publish_during(lambda: cluster.segue("node", "drain", "n2"))
    traffic.check()


@pytest.mark.separate_processes
def test_clients_stay_connected_through_a_failover(replicated):
    traffic = Traffic(replicated)
    traffic.publish_during(lambda: replicated.kill(replicated.shards()[0]["node"]))
    traffic.publisher.declare("after")
    traffic.check()


@pytest.mark.separate_processes
def test_a_resend_after_a_crash_stores_no_duplicate(make_cluster):
    cluster = make_cluster(nodes=1)
    traffic = Traffic(cluster)
    traffic.consumer.connection.close()
    for _ in range(5):
        traffic.publish_during(lambda: (cluster.kill("n1"), cluster.start("n1", wait=False)))
    assert sum(map(traffic.publisher.ready, QUEUES)) == traffic.sent


@pytest.mark.separate_processes
def test_messages_that_are_delivered_before_their_write_endanger_no_others_in_a_crash(make_cluster):
    cluster = make_cluster(nodes=1, settings={"storage": {"checkpoint_wal_bytes": "4MiB"}})
    confirming, plain, consumer = (Connection(cluster.address(listener="amqp")).channel() for _ in range(3))
    confirming.call(spec.Confirm.Select())
    confirming.declare("q")
    consumer.consume("q")
    for crash in range(1, 6):
        confirming.publish("q", b"confirmed %d" % crash)
        assert not confirming.await_confirms([crash])
        for number in range(101 * crash):
            body = b"%d/%d" % (crash, number) + bytes(16000)
            plain.publish("q", body)
            while (message := consumer.receive()).body != body:
                pass
            if number % 2:
                consumer.ack(message.method.delivery_tag)
        cluster.kill("n1")
        cluster.start("n1")
    consumer.connection.close()
    missing = {b"confirmed %d" % crash for crash in range(1, 6)}
    confirming.consume("q")
    while missing:
        missing.discard(confirming.receive().body)
    assert "messages_lost" not in cluster.log("n1")


@pytest.mark.separate_processes
def test_a_waiting_channel_does_not_hold_up_the_others(make_cluster):
    cluster = make_cluster(nodes=1)
    connection = Connection(cluster.address(listener="amqp"))
    waiting = connection.channel()
    waiting.declare("q")
    cluster.kill("n1")
    waiting.publish("q", b"m")
    waiting.send(spec.Basic.Get(queue="q"))
    assert isinstance(connection.receive(0), spec.Connection.Blocked)
    connection.channel().call(spec.Exchange.Declare(exchange="amq.topic", type="topic", passive=True))
    cluster.start("n1")
    assert isinstance(connection.receive(0), spec.Connection.Unblocked)
    assert waiting.receive().body == b"m"


@pytest.mark.separate_processes
def test_a_publish_that_times_out_is_nacked_and_one_without_confirms_waits(make_cluster):
    cluster = make_cluster(nodes=1, settings={"timeouts": {"shard_unavailable_timeout": "200ms"}})
    confirming, plain = (Connection(cluster.address(listener="amqp")).channel() for _ in range(2))
    confirming.declare("q")
    confirming.call(spec.Confirm.Select())
    cluster.kill("n1")
    for channel in plain, confirming:
        channel.publish("q")
    assert confirming.await_confirms([1]) == {1}
    cluster.start("n1")
    assert plain.ready("q") == 1


@pytest.mark.separate_processes
def test_a_publisher_without_credit_is_paused_and_not_closed(make_cluster):
    cluster = make_cluster(nodes=1, settings={"limits": {"max_unconfirmed": 100}})
    connection = Connection(cluster.address(listener="amqp"), heartbeat=1)
    channel = connection.channel()
    channel.declare("q")
    cluster.kill("n1")
    writer = threading.Thread(target=connection.write, args=[channel.publish_frames("q", bytes(1000)) * 20_000])
    writer.start()
    # Six heartbeats take longer than the timeout for the client's own, which cannot get through.
    while connection.heartbeats < 6:
        connection.read_command()
    assert writer.is_alive()
    cluster.start("n1")
    writer.join()
    assert channel.ready("q") == 20_000


@pytest.mark.parametrize("content", [{"body": bytes(100_000)}, {"encoded": properties(headers={"h": "x" * 100_000})}],
                         ids=["body", "header"])
def test_a_consumer_that_does_not_read_receives_only_its_window(make_cluster, content):
    cluster = make_cluster(nodes=1, settings={"limits": {"delivery_window_bytes": "1MiB"}})
    publisher, consumer = (Connection(cluster.address(listener="amqp")).channel() for _ in range(2))
    publisher.declare("q")
    consumer.consume("q", no_ack=True)
    for _ in range(400):
        publisher.publish("q", **content)
    # The socket's buffers hold a few megabytes more.
    assert publisher.ready("q") > 200
    for _ in range(400):
        consumer.receive()
    eventually(lambda: publisher.ready("q") == 0)


@pytest.mark.separate_processes
def test_a_disconnect_ends_the_consumers_while_a_publish_still_waits(make_cluster):
    cluster = make_cluster(nodes=2, settings={"timeouts": {"shard_unavailable_timeout": "1h"}})
    observer, leaving = (Connection(cluster.address(listener="amqp")).channel() for _ in range(2))
    for number in range(32):
        observer.declare(f"q{number}")
    queue_on = {queue["node"]: queue["name"] for queue in cluster.get("queues")}
    observer.publish(queue_on["n1"])
    leaving.consume(queue_on["n1"])
    leaving.receive()
    cluster.kill("n2")
    leaving.publish(queue_on["n2"])
    assert isinstance(leaving.connection.receive(0), spec.Connection.Blocked)
    leaving.connection.disconnect()
    eventually(lambda: observer.ready(queue_on["n1"]) == 1)
    assert observer.declare(queue_on["n1"]).consumer_count == 0
    cluster.start("n2")
    eventually(lambda: observer.ready(queue_on["n2"]) == 1)


@pytest.mark.skipif("ASAN_OPTIONS" in os.environ, reason="sanitizers keep freed memory")
def test_a_failed_connection_frees_its_incomplete_messages(make_cluster):
    cluster = make_cluster(nodes=1)
    lingering = []
    for _ in range(40):
        lingering.append(connection := Connection(cluster.address(listener="amqp")))
        for _ in range(10):
            # The last frame of the body has 60 bytes, and is not sent.
            connection.write(connection.channel().publish_frames("q", bytes(7 * 131064 + 60))[:-68])
        connection.write(frame(BODY, 0, b""))
        connection.read_command()
        assert connection.received[0][0].reply_code == 505
    status = Path(f"/proc/{cluster.processes['r1'].pid}/status").read_text()
    assert int(re.search(r"VmHWM:\s+(\d+) kB", status)[1]) < 100 << 10
