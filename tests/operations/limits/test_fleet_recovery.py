"""A fleet gets back in after an outage, and gets its retained messages, at a cost that fits the task."""

import asyncio
import contextlib
import itertools
import random
import re
import select
import ssl
import subprocess
import time
from pathlib import Path

import pytest

from amqp_client import Connection
from cluster import SOURCE, TIMEOUT, eventually
from monitoring import Scrape
from mqtt_client import CONNACK, V3, V5, Client, connect_packet, publish_packet, subscribe_packet, unsubscribe_packet
from mqtt_routers import connect, keep, retained, send
from tenant_checks import add_administrator, add_tenant, repeating

pytestmark = pytest.mark.slow


def retain(cluster, topics, body):
    with connect(cluster) as publisher:
        publisher.send(b"".join(publish_packet(V5, topic, body, retain=True) for topic in topics))
        publisher.publish(topics[0], body, qos=1, retain=True)


def test_retained_messages_are_read_at_about_their_size_after_a_restart(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, production_defaults=True)
    # Short runs of neighbours look like a sequential reader, for which a node would read ahead.
    devices = random.Random(1).sample(range(10**6), 200)
    topics = [f"home/{device}/{entity}" for device in devices for entity in range(10)]
    retain(cluster, topics, bytes(600))
    cluster.restart("n1")

    def read_all():
        with connect(cluster) as reader:
            reader.subscribe("home/#")
            assert sorted(one.topic for one in reader.messages(len(topics))) == sorted(topics)
        return int(re.search(r"rchar: (\d+)", Path(f"/proc/{cluster.processes['n1'].pid}/io").read_text())[1])

    # The first subscriber also waits for the rebuild of the index.
    before = read_all()
    assert read_all() - before <= len(topics) * (600 + (16 << 10))


def test_a_late_retained_message_never_follows_a_newer_value(make_cluster):
    cluster = make_cluster(nodes=2, mqtt=True)
    topics = [f"site/{number:04}" for number in range(600)]
    retain(cluster, topics, b"old")
    store = cluster.get("queues/%2F/amq.mqtt.retained")["node"]
    readers = (keep(cluster, f"r{number}") for number in range(100))
    reader = next(one for one in readers if one.subscribe("live", qos=1)
                  and cluster.get(f"queues/%2F/mqtt-subscription-{one.client_id}qos1")["node"] != store)
    reader.subscribe("site/#", qos=1, retain_handling=2)
    with connect(cluster) as sensor:
        with cluster.paused(store):
            reader.subscribe("site/#", qos=1)
            sensor.send_publish(topics[0], b"new", qos=1, retain=True)
            assert reader.message().payload == b"new"
        received = {}
        while len(received.keys() - {topics[0]}) < len(topics) - 1:
            message = reader.message()
            received[message.topic] = message.payload
    assert received.get(topics[0], b"new") == b"new"


def test_retained_messages_arrive_although_every_page_is_late(make_cluster, tmp_path):
    cluster, library, lag = make_cluster(nodes=1, mqtt=True), tmp_path / "failing_reads.so", tmp_path / "lag"
    subprocess.run(["c++", "-shared", "-fPIC", "-o", library, SOURCE / "tests/fakes/failing_reads.cc"], check=True)
    topics = [f"site/{number:04}" for number in range(300)]
    retain(cluster, topics, b"on")
    cluster.environment |= {"LD_PRELOAD": library, "SEGUE_TEST_READS_LAG": lag}
    cluster.restart("n1")
    # The node has read all keys when it answers this subscription.
    eventually(lambda: retained(cluster, topics[0]))
    lag.touch()
    with connect(cluster) as dashboard, connect(cluster) as sensor, repeating(lambda: sensor.publish("site/live"), 0.2):
        dashboard.subscribe("site/#")
        missing, deadline = set(topics), time.monotonic() + TIMEOUT
        while missing:
            assert time.monotonic() < deadline, len(missing)
            missing.discard(dashboard.message().topic)


