"""MQTT sessions, retained messages, wills and QoS 2 while routers and nodes fail."""

import contextlib
import os
import shutil
import signal
import socket
import struct
import time
import uuid

import pytest

from cluster import eventually, running_cluster
from cluster_helpers import back_up_online, heal
from mqtt_client import (CONNACK, PUBCOMP, PUBREC, PUBREL, V3, V5, Client, Closed, Will, connect_packet,
                         disconnect_packet, publish_packet)
from mqtt_exactly_once import run_with_faults
from mqtt_fixtures import payloads
from mqtt_routers import connect, keep, name, queue_of, resume, send  # noqa: F401 (name is a fixture)
from queue_helpers import interrupt, status
from small_disks import on_disks  # noqa: F401 (a fixture)
from stomp_client import Client as StompClient

pytestmark = [pytest.mark.slow, pytest.mark.separate_processes]

SESSION_TAKEN_OVER = 0x8E
SOAK = os.environ.get("SEGUE_SOAK") == "1"


@pytest.fixture(scope="module")
def single_copies():
    with running_cluster(routers=2, mqtt=True, stomp=True, settings={"shards": 4}) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def three_replicas():
    with running_cluster(nodes=3, replicas=3, routers=2, mqtt=True, stomp=True, settings={"shards": 4}) as cluster:
        yield cluster


@pytest.fixture
def broker(single_copies):
    heal(single_copies)
    return single_copies


def inject(cluster, fault, client_id):
    """Lets `fault` hit the session's queue, the retained messages and the records of QoS 2."""
    if fault == "kill":
        for process in list(cluster.processes):
            cluster.kill(process)
    elif fault == "restore":
        backup = cluster.directory / "backup"
        back_up_online(cluster, backup)
        for process in list(cluster.processes):
            cluster.kill(process)
        shutil.rmtree(cluster.directory / "data")
        cluster.segue("restore", backup, cluster.directory / "data")
    else:
        queues = [queue_of(client_id), "amq.mqtt.retained", "amq.mqtt.sessions"]
        for queue in {status(cluster, one)["node" if cluster.etcd else "shard"]: one for one in queues}.values():
            interrupt(cluster, queue, fault)
            heal(cluster)
    heal(cluster)


@pytest.mark.parametrize("fault", ["kill", "move", "restore", "failover"])
def test_sessions_open_exchanges_and_retained_messages_survive(request, fault, name):
    cluster = request.getfixturevalue("three_replicas" if fault == "failover" else "broker")
    send(cluster, f"{name}-state/a", "old", "new", retain=True)
    send(cluster, f"{name}-state/b", "removed", "", retain=True)
    subscriber, publisher = keep(cluster, name), keep(cluster, f"{name}-p")
    assert subscriber.subscribe(f"{name}/#", qos=2, subscription_id=7) == [2]
    publisher.publish(name, "released", 2)
    publisher.receive(PUBREC, open_id := publisher.send_publish(name, "unreleased", 2))
    publisher.publish(name, "unacknowledged", 1)
    released, unreleased, unacknowledged = subscriber.messages(3, ack=False)
    subscriber.send_ack(PUBREC, released.packet_id)
    subscriber.receive(PUBREL, released.packet_id)
    subscriber.abort()
    publisher.publish(name, "offline", 1)
    publisher.abort()

    inject(cluster, fault, name)

    with resume(cluster, f"{name}-p", "r2") as publisher, resume(cluster, name, "r2") as subscriber:
        publisher.send_publish(name, "unreleased", 2, packet_id=open_id, dup=True)
        assert publisher.receive(PUBREC, open_id).reason == 0
        publisher.send_ack(PUBREL, open_id)
        assert publisher.receive(PUBCOMP, open_id).reason == 0
        publisher.publish(name, "same id", 2, packet_id=open_id)

        subscriber.receive(PUBREL, released.packet_id)
        subscriber.send_ack(PUBCOMP, released.packet_id)
        messages = subscriber.drain()
        assert payloads(messages) == ["unreleased", "unacknowledged", "offline", "same id"]
        assert [(one.packet_id, one.dup) for one in messages[:2]] == [(unreleased.packet_id, True),
                                                                      (unacknowledged.packet_id, True)]
        assert messages[-1].properties["subscription_ids"] == [7]
        subscriber.subscribe(f"{name}-state/+", qos=1)
        assert [(one.payload, one.retain) for one in subscriber.drain()] == [(b"new", True)]


