"""Busy, slow and stalled clients do not starve the others. Uses default settings and real sockets."""

import contextlib
import itertools
import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

import amqp10_client
import mqtt_client
import stomp_client
from amqp_client import Connection, method_frame
from cluster import SingleProcess, eventually, running_cluster
from monitoring import Scrape
from tenant_checks import memory_mib

pytestmark = pytest.mark.slow

KIB, MIB = 1 << 10, 1 << 20


@pytest.fixture
def connect():
    """Returns a function that opens a channel on a new connection, which reads its socket only when asked."""
    with contextlib.ExitStack() as stack:
        def open_channel(cluster, **handshake):
            connection = Connection(cluster.address(listener="amqp"), **handshake)
            stack.callback(connection.disconnect)
            return connection.channel()

        yield open_channel


def store(channel, queue, bodies):
    """Declares the queue, and returns once it has the messages."""
    channel.declare(queue)
    for body in bodies:
        channel.publish(queue, body)
    channel.declare(queue, passive=True)


def declare_beside(cluster, channel, other):
    """Returns the name of a new queue that has the same node as `other`."""
    node_of = lambda queue: cluster.get(f"queues/%2F/{queue}")["node"]
    for number in itertools.count():
        channel.declare(queue := f"reports{number}")
        if node_of(queue) == node_of(other):
            return queue


@contextlib.contextmanager
def busy_workers(channels, queue):
    """Lets each channel consume without a prefetch limit, and finish 20 jobs a second."""
    stop = threading.Event()

    def work(channel):
        channel.consume(queue)
        while not stop.wait(0.05):
            channel.ack(channel.receive().method.delivery_tag)

    threads = [threading.Thread(target=work, args=(channel,)) for channel in channels]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


@pytest.mark.separate_processes
@pytest.mark.parametrize("nodes", [3, 8])
def test_busy_workers_do_not_hold_up_a_large_message(make_cluster, connect, nodes):
    cluster = make_cluster(nodes=nodes, production_defaults=True)
    publisher = connect(cluster)
    store(publisher, "jobs", [random.randbytes(10 * KIB)] * 11000)
    reports = declare_beside(cluster, publisher, "jobs")
    with busy_workers([connect(cluster) for _ in range(4)], "jobs"):
        eventually(lambda: publisher.ready("jobs") < 10000)
        bodies = [random.randbytes(12 * MIB), *[b"small"] * 50]
        store(publisher, reports, bodies)
        reader = connect(cluster)
        reader.consume(reports, no_ack=True)
        assert [reader.receive().body == body for body in bodies] == [True] * len(bodies)
        assert publisher.ready("jobs") > 0


def test_a_wait_for_memory_is_reported_and_ends_with_its_message(make_cluster, connect):
    cluster = make_cluster(nodes=1, production_defaults=True)
    publisher, body = connect(cluster), random.randbytes(15 * MIB)
    for number in range(6):
        store(publisher, f"film{number}", [bytes([number]) + body])
        connect(cluster, product="laptop").consume(f"film{number}")
        eventually(lambda: publisher.ready(f"film{number}") == 0)
    store(publisher, "reports", [body])
    reader = connect(cluster)
    reader.consume("reports", no_ack=True)

    store(publisher, "polled", [body])
    connect(cluster).send(spec.Basic.Get(queue="polled"))

    def diagnosis(queue):
        found = cluster.get(f"queues/%2F/{queue}/diagnosis")
        return found["cause"] == "router_memory" and found["text"]

    for queue in ("reports", "polled"):
        assert len(re.findall(r"laptop.*? on connection r1\S+ with 15", eventually(lambda: diagnosis(queue)))) == 3
    states = [(one["state"], one.get("throttle_reason")) for one in cluster.get("connections")]
    assert states.count(("flow", "delivery_memory")) == 2
    assert Scrape(cluster, "r1")("segue_router_delivery_wait_seconds") > 0

    # Smaller messages of other queues do not wait.
    store(publisher, "orders", [b"small", random.randbytes(MIB)])
    assert [len(publisher.get("orders").body) for _ in range(2)] == [5, MIB]
    publisher.call(spec.Queue.Purge(queue="reports"))
    store(publisher, "reports", [b"after the purge"])
    assert reader.receive().body == b"after the purge"
    assert "session_shed" not in cluster.log("r1")


