"""A backlog stops its own queue before it fills a disk. The small disks need permission to mount a tmpfs."""

import functools
import itertools
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

from amqp_client import Connection, properties
from cluster import eventually
from cluster_helpers import outcome
from monitoring import Scrape, wait_for
from mqtt_client import PUBACK, V3, Closed
from mqtt_routers import connect, keep, queue_of, resume
from native_session import Session
from queue_helpers import open_channel, set_policy, status, take
from small_disks import STORAGE
from small_disks import on_disks as on_small_disks  # noqa: F401 (a fixture)

pytestmark = pytest.mark.slow  # needs root

BODY = bytes(256 << 10)
DISK_MIB = 120
ROOT = ("root", "root")
# The WAL must vary by less than the 8 MiB that a backlog leaves on such a small disk.
SMALL_WAL = {"storage": STORAGE | {"checkpoint_wal_bytes": "1MiB", "wal_file_bytes": "1MiB",
                                   "wal_reserve_bytes": "1MiB"},
             "limits": {"max_message_bytes": "300KiB", "max_frame_bytes": "1000KiB"}}


@pytest.fixture
def on_disks(on_small_disks):  # noqa: F811
    return functools.partial(on_small_disks, settings=SMALL_WAL)


class Publisher:
    """An AMQP connection that awaits each confirm."""

    def __init__(self, cluster, **login):
        self.channel = Connection(cluster.address(listener="amqp"), **login).channel()
        self.channel.call(spec.Confirm.Select())
        self.numbers = itertools.count(1)

    def accepts(self, key, body=b"x", **options):
        self.channel.publish(key, body, **options)
        return not self.channel.await_confirms([next(self.numbers)])

    def fill(self, key, **options):
        """Publishes until a message is rejected, and returns the number of confirmed ones."""
        return next(count for count in range(2000) if not self.accepts(key, BODY, **options))


def alarms(cluster, **options):
    return {(one["resource"], one["node"]): one["reason"] for one in cluster.get("overview", **options)["alarms"]}


def wait_for_stop(cluster, node="n1"):
    return eventually(lambda: alarms(cluster).get(("queue_stopped", node)))


def assert_no_disk_was_full(cluster):
    for node in cluster.config["nodes"]:
        assert not re.search("free_disk_limit|cannot grow|no space left", cluster.log(node["id"]))


def rejection(cluster, key, exchange="", login=("guest", "guest")):
    """Returns the error that a native client gets for a publish."""
    session = Session(cluster.endpoint(), "/", login)
    [error] = session.publish([({"exchange": exchange, "routing_key": key}, b"x")])
    session.close()
    return error


def stopped_cluster(on_disks, arguments=None, **options):
    """Returns a cluster whose queue "big" is stopped, a Publisher, and the number of messages in that queue."""
    cluster = on_disks(DISK_MIB, **options)
    publisher = Publisher(cluster)
    publisher.channel.declare("big", arguments=arguments)
    count = publisher.fill("big")
    wait_for_stop(cluster)
    return cluster, publisher, count


def test_a_backlog_stops_only_its_own_queue_and_is_named(on_disks):
    cluster, publisher, count = stopped_cluster(on_disks)
    for number in range(12):
        publisher.channel.declare(f"short{number}")
        assert publisher.accepts(f"short{number}")
    assert not publisher.accepts("big")
    assert_no_disk_was_full(cluster)

    code, text = outcome(cluster, "status")
    assert code == 1 and "stopped: queue 'big' in virtual host '/'" in text
    error = rejection(cluster, "big")
    assert error.code == 606 and error.cause.reason == error.cause.QUEUE_STOPPED
    assert "queue 'big' is stopped" in error.text and "disk of node n1" in error.text
    assert "Publishes to the queue are stopped" in cluster.segue("queue", "show", "big")
    [finding] = [one for one in cluster.get("attention")["items"] if one["name"] == "big"]
    assert finding["cause"] == "stopped"
    assert Scrape(cluster, "n1")("segue_node_stopped_queues", vhost="/", queue="big") == 1

    # Its own consumer may go on until the node's limit.
    worker = Publisher(cluster)
    consumer = worker.channel.connection.channel()
    consumer.call(spec.Basic.Qos(prefetch_count=1))
    consumer.consume("big")
    extra = worker.fill("big")
    eventually(lambda: ("disk", "n1") in alarms(cluster))
    assert 0 < extra < count


