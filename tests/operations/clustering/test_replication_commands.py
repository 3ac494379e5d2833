"""The commands that inspect, reshape and repair a replicated cluster."""

import json
import re
import shutil

import pytest

from cluster import eventually
from cluster_helpers import outcome

pytestmark = pytest.mark.slow

LINES = "".join(f"message {number}\n" for number in range(100))


def refusal(cluster, *arguments):
    code, output = outcome(cluster, *arguments)
    assert code == 1, output
    return output


def status(cluster):
    return json.loads(outcome(cluster, "status", "--json")[1].splitlines()[-1])  # after any notices of waiting


def wait_until_healthy(cluster):
    eventually(lambda: outcome(cluster, "status")[0] == 0)


def fill_queue(cluster):
    """Publishes LINES to a new queue outside the catalog's shard, and returns the queue's name and shard."""
    for name in map("q{}".format, range(100)):
        if shard := json.loads(cluster.segue("queue", "declare", name, "--json"))["shard"]:
            cluster.segue("publish", "--queue", name, "--lines", "--confirm", stdin=LINES)
            return name, shard
    raise AssertionError("all queues are on shard 0")


def test_status_shows_a_missing_replica_and_a_survivor_can_be_forced_to_lead(replicated):
    queue, shard = fill_queue(replicated)
    wait_until_healthy(replicated)
    assert "n1,n2,n3" in replicated.segue("shard", "list")
    assert "is served by node" in refusal(replicated, "shard", "force-leader", shard, "n1", "--yes")
    assert "needs 3 replicas" in refusal(replicated, "node", "drain", "n3")

    replicated.kill("n3")
    replicated.wait_for_shards(lambda one: one["available"] and one["in_sync"] == ["n1", "n2"])
    eventually(lambda: "4 shards under-replicated" in refusal(replicated, "status"))
    eventually(lambda: "DEGRADED" in replicated.segue("shard", "list"))

    replicated.kill("n2")
    replicated.wait_for_shards(lambda one: not one["available"] and one["problem"])
    assert "n2 is down" in refusal(replicated, "shard", "force-leader", shard, "n2", "--yes")
    warning = refusal(replicated, "shard", "force-leader", shard, "n1")
    assert "no answer" in warning and "n1 was in sync" in warning and "nothing was changed" in warning
    assert "served by node n1" in replicated.segue("shard", "force-leader", shard, "n1", "--yes")
    assert replicated.segue("consume", queue, "--count", 100) == LINES


def test_one_command_forces_every_shard_that_is_down(replicated):
    queue, _ = fill_queue(replicated)
    wait_until_healthy(replicated)
    assert "nothing to force" in refusal(replicated, "shard", "force-leader", "all", "--yes")
    replicated.kill("n3")
    replicated.wait_for_shards(lambda one: one["available"] and one["in_sync"] == ["n1", "n2"])
    replicated.segue("publish", "--queue", queue, "--body", "only on n1 and n2", "--confirm")
    # After a crash, n2 cannot prove that its disk is current.
    replicated.kill("n1")
    replicated.kill("n2")
    replicated.start("n2")
    replicated.start("n3")
    replicated.wait_for_shards(lambda one: not one["available"] and "force-leader" in one["problem"])

    def warning(*node):
        return refusal(replicated, "shard", "force-leader", "all", *node)

    eventually(lambda: re.search(r"Shards 0-3 .*: node n3 is NOT in sync.* Node n2 has the better copy", warning("n3")))
    assert re.search(r"(?s)Shards 0-3 \([^)]*\): node n2 was in sync.*the catalog.*nothing was changed", warning())
    assert replicated.segue("shard", "force-leader", "all", "--yes").count(" is served by node ") == 4
    assert replicated.segue("consume", queue, "--count", 101) == LINES + "only on n1 and n2\n"
    replicated.segue("queue", "declare", "afterwards")


def test_a_node_without_a_copy_starts_the_shard_empty(make_cluster):
    cluster = make_cluster(nodes=3, replicas=2, settings={"shards": 4})
    queue, shard = fill_queue(cluster)
    holders = cluster.shards()[shard]["in_sync"]
    [survivor] = {"n1", "n2", "n3"} - set(holders)
    for node in holders:
        cluster.kill(node)
    eventually(lambda: not cluster.shards()[shard]["available"])
    assert "no running node has a copy" in refusal(cluster, "shard", "force-leader", shard, "--yes")
    assert "starts EMPTY" in cluster.segue("shard", "force-leader", shard, survivor, "--yes")
    cluster.segue("publish", "--queue", queue, "--body", "new", "--confirm")
    assert cluster.segue("consume", queue, "--until-empty") == "new\n"


def test_recover_needs_every_node_that_is_not_declared_lost(replicated):
    replicated.kill("n3")
    replicated.wait_for_shards(lambda one: one["available"] and one["in_sync"] == ["n1", "n2"])
    replicated.etcd.wipe()
    replicated.etcd.start()
    eventually(lambda: all("cluster recover" in node.get("etcd_problem", "")
                           for node in status(replicated)["nodes"][:2]))
    assert "Node n1: etcd has lost changes" in refusal(replicated, "status")
    assert "--lost n3" in refusal(replicated, "cluster", "recover")
    assert "not a member" in refusal(replicated, "cluster", "recover", "--lost", "n9")
    assert "n2 is running" in refusal(replicated, "cluster", "recover", "--lost", "n2", "--lost", "n3")
    assert "4 shards" in replicated.segue("cluster", "recover", "--lost", "n3")
    assert not any(node.get("etcd_problem") for node in status(replicated)["nodes"])
    assert "nothing to recover" in replicated.segue("cluster", "recover")


def test_a_dead_node_can_be_drained_and_removed(make_cluster):
    cluster = make_cluster(nodes=4, replicas=3, settings={"shards": 4})
    queue, shard = fill_queue(cluster)
    cluster.segue("shard", "move", shard, "n1", "--wait")
    assert cluster.shards()[shard]["home"] == "n1"
    cluster.kill("n1")
    assert "replica" in refusal(cluster, "node", "remove", "n1")
    cluster.segue("node", "drain", "n1", "--wait")
    cluster.segue("node", "remove", "n1")
    cluster.segue("rebalance", "--apply", "--wait")
    wait_until_healthy(cluster)
    assert {one["home"] for one in cluster.shards()} == {"n2", "n3", "n4"}
    assert cluster.segue("consume", queue, "--count", 100) == LINES


def test_a_backup_of_all_nodes_can_be_restored(replicated):
    queue, _ = fill_queue(replicated)
    wait_until_healthy(replicated)
    backup = replicated.directory / "backup"

    def back_up():  # A backup fails if the replicas change meanwhile.
        shutil.rmtree(backup, ignore_errors=True)
        return outcome(replicated, "backup", "--online", backup)[0] == 0

    eventually(back_up)
    replicated.segue("publish", "--queue", queue, "--body", "after the backup", "--confirm")
    names = list(replicated.processes)
    for name in names:
        replicated.kill(name)
    shutil.rmtree(replicated.directory / "data")
    replicated.etcd.wipe()
    replicated.etcd.start()
    replicated.segue("restore", backup, replicated.directory / "data")
    for name in names:
        replicated.start(name, wait=False)
    eventually(lambda: "cluster recover" in outcome(replicated, "status")[1])
    replicated.segue("cluster", "recover")
    replicated.wait_until_in_sync()
    assert replicated.segue("consume", queue, "--until-empty") == LINES
    replicated.segue("queue", "declare", "after-the-restore")
