"""The cluster measures its load, moves shards by it, and respects an operator's choices."""

import contextlib
import json
import re
import signal
from collections.abc import Callable, Iterator

import pytest

from amqp_load import Load
from cluster import Cluster, eventually
from cluster_helpers import add_node
from monitoring import Scrape
from queue_helpers import bodies, declare_on_each_shard, open_channel, publish, take

pytestmark = pytest.mark.slow

MakeCluster = Callable[..., Cluster]
PERIOD = "2s"
BACKLOG = [(b"%d" % number).ljust(1000) for number in range(300)]


@contextlib.contextmanager
def traffic(cluster: Cluster, queues: list[str], size: int = 100) -> Iterator[Load]:
    """Sends the same light traffic through each queue. Fails at the end if a confirmed message is lost."""
    with contextlib.closing(Load(cluster)) as load:
        for queue in queues:
            load.producer(load.produce, queue, 0.2, 10, size)
            load.consumer(load.consume, queue)
        wait_for_confirms(load, queues)
        yield load
        wait_for_confirms(load, queues)
        load.drain()


def wait_for_confirms(load: Load, queues: list[str]) -> None:
    before = load.confirmed.copy()
    eventually(lambda: all(load.confirmed[queue] > before[queue] for queue in queues))


def homes(cluster: Cluster) -> list[str]:
    return [shard.get("home") or shard["node"] for shard in cluster.shards()]


def pins(cluster: Cluster) -> list[int]:
    return [shard["shard"] for shard in cluster.shards() if shard["pinned"]]


def planned_moves(cluster: Cluster, *command: object) -> list[dict]:
    return json.loads(cluster.segue(*command, "--dry-run", "--json"))["moves"]


def wait_until_filled(cluster: Cluster, node: str, count: int) -> None:
    """Waits until `node` leads `count` shards, and fails if two shards move at once."""

    def is_filled() -> bool:
        shards = cluster.shards()
        moving = [shard for shard in shards if shard["move"]]
        assert len(moving) <= 1, moving
        return not moving and sum(shard["node"] == node for shard in shards) >= count

    eventually(is_filled)


def start_slow_automatic_move(make_cluster: MakeCluster) -> tuple[Cluster, dict[int, str], int]:
    """Returns a cluster with a backlog on each shard, its queues, and the shard that takes minutes to reach n3."""
    cluster = make_cluster(settings={"shards": 6, "moves": {"automatic": PERIOD, "bytes_per_second": "2KiB"}})
    queues = declare_on_each_shard(cluster)
    for queue in queues.values():
        publish(cluster, queue, BACKLOG)
    add_node(cluster)
    return cluster, queues, copying_shard(cluster)


def copying_shard(cluster: Cluster) -> int:
    [shard] = eventually(lambda: [shard["shard"] for shard in cluster.shards()
                                  if shard["move"] and shard["move"]["phase"] == "copying"])
    return shard


def assert_backlogs_are_intact(cluster: Cluster, queues: dict[int, str]) -> None:
    for queue in queues.values():
        channel = open_channel(cluster)
        channel.consume(queue)
        assert bodies(take(channel, len(BACKLOG))) == BACKLOG


