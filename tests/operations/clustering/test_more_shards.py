"""Raises the shard count of a running cluster."""

import json

import pytest

from cluster import eventually
from queue_helpers import bodies, open_channel, publish, refusal, status, take

pytestmark = pytest.mark.slow

NAMES = [f"new{number}" for number in range(24)]


def fill_new_queues(cluster):
    """Declares queues with one message each, and returns their shards."""
    channel = open_channel(cluster)
    for name in NAMES:
        channel.declare(name)
        publish(cluster, name, [name.encode()])
    return {status(cluster, name)["shard"] for name in NAMES}


def check_new_queues(cluster):
    for name in NAMES:
        eventually(lambda: status(cluster, name).get("messages") == 1)
        channel = open_channel(cluster)
        channel.consume(name)
        assert bodies(take(channel, 1)) == [name.encode()]


def test_new_shards_take_new_queues_and_survive_a_crash(cluster, channel):
    publish(cluster, "q", [b"old"])
    before = status(cluster, "q")["shard"]
    assert "raise the number of shards to 16" in cluster.segue("shard", "grow", 16, "--dry-run")
    assert len(cluster.shards()) == 8
    cluster.segue("shard", "grow", 16)
    assert max(fill_new_queues(cluster)) >= 8
    assert [node["shards"] for node in cluster.get("nodes")] == [8, 8]
    assert "Nothing to do" in cluster.segue("shard", "grow", 16)
    assert "cannot be removed" in refusal(cluster, "shard", "grow", 12)
    cluster.segue("shard", "move", status(cluster, max(NAMES, key=lambda name: status(cluster, name)["shard"]))["shard"], "n2", "--wait")

    # The configuration file still specifies 8 shards.
    for name in "n1", "n2", "r1":
        cluster.kill(name)
    for node in "n1", "n2":
        cluster.segue("check", cluster.data_dir(node))
    cluster.start_all()
    check_new_queues(cluster)
    assert status(cluster, "q")["shard"] == before and open_channel(cluster).get("q").body == b"old"


def test_a_higher_setting_takes_effect_when_the_file_is_applied(cluster):
    cluster.config["shards"] = 12
    cluster.write_config()
    cluster.restart("n2")
    cluster.wait_for_log("n2", "event=shards_not_added shards=8 configured=12")
    assert len(cluster.wait_for_shards(lambda shard: shard["available"])) == 8
    assert json.loads(cluster.segue("cluster", "apply", cluster.config_file, "--wait", "--json"))["shard_count"] == 12
    assert len(cluster.wait_for_shards(lambda shard: shard["available"])) == 12
    cluster.config["shards"] = 8
    cluster.write_config()
    cluster.segue("cluster", "apply", cluster.config_file)
    assert len(cluster.shards()) == 12


@pytest.mark.parametrize("count", [0, 4, 4097, "many"])
def test_an_invalid_count_changes_nothing(cluster, count):
    cluster.api("PUT", "shards", {"count": count}, status=400)
    assert len(cluster.shards()) == 8


def test_new_shards_are_replicated_also_to_a_node_that_missed_them(make_cluster):
    cluster = make_cluster(nodes=3, replicas=3, settings={"shards": 3})
    cluster.wipe("n3")
    cluster.wait_for_shards(lambda shard: shard["available"] and shard["node"] != "n3")
    cluster.api("PUT", "shards", {"count": 6})
    assert max(fill_new_queues(cluster)) >= 3
    cluster.start("n3")
    assert len(cluster.wait_until_in_sync()) == 6
    cluster.kill("n1")
    check_new_queues(cluster)
