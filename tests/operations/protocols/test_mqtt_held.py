"""A message with QoS 0 waits until it can be stored, within a bound, and never blocks its connection."""

import contextlib
import resource

import pytest

from amqp_client import Connection
from cluster import eventually
from monitoring import Scrape
from mqtt_client import CONNACK, PINGREQ, PINGRESP, V3, V5, Client, Will, connect_packet, frame, publish_packet
from mqtt_routers import connect, connection_count, keep, queue_of, retained
from small_disks import disk_alarm

pytestmark = pytest.mark.slow

SETTINGS = {"timeouts": {"shard_unavailable_timeout": "1s"}, "limits": {"max_unconfirmed": 20}}
BODIES = [b"%d" % number for number in range(100)]  # more than a connection's window


def held(cluster):
    return Scrape(cluster, "r1")("segue_router_held_messages")


def dropped(cluster):
    return Scrape(cluster, "r1")("segue_router_mqtt_discarded_messages_total", reason="no_space")


def add_queue(cluster, name="readings", vhost="%2F", **arguments):
    cluster.api("PUT", f"queues/{vhost}/{name}", {"durable": True, "arguments": arguments})
    cluster.api("POST", f"bindings/{vhost}/e/amq.topic/q/{name}", {"routing_key": "sensors.#"})


def open_channel(cluster, vhost="/"):
    return Connection(cluster.address(listener="amqp"), vhost=vhost).channel()


def take_all(cluster, count, queue="readings"):
    channel = open_channel(cluster)
    eventually(lambda: held(cluster) == 0 and channel.ready(queue) == count)
    channel.consume(queue, no_ack=True)
    return [channel.receive().body for _ in range(count)]


def send_all(device, bodies, topic="sensors/7"):
    device.send(b"".join(publish_packet(device.version, topic, body) for body in bodies))
    device.ping()


def has_blocked_connection(cluster):
    counts = Scrape(cluster, "r1")
    reasons = "disk_alarm", "vhost_quota", "shard_unavailable", "catalog_unavailable"
    return any(counts("segue_router_throttled_sessions", reason=reason) for reason in reasons)


@contextlib.contextmanager
def full_vhost(cluster):
    cluster.api("PUT", "vhosts/%2F", {"limits": {"max-bytes": 300_000}})
    channel = open_channel(cluster)
    channel.declare("ballast")
    channel.publish("ballast", bytes(400_000))
    with connect(cluster) as probe:
        cluster.api("POST", "bindings/%2F/e/amq.topic/q/ballast", {"routing_key": "probe"})
        eventually(lambda: channel.ready("ballast") and probe.publish("probe", qos=1).reason >= 0x80)
    yield
    cluster.api("DELETE", "queues/%2F/ballast")


@pytest.mark.parametrize("arguments", [{}, {"x-partitions": 4, "x-key-source": "routing-key"}], ids=["one", "four"])
@pytest.mark.parametrize("shortage", [disk_alarm, full_vhost])
def test_messages_outlast_a_lack_of_space_and_their_connections(make_cluster, shortage, arguments):
    cluster = make_cluster(nodes=1, mqtt=True, settings=SETTINGS)
    add_queue(cluster, **arguments)
    with shortage(cluster):
        for version, part in (V3, BODIES[:50]), (V5, BODIES[50:]):
            device = connect(cluster, "device", version=version)
            send_all(device, part)
            assert not has_blocked_connection(cluster)
            device.disconnect()
        eventually(lambda: connection_count(cluster, "r1") == 0 and held(cluster) == len(BODIES))
        assert "hold 100 messages" in cluster.segue("status", code=1 if shortage is disk_alarm else 0)
    assert take_all(cluster, len(BODIES)) == BODIES and dropped(cluster) == 0


@pytest.mark.parametrize("shortage", [disk_alarm, full_vhost])
def test_a_held_retained_value_replaces_neither_a_will_nor_the_value_of_a_new_connection(make_cluster, shortage):
    cluster = make_cluster(nodes=1, mqtt=True, settings=SETTINGS)
    stays, returns = connect(cluster), connect(cluster, "returns")
    dies = connect(cluster, will=Will("status/dies", "offline", qos=1, retain=True))
    stays.publish("status/stays", "old", qos=1, retain=True)
    with shortage(cluster):
        for name, device in ("stays", stays), ("returns", returns), ("dies", dies):
            device.publish(f"status/{name}", "held", retain=True)
        eventually(lambda: held(cluster) == 3)
        dies.abort()
        connect(cluster, "returns").publish("status/returns", "new", retain=True)
    expected = {"status/stays": "held", "status/returns": "new", "status/dies": "offline"}
    eventually(lambda: held(cluster) == 0 and retained(cluster, "status/#") == expected)