def test_an_added_node_fills_by_itself_one_shard_at_a_time(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(nodes=3, replicas=3, settings={"moves": {"automatic": PERIOD}})
    with traffic(cluster, list(declare_on_each_shard(cluster).values())) as load:
        wait_until_filled(cluster, add_node(cluster), 2)
        assert not load.errors
    assert pins(cluster) == []
    reason = cluster.wait_for_log("r1", r'event=automatic_move .*reason="([^"]*n4[^"]*)"')[1]
    eventually(lambda: any(event["kind"] == "move" and reason in event["text"]
                           for event in json.loads(cluster.segue("events", "--json"))))


def test_without_replicas_the_status_only_advises_until_a_reload_switches_moves_on(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(settings={"shards": 6})
    assert "rebalance" not in cluster.segue("status")
    before = homes(cluster)
    add_node(cluster)
    eventually(lambda: re.search(r"n3.*`segue rebalance --apply`", cluster.segue("status"), re.DOTALL))
    assert homes(cluster) == before and "automatic_move" not in cluster.log("r1")

    cluster.config["moves"] = {"automatic": PERIOD}
    cluster.write_config()
    for name, process in cluster.processes.items():
        process.send_signal(signal.SIGHUP)
        cluster.wait_for_log(name, r"event=config_reloaded .*moves\.automatic")
    wait_until_filled(cluster, "n3", 2)
    eventually(lambda: "rebalance" not in cluster.segue("status"))


def test_a_pin_lasts_until_it_is_released_or_its_node_is_drained(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(settings={"shards": 4})
    for shard in range(4):  # two of them are already there
        cluster.segue("shard", "move", shard, "n2", "--wait")
    cluster.segue("rebalance", "--apply", "--wait")
    cluster.segue("cluster", "apply", cluster.config_file, "--wait")
    for name in ("r1", "n1", "n2"):
        cluster.kill(name)
    cluster.start_all()
    cluster.segue("rebalance", "--apply", "--wait")
    assert homes(cluster) == ["n2"] * 4 and pins(cluster) == [0, 1, 2, 3]

    cluster.segue("shard", "release", 3)
    cluster.segue("rebalance", "--apply", "--wait")
    assert homes(cluster) == ["n2", "n2", "n2", "n1"] and pins(cluster) == [0, 1, 2]

    cluster.segue("node", "drain", "n2", "--wait")
    assert homes(cluster) == ["n1"] * 4 and pins(cluster) == []


def test_a_pinned_shard_fails_over_and_returns(replicated: Cluster) -> None:
    queue = declare_on_each_shard(replicated)[1]
    node = next(node for node in ("n2", "n3") if node != homes(replicated)[1])
    replicated.segue("shard", "move", 1, node, "--wait")
    with traffic(replicated, [queue]) as load:
        replicated.kill(node)
        eventually(lambda: (shard := replicated.shards()[1])["available"] and shard["node"] != node)
        wait_for_confirms(load, [queue])
        replicated.start(node)
        eventually(lambda: replicated.shards()[1]["node"] == node)
    assert pins(replicated) == [1]


def test_rebalance_relieves_skewed_load_and_apply_keeps_the_result(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(nodes=3, settings={"shards": 18})
    queues, before = declare_on_each_shard(cluster), homes(cluster)
    busy = [shard for shard, node in enumerate(before) if node == "n1"]
    assert len(busy) == 6
    with traffic(cluster, [queues[shard] for shard in busy], size=8192) as load:
        for _ in range(15):
            wait_for_confirms(load, [queues[shard] for shard in busy])
        assert planned_moves(cluster, "cluster", "apply", cluster.config_file) == []
        # The plan follows a move at once, so the router must wait until the moved shard is measured again.
        idle = before.index("n2")
        cluster.segue("shard", "move", idle, "n3", "--wait")
        cluster.segue("shard", "release", idle)
        before[idle] = "n3"
        loads = json.loads(cluster.segue("rebalance", "--dry-run", "--json"))["loads"]
        assert max(node["after"] for node in loads) < max(node["before"] for node in loads)

        cluster.segue("rebalance", "--apply", "--wait")
        after = homes(cluster)
        # Each node gets two, unless the machine is so loaded that the nodes measure different costs.
        assert {after[shard] for shard in busy} == {"n1", "n2", "n3"}
        assert all(after[shard] == node for shard, node in enumerate(before) if shard not in busy)
        assert planned_moves(cluster, "cluster", "apply", cluster.config_file) == []
        assert not load.errors
    cluster.segue("cluster", "apply", cluster.config_file, "--wait")
    assert homes(cluster) == after and pins(cluster) == []


def test_an_automatic_move_gives_way_to_commands_and_backups(make_cluster: MakeCluster) -> None:
    cluster, queues, shard = start_slow_automatic_move(make_cluster)
    # The automatic move has the only transfer of its source, so this move would otherwise wait for minutes.
    before = homes(cluster)
    neighbour = next(other for other, node in enumerate(before) if node == before[shard] and other != shard)
    target = "n1" if before[shard] == "n2" else "n2"
    cluster.segue("shard", "move", neighbour, target, "--rate", 0, "--wait")
    assert homes(cluster)[neighbour] == target

    copying_shard(cluster)
    cluster.segue("backup", "--online", cluster.directory / "backup")
    cluster.segue("check", cluster.directory / "backup")

    copying_shard(cluster)
    cluster.segue("node", "drain", "n3", "--rate", 0, "--wait")
    cluster.segue("node", "remove", "n3")
    assert cluster.processes.pop("n3").wait(60) == 0
    assert_backlogs_are_intact(cluster, queues)


def test_killing_the_catalog_leader_during_an_automatic_move_loses_nothing(make_cluster: MakeCluster) -> None:
    cluster, queues, _ = start_slow_automatic_move(make_cluster)
    cluster.kill("n1")
    cluster.start("n1")
    copying_shard(cluster)
    cluster.segue("rebalance", "--apply", "--rate", 0, "--wait")
    assert homes(cluster).count("n3") == 2
    assert_backlogs_are_intact(cluster, queues)


def test_automatic_moves_continue_after_a_failover_of_the_catalog(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(nodes=3, replicas=3, settings={"moves": {"automatic": PERIOD}})
    queues = list(declare_on_each_shard(cluster).values())
    with traffic(cluster, queues) as load:
        leader = cluster.shards()[0]["node"]
        node = add_node(cluster)
        cluster.wait_for_log("r1", "event=automatic_move ")
        cluster.kill(leader)
        wait_for_confirms(load, queues)
        cluster.start(leader)
        cluster.wait_until_in_sync()
        eventually(lambda: homes(cluster).count(node) >= 2)


def test_load_appears_in_the_status_and_the_metrics(replicated: Cluster) -> None:
    queue = declare_on_each_shard(replicated)[1]
    leader = replicated.shards()[1]["node"]

    def busiest_shard(node: str) -> tuple[str, str]:
        series = Scrape(replicated, node).select("segue_shard_load_ratio")
        labels, _ = max(series, key=lambda one: one[1], default=({}, 0))
        return labels.get("shard"), labels.get("role")

    with traffic(replicated, [queue]):
        for node in ("n1", "n2", "n3"):
            eventually(lambda node=node: busiest_shard(node) == ("1", "leader" if node == leader else "follower"))
            assert 0 < Scrape(replicated, node)("segue_node_load_ratio") <= 1
        eventually(lambda: max(replicated.shards(), key=lambda shard: shard["load"] or 0)["shard"] == 1)
        assert all(0 < node["load"] <= 1 for node in json.loads(replicated.segue("node", "list", "--json")))
        for command in ("status", "node list", "shard list"):
            assert re.search(r" LOAD .*\n.* \d+(\.\d)? ?%", replicated.segue(*command.split()))
