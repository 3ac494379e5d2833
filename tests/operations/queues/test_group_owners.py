"""A failure gives no message group to a second worker, and a paused router replays no old deliveries."""

import time

import pika
import pytest
from pika import spec

from amqp_client import Connection
from cluster import eventually
from queue_helpers import interrupt, status

pytestmark = pytest.mark.slow

GROUPS = {"x-key-source": "correlation-id", "x-message-groups": True}
KEYS = [f"key{number}" for number in range(12)]


class Worker:
    """A pika connection that records its deliveries from the queue "k", and settles none by itself."""

    def __init__(self, cluster, router):
        host, port = cluster.address(router, "amqp").rsplit(":", 1)
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(host, int(port), heartbeat=0))
        self.channel = self.connection.channel()
        self.bodies = []

    def consume(self, prefetch=0, **options):
        self.channel.basic_qos(prefetch_count=prefetch)
        self.tag = self.channel.basic_consume("k", lambda *message: self.bodies.append(message[3].decode()), **options)
        return self

    def received(self):
        self.connection.process_data_events(0)
        return self.bodies

    def wait_for(self, body):
        eventually(lambda: body in self.received())
        return self.bodies

    def finish(self):
        """Acknowledges all deliveries, and waits until the router has seen that."""
        self.channel.basic_ack(0, multiple=True)
        self.channel.queue_declare("k", passive=True)


def declare(cluster, **arguments):
    """Declares the queue. Returns a function that publishes bodies of the form KEY or KEY:NUMBER through r1."""
    channel = Worker(cluster, "r1").channel
    channel.queue_declare("k", durable=True, arguments=GROUPS | arguments)
    channel.confirm_delivery()

    def publish(*bodies):
        for body in bodies:
            key = body.split(":")[0]
            channel.basic_publish("", "k", body, pika.BasicProperties(correlation_id=key, delivery_mode=2))

    return publish


def make(make_cluster, replicated=False, nodes=1):
    return make_cluster(nodes=3 if replicated else nodes, routers=2, replicas=3 if replicated else None,
                        settings={"shards": 3, "timeouts": {"request": "60s"}})


def count(workers):
    return sum(len(worker.received()) for worker in workers)


def assert_one_worker_per_key(workers, deliveries):
    eventually(lambda: count(workers) >= deliveries)
    assert sorted(key for worker in workers for key in set(worker.bodies)) == sorted(KEYS)


@pytest.mark.parametrize("replicated, arguments", [
    (True, {}), (True, {"x-partitions": 3}), (False, {}), (False, {"x-fair": True}), (False, {"x-partitions": 3}),
], ids=["failover", "failover of partitions", "restart", "restart of a fair queue", "restart of partitions"])
def test_keys_stay_with_their_workers_through_two_failures(make_cluster, replicated, arguments):
    cluster = make(make_cluster, replicated)
    publish = declare(cluster, **arguments)
    # A message that was requeued before the failure must be protected too.
    publish(KEYS[0])
    early = Worker(cluster, "r1").channel
    early.basic_nack(early.basic_get("k")[0].delivery_tag)
    workers = [Worker(cluster, router).consume() for router in ("r1", "r2", "r1", "r2")]
    publish(*KEYS[1:])
    assert_one_worker_per_key(workers, len(KEYS))

    for failure in 1, 2:
        parts = eventually(lambda: (queue := status(cluster, "k")).get("messages") == failure * len(KEYS)
                           and queue.get("partitions", [queue]))
        node = max(parts, key=lambda part: part["messages"])["node"]
        cluster.kill(node)
        if not replicated:
            cluster.start(node)
        publish(*KEYS)
        assert_one_worker_per_key(workers, (failure + 1) * len(KEYS))
        if replicated:
            cluster.start(node)
            cluster.wait_until_in_sync()
    assert count(workers) == 3 * len(KEYS)

    successor = Worker(cluster, "r1").consume()
    for worker in workers:
        worker.channel.basic_cancel(worker.tag)
        worker.finish()
    publish(*KEYS)
    eventually(lambda: set(successor.received()) == set(KEYS))


def test_a_key_stays_with_its_worker_when_the_link_breaks(make_cluster):
    cluster = make(make_cluster)
    publish = declare(cluster)
    holder = Worker(cluster, "r2").consume()
    publish("a:1")
    holder.wait_for("a:1")
    rival = Worker(cluster, "r1").consume()
    cluster.pause("r2")
    cluster.wait_for_log("n1", "event=peer_down kind=router peer=r2")
    publish("a:2")
    cluster.resume("r2")
    eventually(lambda: count([holder, rival]) == 2)
    assert holder.bodies == ["a:1", "a:2"]


@pytest.mark.parametrize("limit", [{"x-max-length": 2}, {"x-message-ttl": 600_000}], ids=["length", "ttl"])
def test_other_keys_flow_while_the_router_of_an_owner_is_missing(make_cluster, limit):
    cluster = make(make_cluster)
    publish = declare(cluster, **limit)
    holder = Worker(cluster, "r2").consume(prefetch=1)
    publish("a")
    holder.wait_for("a")
    idle = Worker(cluster, "r1").consume()
    cluster.kill("r2")
    cluster.wait_for_log("n1", "event=peer_down kind=router peer=r2")
    publish(*KEYS)
    eventually(lambda: set(idle.received()) >= set(KEYS))


def test_a_queue_that_waits_for_a_router_after_a_restart_drops_nothing(make_cluster):
    cluster = make(make_cluster)
    publish = declare(cluster, **{"x-max-length": 2})
    idle = Worker(cluster, "r1").consume()
    cluster.kill("r2")
    interrupt(cluster, "k", "kill")
    eventually(lambda: status(cluster, "k")["consumers"] == 1)
    publish(*KEYS)
    eventually(lambda: idle.received() == KEYS)


