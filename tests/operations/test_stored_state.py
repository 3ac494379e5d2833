"""No client can store state that exhausts a node's memory, or that stops the node from starting."""

import json
import os
import re
from pathlib import Path

import pytest
from pika import spec

from amqp_client import Closed, Connection
from build_settings import SANITIZED
from cluster import eventually
from monitoring import request

MIB = 1 << 20


def open_channel(cluster, vhost="/"):
    return Connection(cluster.address(listener="amqp"), vhost=vhost).channel()


def assert_peak_memory_below(cluster, name, limit):
    process = Path(f"/proc/{cluster.processes[name].pid}")
    if SANITIZED:
        return  # a sanitizer's memory says nothing about the program's
    assert int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) << 10 < limit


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
    eventually(lambda: json.loads(cluster.segue("vhost", "show", "/", "--json"))["bytes"] == count * MIB)
    for number in range(1, count, 3):
        assert channel.get("b").body == b"%03d" % number + filler
    assert (channel.ready("b"), channel.ready("c")) == (0, count // 3)
