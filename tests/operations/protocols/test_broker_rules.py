"""The rules that the broker has once for all protocols on TCP. Each test runs one rule over each protocol."""

import contextlib
import json
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

import amqp10_client
import amqp_client
import mqtt_client
import stomp_client
from cluster import eventually, running_cluster
from queue_helpers import publish, status

# Each class is one connection, with these methods:
#   publish(topic, body, user_id)  returns True once the message is confirmed, or False if it is refused
#   send(topic, body)              publishes without asking for a confirm
#   subscribe(topic)               creates a queue and its binding, which needs the catalog leader
#   delivery_count(queue)          receives a message, and returns the count that the protocol reports


class Amqp091:
    def __init__(self, cluster, user):
        self.connection = amqp_client.Connection(cluster.address(listener="amqp"), login=(user, user))
        self.plain, self.close = self.connection.channel(), self.connection.disconnect

    def publish(self, topic, body, user_id=None):
        channel = self.connection.channel()
        channel.call(spec.Confirm.Select())
        channel.publish(topic, body, "amq.topic", amqp_client.properties(user_id=user_id))
        with contextlib.suppress(amqp_client.Closed):
            return not channel.await_confirms([1])
        return False

    def send(self, topic, body):
        self.plain.publish(topic, body, "amq.topic")

    def subscribe(self, topic):
        queue = self.plain.declare("", exclusive=True).queue
        self.plain.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key=topic))

    def delivery_count(self, queue):
        self.plain.consume(queue)
        return self.plain.receive().properties.headers.get("x-delivery-count", 0)


class Amqp10:
    def __init__(self, cluster, user):
        self.session = amqp10_client.Connection(cluster.address(listener="amqp"), login=(user, user)).session()
        self.close, self.plain = self.session.connection.disconnect, None

    def publish(self, topic, body, user_id=None):
        message = amqp10_client.message(body, user_id=user_id and user_id.encode())
        return self.session.sender(f"/exchanges/amq.topic/{topic}").send(message).kind == "accepted"

    def send(self, topic, body):
        self.plain = self.plain or self.session.sender(None)
        self.plain.wait(lambda: not self.plain.closed)  # raises if an earlier message has detached the link
        self.plain.publish(amqp10_client.message(body, to=f"/exchanges/amq.topic/{topic}"), settled=True)

    def subscribe(self, topic):
        management, queue = self.session.management(), uuid.uuid4().hex
        management.request("PUT", f"/queues/{queue}", {"durable": True})
        management.request("POST", "/bindings", {"source": "amq.topic", "destination_queue": queue,
                                                 "binding_key": topic, "arguments": {}})

    def delivery_count(self, queue):
        return self.session.receiver(f"/queues/{queue}", credit=1).receive().header.delivery_count


class Stomp:
    def __init__(self, cluster, user):
        self.client = stomp_client.Client(cluster.address(listener="stomp"), login=user, passcode=user)
        self.close = self.client.abort

    def publish(self, topic, body, user_id=None):
        with contextlib.suppress(stomp_client.Refused):
            self.client.publish(f"/topic/{topic}", body, user_id=user_id)
            return True
        return False

    def send(self, topic, body):
        self.client.send("SEND", body, destination=f"/topic/{topic}")

    def subscribe(self, topic):
        self.client.subscribe(f"/topic/{topic}")

    def delivery_count(self, queue):
        self.client.subscribe(f"/amq/queue/{queue}", ack="client")
        return int(self.client.message().headers.get("x-delivery-count", 0))


class Mqtt:
    """MQTT has neither a user id nor a delivery count."""

    def __init__(self, cluster, user):
        self.client = mqtt_client.Client(cluster.address(listener="mqtt"), user=user, password=user)
        self.close = self.client.abort

    def publish(self, topic, body):
        return self.client.publish(topic, body, qos=1).reason < 0x80

    def send(self, topic, body):
        self.client.publish(topic, body, qos=0)

    def subscribe(self, topic):
        assert self.client.subscribe(topic, qos=1) == [1]