def hold(cluster, how):
    """Returns a worker on r2 that holds the queue's first message."""
    holder = Worker(cluster, "r2")
    if how == "get":
        assert holder.channel.basic_get("k")[2] == b"a:1"
    else:
        holder.consume(prefetch=1).wait_for("a:1")
    if how == "cancelled":
        holder.channel.basic_cancel(holder.tag)
    return holder


@pytest.mark.parametrize("how, end", [
    ("consumer", "close"), ("consumer", "router"), ("cancelled", "ack"), ("cancelled", "disconnect"), ("get", "nack"),
    ("get", "router"),
])
def test_a_held_key_follows_its_shard_and_moves_on_when_the_worker_is_done(make_cluster, how, end):
    cluster = make(make_cluster, nodes=2)
    publish = declare(cluster)
    publish("a:1", "a:2")
    holder = hold(cluster, how)
    rival = Worker(cluster, "r1").consume()
    interrupt(cluster, "k", "kill")
    publish("b")
    assert rival.wait_for("b") == ["b"]
    interrupt(cluster, "k", "move")
    publish("c")
    assert rival.wait_for("c") == ["b", "c"]

    {"ack": holder.finish, "nack": lambda: holder.channel.basic_nack(1), "close": holder.channel.close,
     "disconnect": holder.connection.close, "router": lambda: cluster.kill("r2")}[end]()
    assert rival.wait_for("a:2") == ["b", "c", *["a:1"] * (end != "ack"), "a:2"]


def test_a_key_moves_on_if_its_router_does_not_return_to_the_restarted_node(make_cluster):
    cluster = make(make_cluster)
    publish = declare(cluster)
    publish("a:1")
    holder = hold(cluster, "consumer")
    rival = Worker(cluster, "r1").consume()
    cluster.pause("r2")
    interrupt(cluster, "k", "kill")
    rival.wait_for("a:1")

    # The late router does not take the key back from a worker that has it.
    cluster.resume("r2")
    eventually(lambda: status(cluster, "k")["consumers"] == 2)
    publish("a:2")
    rival.wait_for("a:2")
    assert holder.received() == ["a:1"]


def test_the_consumer_timeout_frees_a_key_that_was_held_through_a_crash(make_cluster):
    cluster = make(make_cluster)
    publish = declare(cluster)
    publish("a:1")
    holder = hold(cluster, "cancelled")
    rival = Worker(cluster, "r1").consume(auto_ack=True)
    interrupt(cluster, "k", "kill")
    publish("b")
    assert rival.wait_for("b") == ["b"]
    cluster.api("PUT", "policies/%2F/p", {"pattern": "^k$", "definition": {"consumer-timeout": 1000}})
    assert rival.wait_for("a:1") == ["b", "a:1"] and holder.bodies == ["a:1"]


@pytest.mark.parametrize("with_leader", [False, True], ids=["alone", "with the leader"])
def test_a_paused_router_drops_the_deliveries_that_another_worker_has_finished(make_cluster, with_leader):
    cluster = make(make_cluster, replicated=with_leader)
    publish = declare(cluster)
    paused = ["r2", status(cluster, "k")["node"]] if with_leader else ["r2"]
    first = Worker(cluster, "r2").consume(prefetch=5)
    cluster.pause("r2")
    publish("a:1", "a:2")
    if with_leader:
        cluster.pause(paused[1])
    second = Worker(cluster, "r1").consume()
    second.wait_for("a:2")
    second.finish()
    second.connection.close()
    for name in paused:
        cluster.resume(name)
    publish("a:3")
    assert first.wait_for("a:3") == ["a:3"]


def test_a_paused_router_passes_on_the_messages_that_need_no_ack(make_cluster):
    cluster = make(make_cluster)
    publish = declare(cluster)
    worker = Worker(cluster, "r2").consume(auto_ack=True)
    cluster.pause("r2")
    publish("a:1", "a:2")
    cluster.wait_for_log("n1", "event=peer_down kind=router peer=r2")
    cluster.resume("r2")
    publish("a:3")
    assert worker.wait_for("a:3") == ["a:1", "a:2", "a:3"]


def test_a_paused_router_repeats_a_get_whose_reply_is_out_of_date(make_cluster):
    cluster = make(make_cluster)
    declare(cluster)("a")
    connection = Connection(cluster.address("r2", "amqp"))
    getter = connection.channel()
    getter.ready("k")
    cluster.pause("n1")
    getter.send(spec.Basic.Get(queue="k"))
    for _ in range(3):
        connection.channel()  # the round trips give the router time to forward the request
    cluster.pause("r2")
    cluster.resume("n1")
    cluster.wait_for_log("n1", "event=peer_down kind=router peer=r2")
    second = Worker(cluster, "r1").consume()
    second.wait_for("a")
    second.finish()
    cluster.resume("r2")
    assert isinstance(getter.receive(), spec.Basic.GetEmpty)


def test_a_pause_of_both_the_router_and_the_node_redelivers_nothing(make_cluster):
    cluster = make_cluster(nodes=1, routers=2)
    publish = declare(cluster)
    worker = Worker(cluster, "r2").consume()
    cluster.pause("r2")
    publish("a:1")
    for name in "n1", "r1":
        cluster.pause(name)
    time.sleep(2.5)  # longer than the links' timeout
    for name in "r2", "r1", "n1":
        cluster.resume(name)
    publish("a:2")
    assert worker.wait_for("a:2") == ["a:1", "a:2"]
    assert "event=link_down node=n1 up_before=true" not in cluster.log("r2")