def test_a_fan_out_is_rejected_as_a_whole_or_waits(on_disks):
    cluster, publisher, count = stopped_cluster(on_disks)
    channel = publisher.channel
    channel.declare("short")
    for queue in "big", "short":
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
    assert not publisher.accepts("", exchange="amq.fanout")

    waiting = open_channel(cluster)
    for body in b"first", b"second":
        waiting.publish("", body, "amq.fanout")
    assert "queue 'big' is stopped" in waiting.connection.receive(0).reason
    eventually(lambda: "blocked (backlog of 'big' on n1)" in cluster.segue("connection", "list"))
    assert [one for one in cluster.get("connections") if one.get("throttle_queue") == "big"]
    assert "because the backlog of queue 'big'" in outcome(cluster, "status")[1]
    assert publisher.accepts("short", b"direct") and channel.ready("short") == 1

    consumer = open_channel(cluster, prefetch=20)
    consumer.consume("big")
    assert [one.body for one in take(consumer, count + 2)[count:]] == [b"first", b"second"]
    assert [eventually(lambda: channel.get("short")).body for _ in range(3)] == [b"direct", b"first", b"second"]
    eventually(lambda: not alarms(cluster))


def test_dead_letters_due_messages_and_its_consumers_publishes_enter_a_stopped_queue(on_disks):
    cluster = on_disks(DISK_MIB, wall_clock=True)
    publisher = Publisher(cluster)
    channel = publisher.channel
    channel.declare("big")
    channel.declare("source", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "big"})
    cluster.segue("publish", "--queue", "big", "--delay", "10m", "--body", "due")
    count = publisher.fill("big")
    wait_for_stop(cluster)

    assert publisher.accepts("source", encoded=properties(expiration="0"))
    cluster.shift_wall_clock(700)
    eventually(lambda: channel.ready("big") == count + 2)
    worker = open_channel(cluster)
    worker.publish("big", b"waits until its connection consumes")
    worker.connection.receive(0)
    worker.connection.channel().get("big", no_ack=False)
    eventually(lambda: status(cluster, "big")["messages"] == count + 3)
    assert not publisher.accepts("big")


def test_a_queue_continues_after_a_purge_a_deletion_or_a_shorter_retention(on_disks):
    cluster, publisher, _ = stopped_cluster(on_disks, {"x-partitions": 4})
    channel = publisher.channel
    channel.call(spec.Queue.Purge(queue="big"))
    eventually(lambda: publisher.accepts("big"))
    channel.call(spec.Queue.Delete(queue="big"))

    def refill(arguments):
        # Space that returned later would let the new queue continue.
        eventually(lambda: not alarms(cluster) and cluster.get("nodes/n1")["disk_free"] > (DISK_MIB - 15) << 20)
        channel.declare("big", arguments=arguments)
        publisher.fill("big")
        wait_for_stop(cluster)

    refill({"x-max-priority": 5})
    channel.call(spec.Queue.Delete(queue="big"))
    refill({"x-queue-type": "stream"})
    assert "lower the stream's retention" in rejection(cluster, "big").text
    set_policy(cluster, "big", {"max-length-bytes": 20 << 20})
    eventually(lambda: publisher.accepts("big"))


def test_a_stopped_queue_can_be_moved_to_another_queue_of_its_node(on_disks):
    cluster = on_disks(DISK_MIB)
    publisher = Publisher(cluster)
    for queue in "big", "parked":
        publisher.channel.declare(queue)
    count = publisher.fill("big")
    wait_for_stop(cluster)
    cluster.segue("move", "big", "-q", "parked")
    assert publisher.channel.ready("parked") == count