WITH_PROPERTIES = [Amqp091, Amqp10, Stomp]
PROTOCOLS = [*WITH_PROPERTIES, Mqtt]


@pytest.fixture(scope="module")
def without_users():
    with running_cluster(nodes=1, mqtt=True, stomp=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def with_users():
    with running_cluster(nodes=1, stomp=True) as cluster:
        for user, tags in ("admin", "administrator"), ("plain", ""), ("deputy", "impersonator"):
            cluster.api("PUT", f"users/{user}", {"password": user, "tags": tags})
            cluster.login = ("admin", "admin")
            cluster.api("PUT", f"permissions/%2F/{user}", {"configure": ".*", "write": ".*", "read": ".*"})
        yield cluster


@pytest.fixture
def open_client():
    with contextlib.ExitStack() as stack:
        yield lambda protocol, cluster, user="guest": stack.enter_context(contextlib.closing(protocol(cluster, user)))


def bound_queue(cluster, arguments=None):
    """Declares a queue that is bound to the topic of its own name, and returns that name."""
    name = uuid.uuid4().hex[:12]
    cluster.api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments or {}})
    cluster.api("POST", f"bindings/%2F/e/amq.topic/q/{name}", {"routing_key": name})
    return name


def queue_by_node(cluster):
    """Returns a bound_queue() for each of two nodes."""
    queues = {}
    while len(queues) < 2:
        name = bound_queue(cluster)
        queues[status(cluster, name)["node"]] = name
    return queues


def ready(cluster, queue):
    return status(cluster, queue).get("messages_ready")


@pytest.mark.parametrize("protocol", WITH_PROPERTIES)
@pytest.mark.parametrize("broker, user, may_impersonate", [
    ("without_users", "guest", False),
    ("with_users", "plain", False),
    ("with_users", "admin", False),
    ("with_users", "deputy", True),
])
def test_a_user_id_must_be_the_login(request, open_client, protocol, broker, user, may_impersonate):
    cluster = request.getfixturevalue(broker)
    queue = bound_queue(cluster)
    client = open_client(protocol, cluster, user)
    assert client.publish(queue, b"own", user_id=user)
    assert client.publish(queue, b"forged", user_id="mallory") == may_impersonate
    eventually(lambda: ready(cluster, queue) == 1 + may_impersonate)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_full_queue_drops_only_an_unconfirmed_message_silently(without_users, open_client, protocol):
    full = bound_queue(without_users, {"x-max-length": 1, "x-overflow": "reject-publish"})
    other = bound_queue(without_users)
    client = open_client(protocol, without_users)
    assert client.publish(full, b"fills the queue")
    client.send(full, b"dropped")
    # The node answers in order, so the router has handled the rejection before this confirm.
    assert client.publish(other, b"confirmed")
    client.send(other, b"on the same channel or link")
    eventually(lambda: ready(without_users, other) == 2)
    assert not client.publish(full, b"refused")
    assert ready(without_users, full) == 1


@pytest.mark.parametrize("protocol", WITH_PROPERTIES)
@pytest.mark.parametrize("source_type, count", [("quorum", 1), ("classic", 0)])
def test_a_dead_letter_reports_its_rejections_by_quorum_queues(without_users, open_client, protocol, source_type, count):
    target = bound_queue(without_users, {"x-queue-type": "quorum"})
    source = bound_queue(without_users, {"x-queue-type": source_type, "x-dead-letter-exchange": "",
                                         "x-dead-letter-routing-key": target})
    worker = open_client(Amqp091, without_users)
    assert worker.publish(source, b"poison")
    worker.plain.send(spec.Basic.Reject(worker.plain.get(source, no_ack=False).method.delivery_tag, requeue=False))
    assert open_client(protocol, without_users).delivery_count(target) == count


