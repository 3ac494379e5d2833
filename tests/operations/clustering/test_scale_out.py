"""A new cluster shares its work without manual steps, and an unchanged placement costs etcd little."""

import collections
import re

import pytest

from cluster import eventually, fetch


def test_a_new_cluster_has_even_leaders_and_replicas(make_cluster):
    cluster = make_cluster(nodes=5, replicas=3, settings={"shards": 20})

    # A node that starts early may stand in for a later one, until that one has caught up.
    def is_even():
        shards = cluster.shards()
        leaders = collections.Counter(shard["node"] for shard in shards)
        replicas = collections.Counter(node for shard in shards for node in shard["in_sync"])
        return list(leaders.values()) == [4] * 5 and list(replicas.values()) == [12] * 5

    eventually(is_even)
    assert "rebalance" not in cluster.segue("status")


def test_only_a_rebalance_evens_out_the_counts_of_an_idle_cluster(make_cluster):
    cluster = make_cluster(nodes=2)

    def counts():
        return collections.Counter(shard["node"] for shard in cluster.shards())

    shard = next(shard["shard"] for shard in cluster.shards() if shard["node"] == "n1")
    cluster.segue("shard", "move", shard, "n2", "--wait")
    cluster.segue("shard", "release", shard)
    assert "rebalance" not in cluster.segue("status")
    cluster.segue("cluster", "apply", cluster.config_file, "--wait")
    assert counts() == {"n1": 3, "n2": 5}
    cluster.segue("rebalance", "--apply", "--wait")
    assert counts() == {"n1": 4, "n2": 4}


@pytest.mark.slow
def test_nodes_do_not_read_unchanged_records_from_etcd(make_cluster):
    cluster = make_cluster(nodes=3, replicas=3, settings={"shards": 32})

    def totals():
        """Returns the number of requests that etcd has answered, and the bytes of its answers."""
        text = fetch(cluster.etcd.url.removeprefix("http://"), "GET", "/metrics").body.decode()
        names = [r'grpc_server_handled_total\{grpc_code="OK",grpc_method="Txn".*',
                 "etcd_network_client_grpc_sent_bytes_total"]
        return [float(re.search(rf"^{name} (\S+)$", text, re.M)[1]) for name in names]

    def bytes_per_request():
        requests, sent = totals()
        later_requests, later_sent = eventually(lambda: (now := totals())[0] >= requests + 2 and now)
        return (later_sent - sent) / (later_requests - requests)

    # All records together take about 4 kB. The first requests may still see changes.
    eventually(lambda: bytes_per_request() < 500)