@pytest.mark.parametrize("fault", ["kill", "move", "failover"])
@pytest.mark.parametrize("qos", [1, 2])
def test_a_connected_client_keeps_its_receive_maximum(request, fault, qos, name):
    cluster = request.getfixturevalue("three_replicas" if fault == "failover" else "broker")
    heal(cluster)
    with keep(cluster, name, receive_maximum=2) as subscriber:
        subscriber.subscribe(name, qos=qos)
        send(cluster, name, *"abcde", qos=qos)
        held = subscriber.messages(2, ack=False)
        interrupt(cluster, queue_of(name), fault)
        eventually(lambda: status(cluster, queue_of(name)).get("messages_unacknowledged", 0) >= 2)
        subscriber.ping()
        assert subscriber.pending == []
        for message in held:
            subscriber.ack(message)
        assert payloads(subscriber.drain()) == list("cde")


def test_the_record_of_an_interrupted_exchange_is_removed(make_cluster, name):
    cluster = make_cluster(mqtt=True)
    subscriber = keep(cluster, name, receive_maximum=1)
    subscriber.subscribe(name, qos=2)
    send(cluster, name, "first", qos=2)
    subscriber.message()
    eventually(lambda: status(cluster, queue_of(name))["messages"] == 0)
    cluster.kill("r1")  # before it has saved the end of the exchange
    heal(cluster)
    with resume(cluster, name) as subscriber:
        subscriber.ping()
        for release in subscriber.pending:
            subscriber.send_ack(PUBCOMP, release.packet_id)
        subscriber.pending.clear()
        send(cluster, name, "second", qos=2)
        assert subscriber.message().payload == b"second"
        eventually(lambda: status(cluster, "amq.mqtt.sessions")["messages"] == 0, timeout=20)


@pytest.mark.parametrize("fault", ["crash", "move", "failover"])
def test_a_temporary_subscriber_is_disconnected_only_if_its_queue_has_lost_messages(request, fault, name):
    cluster = request.getfixturevalue("three_replicas" if fault == "failover" else "broker")
    heal(cluster)
    with connect(cluster, name, receive_maximum=1) as subscriber, StompClient(cluster.address("r1", "stomp")) as stomp:
        subscriber.subscribe(name, qos=1)
        stomp.subscribe(f"/topic/{name}", **{"x-queue-name": f"{name}-stomp", "ack": "client", "prefetch-count": 1})
        send(cluster, name, "first", "second")
        first, first_frame = subscriber.message(ack=False), stomp.message()
        if fault == "crash":
            for node in ("n1", "n2"):
                cluster.kill(node)
                cluster.start(node)
            assert subscriber.wait_closed() is None and stomp.wait_closed() is None
            return
        for queue in (queue_of(name), f"{name}-stomp"):
            interrupt(cluster, queue, fault)
            heal(cluster)
        subscriber.ack(first)
        stomp.ack(first_frame)
        assert subscriber.message().payload == stomp.message().body == b"second"


def test_a_session_expires_while_another_router_is_dead(broker, name):
    connect(broker, f"{name}-r1", clean_start=False, session_expiry=2).disconnect()
    with connect(broker, f"{name}-r2", "r2", clean_start=False, session_expiry=2):
        broker.kill("r2")
    connect(broker, f"{name}-late", clean_start=False, session_expiry=3).disconnect()
    eventually(lambda: [queue["name"] for queue in broker.get("queues/%2F") if name in queue["name"]]
               == [queue_of(f"{name}-r2")])


@pytest.mark.parametrize("version", [V3, V5])
@pytest.mark.parametrize("old_router", ["running", "paused", "killed"])
def test_a_takeover_does_not_wait_for_the_old_router(broker, name, old_router, version):
    old = keep(broker, name, "r2", version=version)
    old.subscribe(name, qos=1)
    send(broker, name, "a", "b")
    first = old.messages(2, ack=False)
    if old_router != "running":
        broker.pause("r2") if old_router == "paused" else broker.kill("r2")
    with resume(broker, name, version=version) as new:
        again = new.messages(2)
        assert [(one.packet_id, one.payload, one.dup) for one in again] == [(one.packet_id, one.payload, True)
                                                                            for one in first]
        heal(broker)
        if old_router != "killed":
            old.expect_closed(SESSION_TAKEN_OVER)
        send(broker, name, "c", router="r2")
        assert payloads(new.drain()) == ["c"]
    old.abort()


def test_a_router_that_wakes_after_a_node_restart_does_not_take_the_session_back(broker, name):
    old = keep(broker, name, "r2")
    old.subscribe(name, qos=1)
    broker.pause("r2")
    with resume(broker, name) as new:
        interrupt(broker, queue_of(name), "kill")
        send(broker, name, "a")
        assert new.message().payload == b"a"
        broker.resume("r2")
        old.expect_closed(SESSION_TAKEN_OVER)
        send(broker, name, "b", router="r2")
        assert payloads(new.drain()) == ["b"]


