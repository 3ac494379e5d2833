"""Copies that are rebuilt from a snapshot, and copies that must not be."""

import shutil

import pytest

from cluster import eventually
from cluster_helpers import outcome
from monitoring import request
from test_replication_commands import LINES, fill_queue, refusal, status, wait_until_healthy

pytestmark = pytest.mark.slow


def test_an_interrupted_rebuild_shows_its_progress_and_continues(make_cluster):
    cluster = make_cluster(nodes=3, replicas=3, settings={
        "shards": 3, "replication": {"recovery_bytes_per_second": "256KiB", "held_wal_bytes": "0"}})
    queue, shard = fill_queue(cluster)
    cluster.segue("publish", "--queue", queue, "--lines", "--confirm", stdin=("x" * 100_000 + "\n") * 200)
    leader = cluster.shards()[shard]["node"]
    target = "n3" if leader != "n3" else "n2"
    cluster.wipe(target)
    cluster.start(target, wait=False)

    def replica():
        return next(one for one in cluster.shards()[shard]["replicas"] if one["node"] == target)

    eventually(lambda: (found := replica()).get("seconds_left", 0) > 0
               and 10_000_000 < found["bytes_left"] < 19_000_000)
    eventually(lambda: f"{target} is catching up, " in (text := refusal(cluster, "status")) and " left, about " in text)
    eventually(lambda: f"{target} rebuilding, " in cluster.segue("shard", "list"))
    eventually(lambda: any(one.get("seconds_left") for one in cluster.get("shards")[shard]["replicas"]))

    cluster.kill(target)
    cluster.start(target, wait=False)
    cluster.wait_for_log(leader, rf"event=rebuild_started shard={shard} .*staged_bytes=\d{{7}}")

    cluster.config["replication"]["recovery_bytes_per_second"] = "0"
    cluster.write_config()
    sources = {"n1", "n2", "n3"} - {target}
    for node in sources:
        cluster.kill(node)
    for node in sources:
        cluster.start(node, wait=False)
    cluster.wait_until_in_sync()
    assert not list(cluster.data_dir(target).glob("shards/*/incoming"))
    assert cluster.segue("consume", queue, "--count", 100) == LINES


def restore_old_disks(cluster, change):
    """Starts n1 and n2 from copies of their directories that predate `change`, and n3 after them."""
    wait_until_healthy(cluster)
    for node in ("n1", "n2"):
        cluster.pause(node)
        shutil.copytree(cluster.data_dir(node), cluster.directory / f"old-{node}")
        cluster.resume(node)
        wait_until_healthy(cluster)
    change()
    for name in ("r1", "n3", "n1", "n2"):
        cluster.pause(name)
    for name in ("r1", "n3", "n1", "n2"):
        cluster.kill(name)
    for node in ("n1", "n2"):
        shutil.rmtree(cluster.data_dir(node))
        (cluster.directory / f"old-{node}").rename(cluster.data_dir(node))
        cluster.start(node)
    cluster.start("r1")
    cluster.wait_for_log("r1", "event=node_up")
    cluster.wait_for_shards(lambda one: one["available"] and one["in_sync"] == ["n1", "n2"])
    cluster.start("n3", wait=False)


def publish_twice(cluster, queue):
    """The second publish tells the followers that the first one has committed."""
    for body in ("later", "last"):
        cluster.segue("publish", "--queue", queue, "--body", body, "--confirm")


def test_a_copy_that_contradicts_the_leader_is_kept_until_it_is_discarded(replicated):
    queue, shard = fill_queue(replicated)
    restore_old_disks(replicated, lambda: publish_twice(replicated, queue))
    eventually(lambda: shard in status(replicated)["nodes"][2].get("set_aside_shards", ()))
    assert "Node n3: it has committed" in refusal(replicated, "status")
    assert "n3 set aside" in replicated.segue("shard", "list")
    assert "copy_set_aside" in [alarm["resource"] for alarm in replicated.get("overview")["alarms"]]
    assert "n1 has set no copy aside" in refusal(replicated, "shard", "discard-copies", "n1", "--yes")
    assert "nothing was changed" in refusal(replicated, "shard", "discard-copies", "n3")
    assert "will be rebuilt" in replicated.segue("shard", "discard-copies", "n3", "--yes")


def test_the_cluster_can_go_back_to_a_node_that_has_later_queues(replicated):
    fill_queue(replicated)

    def change():
        for number in range(10):
            replicated.segue("queue", "declare", f"later{number}")
        publish_twice(replicated, "later9")

    restore_old_disks(replicated, change)
    replicated.wait_for_log("n3", "event=catalog_diverged .*keep this node's data directory")
    eventually(lambda: "Node n3: it has committed catalog changes and entries" in refusal(replicated, "status"))
    assert "new, empty data directory" in refusal(replicated, "shard", "discard-copies", "n3", "--yes")
    eventually(lambda: "has set aside" in request(replicated, "n3", "/readyz")[1])

    # This is the procedure in docs/how-to/respond-to-failures.md.
    for name in ("r1", "n1", "n2", "n3"):
        replicated.kill(name)
    for node in ("n1", "n2"):
        replicated.data_dir(node).rename(replicated.directory / f"restored-{node}")
    replicated.start("n3")
    replicated.start("r1")
    replicated.wait_for_log("r1", "event=node_up")
    eventually(lambda: status(replicated)["nodes"][-1].get("set_aside_shards"))
    eventually(lambda: outcome(replicated, "shard", "force-leader", "all", "n3", "--yes")[0] == 0)
    replicated.start("n1", wait=False)
    replicated.start("n2", wait=False)
    wait_until_healthy(replicated)
    assert replicated.segue("consume", "later9", "--count", 2) == "later\nlast\n"
