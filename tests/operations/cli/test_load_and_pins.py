"""The command and the API show the same loads, pins and advice."""

import json
import re
from collections.abc import Callable

from cluster import Cluster, eventually


def pinned(cluster: Cluster) -> list[int]:
    listed = [shard["shard"] for shard in json.loads(cluster.segue("shard", "list", "--json")) if shard["pinned"]]
    assert listed == [shard["shard"] for shard in cluster.get("shards") if shard["pinned"]]
    return listed


def test_a_move_pins_its_shard_until_it_is_released(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(nodes=2)
    homes = [shard["node"] for shard in cluster.get("shards")]
    other = {"n1": "n2", "n2": "n1"}[homes[1]]
    assert f"pin shard 0 to node {homes[0]}" in cluster.segue("shard", "move", 0, homes[0])
    assert json.loads(cluster.segue("shard", "move", 1, other, "--wait", "--json"))["pinned"] == [1]
    assert cluster.api("POST", "moves", {"shard": 2, "target": homes[2]}).json["moves"] == []
    assert pinned(cluster) == [0, 1, 2]
    assert cluster.segue("shard", "list").count(" yes ") == 3

    cluster.api("DELETE", "shards/99/pin", None, 404)
    cluster.api("DELETE", "shards/x/pin", None, 400)
    for _ in range(2):
        cluster.api("DELETE", "shards/2/pin")
    assert json.loads(cluster.segue("shard", "release", 0, 1, 2, "--json"))["released"] == [0, 1]
    assert "Nothing to do" in cluster.segue("shard", "release", 1)
    assert pinned(cluster) == []
    assert cluster.get("shards")[1]["node"] == other
    eventually(lambda: "changed the cluster: release shard 0, release shard 1" in cluster.segue("events"))
    assert f"changed the cluster: move and pin shard 0 to {homes[0]}" in cluster.segue("events")

    # Events are stored in order, so the last change proves that those without an effect have left none.
    cluster.segue("shard", "move", 3, homes[3])
    eventually(lambda: "pin shard 3" in cluster.segue("events"))
    assert cluster.segue("events").count("changed the cluster") == 6


def test_loads_appear_in_reports_and_plans(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(nodes=2, replicas=2, settings={"shards": 4})
    # A shard's measurement restarts when its leader changes, as it does while a new cluster spreads its leaders.
    cluster.wait_until_in_sync()
    cluster.wait_for_shards(lambda shard: shard["node"] == shard["home"])
    cluster.spawn("bench", "--size", "64KiB", "--rate", 100, "--consumers", 1, "--for", "5m")
    [busy] = eventually(lambda: [shard for shard in cluster.get("shards")
                                 if shard["queues"] and shard.get("load") and shard.get("follower_load")])
    eventually(lambda: cluster.api("POST", "moves", {"rebalance": True, "dry_run": True}).json["loads"])
    status = json.loads(cluster.segue("status", "--json"))
    assert status["balances_automatically"]
    assert cluster.get("overview")["balances_automatically"]
    assert [0 <= node["load"] <= 1 for node in status["nodes"] + cluster.get("nodes")] == [True] * 4
    for command in "status", "node list":
        assert len(re.findall(r"^n\d .* [\d.]+%", cluster.segue(*command.split()), re.MULTILINE)) == 2
    assert re.search(rf"^ +{busy['shard']} .* [\d.]+% +[\d.]+%", cluster.segue("shard", "list"), re.MULTILINE)

    assert "NODE  LOAD BEFORE  LOAD AFTER\nn1 " in cluster.segue("rebalance", "--dry-run")
    for plan in (json.loads(cluster.segue("rebalance", "--dry-run", "--json")),
                 cluster.api("POST", "moves", {"rebalance": True, "dry_run": True}).json):
        assert [load["node"] for load in plan["loads"]] == ["n1", "n2"]


def test_an_empty_node_gets_advice_until_it_is_filled(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(nodes=2)
    cluster.segue("node", "drain", "n2", "--wait")
    cluster.segue("node", "drain", "n2", "--cancel")
    advice = eventually(lambda: cluster.get("overview?shards=true")["balance_advice"])
    assert "n2" in advice
    eventually(lambda: advice in cluster.segue("status"))
    cluster.segue("rebalance", "--apply", "--wait")
    eventually(lambda: cluster.get("overview?shards=true")["balance_advice"] == "")