@pytest.mark.separate_processes
@pytest.mark.slow
def test_a_subscription_survives_a_catalog_failover(make_cluster, open_client):
    cluster = make_cluster(nodes=3, replicas=3, mqtt=True, stomp=True,
                           settings={"shards": 4, "timeouts": {"request": "4s"}})
    clients = [open_client(protocol, cluster) for protocol in PROTOCOLS]
    # A router hides a short failover by itself. Without etcd, this one lasts until a request has failed.
    leader = json.loads(cluster.segue("status", "--json"))["catalog_leader"]
    cluster.etcd.pause()
    cluster.kill(leader)
    with ThreadPoolExecutor(len(clients)) as pool:
        subscriptions = pool.map(lambda client: client.subscribe("news"), clients)
        for _ in range(2):  # the second starts after the clients' requests
            cluster.api("PUT", "queues/%2F/probe", {}, status=503)
        cluster.etcd.resume()
        list(subscriptions)
    assert len(cluster.get("exchanges/%2F/amq.topic/bindings/source")) == len(clients)


@pytest.mark.separate_processes
@pytest.mark.slow
def test_a_request_is_not_repeated_for_a_client_that_has_left(make_cluster, open_client):
    """A repeated basic.get would lose its message, and a repeated SUBSCRIBE would hold up the will."""
    cluster = make_cluster(mqtt=True, settings={"timeouts": {"shard_unavailable_timeout": "10m"}})
    queues = queue_by_node(cluster)
    reader = open_client(Amqp091, cluster)
    assert reader.publish(queues["n1"], b"stays")
    device = mqtt_client.Client(cluster.address(listener="mqtt"), will=mqtt_client.Will(queues["n2"], "gone", qos=1))

    cluster.kill("n1")  # the catalog leader
    cluster.wait_for_log("r1", "event=node_down node=n1 ")
    reader.plain.send(spec.Basic.Get(queue=queues["n1"], no_ack=True))
    device.send(mqtt_client.subscribe_packet(device.version, 1, [("news", 0)]))
    assert reader.publish(queues["n2"], b"a round trip, after which both requests are under way")
    reader.close()
    device.abort()
    eventually(lambda: ready(cluster, queues["n2"]) == 2)
    eventually(lambda: not cluster.get("connections"))

    cluster.start("n1")
    eventually(lambda: ready(cluster, queues["n1"]) == 1)


@pytest.mark.separate_processes
@pytest.mark.parametrize("end", ["disconnect", "error"])
def test_a_get_that_waits_for_its_turn_is_withdrawn_when_the_connection_ends(make_cluster, open_client, end):
    cluster = make_cluster(settings={"limits": {"max_requests_in_flight": 1}, "timeouts": {"link_heartbeat": "1m"}})
    queues = queue_by_node(cluster)
    reader = open_client(Amqp091, cluster)
    assert reader.publish(queues["n1"], b"stays")
    cluster.pause("n2")
    reader.plain.send(spec.Queue.Purge(queue=queues["n2"]))
    reader.connection.channel().send(spec.Basic.Get(queue=queues["n1"], no_ack=True))
    # The purge keeps the get from being sent, and this publish keeps the session from ending.
    reader.connection.channel().publish(queues["n2"], b"waits")
    reader.close() if end == "disconnect" else reader.connection.write(b"not a frame")
    open_client(Amqp091, cluster).connection.channel()  # a round trip, after which the router has seen the end
    cluster.resume("n2")
    eventually(lambda: len(cluster.get("connections")) == 1)
    assert ready(cluster, queues["n1"]) == 1


def test_waiting_gets_take_no_messages_for_a_client_that_does_not_read(make_cluster, open_client):
    cluster = make_cluster(nodes=1, settings={"limits": {"max_requests_in_flight": 2}})
    queue, count = bound_queue(cluster), 60
    publish(cluster, queue, [bytes(1 << 19)] * count)
    connection = open_client(Amqp091, cluster).connection
    connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    channels = [connection.channel() for _ in range(count)]
    connection.write(b"".join(amqp_client.method_frame(channel.number, spec.Basic.Get(queue=queue, no_ack=True))
                              for channel in channels))
    eventually(lambda: ready(cluster, queue) < count - 4)
    # Each of these round trips to the node would let at least one more get through.
    assert min(ready(cluster, queue) for _ in range(count)) > count // 2
    assert all(len(channel.receive().body) == 1 << 19 for channel in channels)
