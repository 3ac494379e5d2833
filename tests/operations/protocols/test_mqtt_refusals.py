"""A publish that is refused or stalled does not stop its client from consuming."""

import contextlib
import shutil

import pytest

from cluster import SingleProcess, eventually
from monitoring import Scrape
from mqtt_client import (CONNACK, PINGREQ, PINGRESP, PUBACK, PUBCOMP, PUBREC, PUBREL, V3, V5, Client, Closed, Will,
                         ack_packet, connect_packet, frame, options, subscribe_packet)
from mqtt_fixtures import broker, payloads, shared_cluster  # noqa: F401 (fixtures)
from mqtt_routers import connect, connection_count, keep, queue_of, resume, retained, send
from small_disks import on_disks  # noqa: F401 (a fixture)

pytestmark = pytest.mark.slow

QUOTA_EXCEEDED = 0x97


def held(cluster):
    return Scrape(cluster, "r1")("segue_router_held_messages")


def consume_despite_refusals(cluster, version, **login):
    """The service publishes after its CONNACK, consumes until it is disconnected, and then resends."""
    service = resume(cluster, "service", version=version, **login)
    service.send_publish("status", "first", qos=1, retain=True, packet_id=1)
    service.send_publish("status", "second", qos=2, packet_id=2)
    service.send_publish("status", "third", qos=1, packet_id=3)
    eventually(lambda: [one for one in cluster.get("connections") if one["state"] == "blocked"])
    received = []
    # The client may notice the close while it reads, or while it acknowledges a message that it has already read.
    with pytest.raises((Closed, ConnectionError)):
        while True:
            received.append(service.message())
    assert len(received) > 2 and not [packet for packet in service.pending if packet.type in (PUBACK, PUBREC)]
    assert service.wait_closed() is None

    with resume(cluster, "service", version=version, **login) as service:
        for packet_id, (value, qos) in enumerate([("first", 1), ("second", 2), ("third", 1)], 1):
            assert service.publish("status", value, qos, packet_id=packet_id, dup=True).reason == 0
        assert payloads(one for one in service.drain() if one.topic == "status") == ["first", "second", "third"]


def subscribe_service(cluster, **login):
    service = keep(cluster, "service", **login)
    service.subscribe("data", "status", qos=1)
    service.disconnect()


def fill(cluster, body, **login):
    """Fills the session "service" until a QoS 0 message is held. Its backlog has QoS 1."""
    subscribe_service(cluster, **login)
    with connect(cluster, **login) as sensor:
        for _ in range(5000):
            if held(cluster) > 0:
                return sensor.ping()
            sensor.send_publish("data", body, qos=1)
            sensor.send_publish("data")
            sensor.ping()
    raise AssertionError("nothing is refused")


@pytest.mark.not_sanitized("fills a disk")
@pytest.mark.parametrize("version", [V3, V5])
def test_a_client_that_publishes_can_empty_a_full_disk(on_disks, version):  # noqa: F811
    cluster = on_disks(200, mqtt=True)
    subscribe_service(cluster)
    with connect(cluster) as sensor:
        for _ in range(300):
            assert sensor.publish("data", bytes(256 << 10), qos=1).reason == 0
        # A backlog leaves room for other queues, so another file must take that.
        add_ballast(cluster, "n1")
        sensor.send_publish("data")
        eventually(lambda: held(cluster) > 0)
    consume_despite_refusals(cluster, version)


def test_a_client_of_mqtt_3_that_publishes_can_empty_a_full_virtual_host(broker):  # noqa: F811
    broker.cluster.api("PUT", f"vhosts/{broker.vhost}", {"limits": {"max-bytes": 500_000}})
    fill(broker.cluster, bytes(20_000), **broker.login)
    with broker.connect() as client:
        assert client.publish("status", qos=1).reason == QUOTA_EXCEEDED
    consume_despite_refusals(broker.cluster, V3, **broker.login)


def add_ballast(cluster, node):
    ballast = cluster.data_dir(node) / "ballast"
    with ballast.open("wb", buffering=0) as file:
        # The node may be growing its own files meanwhile.
        while shutil.disk_usage(ballast.parent).free > 8 << 20:
            file.write(bytes(64 << 10))
    eventually(lambda: cluster.get(f"nodes/{node}")["disk_free_alarm"])
    return ballast


@contextlib.contextmanager
def full_disk(cluster, node):
    ballast = add_ballast(cluster, node)
    yield
    ballast.unlink()


def device(cluster, name, router="r1"):
    """Connects a device that keeps its presence in the retained topic status/NAME."""
    return keep(cluster, name, router, will=Will(f"status/{name}", "offline", qos=1, retain=True))


def failed_wills(cluster):
    return Scrape(cluster, "r1")("segue_router_mqtt_discarded_messages_total", reason="failed_will")


