"""A virtual host below its share of a node's pools keeps its full lookahead and its full deduplication window."""

import json

import pytest
from pika import spec

from amqp_client import Connection
from cluster import eventually

pytestmark = pytest.mark.slow


def lead_all(cluster, node):
    for shard in cluster.shards():
        if shard["node"] != node:
            cluster.segue("shard", "move", shard["shard"], node, "--wait")


def start_small(make_cluster, nodes, **options):
    """Starts nodes whose pools hold about 31,000 waiting messages and 71,000 ids, and lets n1 lead all shards."""
    cluster = make_cluster(start=False, nodes=nodes, settings={"shards": nodes}, **options)
    for node in cluster.config["nodes"]:
        node["memory_limit"] = "64MiB"
    cluster.write_config()
    cluster.start_all()
    if cluster.etcd:
        cluster.wait_until_in_sync()
    lead_all(cluster, "n1")
    for vhost in "batch", "shop":
        cluster.api("PUT", f"vhosts/{vhost}")
    return cluster


def declare(cluster, vhost, queue, arguments):
    cluster.api("PUT", f"queues/{vhost}/{queue}", {"durable": True, "arguments": arguments})


def show(cluster, vhost, queue):
    return " ".join(cluster.segue("--vhost", vhost, "queue", "show", queue).split())


def hang_a_key(cluster, vhost, messages):
    """Returns the channel that holds the key's first message. A message of another key follows the last one."""
    declare(cluster, vhost, "jobs", {"x-key-source": "header:key"})
    cluster.api("PUT", f"policies/{vhost}/order", {"pattern": "jobs", "definition": {"strict-order": True}})
    publish = ("--vhost", vhost, "publish", "--queue", "jobs", "--lines", "--header")
    cluster.segue(*publish, "key=hung", stdin="".join(f"{number}\n" for number in range(messages)))
    cluster.segue(*publish, "key=other", stdin="other\n")
    channel = Connection(cluster.address(listener="amqp"), vhost=vhost).channel()
    channel.call(spec.Basic.Qos(prefetch_count=10))
    channel.consume("jobs")
    assert channel.receive().body == b"0"
    return channel


def test_stuck_keys_stop_only_their_own_virtual_host(make_cluster):
    cluster = start_small(make_cluster, nodes=2)
    batch = hang_a_key(cluster, "batch", 34_000)
    eventually(lambda: "looks no further" in show(cluster, "batch", "jobs"))

    shop = hang_a_key(cluster, "shop", 12_000)
    assert shop.receive().body == b"other"
    assert "looks no further" not in show(cluster, "shop", "jobs")
    eventually(lambda: "virtual host 'batch' has used its share" in show(cluster, "batch", "jobs"))
    cluster.wait_for_log("n1", "event=lookahead_full.* vhost=batch")
    assert "vhost=shop" not in "".join(line for line in cluster.log("n1").splitlines() if "lookahead_full" in line)

    # The messages that were given back keep their order, also on another node.
    lead_all(cluster, "n2")
    cluster.api("PUT", "policies/batch/order", {"pattern": "jobs", "definition": {"message-groups": True}})
    batch.connection.close()
    lines = cluster.segue("--vhost", "batch", "consume", "jobs", "--count", 25_000).split()
    numbers = [int(line) for line in lines if line != "other"]
    assert numbers == list(range(len(numbers)))


def test_many_windows_shorten_only_those_of_their_own_virtual_host_also_on_a_follower(make_cluster):
    def publish_ids(vhost, count):
        lines = (json.dumps({"payload": "", "properties": {"headers": {"x-deduplication-id": number}}})
                 for number in range(count))
        cluster.segue("--vhost", vhost, "publish", "--exchange", "amq.fanout", "--ndjson", stdin="\n".join(lines))

    cluster = start_small(make_cluster, nodes=3, replicas=3)
    for vhost, queue in [("shop", "payments"), *(("batch", f"q{number}") for number in range(12))]:
        declare(cluster, vhost, queue, {"x-deduplication-window": 3_600_000})
        cluster.api("POST", f"bindings/{vhost}/e/amq.fanout/q/{queue}", {})
    publish_ids("shop", 12_000)
    publish_ids("batch", 7000)
    for node in "n1", "n2", "n3":
        assert "vhost=batch" in cluster.wait_for_log(node, "event=deduplication_windows_full.*")[0]
    assert "virtual host 'batch' has used its share" in show(cluster, "batch", "q0")

    lead_all(cluster, "n2")
    publish_ids("shop", 100)
    assert cluster.get("queues/shop/payments")["messages"] == 12_000
    assert "shortened" not in show(cluster, "shop", "payments")
