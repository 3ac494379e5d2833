"""How partitions combine with policies, exclusive consumers and rate limits."""

import json
import time

import pytest

from amqp_client import Closed
from cluster import eventually
from queue_helpers import cluster_for, interrupt, open_channel, set_policy, status, take
from test_keyed_queues import BY_ID, consumer, send
from test_partitions import KEYS, resize, states

pytestmark = pytest.mark.slow

POLICY = {"pattern": "^k$", "definition": {"partitions": 4, "key-source": "correlation-id"}}
IGNORED = "had an exclusive consumer, so ignores policy p"


def shown(cluster):
    return json.loads(cluster.segue("queue", "show", "k", "--json"))


@pytest.mark.parametrize("how", ["declare", "import"])
def test_a_new_queue_starts_with_the_partitions_of_its_policy(cluster, channel, how):
    if how == "declare":
        cluster.api("PUT", "policies/%2F/p", POLICY)
        channel.declare("k")
    else:
        cluster.api("POST", "definitions", {"queues": [{"name": "k", "vhost": "/", "durable": True}],
                                            "policies": [POLICY | {"name": "p", "vhost": "/"}]})
    assert states(cluster) == [(4, "open")] * 4
    send(cluster, ["only"], range(600))
    assert sorted(partition["messages"] for partition in status(cluster, "k")["partitions"]) == [0, 0, 0, 600]


def test_a_new_queue_gets_no_partitions_from_a_policy_that_does_not_apply(cluster, channel):
    cluster.api("PUT", "policies/%2F/p", POLICY | {"pattern": "^k"})
    cluster.api("PUT", "policies/%2F/higher", {"pattern": "^k-exempt", "priority": 1, "definition": {"max-length": 9}})
    channel.declare("k-exempt")
    channel.declare("k-single", arguments={"x-single-active-consumer": True})
    channel.declare("k-stream", arguments={"x-queue-type": "stream"})
    channel.declare("k-one", arguments={"x-partitions": 1})
    channel.declare("k-temporary", auto_delete=True)
    assert not [queue["name"] for queue in cluster.get("queues") if "partitions" in queue]


def test_the_refusal_of_an_exclusive_consumer_names_the_source_of_the_partitions(cluster, channel):
    cluster.api("PUT", "policies/%2F/scale", POLICY)
    channel.declare("k")
    channel.declare("two", arguments={"x-partitions": 2})
    for queue, source in ("k", "policy scale"), ("two", "its argument x-partitions"):
        with pytest.raises(Closed, match=f"406.*partitions from {source}, so it cannot have an exclusive consumer"):
            open_channel(cluster).consume(queue, exclusive=True)


@pytest.mark.parametrize("fault", ["kill", "failover"])
def test_a_queue_that_has_had_an_exclusive_consumer_ignores_the_partitions_of_a_policy(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    first = open_channel(cluster)
    first.declare("k")
    first.consume("k", exclusive=True)
    first.connection.close()
    eventually(lambda: status(cluster, "k").get("had_exclusive_consumer"), timeout=20)
    interrupt(cluster, "k", fault)
    preview = json.loads(cluster.segue("policy", "set", "p", "--pattern", "k", "partitions=4", "--dry-run", "--json"))
    assert (preview["matched"], preview["changed"]) == (1, 0)
    set_policy(cluster, "k", {"partitions": 4})
    assert shown(cluster)["effective"] == [{"name": "x-partitions", "value": 1, "origin": IGNORED}]
    assert f"x-partitions 1 ({IGNORED})" in cluster.segue("queue", "show", "k")
    second = open_channel(cluster)
    second.consume("k", exclusive=True)
    assert states(cluster) == []
    second.connection.close()
    cluster.segue("queue", "declare", "k", "-a", "x-partitions=2", "--update")
    eventually(lambda: states(cluster) == [(2, "open")] * 2)


def test_a_policy_does_not_split_a_queue_under_its_new_exclusive_consumer(cluster, channel):
    channel.declare("k")
    channel.consume("k", exclusive=True)
    cluster.api("PUT", "policies/%2F/p", POLICY)
    # Wait until a queue that the same policy matches later has been split.
    open_channel(cluster).declare("later")
    cluster.api("PUT", "policies/%2F/p", POLICY | {"pattern": "^(k|later)$"})
    eventually(lambda: "partitions" in status(cluster, "later"))
    assert states(cluster) == []


def seconds_to_take(taker, count):
    started = time.monotonic()
    take(taker, count)
    return time.monotonic() - started


def test_each_busy_partition_in_turn_gets_the_whole_rate_limit(cluster, channel):
    channel.declare("k", arguments=BY_ID | {"x-partitions": 32, "x-max-delivery-rate": 40})
    taker = consumer(cluster, 100)
    for key in KEYS[:2]:
        send(cluster, [key], range(40))
        assert seconds_to_take(taker, 40) < 12  # takes 1 s, or 32 s with a fixed share


def test_the_rate_limit_holds_for_all_nodes_during_a_resize(make_cluster):
    cluster = make_cluster(nodes=3)
    open_channel(cluster).declare("k", arguments={"x-max-delivery-rate": 50})
    resize(cluster, 4)
    send(cluster, KEYS, range(2))
    resize(cluster, 8)
    # Without a key source, messages spread by the 256 and the new partitions deliver at once.
    send(cluster, KEYS, range(30))
    assert len({partition["node"] for partition in status(cluster, "k")["partitions"] if partition["messages"]}) == 3
    started = time.monotonic()
    taker = consumer(cluster, 0)
    assert len(take(taker, 200)) <= 50 * (time.monotonic() - started + 1)


def test_a_busy_partition_does_not_take_the_rate_of_the_others(cluster, channel):
    channel.declare("k", arguments=BY_ID | {"x-partitions": 4, "x-max-delivery-rate": 40})
    send(cluster, KEYS, range(20))
    before = [partition["messages"] for partition in status(cluster, "k")["partitions"]]
    taker = consumer(cluster, 0)
    take(taker, 80, ack=False)
    after = [partition["messages_ready"] for partition in status(cluster, "k")["partitions"]]
    assert all(now <= then - 5 for now, then in zip(after, before))


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_the_other_nodes_get_the_whole_rate_limit_while_one_is_down(cluster, channel, node):
    channel.declare("k", arguments=BY_ID | {"x-partitions": 64, "x-max-delivery-rate": 40})
    sent = send(cluster, ["only"], range(40))
    send(cluster, KEYS, range(1))
    [busy] = [partition["node"] for partition in status(cluster, "k")["partitions"]
              if partition["messages"] >= len(sent)]
    cluster.kill(node)
    eventually(lambda: status(cluster, "k")["state"] == "down")
    available = channel.ready("k")
    assert (available >= len(sent)) == (busy != node)
    assert seconds_to_take(consumer(cluster, 100), available) < 20  # the busy partition's fixed share would need 64 s