def test_a_full_store_of_retained_messages_is_reported(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, settings={"memory_limit": "64MiB"})
    others = [f"devices/{number}/status" for number in range(100)]
    retain(cluster, others + [f"devices/v1.2/{number}/{'x' * 200}" for number in range(15_000)], b"x")
    cluster.wait_for_log("n1", "WARN .*event=keys_full .*queue=amq.mqtt.retained")
    count = eventually(lambda: re.search(r"no memory for new retained topics.* match 'devices/v1.2/#' \(([\d,]+)\)\n",
                                         cluster.segue("status")))[1]
    [queue] = eventually(lambda: cluster.get("attention")["items"])
    assert (queue["name"], queue["cause"]) == ("amq.mqtt.retained", "keys_full")

    asked = cluster.spawn("mqtt", "remove-retained", "devices/v1.2/#", stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
    assert f"removes {count} retained messages" in asked.communicate()[1] and asked.returncode != 0
    assert cluster.segue("mqtt", "remove-retained", "devices/v1.2/#", "--yes") == f"removed {count} retained messages\n"
    eventually(lambda: "retained" not in cluster.segue("status"))
    assert retained(cluster, "#").keys() == set(others)


@pytest.mark.not_sanitized("fills the catalog")
@pytest.mark.parametrize("vhosts", [1, 2])
def test_a_catalog_that_is_nearly_full_is_reported_before_it_refuses_anything(make_cluster, vhosts):
    cluster = make_cluster(nodes=1, settings={"memory_limit": "128MiB"})
    add_administrator(cluster)
    cluster.api("PUT", "users/app", {"password": "app", "tags": "management"})
    if vhosts == 2:
        cluster.api("PUT", "vhosts/other", {})
    for queue in "greedy", "modest":
        cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
    keys, arguments = itertools.count(), {f"{number:024}": "x" * 24 for number in range(200)}

    def alarms(**login):
        return [one["reason"] for one in cluster.get("overview", **login)["alarms"] if one["resource"] == "catalog_full"]

    while not alarms():
        cluster.api("POST", "bindings/%2F/e/amq.topic/q/greedy", {"routing_key": str(next(keys)), "arguments": arguments})
    assert re.search(r"nearly full.* 'greedy' in '/' \(\d.* MiB\), 'modest'", cluster.segue("status"))
    assert "greedy" not in alarms(login=("app", "app"))[0]
    cluster.api("DELETE", "queues/%2F/greedy")
    eventually(lambda: not alarms())


def test_ten_thousand_filters_fit_in_one_session(make_cluster):
    with keep(make_cluster(nodes=1, mqtt=True), "hub") as hub:
        filters = [f"homeassistant/sensor/{number}/".ljust(150, "x") for number in range(10_000)]
        assert hub.subscribe(*filters[:5000], qos=1) + hub.subscribe(*filters[5000:], qos=1) == [1] * 10_000


def test_pipelined_subscribes_share_their_syncs(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, slow_disks=True)
    cluster.delay_syncs("n1", 0.01)
    numbers, too_long = range(1, 1001), "x" * 300
    topic_of = lambda number: too_long if number == 500 else f"d/{number}"

    def exchange(packets):
        """Returns the answers and the messages for two publishes that follow the packets."""
        before = Scrape(cluster, "n1")("segue_node_fsync_duration_seconds_count")
        hub.send(b"".join(packets) + publish_packet(V5, "d/1000") + publish_packet(V5, "d/1"))
        answers = [hub.receive() for _ in numbers]
        assert [answer.packet_id for answer in answers] == list(numbers)
        assert Scrape(cluster, "n1")("segue_node_fsync_duration_seconds_count") - before < 200
        return answers, [message.topic for message in hub.drain()]

    with connect(cluster) as hub:
        answers, received = exchange(subscribe_packet(V5, number, [(topic_of(number), 1)]) for number in numbers)
        assert [one.packet_id for one in answers if one.reasons != [1] or one.properties] == [500]
        assert received == ["d/1000", "d/1"]
        answers, received = exchange(unsubscribe_packet(V5, number, [topic_of(number)]) for number in numbers)
        assert [one.packet_id for one in answers if one.reasons != [0]] == [500] and received == []


async def connect_slowly(address, source, think):
    """Logs in over TLS 1.2, and awaits `think()` after the server's first answer. Raises OSError after a failure."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, ssl.TLSVersion.TLSv1_2
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing)
    reader, writer = await asyncio.open_connection(*address, local_addr=(source, 0))

    async def complete(step, think=None):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            writer.write(outgoing.read())
            if not (data := await reader.read(1 << 16)):
                raise ConnectionError("closed by the broker")
            incoming.write(data)
            think = think and await think()

    with contextlib.closing(writer):
        await complete(tls.do_handshake, think)
        tls.write(connect_packet(V3, ""))
        assert await complete(tls.read) == b"\x20\x02\0\0"


def test_slow_tls_handshakes_finish_while_more_wait(make_cluster):
    # The router has room for 25 handshakes. Each takes longer than timeouts.login.
    cluster = make_cluster(nodes=1, mqtt=["mqtts"], router={"memory_limit": "64MiB"},
                           settings={"timeouts": {"login": "1s"}})
    address = cluster.mqtt_address(listener="mqtts")

    async def fleet():
        await asyncio.gather(*(connect_slowly(address, "127.0.0.1", lambda: asyncio.sleep(2.5)) for _ in range(40)))

    asyncio.run(asyncio.wait_for(fleet(), TIMEOUT))


def test_handshakes_that_stall_make_room_for_another_address(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=["mqtts"], router={"memory_limit": "64MiB"})
    address = cluster.mqtt_address(listener="mqtts")

    async def scenario():
        answered = asyncio.Semaphore(0)

        async def stall():
            answered.release()
            await asyncio.Future()

        attackers = [asyncio.create_task(connect_slowly(address, "127.0.0.2", stall)) for _ in range(100)]
        for _ in range(25):
            await answered.acquire()
        await connect_slowly(address, "127.0.0.3", None)
        for attacker in attackers:
            attacker.cancel()

    asyncio.run(asyncio.wait_for(scenario(), TIMEOUT))
    assert "did not finish within 30 s" not in cluster.log("r1")


def test_a_worker_does_not_wait_behind_the_password_hashes_of_a_fleet(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, settings={"timeouts": {"login": "1m"}})
    add_administrator(cluster)
    names = [f"d{number}" for number in range(60)]
    for name in [*names, "worker"]:
        cluster.api("PUT", f"users/{name}", {"password": name, "tags": ""})
        cluster.api("PUT", f"permissions/%2F/{name}", dict.fromkeys(("configure", "write", "read"), ".*"))
    devices = [Client(cluster.address(listener="mqtt"), connect=False) for _ in names]
    for device, name in zip(devices, names):
        device.send(connect_packet(V5, name, user=name, password=name))
    Connection(cluster.address(listener="amqp"), login=("worker", "worker"))
    answered, _, _ = select.select([device.socket for device in devices], [], [], 0)
    assert len(answered) < len(devices) / 2
    for device in devices:
        assert device.receive(CONNACK).reason == 0


def test_the_filters_of_a_subscribe_share_their_commits(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True)
    filters = [f"home/{number}/state" for number in range(500)]
    device = keep(cluster, "home")
    assert device.subscribe(*filters, qos=1) == [1] * len(filters)
    send(cluster, filters[-1], "on")
    assert device.message().topic == filters[-1]
    assert device.unsubscribe(*filters) == [0] * len(filters)
    assert [one for one in cluster.get("bindings") if one["source"] == "amq.topic"] == []
    assert Scrape(cluster, "n1")("segue_node_fsync_duration_seconds_count") < 150


def test_a_refused_filter_leaves_no_queue(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True)
    add_administrator(cluster)
    add_tenant(cluster, "eve", {})
    cluster.api("PUT", "topic-permissions/eve/eve", {"exchange": "amq.topic", "write": "", "read": "^own"})
    with Client(cluster.address(listener="mqtt"), user="eve:eve", password="eve") as client:
        assert client.subscribe("$share/a/other", "$share/b/other", "other") == [0x87] * 3
        assert cluster.get("queues/eve") == []
        assert client.subscribe("own/1", "other", "own/2") == [0, 0x87, 0]
