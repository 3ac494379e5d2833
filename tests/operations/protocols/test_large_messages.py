"""Large bodies travel by reference. They must arrive intact on every transport, and count once in memory."""

import contextlib
import random

import pika
import pytest

import amqp10_client
import mqtt_client
import stomp_client
import transports
from cluster import MQTT_LISTENERS, STOMP_LISTENERS, TIMEOUT, Cluster, SingleProcess, eventually, running_cluster
from monitoring import Scrape

pytestmark = pytest.mark.slow(parts=2)

MIB = 1 << 20
KINDS = [SingleProcess, pytest.param(Cluster, marks=pytest.mark.separate_processes)]
# Around the smallest shared body, a frame of AMQP 0-9-1, and the most that a socket reads ahead.
SIZES = [65535, 65536, 10, 131064, 131065, 600_000, 600_001, 0, 3 * MIB + 1]

# Each class subscribes to `topic` unless it is None. publish(topic, body) waits for the confirm, and receive() returns
# the next body.


class Amqp091:
    def __init__(self, cluster, topic, frame_max=131072):
        host, port = cluster.address(listener="amqp").split(":")
        connection = pika.BlockingConnection(pika.ConnectionParameters(host, int(port), frame_max=frame_max))
        self.channel, self.close = connection.channel(), connection.close
        self.channel.confirm_delivery()
        self.bodies = []
        if topic:
            queue = self.channel.queue_declare("", exclusive=True).method.queue
            self.channel.queue_bind(queue, "amq.topic", topic)
            self.channel.basic_consume(queue, lambda *delivery: self.bodies.append(delivery[-1]))

    def publish(self, topic, body):
        self.channel.basic_publish("amq.topic", topic, body)

    def receive(self):
        if not self.bodies:
            self.channel.connection.process_data_events(TIMEOUT)
        return self.bodies.pop(0)


class Amqp10:
    def __init__(self, cluster, topic, **handshake):
        self.session = amqp10_client.Connection(cluster.address(listener="amqp"), **handshake).session()
        self.close, self.sender = self.session.connection.disconnect, self.session.sender(None)
        if topic:
            queue = f"q{random.getrandbits(64)}"
            cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
            cluster.api("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": topic})
            self.receiver = self.session.receiver(f"/queues/{queue}", credit=1000)

    def publish(self, topic, body):
        message = amqp10_client.message(body, to=f"/exchanges/amq.topic/{topic}")
        assert self.sender.send(message).kind == "accepted"

    def receive(self):
        return self.receiver.receive().body


class Mqtt:
    def __init__(self, cluster, topic, listener="mqtt"):
        connection = transports.open_socket(cluster, listener)
        self.client = mqtt_client.Client(transports.WebSocket(connection) if "web" in listener else connection)
        self.close = self.client.abort
        if topic:
            assert self.client.subscribe(topic, qos=1) == [1]

    def publish(self, topic, body, retain=False):
        assert self.client.publish(topic, body, qos=1, retain=retain).reason < 0x80

    def receive(self):
        return self.client.message().payload


class Stomp:
    def __init__(self, cluster, topic, listener="stomp"):
        self.client = stomp_client.open_client(cluster, listener)
        self.close = self.client.abort
        if topic:
            self.client.subscribe(f"/topic/{topic}")

    def publish(self, topic, body):
        self.client.publish(f"/topic/{topic}", body, content_length=len(body))

    def receive(self):
        return self.client.message().body


CLIENTS = [(Amqp091, {}), (Amqp091, {"frame_max": 4096}), (Amqp10, {}), (Amqp10, {"max_frame_size": 4096}),
           *((Mqtt, {"listener": name}) for name in MQTT_LISTENERS),
           *((Stomp, {"listener": name}) for name in STOMP_LISTENERS)]


@pytest.fixture
def open_client():
    with contextlib.ExitStack() as stack:
        yield lambda kind, *arguments, **options: stack.enter_context(contextlib.closing(kind(*arguments, **options)))


@pytest.fixture(scope="module", params=KINDS)
def small_server(request):
    """Its router has 64 MiB, which is far less than the tests below deliver at once."""
    with running_cluster(kind=request.param, nodes=1, production_defaults=True, mqtt=MQTT_LISTENERS,
                         stomp=STOMP_LISTENERS, router={"memory_limit": "64MiB"},
                         settings={"limits": {"max_message_bytes": "4MiB", "max_frame_bytes": "5MiB"}}) as server:
        yield server


@pytest.mark.parametrize("kind", KINDS)
def test_bodies_arrive_intact_on_every_transport(kind):
    with running_cluster(kind=kind, production_defaults=True, mqtt=MQTT_LISTENERS, stomp=STOMP_LISTENERS) as cluster, \
            contextlib.ExitStack() as stack:
        def connect(topic):
            return [stack.enter_context(contextlib.closing(protocol(cluster, topic, **options)))
                    for protocol, options in CLIENTS]

        # Nobody reads until all is published, so the sockets fill up and take each body in many writes.
        readers, bodies = connect("one"), [random.randbytes(size) for size in SIZES]
        publishers = connect(None)
        for body in bodies:
            publishers[0].publish("one", body)
        for reader, client in zip(readers, CLIENTS):
            assert [reader.receive() == body for body in bodies] == [True] * len(bodies), client

        for publisher, client in zip(publishers, CLIENTS):
            topic = f"t{random.getrandbits(64)}"
            with contextlib.closing(Mqtt(cluster, topic)) as reader:
                for body in bodies:
                    publisher.publish(topic, body)
                    assert reader.receive() == body, (client, len(body))


@pytest.mark.parametrize("protocol, options", [(Amqp091, {}), (Amqp10, {}), (Mqtt, {}), (Stomp, {}),
                                               (Mqtt, {"listener": "web_mqtts"}), (Stomp, {"listener": "web_stomp"})])
def test_a_body_for_many_readers_counts_once(small_server, open_client, protocol, options):
    topic, bodies = f"t{random.getrandbits(64)}", [random.randbytes(3 * MIB) for _ in range(3)]
    readers = [open_client(protocol, small_server, topic, **options) for _ in range(40)]
    publisher = open_client(Mqtt, small_server, None)
    for body in bodies:
        publisher.publish(topic, body)
    for reader in readers:
        assert [reader.receive() == body for body in bodies] == [True] * len(bodies)
    assert "session_shed" not in small_server.log("r1")


def test_different_bodies_that_nobody_reads_count_for_the_router_alone(open_client):
    with running_cluster(kind=SingleProcess, production_defaults=True, stomp=True, router={"memory_limit": "64MiB"},
                         settings={"limits": {"max_message_bytes": "8MiB", "max_frame_bytes": "9MiB"}}) as server:
        for number in range(2):
            open_client(Stomp, server, f"t{number}")
            open_client(Stomp, server, None).publish(f"t{number}", random.randbytes(7 * MIB))
        # The deliveries needed no acknowledgement, so only the router's output still has their bodies.
        eventually(lambda: Scrape(server, "r1")("segue_node_message_memory_bytes") < MIB)