@pytest.mark.parametrize("count, size", [(30, 5 * MIB), (200, 500 * KIB)])
def test_pipelined_gets_take_little_memory_until_their_client_reads(make_cluster, connect, count, size):
    cluster = make_cluster(nodes=1, production_defaults=True)
    publisher, body = connect(cluster), random.randbytes(size)
    store(publisher, "photos", [bytes([number]) + body for number in range(count)])
    connection = connect(cluster).connection
    channels = [connection.channel() for _ in range(count)]
    connection.write(b"".join(method_frame(one.number, spec.Basic.Get(queue="photos")) for one in channels))
    eventually(lambda: publisher.ready("photos") < count)

    # The waiting gets do not hold up another client of the same queue.
    assert publisher.get("photos", no_ack=False).body[1:] == body
    assert (count - 1 - publisher.ready("photos")) * size < 20 * MIB
    store(publisher, "photos", [bytes([count]) + body])
    assert len({one.receive().body[0] for one in channels}) == count


class SlowSocket:
    """Sends at most 16 MiB/s, so that the uploads of many clients overlap."""

    def __init__(self, connection):
        self.connection = connection

    def __getattr__(self, name):
        return getattr(self.connection, name)

    def sendall(self, data):
        for at in range(0, len(data), 256 * KIB):
            self.connection.sendall(part := data[at:at + 256 * KIB])
            time.sleep(len(part) / (16 * MIB))


def amqp_uploader(server, stack):
    connection = Connection(server.address(listener="amqp"))
    stack.callback(connection.disconnect)
    channel, connection.socket = connection.channel(), SlowSocket(connection.socket)
    return lambda body: (channel.publish("photos", body, "amq.topic"), channel.close())


def amqp10_uploader(server, stack):
    connection = amqp10_client.Connection(server.address(listener="amqp"))
    stack.callback(connection.disconnect)
    sender, connection.socket = connection.session().sender("/queues/photos"), SlowSocket(connection.socket)
    return lambda body: sender.send(amqp10_client.message(body))


def mqtt_uploader(server, stack):
    client = stack.enter_context(mqtt_client.Client(server.address(listener="mqtt")))
    client.socket = SlowSocket(client.socket)
    return lambda body: client.publish("photos", body, qos=1)


def stomp_uploader(server, stack):
    client = stack.enter_context(stomp_client.open_client(server))
    client.socket = SlowSocket(client.socket)
    return lambda body: client.publish("/topic/photos", body, content_length=len(body))


@pytest.fixture
def photo_server():
    with running_cluster(kind=SingleProcess, production_defaults=True, mqtt=True, stomp=True) as server:
        server.api("PUT", "queues/%2F/photos", {"durable": True})
        server.api("POST", "bindings/%2F/e/amq.topic/q/photos", {"routing_key": "photos"})
        yield server
        assert "session_shed" not in server.log("r1")
        assert memory_mib(server.processes["r1"], "VmHWM") < 1024


@pytest.mark.parametrize("uploader, count, size_mib", [(amqp_uploader, 60, 5), (amqp_uploader, 20, 15),
                                                       (amqp10_uploader, 20, 15), (mqtt_uploader, 20, 15),
                                                       (stomp_uploader, 20, 15)])
def test_simultaneous_uploads_are_slowed_down_and_all_stored(photo_server, connect, uploader, count, size_mib):
    body = random.randbytes(size_mib * MIB)
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(count) as pool:
        uploads = [uploader(photo_server, stack) for _ in range(count)]
        list(pool.map(lambda upload: upload(body), uploads))
    assert connect(photo_server).ready("photos") == count


