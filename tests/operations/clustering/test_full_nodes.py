"""New queues, shards and replicas avoid a node that refuses publishes, and full replicas get substitutes."""

import json
import os
import subprocess
from contextlib import ExitStack

import pytest
from pika import spec

from cluster import eventually
from queue_helpers import bodies, open_channel, publish, refusal, set_policy, status, take
from small_disks import disk_alarm, on_disks  # noqa: F401 (a fixture)

pytestmark = pytest.mark.slow


def declare_exclusive(channel):
    return channel.call(spec.Queue.Declare(queue="", exclusive=True)).queue


def planned_targets(cluster, *command):
    return {move["target"] for move in json.loads(cluster.segue(*command, "--dry-run", "--json"))["moves"]}


def replica_nodes(shard):
    return {replica["node"] for replica in shard["replicas"]}


def test_new_reply_queues_avoid_a_full_node(make_cluster):
    cluster = make_cluster(nodes=3)
    channel = open_channel(cluster)
    usual = status(cluster, declare_exclusive(channel))["node"]
    with disk_alarm(cluster, usual):
        clients = [open_channel(cluster) for _ in range(30)]
        for client in clients:
            queue = declare_exclusive(client)
            assert status(cluster, queue)["node"] != usual
            client.consume(queue, no_ack=True)
            channel.publish(queue, b"reply")
        assert all(bodies(take(client, 1, ack=False)) == [b"reply"] for client in clients)

        with ExitStack() as alarms:
            for node in {"n1", "n2", "n3"} - {usual}:
                alarms.enter_context(disk_alarm(cluster, node))
            assert status(cluster, declare_exclusive(channel))["node"] == usual
    assert status(cluster, declare_exclusive(channel))["node"] == usual


def test_new_partitions_and_shards_avoid_a_full_node(make_cluster):
    cluster = make_cluster(nodes=3, settings={"shards": 6})

    def nodes_of(queue, count):
        def probe():
            partitions = [one for one in status(cluster, queue).get("partitions", []) if one["state"] == "open"]
            return len(partitions) == count and {partition["node"] for partition in partitions}
        return eventually(probe)

    channel = open_channel(cluster)
    channel.declare("resized")
    full = next(node for node in ("n3", "n2") if node != status(cluster, "resized")["node"])
    others = {"n1", "n2", "n3"} - {full}
    with disk_alarm(cluster, full):
        channel.declare("new", arguments={"x-partitions": 4})
        assert nodes_of("new", 4) == others
        set_policy(cluster, "resized", {"partitions": 4})
        assert nodes_of("resized", 4) == others
        cluster.segue("shard", "grow", 12)
        assert {shard["node"] for shard in cluster.shards()[6:]} == others
    assert planned_targets(cluster, "rebalance") == {full}


def test_moves_avoid_a_full_node_that_has_a_replica(make_cluster):
    cluster = make_cluster(nodes=4, replicas=3, settings={"shards": 12})
    shards = cluster.wait_until_in_sync()
    full = min(planned_targets(cluster, "node", "drain", "n1"))
    followed = next(shard for shard in shards if shard["home"] != full and full in shard["in_sync"])
    with disk_alarm(cluster, full):
        assert planned_targets(cluster, "node", "drain", "n1") == {"n2", "n3", "n4"} - {full}
        error = refusal(cluster, "shard", "move", followed["shard"], full)
        assert f"node {full} refuses publishes (disk: less than free_disk_limit" in error


def test_a_shard_whose_disks_are_all_full_continues_on_other_nodes(on_disks):
    cluster = on_disks(*[80] * 5, replicas=3, settings={"shards": 5})
    cluster.wait_until_in_sync()
    open_channel(cluster).declare("q")
    sent = [b"%5000d" % number for number in range(200)]
    publish(cluster, "q", sent)
    number = status(cluster, "q")["shard"]
    before = [replica_nodes(shard) for shard in cluster.wait_for_shards(lambda shard: len(shard["replicas"]) == 3)]
    full = before[number]

    def has_left(shard):
        return shard["available"] and full.isdisjoint(shard["in_sync"])

    fillers = [cluster.data_dir(node) / "filler" for node in full]
    for filler in fillers:
        subprocess.run(["dd", "if=/dev/zero", f"of={filler}", "bs=1M"], capture_output=True)
    # A leader without any space cannot send a snapshot, and must not hold up those of the other leaders.
    cluster.wait_for_shards(lambda shard: has_left(shard) or before[shard["shard"]] == full)
    for filler in fillers:
        os.truncate(filler, filler.stat().st_size - (12 << 20))  # still below free_disk_limit
    cluster.wait_for_shards(has_left)
    publish(cluster, "q", [b"meanwhile"])

    for filler in fillers:
        filler.unlink()
    eventually(lambda: replica_nodes(shard := cluster.shards()[number]) == full == set(shard["in_sync"]))
    channel = open_channel(cluster)
    channel.consume("q")
    assert bodies(take(channel, len(sent) + 1)) == [*sent, b"meanwhile"]