@pytest.mark.separate_processes
def test_messages_are_stored_once_after_the_only_node_was_paused(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, settings=SETTINGS)
    add_queue(cluster)
    device = connect(cluster)
    with cluster.paused("n1"):
        send_all(device, BODIES)
        eventually(lambda: held(cluster) == len(BODIES))
        assert not has_blocked_connection(cluster)
    assert take_all(cluster, len(BODIES)) == BODIES
    device.ping()


@pytest.mark.separate_processes
def test_the_sessions_on_a_dead_node_do_not_stop_the_others(make_cluster):
    cluster, sessions = make_cluster(mqtt=True, settings=SETTINGS), {}
    while len(sessions) < 2:
        session = keep(cluster, None)
        session.subscribe(f"own/{session.client_id}")
        sessions[cluster.get(f"queues/%2F/{queue_of(session.client_id)}")["node"]] = session
    for session in sessions.values():
        session.subscribe("sensors/#")
    device = connect(cluster)
    cluster.kill("n2")
    send_all(device, BODIES)
    assert [message.payload for message in sessions["n1"].messages(len(BODIES))] == BODIES
    eventually(lambda: Scrape(cluster, "r1")("segue_router_dropped_copies_total", reason="node_down") == len(BODIES))
    assert held(cluster) == 0 and dropped(cluster) == 0


def test_a_virtual_host_that_reaches_its_bound_drops_only_its_own_messages(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, settings=SETTINGS | {"memory_limit": "256MiB"})
    cluster.api("PUT", "vhosts/other", {})
    add_queue(cluster)
    add_queue(cluster, vhost="other")
    flood, modest = connect(cluster), connect(cluster, user="other:guest", password="guest")
    with disk_alarm(cluster):
        send_all(flood, [body.ljust(250_000) for body in BODIES])
        eventually(lambda: held(cluster) + dropped(cluster) == len(BODIES))
        kept = int(held(cluster))
        assert 0 < kept * 250_000 <= 17 << 20
        send_all(modest, BODIES)
        eventually(lambda: held(cluster) == kept + len(BODIES))
        assert not has_blocked_connection(cluster)
    assert [body.strip() for body in take_all(cluster, kept)] == BODIES[:kept]
    assert open_channel(cluster, "other").ready("readings") == len(BODIES)


@pytest.mark.not_sanitized("connects 10,000 devices")
def test_ten_thousand_devices_stay_connected_through_an_alarm(make_cluster):
    def ping_after(packet):
        for first in range(0, len(devices), 500):
            for device in devices[first:first + 500]:
                device.send(packet + frame(PINGREQ))
            for device in devices[first:first + 500]:
                device.receive(PINGRESP)

    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most_files < 12_000:
        pytest.skip("too few file descriptors")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    cluster = make_cluster(nodes=1, mqtt=True, settings={"timeouts": SETTINGS["timeouts"]})
    add_queue(cluster)
    with contextlib.ExitStack() as sockets:
        devices = []
        while len(devices) < 10_000:
            group = [sockets.enter_context(Client(cluster.address(listener="mqtt"), version=V3, connect=False))
                     for _ in range(100)]
            for device in group:
                device.send(connect_packet(V3, device.client_id))
            assert all(device.receive(CONNACK).reason == 0 for device in group)
            devices += group
        with disk_alarm(cluster):
            for _ in range(2):  # the second round exceeds the bound
                ping_after(publish_packet(V3, "sensors/7", bytes(1000)))
            eventually(lambda: held(cluster) + dropped(cluster) == 2 * len(devices))
            kept = held(cluster)
            assert len(devices) <= kept < 2 * len(devices) and not has_blocked_connection(cluster)
        channel = open_channel(cluster)
        eventually(lambda: channel.ready("readings") == kept, 120)
        ping_after(b"")
    assert "session_shed" not in cluster.log("r1")
