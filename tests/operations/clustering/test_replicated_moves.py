"""The rate limit, the progress and the cancelling of moves in a replicated cluster."""

import json
import subprocess
import time
from typing import Any

import pytest

from cluster import TIMEOUT, Cluster, eventually
from cluster_helpers import outcome
from monitoring import Scrape
from test_replication_commands import fill_queue

pytestmark = pytest.mark.slow

BACKLOG_BYTES = 8_000_000
RATE = 64 * 1024


def start_cluster(make_cluster: Any, nodes: int, shards: int, **replication: str) -> Cluster:
    # Keep a busy machine from costing a shard a replica, which would turn its move into a repair without the limit.
    replication |= {"failure_timeout": "4s", "slow_threshold": "1h"}
    started = make_cluster(nodes=nodes, replicas=3,
                           settings={"shards": shards, "moves": {"automatic": "off"}, "replication": replication})
    started.wait_until_in_sync()
    started.wait_for_shards(lambda shard: shard["node"] == shard["home"])
    return started


@pytest.fixture
def cluster(make_cluster: Any) -> Cluster:
    return start_cluster(make_cluster, 4, shards=4)


def add_backlog(cluster: Cluster) -> tuple[str, int, str]:
    """Returns a queue with a backlog, its shard, and a node that has no replica of that shard."""
    queue, shard = fill_queue(cluster)
    lines = ("x" * 100_000 + "\n") * (BACKLOG_BYTES // 100_000)
    cluster.segue("publish", "--queue", queue, "--lines", "--confirm", stdin=lines)
    return queue, shard, min(outsiders(cluster, shard))


def replica_nodes(cluster: Cluster, shard: int) -> set[str]:
    return {replica["node"] for replica in cluster.shards()[shard]["replicas"]}


def outsiders(cluster: Cluster, shard: int) -> set[str]:
    return {node["id"] for node in cluster.config["nodes"]} - replica_nodes(cluster, shard)


def wait_for_copy(cluster: Cluster, shard: int, copied_bytes: int) -> dict[str, Any]:
    """Returns the shard's move once it has copied more than `copied_bytes`, and has an estimate."""

    def probe() -> dict[str, Any] | None:
        move = cluster.get("shards")[shard]["move"]
        assert move, "the move has ignored its rate limit"
        return move if move["copied_bytes"] > copied_bytes and move.get("seconds_left") else None

    return eventually(probe)


def test_a_move_obeys_its_rate_and_reports_its_progress(cluster: Cluster) -> None:
    queue, shard, target = add_backlog(cluster)
    leader = cluster.shards()[shard]["node"]
    began = time.monotonic()
    cluster.segue("shard", "move", shard, target, "--rate", RATE)
    move = wait_for_copy(cluster, shard, 2 * RATE)
    seconds = time.monotonic() - began
    assert move["phase"] == "copying"
    assert move["copied_bytes"] < RATE * (seconds + 1)
    assert 1000 < move["elapsed_ms"] < 1000 * seconds
    assert BACKLOG_BYTES < move["total_bytes"] < 1.1 * BACKLOG_BYTES
    assert move["bytes_left"] == move["total_bytes"] - move["copied_bytes"]
    assert move["bytes_left"] / RATE <= move["seconds_left"] < 24 * 3600
    eventually(lambda: f"to {target}, copying, " in (text := cluster.segue("shard", "list"))
               and " MiB, about " in text.partition("Pending moves")[2])
    eventually(lambda: " MiB left, about " in outcome(cluster, "status")[1].partition("moving 1 shard")[2])
    assert 0 < Scrape(cluster, leader)("segue_node_move_remaining_bytes") <= move["bytes_left"]
    eventually(lambda: Scrape(cluster, leader)("segue_node_move_remaining_seconds") > 0)

    # The backlog grows faster than the new rate, which must not keep the move from ending.
    publisher = cluster.spawn("publish", "--queue", queue, "--lines", "--confirm", stdin=subprocess.PIPE)
    mover = cluster.spawn("shard", "move", shard, target, "--rate", "4MiB", "--wait")
    deadline = time.monotonic() + TIMEOUT
    while mover.poll() is None:
        assert time.monotonic() < deadline
        publisher.stdin.write("x" * 100_000 + "\n")
        time.sleep(0.02)
    assert mover.returncode == 0
    assert cluster.shards()[shard]["node"] == target
    assert cluster.log(leader).count(f"event=rebuild_started shard={shard} ") == 1


def test_repairs_do_not_wait_for_a_slow_move(make_cluster: Any) -> None:
    cluster = start_cluster(make_cluster, 5, shards=15, replace_after="5s")
    _, shard, target = add_backlog(cluster)
    (lost,) = outsiders(cluster, shard) - {target}
    leader = cluster.shards()[shard]["node"]
    cluster.segue("shard", "move", shard, target, "--rate", RATE // 4)
    wait_for_copy(cluster, shard, 0)
    cluster.kill(lost)
    cluster.wait_until_in_sync()
    assert "the repair of another shard goes first" in cluster.log(leader)
    copied_bytes = cluster.shards()[shard]["move"]["copied_bytes"]
    assert 0 < copied_bytes < wait_for_copy(cluster, shard, copied_bytes)["copied_bytes"] < BACKLOG_BYTES / 2


def test_a_move_that_is_planned_as_free_copies_nothing(cluster: Cluster) -> None:
    _, shard, outsider = add_backlog(cluster)
    cluster.segue("shard", "move", shard, outsider, "--wait")
    replicas = replica_nodes(cluster, shard)

    def added_replicas() -> int:
        return sum(cluster.log(node).count("event=replica_added") for node in ("n1", "n2", "n3", "n4"))

    added = added_replicas()
    for follower in sorted(replicas - {outsider}):
        plan = json.loads(cluster.segue("shard", "move", shard, follower, "--wait", "--json"))
        assert [move["bytes"] for move in plan["moves"]] == [0]
        assert replica_nodes(cluster, shard) == replicas
    assert added_replicas() == added


def test_a_cancelled_move_removes_its_replica_and_stops_a_drain(cluster: Cluster) -> None:
    _, shard, target = add_backlog(cluster)
    replicas = replica_nodes(cluster, shard)
    cluster.segue("shard", "move", shard, target, "--rate", RATE)
    wait_for_copy(cluster, shard, 0)
    cluster.segue("shard", "move", shard, "--cancel")
    eventually(lambda: replica_nodes(cluster, shard) == replicas)
    eventually(lambda: not list(cluster.data_dir(target).glob(f"shards/*{shard}/incoming")))

    home = cluster.shards()[shard]["home"]
    drain = cluster.spawn("node", "drain", home, "--rate", RATE, "--wait", stderr=subprocess.PIPE)
    eventually(lambda: cluster.shards()[shard]["move"])
    wait_for_copy(cluster, shard, 0)
    cluster.segue("shard", "move", shard, "--cancel")
    remedy = f"the move of shard {shard} was cancelled. Run `segue node drain {home}` to finish the drain"
    assert remedy in drain.communicate(timeout=TIMEOUT)[1]
    assert drain.returncode == 1
    assert remedy in outcome(cluster, "status")[1]
    assert remedy in cluster.segue("node", "list")
    cluster.segue("node", "drain", home, "--wait")
    assert "drained" in cluster.segue("node", "list")
