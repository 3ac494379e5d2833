"""Runs `segue gc run` on queues that were filled a moment ago, and checks their files and the log."""

import re

import pytest
from pika import spec

from cluster import eventually
from queue_helpers import open_channel, publish, take

BODIES = [b"%1000d" % number for number in range(300)]


def totals(cluster, node):
    """Returns the sums of the two numbers in all of a node's queue_stat files."""
    rows = [path.read_text().split() for path in cluster.data_dir(node).glob("shards/*/queues/*/queue_stat")]
    return sum(int(total) for total, _ in rows), sum(int(valid) for _, valid in rows)


def ack_two_thirds(cluster, queue):
    """Acknowledges two of every three messages, and waits until the queue has applied that."""
    channel = open_channel(cluster)
    channel.call(spec.Tx.Select())
    channel.call(spec.Basic.Consume(queue=queue))
    for message in take(channel, len(BODIES), ack=False):
        if int(message.body) % 3 != 0:
            channel.ack(message.method.delivery_tag)
    channel.call(spec.Tx.Commit())


@pytest.mark.parametrize("arguments, selection", [({}, ["my orders"]), ({"x-max-priority": 1}, ["my orders"]),
                                                  ({"x-partitions": 4}, [])], ids=["plain", "priority", "partitioned"])
def test_a_run_writes_and_compacts_new_messages(make_cluster, arguments, selection):
    cluster = make_cluster(nodes=1)
    open_channel(cluster).declare("my orders", arguments=arguments)
    publish(cluster, "my orders", BODIES, lambda body: {"priority": int(body) % 2})
    cluster.segue("gc", "run", *selection, "--wait")
    assert totals(cluster, "n1") == (300, 300)

    ack_two_thirds(cluster, "my orders")
    cluster.segue("gc", "run", *selection, "--wait")
    assert totals(cluster, "n1") == (100, 100)
    assert cluster.stop("n1") == 0
    assert totals(cluster, "n1") == (100, 100)
    lines = re.findall(r'event=segment_compacted queue="my orders" .* reclaimed_bytes=(\d+)', cluster.log("n1"))
    assert 200_000 < sum(map(int, lines)) < 250_000


def test_a_run_reaches_the_leader_or_all_replicas(replicated):
    open_channel(replicated).declare("q")
    publish(replicated, "q", BODIES)
    replicated.segue("gc", "run", "q", "--wait")
    assert totals(replicated, replicated.get("queues/%2F/q")["node"]) == (300, 300)

    def collect_everywhere():
        replicated.segue("gc", "run", "--wait")
        return {totals(replicated, node) for node in ("n1", "n2", "n3")} == {(100, 100)}

    ack_two_thirds(replicated, "q")
    eventually(collect_everywhere)  # a follower applies the acknowledgements later than the leader