@pytest.mark.not_sanitized("fills a disk")
@pytest.mark.parametrize("full_node", ["n1", "n2"])
def test_a_will_is_published_once_the_disk_has_space(on_disks, full_node):  # noqa: F811
    cluster = on_disks(60, 60, routers=2, mqtt=True)
    # Their queues are on both nodes, so some get the will at the first attempt.
    watchers = [keep(cluster, f"watcher-{number}") for number in range(6)]
    devices = {name: device(cluster, name) for name in ("dead", "local", "remote", "replaced")}
    for name, client in devices.items():
        client.publish(f"status/{name}", "online", qos=1, retain=True)
    for watcher in watchers:
        watcher.subscribe("status/dead", qos=1, retain_handling=2)
    assert len({cluster.get(f"queues/%2F/{queue_of(one.client_id)}")["node"] for one in watchers}) == 2

    with full_disk(cluster, full_node):
        for name in "dead", "local", "remote":
            devices[name].abort()
        eventually(lambda: connection_count(cluster, "r1") == len(watchers) + 1)
        returned = [device(cluster, "local"), device(cluster, "remote", "r2"), device(cluster, "replaced")]
    for watcher in watchers:
        assert watcher.message().payload == b"offline"
    eventually(lambda: retained(cluster, "status/dead") == {"status/dead": "offline"})
    assert [watcher.drain() for watcher in watchers] == [[]] * len(watchers) and failed_wills(cluster) == 0
    # A stopping router publishes all wills that it still has.
    for client in returned:
        client.disconnect()
    assert cluster.stop("r1") == 0
    if cluster.get("queues/%2F/amq.mqtt.retained", router="r2")["node"] == full_node:
        assert [name for name, value in retained(cluster, "status/#", "r2").items() if value != "online"] == ["status/dead"]


@pytest.mark.not_sanitized("fills a disk")
def test_a_retried_will_does_not_replace_the_status_of_a_device_with_a_new_client_id(on_disks):  # noqa: F811
    cluster = on_disks(60, mqtt=True)
    old = device(cluster, "pump")
    old.publish("status/pump", "online", qos=1, retain=True)
    with full_disk(cluster, "n1"):
        old.abort()
        eventually(lambda: connection_count(cluster, "r1") == 0)
        new = Client(cluster.address(listener="mqtt"))
        new.send_publish("status/pump", "online", retain=True)
        eventually(lambda: failed_wills(cluster) == 1)
    eventually(lambda: not cluster.get("nodes/n1")["disk_free_alarm"])
    assert retained(cluster, "status/pump") == {"status/pump": "online"}


@pytest.mark.not_sanitized("fills a disk")
def test_a_will_is_dropped_before_the_deduplication_window_ends(on_disks):  # noqa: F811
    timeouts = {"producer_deduplication": "4s", "shard_unavailable_timeout": "1s"}
    cluster = on_disks(60, mqtt=True, settings={"timeouts": timeouts})
    client = device(cluster, "dead")
    client.publish("status/dead", "online", qos=1, retain=True)
    with full_disk(cluster, "n1"):
        client.abort()
        cluster.wait_for_log("r1", "event=mqtt_will_dropped .*client=dead .*disk")
    assert failed_wills(cluster) == 1


@pytest.mark.separate_processes
def test_a_will_outlasts_the_shard_timeout(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, settings={"timeouts": {"shard_unavailable_timeout": "200ms"}})
    client = device(cluster, "dead")
    client.publish("status/dead", "online", qos=1, retain=True)
    cluster.kill("n1")
    client.abort()
    eventually(lambda: Scrape(cluster, "r1")("segue_router_rejected_messages_total") > 0)
    cluster.start("n1")
    eventually(lambda: cluster.get("nodes/n1")["running"] and retained(cluster, "#") == {"status/dead": "offline"})


def test_a_qos_2_message_that_one_queue_refuses_reaches_each_queue_once(make_cluster):
    cluster = make_cluster(mqtt=True, settings={"shards": 2})
    cluster.api("PUT", "policies/%2F/p", {"pattern": "^mqtt-subscription-full",
                                         "definition": {"max-length": 1, "overflow": "reject-publish"}})
    # Some of these share a shard with a full queue, and some do not.
    healthy = [keep(cluster, f"healthy-{number}") for number in range(6)]
    full = [keep(cluster, f"full-{number}") for number in range(2)]
    for client in healthy + full:
        client.subscribe("orders", qos=2)
    for client in full:
        client.disconnect()
    send(cluster, "orders", "first")

    def is_accepted():
        with keep(cluster, "till", version=V3) as till:
            try:
                return till.publish("orders", "second", qos=2, packet_id=1, dup=True)
            except Closed:
                return False

    for client in full:
        assert not is_accepted() and not is_accepted()
        cluster.api("DELETE", f"queues/%2F/{queue_of(client.client_id)}/contents")
    assert is_accepted()
    for client in healthy:
        assert payloads(client.drain()) == ["first", "second"]
    cluster.api("DELETE", "policies/%2F/p")
    for client in full:
        assert payloads(resume(cluster, client.client_id).drain()) == ["second"]


def test_a_stalled_disk_does_not_stop_pings(make_cluster):
    cluster = make_cluster(kind=SingleProcess, mqtt=True, slow_disks=True)
    publisher, subscriber = keep(cluster, "publisher"), connect(cluster)
    publisher.receive(PUBREC, open_id := publisher.send_publish("t", qos=2))
    with cluster.stalled_disk("n1"):
        publisher.send_publish("t", qos=2)
        subscriber.send(subscribe_packet(V5, 1, [("t", options(1))]))
        for client in (publisher, subscriber, publisher):
            client.ping()
        again = Client(cluster.address(listener="mqtt"), connect=False)
        again.send(connect_packet(V5, "publisher", clean_start=False, session_expiry=3600) +
                   ack_packet(V5, PUBREL, open_id) + frame(PINGREQ))
        assert [again.receive().type for _ in range(2)] == [CONNACK, PINGRESP]
    assert subscriber.receive().reasons == [1]
    assert again.receive().type == PUBCOMP
