"""A message is charged for the copies that it becomes, in memory and on disk."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

import amqp10_client
from amqp_client import Connection
from cluster import eventually
from monitoring import Scrape
from mqtt_client import PUBACK, V3, Closed, subscribe_packet
from mqtt_fixtures import broker, payloads, shared_cluster  # noqa: F401 (fixtures)
from mqtt_routers import connect, keep, resume, send
from tenant_checks import memory_mib

pytestmark = pytest.mark.slow

MIB = 1 << 20
LIMIT_MIB = 128
QUOTA_EXCEEDED = 0x97


@pytest.fixture
def small_cluster(make_cluster):
    """Checks at the end that no process has exceeded its memory limit."""
    memory = {"memory_limit": f"{LIMIT_MIB}MiB"}
    limits = {"limits": {"max_message_bytes": "4MiB", "max_frame_bytes": "5MiB"}}
    cluster = make_cluster(nodes=1, mqtt=True, production_defaults=True, router=memory, settings=memory | limits)
    yield cluster
    peaks = {name: memory_mib(process, "VmHWM") for name, process in cluster.processes.items()}
    assert max(peaks.values()) <= LIMIT_MIB, peaks


@pytest.mark.parametrize("path", ["live", "retained", "after a restart"])
def test_a_large_message_reaches_a_fleet_of_which_some_do_not_read(small_cluster, path):
    cluster, body, names = small_cluster, random.randbytes(3 * MIB), [f"d{number}" for number in range(100)]
    devices = [keep(cluster, name) for name in names]
    if path == "retained":
        send(cluster, "firmware", body, retain=True)
    for device in devices:
        device.send(subscribe_packet(device.version, 1, [("firmware", 1)]))
    if path != "retained":
        for device in devices:
            device.receive()
            if path != "live":
                device.disconnect()
        send(cluster, "firmware", body)
    if path == "after a restart":
        cluster.restart("n1")
        devices = [resume(cluster, name) for name in names]
    for device in devices[10:]:
        assert device.message().payload == body
    for device in devices[10:]:
        device.ping()


def test_a_narrow_session_window_of_amqp_10_needs_no_copy(small_cluster):
    cluster, body, links = small_cluster, random.randbytes(3 * MIB), []
    for number in range(60):
        cluster.api("PUT", f"queues/%2F/q{number}", {"durable": True})
        cluster.api("POST", f"bindings/%2F/e/amq.topic/q/q{number}", {"routing_key": "firmware"})
        connection = amqp10_client.Connection(cluster.address(listener="amqp"), max_frame_size=65536)
        links.append(connection.session(incoming_window=16).receiver(f"/queues/q{number}", credit=1))
    send(cluster, "firmware", body)
    for link in links:
        link.parent.flow(incoming_window=1000)
        assert link.receive().body == body


def test_large_retained_messages_leave_room_for_the_backlogs_before_them(small_cluster):
    cluster, body, names = small_cluster, random.randbytes(3 * MIB), [f"d{number}" for number in range(12)]
    for name in names:
        with keep(cluster, name) as device:
            device.subscribe("jobs", f"{name}/job", qos=1)
        send(cluster, f"{name}/state", name.encode() + body, retain=True)
    send(cluster, "jobs", *["small"] * 200)
    for name in names:
        send(cluster, f"{name}/job", body + name.encode())
    devices = [resume(cluster, name) for name in names]
    for device in devices:
        device.subscribe(f"{device.client_id}/state", qos=1)
    with ThreadPoolExecutor(len(devices)) as pool:
        last_topics = list(pool.map(lambda device: device.messages(202)[-1].topic, devices))
    assert last_topics == [f"{name}/state" for name in names]


def test_receivers_that_read_nothing_lose_their_memory_to_those_that_wait(small_cluster):
    cluster, body = small_cluster, random.randbytes(4 * MIB - 100)
    busy = connect(cluster, receive_maximum=1)
    busy.subscribe("jobs", qos=1)
    send(cluster, "jobs", "long job", "next job")
    stalled = [connect(cluster) for _ in range(8)]
    for number, device in enumerate(stalled):
        device.subscribe(f"own/{number}", qos=1)
        send(cluster, f"own/{number}", *(bytes([number, more]) + body for more in range(2)))
    with connect(cluster) as reader:
        reader.subscribe("small", "large", qos=1)
        send(cluster, "small", b"at once")
        assert reader.message().payload == b"at once" and "session_shed" not in cluster.log("r1")
        send(cluster, "large", body)
        assert reader.message(timeout=150).payload == body
    assert "has stopped reading" in cluster.log("r1")
    # Its small messages were in nobody's way.
    assert payloads(busy.messages(2)) == ["long job", "next job"]


def limited_fleet(broker, sessions):  # noqa: F811
    """Limits the virtual host to 1 MB, and adds offline sessions that have subscribed to "all"."""
    broker.cluster.api("PUT", f"vhosts/{broker.vhost}", {"limits": {"max-bytes": 1_000_000}})
    for number in range(sessions):
        device = broker.resume(f"d{number}")
        device.subscribe("all", qos=1)
        device.disconnect()


def test_copies_above_max_bytes_are_refused_for_good(broker):  # noqa: F811
    limited_fleet(broker, 5)
    answer = broker.connect().publish("all", bytes(300_000), qos=1)
    assert answer.reason >= 0x80
    assert "take 150" in answer.properties["reason_string"] and "is 1000000" in answer.properties["reason_string"]
    with pytest.raises(Closed):
        broker.connect(version=V3).publish("all", bytes(300_000), qos=1)
    channel = Connection(broker.cluster.address(listener="amqp"), vhost=broker.vhost).channel()
    channel.call(spec.Confirm.Select())
    channel.publish("all", bytes(300_000), "amq.topic")
    assert channel.await_confirms([1]) == {1}
    assert broker.resume("d0").drain() == []


def test_a_burst_of_copies_stops_at_max_bytes(broker):  # noqa: F811
    limited_fleet(broker, 5)
    publisher = broker.connect()
    ids = [publisher.send_publish("all", bytes(50_000), qos=1) for _ in range(20)]
    reasons = [publisher.receive(PUBACK, packet_id).reason for packet_id in ids]
    assert reasons == [0] * 3 + [QUOTA_EXCEEDED] * 17
    # MQTT 3.1.1 cannot be refused, so its publish gets no answer until the copies fit.
    waiting = broker.connect(version=V3)
    waiting.send_publish("all", bytes(100_000), qos=1)
    eventually(lambda: [one for one in broker.cluster.get("connections") if one["state"] == "blocked"])
    for number in range(5):
        assert len(broker.resume(f"d{number}").drain()) == 3
    waiting.wait_closed()
    eventually(lambda: publisher.publish("all", bytes(100_000), qos=1).reason == 0)


def test_qos_0_is_dropped_above_the_bound_of_a_session(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, settings={"mqtt": {"qos0_queue_bytes": "64KiB"}})
    device = keep(cluster, "slow")
    device.subscribe("video/#", "mixed/#", qos=0)
    device.subscribe("orders", "mixed/important", "$share/workers/jobs", qos=1)
    device.disconnect()
    send(cluster, "video/1", bytes(60_000), qos=1)
    send(cluster, "video/1", bytes(60_000), qos=1)

    with connect(cluster) as publisher:
        for topic, qos in [("video/1", 0), ("video/1", 1), ("orders", 0), ("mixed/other", 1), ("mixed/important", 0)]:
            publisher.publish(topic, "dropped", qos)
        for topic in ("orders", "mixed/important"):
            publisher.publish(topic, topic, qos=1)
        for _ in range(3):
            publisher.publish("jobs", bytes(60_000))
        publisher.drain()
    eventually(lambda: Scrape(cluster, "n1")("segue_node_discarded_messages_total", reason="qos0_limit") == 5)

    received = resume(cluster, "slow").messages(7)
    assert [one.topic for one in received if one.topic != "jobs"] == ["video/1", "video/1", "orders", "mixed/important"]
    assert "dropped" not in payloads(received)