def test_a_router_that_wakes_does_not_publish_a_qos_2_message_again(broker, name):
    with keep(broker, f"{name}-s") as subscriber:
        subscriber.subscribe(name, qos=1)
        old = keep(broker, name, "r2")
        old.publish(name, "first", 2)
        broker.pause("r2")
        old.send_publish(name, "second", 2, packet_id=1)
        with resume(broker, name) as new:
            new.publish(name, "second", 2, packet_id=1, dup=True)
            new.receive(PUBREC, new.send_publish(name, "third", 2, packet_id=2))
            broker.resume("r2")
            old.wait_closed()
        with resume(broker, name) as last:
            last.publish(name, "third", 2, packet_id=2, dup=True)
            last.publish(name, "fourth", 2, packet_id=1)
        assert payloads(subscriber.drain()) == ["first", "second", "third", "fourth"]


def test_a_takeover_during_the_first_qos_2_message_does_not_repeat_it(make_cluster, name):
    cluster = make_cluster(routers=2, mqtt=True)

    def session_on_n2():
        client = keep(cluster, uuid.uuid4().hex, "r2")
        return client if status(cluster, queue_of(client.client_id))["node"] == "n2" else client.abort()

    with connect(cluster) as subscriber:
        subscriber.subscribe(name, qos=1)
        old = eventually(session_on_n2)
        cluster.pause("n1")  # the catalog leader, which must create the queue of records
        old.send_publish(name, "once", 2, packet_id=1)
        with resume(cluster, old.client_id) as new:
            cluster.resume("n1")
            old.wait_closed()
            new.publish(name, "once", 2, packet_id=1, dup=True)
        assert payloads(subscriber.drain()) == ["once"]


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_client_that_only_publishes_is_taken_over(broker, name, is_paused):
    old = connect(broker, name, "r2")
    if is_paused:
        broker.pause("r2")
    with connect(broker, name) as new:
        broker.resume("r2")
        old.expect_closed(SESSION_TAKEN_OVER)
        new.ping()


@pytest.mark.parametrize("is_closed_first", [True, False])
def test_a_reconnect_at_another_router_cancels_a_delayed_will(broker, name, is_closed_first):
    with connect(broker) as watcher:
        watcher.subscribe(f"{name}/+", qos=1)
        returning = keep(broker, name, will=Will(f"{name}/returning", qos=1, will_delay=600))
        keep(broker, f"{name}-gone", will=Will(f"{name}/gone", qos=1, will_delay=600)).abort()
        if is_closed_first:
            returning.abort()
        resume(broker, name, "r2").disconnect()
        for client_id in name, f"{name}-gone":  # a new session makes a waiting will due
            connect(broker, client_id).disconnect()
        assert watcher.message().topic == f"{name}/gone"
        assert watcher.drain() == []
        returning.abort()


def test_an_orderly_shutdown_publishes_the_wills_that_have_no_delay(broker, name):
    with keep(broker, name) as watcher:
        watcher.subscribe(f"{name}/+", qos=1)
        waiting = keep(broker, f"{name}-w", "r2", will=Will(f"{name}/waiting", "x", qos=1, will_delay=600))
        waiting.abort()
        clients = [connect(broker, router="r2", will=Will(f"{name}/{qos}", "x", qos, retain=True)) for qos in range(3)]
        assert broker.stop("r2", signal.SIGTERM) == 0
        for client in clients:
            assert client.wait_closed() is None
        assert sorted(one.topic for one in watcher.messages(3)) == [f"{name}/{qos}" for qos in range(3)]
        watcher.subscribe(f"{name}/#", qos=1)
        assert len(watcher.drain()) == 3


def test_a_will_waits_for_a_node_that_is_down(broker, name):
    with keep(broker, name) as watcher:
        watcher.subscribe(name, qos=1)
        client = connect(broker, will=Will(name, "gone", qos=1))
        broker.kill(status(broker, queue_of(name))["node"])
        client.abort()
        heal(broker)
        assert watcher.message().payload == b"gone"