def test_clients_that_announce_large_messages_and_trickle_stop_nobody(photo_server, connect):
    body = random.randbytes(15 * MIB)
    for channel in [connect(photo_server) for _ in range(50)]:
        channel.connection.write(channel.publish_frames("photos", body)[:300 * KIB])
    publisher = connect(photo_server)
    store(publisher, "photos", [body, b"small"])
    assert publisher.ready("photos") == 2


def test_uploads_that_stall_halfway_do_not_stop_smaller_ones(photo_server, connect):
    body = random.randbytes(15 * MIB)
    for channel in [connect(photo_server) for _ in range(8)]:
        channel.connection.write(channel.publish_frames("photos", body)[:4 * MIB])
    publisher = connect(photo_server)
    store(publisher, "photos", [body[:2 * MIB], body[:5 * MIB]])
    assert publisher.ready("photos") == 2


def test_waiting_uploads_hold_little_and_a_long_wait_names_the_holders(photo_server, connect):
    channels = [connect(photo_server, product="camera") for _ in range(40)]
    frames = memoryview(channels[0].publish_frames("photos", random.randbytes(15 * MIB)))
    sent = dict.fromkeys((channel.connection.socket for channel in channels), 0)
    for one in sent:
        one.setblocking(False)

    def send(step):
        for one, at in sent.items():
            with contextlib.suppress(BlockingIOError):
                sent[one] += one.send(frames[at:at + step])

    def memory_alarms():  # the uploads can also outrun the checkpoints, which raises a disk alarm
        return [alarm for alarm in photo_server.get("overview")["alarms"] if alarm["resource"] == "memory_wait"]

    def trickle_until_the_alarm():
        send(64 * KIB)
        return memory_alarms()

    alarm, = eventually(trickle_until_the_alarm, timeout=120)
    assert len(re.findall(r"camera.*? on connection r1/\d+ with 15", alarm["reason"])) == 3
    metrics = Scrape(photo_server, "r1")
    assert metrics("segue_router_upload_wait_seconds") >= 30
    assert metrics("segue_router_cluster_alarms", alarm="memory_wait") == 1
    holders = metrics.select("segue_router_memory_holder_bytes")
    assert [(labels["connection"][:3], size) for labels, size in holders] == [("r1/", 15 * MIB)] * 3
    assert metrics("segue_router_upload_memory_bytes") < (8 * 15 + 13) * MIB
    assert "a publisher's upload has waited" in photo_server.segue("status", code=1)
    assert "The largest holders are camera" in photo_server.segue("status", "--json", code=1)

    eventually(lambda: send(len(frames)) or photo_server.get("queues/%2F/photos")["messages"] == 40, timeout=120)
    assert memory_alarms() == []


def test_devices_at_their_receive_maximum_hold_no_delivery_memory(photo_server, connect):
    address = photo_server.address(listener="mqtt")
    with contextlib.ExitStack() as stack:
        publisher = stack.enter_context(mqtt_client.Client(address))
        for number in range(20):
            device = stack.enter_context(mqtt_client.Client(address, receive_maximum=1))
            device.subscribe(topic := f"devices/{number}", qos=1)
            publisher.publish(topic, b"busy", qos=1)
            publisher.publish(topic, random.randbytes(5 * MIB), qos=1)
            device.message(ack=False)
        reader, body = connect(photo_server), random.randbytes(6 * MIB)
        store(reader, "reports", [body])
        assert reader.get("reports").body == body


@pytest.mark.parametrize("share", ["", "$share/workers/"])
def test_the_receive_maximum_limits_the_prefetch_only_while_it_is_reached(photo_server, share):
    def prefetch():
        return photo_server.get("consumers")[-1]["prefetch_count"]

    address = photo_server.address(listener="mqtt")
    with mqtt_client.Client(address) as publisher, mqtt_client.Client(address, receive_maximum=2) as device:
        device.subscribe(f"{share}prices", qos=1)
        for qos, expected in (0, 128), (1, 2), (0, 128):
            for _ in range(2):
                publisher.publish("prices", qos=qos)
            messages = device.messages(2, ack=False)
            eventually(lambda: prefetch() == expected)
            for message in messages:
                device.ack(message)
            device.ping()
