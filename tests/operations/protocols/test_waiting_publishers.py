"""The router keeps the waiting publishes that it has read, and stops reading before they would be too many."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

import amqp10_client
import mqtt_client
import stomp_client
from amqp_client import Closed, Connection, method_frame, properties
from cluster import eventually
from monitoring import Scrape
from queue_helpers import status
from small_disks import disk_alarm

pytestmark = pytest.mark.slow

TIMEOUT = 1  # timeouts.shard_unavailable_timeout, in seconds
TIMEOUTS = {"timeouts": {"shard_unavailable_timeout": f"{TIMEOUT}s"}}
# One virtual host has 12 MiB for waiting publishers, and 4 MiB for those that have left.
SMALL_ROUTER = {"memory_limit": "64MiB"}
LARGE = 900_000


def open_channel(cluster, vhost="/"):
    return Connection(cluster.address(listener="amqp"), vhost=vhost).channel()


# ---- a publisher without confirms in each protocol, which sends through amq.topic to a queue


class Amqp:
    def __init__(self, cluster, queue, vhost="/"):
        self.channel, self.queue = open_channel(cluster, vhost), queue

    def send(self, bodies):
        persistent = properties(delivery_mode=2)
        frames = (self.channel.publish_frames(self.queue, body, "amq.topic", persistent) for body in bodies)
        self.channel.connection.write(b"".join(frames))

    def take(self, queue):
        self.channel.consume(queue)
        self.channel.receive()

    def leave(self):
        self.channel.connection.send(0, spec.Connection.Close(200, "", 0, 0))
        self.channel.connection.disconnect()


class Stomp:
    def __init__(self, cluster, queue):
        self.client, self.destination = stomp_client.Client(cluster.address(listener="stomp")), f"/topic/{queue}"

    def send(self, bodies):
        self.client.write(b"".join(stomp_client.frame("SEND", body, destination=self.destination) for body in bodies))

    def take(self, queue):
        self.client.subscribe(f"/amq/queue/{queue}", ack="client")
        self.client.message()

    def leave(self):
        self.client.send("DISCONNECT")
        self.client.abort()


class StompWithoutLength(Stomp):
    def send(self, bodies):
        super().send(body.replace(b"\0", b"x") for body in bodies)


class Amqp10:
    has_target = True

    def __init__(self, cluster, queue):
        self.session = amqp10_client.Connection(cluster.address(listener="amqp")).session()
        self.address = f"/exchanges/amq.topic/{queue}"
        self.link = self.session.sender(self.address if self.has_target else None,
                                        snd_settle_mode=amqp10_client.SETTLED)

    def send(self, bodies):
        for body in bodies:
            self.link.publish(amqp10_client.message(body, to=self.address), settled=True)

    def take(self, queue):
        self.session.receiver(f"/queues/{queue}", credit=1).receive()

    def leave(self):
        self.session.connection.send_close()
        self.session.connection.disconnect()


class Amqp10WithoutTarget(Amqp10):
    has_target = False


class Mqtt:
    def __init__(self, cluster, queue):
        self.client, self.topic = mqtt_client.Client(cluster.address(listener="mqtt")), queue

    def send(self, bodies):
        self.client.send(b"".join(mqtt_client.publish_packet(self.client.version, self.topic, body) for body in bodies))

    def leave(self):
        self.client.send(mqtt_client.disconnect_packet(self.client.version))
        self.client.abort()


def name_of(protocol):
    return protocol.__name__.lower()


def declare(channel, queue):
    channel.declare(queue)
    channel.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key=queue))
    return queue


def declare_on(cluster, channel, node):
    return next(name for number in range(100)
                if status(cluster, name := declare(channel, f"{node}-{number}"))["node"] == node)


def metric(cluster, name, **labels):
    return Scrape(cluster, "r1")(f"segue_router_{name}", **labels)


def dropped(cluster):
    return metric(cluster, "dropped_copies_total", reason="connection_closed")


def await_blocked(cluster, count):
    eventually(lambda: sum(one["state"] == "blocked" for one in cluster.get("connections")) == count)


# ---- the causes of a wait, for the queues on the last node


def full_disk(cluster):
    return disk_alarm(cluster, cluster.config["nodes"][-1]["id"])


@contextlib.contextmanager
def full_vhost(cluster):
    channel = open_channel(cluster)
    channel.declare("ballast")
    cluster.api("PUT", "vhosts/%2F", {"limits": {"max-bytes": 100_000}})
    channel.call(spec.Confirm.Select())
    eventually(lambda: channel.publish("ballast", bytes(60_000)) or isinstance(channel.receive(), spec.Basic.Nack))
    channel.connection.close()
    yield
    cluster.api("PUT", "vhosts/%2F", {"limits": {"max-bytes": 1 << 30}})


@contextlib.contextmanager
def dead_node(cluster):
    """In a cluster of one node, the publishes wait for the catalog."""
    node = cluster.config["nodes"][-1]["id"]
    cluster.kill(node)
    cluster.wait_for_log("r1", "event=node_down")
    yield
    cluster.start(node)


# ---- publishers that stay


@pytest.mark.separate_processes
@pytest.mark.parametrize("protocol, cause, nodes", [
    *((protocol, full_disk, 1) for protocol in (Amqp, Stomp, StompWithoutLength, Amqp10, Amqp10WithoutTarget)),
    (Amqp, full_vhost, 1), (Amqp, dead_node, 1), (Amqp, dead_node, 2)])
def test_no_publisher_is_closed_although_the_messages_exceed_the_budget(make_cluster, protocol, cause, nodes):
    cluster = make_cluster(nodes=nodes, stomp=True, router={"memory_limit": "128MiB"}, settings=TIMEOUTS)
    channel, count = open_channel(cluster), 80
    queue = declare_on(cluster, channel, f"n{nodes}")
    publishers = [protocol(cluster, queue) for _ in range(count)]
    with ThreadPoolExecutor(count) as pool:
        with cause(cluster):
            sent = [pool.submit(publisher.send, [bytes(LARGE)]) for publisher in publishers]
            await_blocked(cluster, count)
            if cause is dead_node:
                time.sleep(2 * TIMEOUT)  # the limits on blocked connections apply from then on
            assert metric(cluster, "unconfirmed_messages") < count / 2
        for result in sent:
            result.result()
    eventually(lambda: channel.ready(queue) == count)
    assert "event=session_shed" not in cluster.log("r1")


@pytest.mark.separate_processes
@pytest.mark.parametrize("protocol", [Amqp, Amqp10])
def test_a_message_of_one_frame_stays_in_its_socket_too(make_cluster, protocol):
    cluster = make_cluster(nodes=1, router=SMALL_ROUTER)
    channel, count = open_channel(cluster), 200
    queue = declare(channel, "q")
    publishers = [protocol(cluster, queue) for _ in range(count)]
    with ThreadPoolExecutor(count) as pool, full_disk(cluster):
        for publisher in publishers:
            pool.submit(publisher.send, [bytes(120_000)])
        await_blocked(cluster, count)
        assert metric(cluster, "unconfirmed_messages") < count * 3 / 4
    eventually(lambda: channel.ready(queue) == count)


@pytest.fixture
def crowded(make_cluster):
    """Has a queue on a healthy node and one on a full node, for which more publishers wait than the router reads."""
    cluster = make_cluster(router=SMALL_ROUTER)
    channel = open_channel(cluster)
    healthy, full = (declare_on(cluster, channel, node) for node in ("n1", "n2"))
    publishers = [Amqp(cluster, full) for _ in range(40)]
    with ThreadPoolExecutor(len(publishers)) as pool, full_disk(cluster):
        for publisher in publishers:
            pool.submit(publisher.send, [bytes(LARGE)])
        for publisher in publishers:
            assert isinstance(publisher.channel.connection.receive(0), spec.Connection.Blocked)
        yield cluster, healthy, full
    for publisher in publishers:
        assert isinstance(publisher.channel.connection.receive(0), spec.Connection.Unblocked)


@pytest.mark.separate_processes
def test_a_bystander_keeps_its_batches_and_its_large_messages(crowded):
    def syncs():
        return Scrape(cluster, "n1")("segue_node_fsync_duration_seconds_count")

    cluster, healthy, _ = crowded
    channel, bystander, before = open_channel(cluster), Amqp(cluster, healthy), syncs()
    bystander.send([bytes(20_000)] * 300)
    eventually(lambda: channel.ready(healthy) == 300)
    assert syncs() - before < 100
    bystander.send([bytes(LARGE)] * 3)
    eventually(lambda: channel.ready(healthy) == 303)


@pytest.mark.separate_processes
def test_a_worker_acknowledges_after_a_large_result_that_must_wait(crowded):
    cluster, jobs, results = crowded
    worker = open_channel(cluster)
    worker.publish(jobs, b"job")
    worker.consume(jobs)
    tag = worker.receive().method.delivery_tag
    worker.connection.write(worker.publish_frames(results, bytes(LARGE))
                            + method_frame(worker.number, spec.Basic.Ack(tag)))
    eventually(lambda: status(cluster, jobs)["messages"] == 0)


# ---- publishers that leave

BLOCKING = Amqp, Stomp, Amqp10


def bodies_of(protocol):
    """Returns more messages than fit into the window of 20, unless the protocol has credit."""
    return [b"%d" % number for number in range(10 if protocol is Amqp10 else 100)]


def send_and_leave(cluster, publishers):
    for publisher in publishers:
        publisher.send(bodies_of(type(publisher)))
    await_blocked(cluster, sum(isinstance(publisher, BLOCKING) for publisher in publishers))
    for publisher in publishers:
        publisher.leave()


def assert_stored(channel, protocols):
    for protocol in protocols:
        expected = bodies_of(protocol)
        eventually(lambda: channel.ready(name_of(protocol)) == len(expected))  # noqa: B023
        assert [channel.get(name_of(protocol)).body for _ in expected] == expected


@pytest.fixture
def narrow(make_cluster):
    return make_cluster(nodes=1, stomp=True, mqtt=True, settings=TIMEOUTS | {"limits": {"max_unconfirmed": 20}})


@pytest.mark.parametrize("cause", [full_disk, full_vhost,
                                   pytest.param(dead_node, marks=pytest.mark.separate_processes)])
def test_every_protocol_keeps_the_messages_of_a_publisher_that_has_left(narrow, cause):
    channel, protocols = open_channel(narrow), (*BLOCKING, Mqtt)
    publishers = [protocol(narrow, declare(channel, name_of(protocol))) for protocol in protocols]
    with cause(narrow):
        send_and_leave(narrow, publishers)
        eventually(lambda: metric(narrow, "sessions") == 1)
        time.sleep(3 * TIMEOUT)
    assert_stored(channel, protocols)
    eventually(lambda: len(narrow.get("connections")) == 1)
    assert dropped(narrow) == 0


def test_an_operator_drops_the_messages_of_publishers_that_have_left(narrow):
    channel = open_channel(narrow)
    publishers = [protocol(narrow, declare(channel, name_of(protocol))) for protocol in BLOCKING]
    total = sum(len(bodies_of(protocol)) for protocol in BLOCKING)
    with full_disk(narrow):
        send_and_leave(narrow, publishers)
        eventually(lambda: metric(narrow, "sessions") == 1 and narrow.get("blocked-connections")["messages"] == total)
        assert narrow.segue("connection", "close", "--blocked").count(": closed") == len(BLOCKING)
        eventually(lambda: dropped(narrow) == total)
    assert [channel.ready(name_of(protocol)) for protocol in BLOCKING] == [0] * len(BLOCKING)


def test_a_worker_that_has_left_gives_up_its_jobs_and_queues_but_keeps_its_results(narrow):
    def declares_exclusive_queue():
        with contextlib.suppress(Closed):
            return channel.connection.channel().declare("own", exclusive=True)

    channel = open_channel(narrow)
    workers = [protocol(narrow, declare(channel, name_of(protocol))) for protocol in BLOCKING]
    workers[0].channel.declare("own", exclusive=True)
    jobs = [declare(channel, f"jobs-{number}") for number in range(len(workers))]
    for worker, queue in zip(workers, jobs, strict=True):
        channel.publish(queue, b"job")
        worker.take(queue)
    with full_disk(narrow):
        send_and_leave(narrow, workers)
        eventually(lambda: all(channel.ready(queue) == 1 for queue in jobs))
        eventually(declares_exclusive_queue)
        time.sleep(3 * TIMEOUT)
    assert_stored(channel, BLOCKING)


@pytest.mark.separate_processes
@pytest.mark.parametrize("has_confirms", [False, True])
def test_connections_that_have_ended_leave_the_sessions_to_others(make_cluster, has_confirms):
    def connect():
        with contextlib.suppress(Closed):
            return open_channel(cluster)

    cluster = make_cluster(settings={"limits": {"max_sessions": 10, "max_sessions_per_user": 10},
                                     "timeouts": {"shard_unavailable_timeout": "10m"}})
    channel, count = open_channel(cluster), 100
    queue = declare_on(cluster, channel, "n2")
    with dead_node(cluster):
        for _ in range(count):
            publisher = eventually(connect, 20)
            if has_confirms:
                publisher.call(spec.Confirm.Select())
            publisher.publish(queue)
            assert isinstance(publisher.connection.receive(0), spec.Connection.Blocked)
            publisher.connection.disconnect()
    eventually(lambda: channel.ready(queue) == count)


@pytest.mark.separate_processes
def test_a_virtual_host_loses_only_what_exceeds_its_share_and_that_is_counted(make_cluster):
    cluster = make_cluster(nodes=1, router=SMALL_ROUTER, settings=TIMEOUTS)
    counts, channels = {"lab": 100, "shop": 3}, {}
    for vhost in counts:
        cluster.api("PUT", f"vhosts/{vhost}", {})
        declare(channels.setdefault(vhost, open_channel(cluster, vhost)), "q")
    with full_disk(cluster):
        for vhost, count in counts.items():
            for _ in range(count):
                publisher = Amqp(cluster, "q", vhost)
                publisher.send([bytes(100_000)])
                assert isinstance(publisher.channel.connection.receive(0), spec.Connection.Blocked)
                publisher.leave()
        eventually(lambda: dropped(cluster) >= 100 - (4 << 20) // 100_000)
    eventually(lambda: channels["shop"].ready("q") == 3 and channels["lab"].ready("q") + dropped(cluster) == 100)
    assert channels["lab"].ready("q") >= 30