def test_many_fast_publishers_of_several_backlogs_leave_room(on_disks):
    # The node's window keeps the WAL in proportion to this small disk. The publishes then pile up in the router.
    cluster = on_disks(300, settings={"storage": STORAGE | {"free_disk_limit": "64MiB"},
                                      "limits": {"node_publish_window_bytes": "2MiB"}})
    publisher = Publisher(cluster)
    for queue in "big0", "big1", "short":
        publisher.channel.declare(queue)
    for queue in ["big0", "big1"] * 20:
        assert publisher.accepts(queue, BODY)

    def flood(number):
        channel, numbers = Publisher(cluster).channel, range(1, 41)
        while True:
            for _ in numbers:
                channel.publish(f"big{number % 2}", BODY)
            if channel.await_confirms(numbers) and wait_for_both.done():
                return
            numbers = range(numbers.stop, numbers.stop + len(numbers))

    with ThreadPoolExecutor(11) as pool:
        wait_for_both = pool.submit(wait_for, cluster, "segue_node_stopped_queues", 2, "n1")
        floods = pool.map(flood, range(10))
        wait_for_both.result()
        list(floods)
    # The WAL may take the remaining room until the last checkpoint, but the backlogs must not.
    eventually(lambda: publisher.accepts("short"))


def test_the_short_disk_of_a_follower_stops_the_queue(on_disks):
    cluster = on_disks(2 * DISK_MIB, 2 * DISK_MIB, DISK_MIB, replicas=3)
    cluster.wait_until_in_sync()
    publisher = Publisher(cluster)
    queues = [f"q{number}" for number in range(12)]
    for queue in queues:
        publisher.channel.declare(queue)
    big = next(queue for queue in queues if status(cluster, queue)["node"] != "n3")
    publisher.fill(big)
    assert f"queue '{big}'" in wait_for_stop(cluster, "n3")
    assert "disk of node n3" in rejection(cluster, big).text
    assert [queue for queue in queues if not publisher.accepts(queue)] == [big]
    # A node may still be waiting for its last checkpoint, which is a brief disk alarm.
    eventually(lambda: list(alarms(cluster)) == [("queue_stopped", "n3")])
    assert_no_disk_was_full(cluster)

    # A replica that no longer receives the queue's messages does not stop it.
    cluster.kill("n3")
    eventually(lambda: publisher.accepts(big))


def test_only_those_who_may_see_a_stopped_queue_learn_its_name(on_disks):
    cluster = on_disks(DISK_MIB)
    cluster.api("PUT", "users/root", {"password": "root", "tags": "administrator"})
    cluster.login = ROOT
    cluster.api("PUT", "vhosts/other")
    for user, vhost in ("neighbor", "%2F"), ("stranger", "other"):
        cluster.api("PUT", f"users/{user}", {"password": user, "tags": "management"})
        cluster.api("PUT", f"permissions/{vhost}/{user}", dict.fromkeys(("configure", "write", "read"), ".*"))
    publisher = Publisher(cluster, login=ROOT)
    secret = publisher.channel.declare("", exclusive=True).queue
    publisher.channel.call(spec.Queue.Bind(queue=secret, exchange="amq.fanout"))
    publisher.fill(secret)

    assert secret in wait_for_stop(cluster)
    for user in "neighbor", "stranger":
        assert "stopped: 1 queue." in alarms(cluster, login=(user, user))["queue_stopped", "n1"]
    error = rejection(cluster, "", "amq.fanout", ("neighbor", "neighbor"))
    assert "a queue that this user cannot list is stopped" in error.text and secret not in str(error)
    [(labels, count)] = Scrape(cluster, "n1").select("segue_node_stopped_queues")
    assert count == 1 and not labels.get("queue")


def test_mqtt_publishers_wait_for_a_stopped_session(on_disks):
    cluster = on_disks(DISK_MIB, mqtt=True)
    with keep(cluster, "service") as service:
        service.subscribe("data", qos=1)
        service.disconnect()
    count = Publisher(cluster).fill("data", exchange="amq.topic", encoded=properties(delivery_mode=2))
    wait_for_stop(cluster)

    sensor = connect(cluster, version=V3)
    sensor.send_publish("data", "refused", qos=1)
    eventually(lambda: [one for one in cluster.get("connections") if one.get("throttle_queue") == queue_of("service")])
    with connect(cluster) as other:
        other.subscribe("news", "data")
        assert other.publish("news", "read", qos=1).reason == 0 and other.message().payload == b"read"
        other.send_publish("data", "live")
        assert other.message().payload == b"live"
    resume(cluster, "service").messages(count)
    # The router closes the connection, so that its client resends the message.
    with pytest.raises(Closed):
        sensor.receive(PUBACK)
