"""No client can store state that exhausts a node's memory, or that stops the node from starting."""

import json
import os
import re
import signal
from pathlib import Path

import pytest
from pika import spec

from amqp_client import Closed, Connection, method_frame
from build_settings import SANITIZED
from cluster import eventually
from monitoring import request

pytestmark = pytest.mark.slow(parts=2)

MIB = 1 << 20


def open_channel(cluster, vhost="/"):
    return Connection(cluster.address(listener="amqp"), vhost=vhost).channel()


def peak_memory(cluster, name):
    status = Path(f"/proc/{cluster.processes[name].pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) << 10


def assert_peak_memory_below(cluster, name, limit):
    if not SANITIZED:  # a sanitizer's memory says nothing about the program's
        assert peak_memory(cluster, name) < limit


def store_positions(cluster, vhost, stream, count):
    """Subscribes to `stream` under `count` long names. Each takes about 360 bytes of the node's memory."""
    connection = Connection(cluster.address(listener="amqp"), vhost=vhost)
    try:
        channels = [connection.channel() for _ in range(min(count, 50))]
        channels[0].declare(stream, durable=True, arguments={"x-queue-type": "stream"})
        for channel in channels:
            channel.call(spec.Basic.Qos(prefetch_count=1))
        connection.write(b"".join(
            method_frame(channels[name % len(channels)].number, spec.Basic.Consume(
                queue=stream, consumer_tag=str(name).ljust(255, "x"),
                arguments={"x-stream-automatic-offset-tracking": True})) for name in range(count)))
        for name in range(count):
            channels[name % len(channels)].receive()
    finally:
        connection.disconnect()


def restart_all(cluster, how):
    for name in ("r1", "n1"):
        cluster.stop(name, how)
    cluster.start_all()
    eventually(lambda: request(cluster, "r1", "/readyz")[0] == 200)


def test_stream_positions_count_towards_max_bytes(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.api("PUT", "vhosts/v", {"limits": {"max-bytes": 20_000}})

    def stored_bytes():
        return json.loads(cluster.segue("vhost", "show", "v", "--json"))["stored_bytes"]

    def refuses(count):
        try:
            store_positions(cluster, "v", "s", count)
        except Closed as error:
            assert re.search("406 .*max_bytes.*delete a stream", str(error))
            return True

    store_positions(cluster, "v", "s", 50)
    assert 50 * 255 < stored_bytes() < 20_000
    cluster.api("PUT", "vhosts/v", {"limits": {"max-bytes": 10_000}})
    names = iter(range(51, 1000))
    eventually(lambda: refuses(next(names)), timeout=10)
    before = stored_bytes()
    cluster.restart("n1")
    eventually(lambda: stored_bytes() == before)
    assert not refuses(50)  # the existing names
    eventually(lambda: cluster.get("queues/v/s")["consumers"] == 0)
    cluster.api("DELETE", "queues/v/s/positions/" + "0".ljust(255, "x"))
    assert before - 500 < stored_bytes() < before - 255
    cluster.api("DELETE", "queues/v/s")
    eventually(lambda: stored_bytes() == 0)


def test_one_virtual_host_cannot_take_all_stream_positions(make_cluster):
    cluster = make_cluster(nodes=1, settings={"memory_limit": "96MiB"})  # 7 MiB for positions
    for name in ("greedy", "modest"):
        cluster.api("PUT", f"vhosts/{name}")
    with pytest.raises(Closed, match="406 .*its share"):
        for stream in range(12):
            store_positions(cluster, "greedy", str(stream), 1000)
    store_positions(cluster, "modest", "s", 1000)
    store_positions(cluster, "greedy", "0", 1000)  # the existing names
    for stream in range(5):
        cluster.api("DELETE", f"queues/greedy/{stream}")
    store_positions(cluster, "greedy", "new", 1000)


def test_stream_positions_above_the_limit_load_without_extra_copies(make_cluster):
    cluster = make_cluster(nodes=1, settings={"memory_limit": "1GiB"})
    restart_all(cluster, signal.SIGTERM)
    empty = peak_memory(cluster, "n1")
    for stream in range(20):
        store_positions(cluster, "/", str(stream), 2000)
    cluster.config["nodes"][0]["memory_limit"] = "96MiB"
    cluster.write_config()
    restart_all(cluster, signal.SIGTERM)
    assert_peak_memory_below(cluster, "n1", empty + 24 * MIB)  # the positions take 14 MiB
    store_positions(cluster, "/", "0", 2000)
    with pytest.raises(Closed, match="406 .*its share"):
        store_positions(cluster, "/", "0", 2001)
    cluster.api("PUT", "vhosts/other")
    store_positions(cluster, "other", "s", 50)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_a_catalog_loads_without_extra_copies(make_cluster, how):
    cluster = make_cluster(nodes=1, settings={"memory_limit": "1GiB"})
    open_channel(cluster).declare("first")
    empty = {name: peak_memory(cluster, name) for name in ("n1", "r1")}
    channel = open_channel(cluster)
    for name in range(1000):
        channel.declare(str(name), durable=True, arguments={"note": "x" * 40_000})
    restart_all(cluster, how)
    assert open_channel(cluster).ready("999") == 0
    for name in ("n1", "r1"):
        assert_peak_memory_below(cluster, name, empty[name] + 60 * MIB)  # the arguments take 38 MiB


def test_a_node_that_missed_changes_loads_a_snapshot_beside_its_catalog(make_cluster):
    cluster = make_cluster(nodes=2, settings={"memory_limit": "1GiB"})
    channel = open_channel(cluster)
    channel.declare("first")
    empty = peak_memory(cluster, "n2")
    for name in range(1000):
        channel.declare(str(name), arguments={"note": "x" * 40_000})
    cluster.stop("n2")
    missed = [f"missed{number}" for number in range(8)]
    for name in missed:
        cluster.api("PUT", f"exchanges/%2F/{name}", {"durable": True, "type": "fanout"})
    cluster.restart("n1")  # which empties its cache of recent changes
    cluster.start("n2")
    cluster.wait_for_log("n2", "event=catalog_replaced")
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    for number, name in enumerate(missed):
        channel.declare(name)
        for queue in (name, str(number)):
            channel.call(spec.Queue.Bind(queue=queue, exchange=name, routing_key=""))
        channel.publish("", exchange=name)
        assert not channel.await_confirms([number + 1])
        assert channel.get(name) and channel.get(str(number))
    assert_peak_memory_below(cluster, "n2", empty + 60 * MIB)  # the arguments take 38 MiB


def test_arguments_have_a_limited_number_of_values(channel):
    with pytest.raises(Closed, match="406 .* 1025 values.* the limit is 1024"):
        channel.call(spec.Queue.Bind(queue="q", exchange="amq.direct", routing_key="", arguments={"a": [None] * 1024}))


def test_one_virtual_host_cannot_fill_the_catalog(make_cluster):
    cluster = make_cluster(nodes=1, settings={"memory_limit": "128MiB"})
    for name in ("greedy", "modest"):
        cluster.api("PUT", f"vhosts/{name}")
    greedy = open_channel(cluster, "greedy")
    greedy.declare("q")
    arguments = {"a": ["x" * 50] * 1000}
    with pytest.raises(Closed, match="506"):
        for key in range(2000):
            greedy.call(spec.Queue.Bind(queue="q", exchange="amq.direct", routing_key=str(key), arguments=arguments))
    modest = open_channel(cluster, "modest")
    for name in range(50):
        modest.declare(str(name))

    for name in ("n1", "r1"):
        cluster.kill(name)
    cluster.start_all()
    eventually(lambda: request(cluster, "r1", "/readyz")[0] == 200)  # loading a full catalog can outlast a login
    open_channel(cluster, "modest").declare("after")
    for name in ("n1", "r1"):
        assert_peak_memory_below(cluster, name, 128 * MIB)
    cluster.api("DELETE", "vhosts/greedy")


def test_a_queue_with_many_bindings_is_deleted_with_its_auto_delete_exchange(cluster, connect):
    cluster.api("POST", "definitions", {
        "queues": [{"name": name} for name in ("goes", "stays")],
        "exchanges": [{"name": name, "type": "direct", "auto_delete": True} for name in ("shared", "own")],
        "bindings": [{"source": source, "destination": queue, "routing_key": str(key)}
                     for source, queue, keys in [("shared", "goes", 2500), ("own", "goes", 1), ("shared", "stays", 1)]
                     for key in range(keys)]})
    connect().channel().call(spec.Queue.Delete(queue="goes"))
    left = cluster.get("definitions")
    assert [exchange["name"] for exchange in left["exchanges"]] == ["shared"]
    assert [binding["destination"] for binding in left["bindings"]] == ["stays"]


def test_wal_replay_spills_to_disk(make_cluster):
    cluster = make_cluster(nodes=1, settings={"memory_limit": "1GiB"})
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    queues, count = ["a", "b", "c"], 120
    for name in queues:
        channel.declare(name)
    filler = os.urandom(MIB - 3)
    for number in range(count):
        channel.publish(queues[number % 3], b"%03d" % number + filler)
        assert not channel.await_confirms([number + 1])
    cluster.kill("n1")

    # With a lower limit, the log holds more than fits in memory, as it can after a wide fan-out.
    cluster.config["nodes"][0]["memory_limit"] = "96MiB"
    cluster.write_config()
    for _ in range(2):  # the second replay finds the files that the first one wrote
        cluster.start("n1")
        cluster.wait_for_log("n1", "event=catalog_loaded")
        assert_peak_memory_below(cluster, "n1", 96 * MIB)
        cluster.kill("n1")
    cluster.start("n1")
    eventually(lambda: json.loads(cluster.segue("vhost", "show", "/", "--json"))["message_bytes"] == count * MIB)
    for number in range(1, count, 3):
        assert channel.get("b").body == b"%03d" % number + filler
    assert (channel.ready("b"), channel.ready("c")) == (0, count // 3)