def fill_and_drain(cluster, name, body, **login):
    """Fills a kept session until publishes are refused. Its QoS 2 subscriber must then be able to empty it."""
    def accepts(payload):
        refusals = cluster.log("r1").count("event=mqtt_publishes_refused")
        with connect(cluster, **login) as publisher, contextlib.suppress(Closed):
            publisher.send_publish(name, payload, 2)
            # A full disk leaves the publish unanswered.
            eventually(lambda: publisher.ping() or publisher.pending
                       or cluster.log("r1").count("event=mqtt_publishes_refused") > refusals)
            return publisher.pending and publisher.receive(PUBREC).reason == 0

    with keep(cluster, name, **login) as subscriber:
        subscriber.subscribe(name, qos=2)
        subscriber.disconnect()
    accepted = 0
    while accepts(b"%d " % accepted + body):
        accepted += 1
        assert accepted < 5000, "nothing is refused"
    assert accepted > 2
    resume(cluster, name, **login).message(ack=False)
    with resume(cluster, name, **login) as subscriber:
        assert [int(subscriber.message().payload.split()[0]) for _ in range(accepted)] == list(range(accepted))
        eventually(lambda: accepts("again"))
        assert subscriber.message().payload == b"again"


def test_a_qos_2_subscriber_can_empty_a_full_virtual_host(broker, name):
    broker.api("PUT", f"vhosts/{name}", {"limits": {"max-bytes": 500_000}})
    fill_and_drain(broker, name, bytes(20_000), user=f"{name}:guest", password="guest")


def test_a_qos_2_subscriber_can_empty_a_full_disk(on_disks, name):  # noqa: F811
    fill_and_drain(on_disks(60, mqtt=True), name, bytes(512 << 10))


@pytest.mark.parametrize("replicas", [None, 3])
def test_qos_2_is_exactly_once_and_in_order_under_random_faults(make_cluster, replicas):
    cluster = make_cluster(nodes=replicas or 2, replicas=replicas, routers=2, mqtt=True, settings={"shards": 4})
    seed = int(os.environ.get("SEGUE_SEED", time.time_ns() % 1_000_000 if SOAK else 1))
    seconds = float(os.environ.get("SEGUE_MQTT_SECONDS", 300 if SOAK else 3))
    print(run_with_faults(cluster, seed, seconds), "messages")


def test_a_connect_that_its_client_has_given_up_does_not_end_the_newer_session(broker, name):
    abandoned = Client(broker.address("r2", "mqtt"), name, connect=False)
    broker.pause("r2")
    abandoned.send(connect_packet(V5, name, clean_start=True, session_expiry=600))
    abandoned.socket.shutdown(socket.SHUT_WR)
    with keep(broker, name) as device:
        device.subscribe(name, qos=1)
        broker.resume("r2")
        assert abandoned.socket.recv(100) == b""
        with connect(broker, router="r2") as publisher:
            publisher.publish(name, "kept", qos=1)
        assert device.message().payload == b"kept"


def test_the_last_packets_count_although_the_client_has_reset_its_connection(broker, name):
    with connect(broker) as watcher:
        watcher.subscribe(f"{name}/+")
        hasty = Client(broker.address("r2", "mqtt"), name, connect=False)
        connect(broker, router="r2").disconnect()  # the router has now accepted the earlier connection
        broker.pause("r2")
        # The router reads only the first of these packets before it fails to write its CONNACK.
        hasty.send(connect_packet(V5, name, will=Will(f"{name}/will")) +
                   publish_packet(V5, f"{name}/data", b"x" * 500) * 20 + disconnect_packet(V5))
        hasty.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        hasty.socket.close()
        broker.resume("r2")
        assert [watcher.message().topic for _ in range(20)] == [f"{name}/data"] * 20


def test_a_client_can_alternate_between_routers_while_its_old_queue_is_deleted(broker, name):
    old = None
    for turn in range(60):
        new = Client(broker.address(f"r{turn % 2 + 1}", "mqtt"), name, connect=False)
        new.send(connect_packet(V5, name))
        if old:
            old.abort()
        assert new.receive(CONNACK).reason == 0 and new.subscribe(name, qos=1) == [1]
        old = new
    old.disconnect()


def test_live_messages_do_not_wait_for_the_node_of_the_retained_messages(broker, name):
    with connect(broker) as publisher:
        publisher.publish(f"{name}/state", "retained", qos=1, retain=True)
        retained = status(broker, "amq.mqtt.retained")
        silent = retained["node"]
        candidates = (keep(broker, f"{name}-{number}") for number in range(50))
        device = next(one for one in candidates
                      if status(broker, queue_of(one.client_id))["shard"] != retained["shard"])
        # Earlier tests may have moved all shards to one node.
        if status(broker, queue_of(device.client_id))["node"] == silent:
            interrupt(broker, queue_of(device.client_id), "move")
        device.subscribe(f"{name}/+", qos=1, retain_handling=2)
        broker.pause(silent)
        assert device.subscribe(f"{name}/+", qos=1) == [1]
        publisher.publish(f"{name}/event", "live", qos=1)
        assert device.message().payload == b"live"
        broker.resume(silent)
        assert device.message().payload == b"retained"
