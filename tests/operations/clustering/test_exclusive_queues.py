"""Exclusive queues share one shard of each node, so that a broadcast is replicated only a few times."""

import threading

import pytest
from pika import spec

from amqp_client import Connection
from cluster import eventually
from queue_helpers import open_channel, status, take

pytestmark = pytest.mark.slow


def subscribe(channel, names, key="all"):
    """Declares, binds and consumes an exclusive queue for each name."""
    for name in names:
        channel.send(spec.Queue.Declare(queue=name, exclusive=True, nowait=True))
        channel.send(spec.Queue.Bind(queue=name, exchange="amq.direct", routing_key=key, nowait=True))
        channel.consume(name, consumer_tag=name)


def confirming_channel(cluster):
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    return channel


def test_new_queues_follow_the_nodes_and_old_ones_stay(make_cluster):
    cluster = make_cluster(nodes=3, routers=4, replicas=2, settings={"shards": 12, "replication": {"min_in_sync": 1}})
    channels = [Connection(cluster.address(router["id"], "amqp")).channel() for router in cluster.config["routers"]]
    publisher = confirming_channel(cluster)
    shards, sent = {}, 0

    def add_queues():
        """Returns the homes of the shards that 60 new queues get. Checks that a broadcast reaches all queues."""
        nonlocal sent
        names = [f"q{len(shards) + number}" for number in range(60)]
        for number, channel in enumerate(channels):
            subscribe(channel, names[number::4])
        shards.update({name: status(cluster, name)["shard"] for name in names})
        assert all(len({shards[name] for name in names[number::4]}) == 1 for number in range(4))
        publisher.publish("all", b"news", exchange="amq.direct")
        sent += 1
        assert not publisher.await_confirms([sent])
        messages = [message for channel in channels for message in take(channel, len(shards) // 4)]
        assert {message.method.consumer_tag for message in messages} == set(shards)
        assert {name: status(cluster, name)["shard"] for name in shards} == shards
        return homes_of({shards[name] for name in names})

    def homes_of(numbers):
        return sorted(shard["home"] for shard in cluster.shards() if shard["shard"] in numbers)

    assert add_queues() == ["n1", "n2", "n3"]
    first_shards = set(shards.values())

    cluster.config["nodes"].append({"id": "n4", "endpoint": cluster.endpoint("n1") + "-4"})
    cluster.config["shards"] = 16
    cluster.write_config()
    cluster.start("n4", wait=False)
    cluster.segue("cluster", "apply", cluster.config_file, "--wait")
    cluster.segue("rebalance", "--apply", "--wait")
    assert homes_of(first_shards) == ["n1", "n2", "n3"]
    assert add_queues() == ["n1", "n2", "n3", "n4"]

    cluster.segue("node", "drain", "n2", "--wait")
    assert add_queues() == ["n1", "n3", "n4"]


def test_new_queues_avoid_a_node_that_is_down(make_cluster):
    cluster = make_cluster(nodes=3, routers=2)
    for router in ("r1", "r2"):
        channel = Connection(cluster.address(router, "amqp")).channel()
        subscribe(channel, [router])
        node = status(cluster, router)["node"]
        if node != "n1":  # which leads the catalog
            break
    cluster.kill(node)
    cluster.wait_for_log(router, f"event=node_down node={node}")
    subscribe(channel, ["after"])
    channel.publish("after", b"reply")
    assert take(channel, 1)[0].body == b"reply"


def test_a_shard_with_5000_queues_moves_and_fails_over_under_load(make_cluster):
    cluster = make_cluster(nodes=3, replicas=3, settings={"shards": 3})
    # With all shards on one node, shard 0 gets all exclusive queues.
    for shard in range(3):
        cluster.segue("shard", "move", shard, "n1", "--wait")
    names = [f"q{number}" for number in range(5000)]
    channels = [open_channel(cluster) for _ in range(5)]
    for number, channel in enumerate(channels):
        subscribe(channel, names[number::len(channels)])

    publisher, stopping = confirming_channel(cluster), threading.Event()
    confirmed, failures = [], []

    def broadcast_and_consume():
        """Sends the next broadcast when every queue has delivered the previous one."""
        try:
            while not stopping.is_set():
                body = b"%d" % len(confirmed)
                publisher.publish("all", body, exchange="amq.direct")
                assert not publisher.await_confirms([len(confirmed) + 1])
                for number, channel in enumerate(channels):
                    waiting = set(names[number::len(channels)])
                    while waiting:
                        [message] = take(channel, 1)
                        if message.body == body:
                            waiting.discard(message.method.consumer_tag)
                confirmed.append(body)
        except BaseException as error:
            failures.append(error)

    def await_broadcasts():
        wanted = len(confirmed) + 2
        eventually(lambda: failures or len(confirmed) >= wanted)
        assert not failures

    load = threading.Thread(target=broadcast_and_consume)
    load.start()
    try:
        await_broadcasts()
        assert {status(cluster, name)["shard"] for name in names[::100]} == {0}
        cluster.segue("shard", "move", 0, "n2", "--wait")
        await_broadcasts()
        cluster.wait_until_in_sync()
        cluster.kill(cluster.shards()[0]["node"])
        await_broadcasts()
        subscribe(open_channel(cluster), [f"after-the-failover-{number}" for number in range(10)], key="other")
    finally:
        stopping.set()
        load.join()
    assert not failures
