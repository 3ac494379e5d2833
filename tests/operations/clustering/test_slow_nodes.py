"""A replicated cluster with slow disks. tests/simulation/slow_node_test.cc covers the timing."""

import json

import pytest

from cluster import eventually
from monitoring import publish, wait_for

pytestmark = pytest.mark.slow


def test_a_node_with_a_slow_disk_steps_aside_until_it_has_recovered(make_cluster):
    cluster = make_cluster(nodes=3, replicas=3, slow_disks=True, settings={"shards": 4})
    cluster.segue("queue", "declare", "orders")
    cluster.delay_syncs("n3", 0.6)
    # After this message, only probes measure the disks.
    publish(cluster, "orders", 1)
    cluster.wait_for_log("n3", 'event=node_slow reason="its disk is slow')
    cluster.wait_for_shards(lambda shard: shard["available"] and sorted(shard["in_sync"]) == ["n1", "n2"])
    publish(cluster, "orders", 1)

    eventually(lambda: "Node n3: its disk is slow" in cluster.segue("status", code=1))
    nodes = json.loads(cluster.segue("status", "--json", code=1))["nodes"]
    assert [node["name"] for node in nodes if node.get("slow_reason")] == ["n3"]
    assert "slow_node" in [alarm["resource"] for alarm in cluster.get("overview")["alarms"]]
    wait_for(cluster, "segue_node_slow", 1, "n3", cause="disk")

    cluster.delay_syncs("n3", 0)
    cluster.wait_for_log("n3", "event=node_recovered")
    cluster.wait_until_in_sync()
    wait_for(cluster, "segue_node_slow", 0)
    wait_for(cluster, "segue_queue_ready_messages", 2)
