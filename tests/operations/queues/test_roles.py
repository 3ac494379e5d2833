"""Consumers keep their roles while nodes fail, and clients get their exclusive queues back when a router is gone."""

import json
import subprocess

import pytest
from pika import spec

from amqp_client import Closed, Connection, Message
from cluster import eventually
from monitoring import wait_for

pytestmark = pytest.mark.slow

QUEUES = range(6)
MODES = pytest.mark.parametrize("replicas", [None, 3], ids=["single copies", "replicated"])


def connect(cluster, router):
    return Connection(cluster.address(router, "amqp"))


def refusal(connection, action):
    """Calls `action` with a new channel. Returns the code with which the broker closes it, or None."""
    try:
        action(connection.channel())
    except Closed as closed:
        return closed.code


class Contest:
    """Router r2 has the active and the exclusive consumers. The standby consumers are on r1.

    Each active consumer was preferred to an older one for its priority, and has a lower priority than a later one.
    """

    def __init__(self, cluster):
        self.holder, self.rival = connect(cluster, "r2").channel(), connect(cluster, "r1")
        self.standby, self.publisher = self.rival.channel(), self.rival.channel()
        for number in QUEUES:
            queue = f"single{number}"
            self.holder.declare(queue, arguments={"x-single-active-consumer": True})
            first = self.standby.consume(queue, no_ack=True)
            self.standby.consume(queue, no_ack=True)
            self.holder.consume(queue, no_ack=True, arguments={"x-priority": 1})
            self.standby.call(spec.Basic.Cancel(first))
            self.standby.consume(queue, no_ack=True, arguments={"x-priority": 2})
            self.holder.declare(f"sole{number}")
            self.holder.consume(f"sole{number}", no_ack=True, exclusive=True)

    def challenge(self, body):
        """Publishes to each queue, and asks for each exclusive consumer's place without waiting for the answer."""
        self.body, self.challengers = body, [self.rival.channel() for _ in QUEUES]
        for number, channel in zip(QUEUES, self.challengers):
            channel.send(spec.Basic.Consume(queue=f"sole{number}", exclusive=True))
            self.publisher.publish(f"single{number}", body)
            self.publisher.publish(f"sole{number}", body)

    def check(self):
        for channel in self.challengers:
            with pytest.raises(Closed, match="403"):
                channel.receive()
        reached = set()
        while len(reached) < 2 * len(QUEUES):
            message = self.holder.receive()
            assert isinstance(message, Message)
            if message.body == self.body:
                reached.add(message.method.routing_key)
        self.publisher.ready("single0")
        assert not self.rival.received[self.standby.number]


@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_roles_survive_a_failover(make_cluster, failure):
    cluster = make_cluster(nodes=3, routers=2, replicas=3, settings={"shards": 3, "timeouts": {"request": "60s"}})
    contest = Contest(cluster)
    node = cluster.get("queues/%2F/single0")["node"]
    getattr(cluster, failure)(node)
    contest.challenge(b"during")
    contest.check()
    cluster.start(node) if failure == "kill" else cluster.resume(node)
    cluster.wait_for_log(node, "event=shard_serving ")
    cluster.wait_until_in_sync()
    contest.challenge(b"after")
    contest.check()


def test_roles_survive_a_pause_of_the_only_node(make_cluster):
    cluster = make_cluster(nodes=1, routers=2, settings={"timeouts": {"request": "60s"}})
    contest = Contest(cluster)
    cluster.pause("n1")
    for router in "r1", "r2":
        wait_for(cluster, "segue_router_node_up", 0, router, node="n1")
    contest.challenge(b"during")
    cluster.pause("r2")
    cluster.resume("n1")
    wait_for(cluster, "segue_router_node_up", 1, "r1", node="n1")
    cluster.resume("r2")
    contest.check()


def test_the_roles_of_a_dead_router_pass_on(make_cluster):
    cluster = make_cluster(routers=2)
    contest = Contest(cluster)
    cluster.kill("r2")
    contest.publisher.publish("single0", b"next")
    assert contest.standby.receive().body == b"next"
    eventually(lambda: not refusal(contest.rival, lambda channel: channel.consume("sole0", exclusive=True)))


def own_queue(cluster):
    """Declares an exclusive queue through r2. Returns the owner's channel, and a function that tries that on r1."""
    owner, other = connect(cluster, "r2").channel(), connect(cluster, "r1")
    owner.declare("mine", exclusive=True)
    eventually(lambda: routers(cluster).get("r2") == "up")
    return owner, lambda: refusal(other, lambda channel: channel.declare("mine", exclusive=True))


def routers(cluster):
    status = json.loads(cluster.spawn("status", "--json", stdout=subprocess.PIPE).communicate()[0])
    return {router["name"]: "up" if router["running"] else "down" for router in status["routers"]}


@MODES
def test_a_killed_router_releases_its_exclusive_queues(make_cluster, replicas):
    cluster = make_cluster(nodes=3, routers=2, replicas=replicas, settings={"shards": 3})
    owner, redeclare = own_queue(cluster)
    assert redeclare() == 405
    cluster.kill("r2")
    if replicas:
        cluster.kill(cluster.shards()[0]["node"])
        cluster.wait_for_shards(lambda shard: shard["available"])
    eventually(lambda: redeclare() is None, timeout=25)
    assert routers(cluster) == {"r1": "up", "r2": "down"}


@MODES
def test_a_silent_router_keeps_its_exclusive_queues_until_it_is_removed(make_cluster, replicas):
    cluster = make_cluster(nodes=3, routers=3, replicas=replicas, settings={"shards": 3})
    witness = connect(cluster, "r3").channel()
    witness.declare("witness", exclusive=True)
    owner, redeclare = own_queue(cluster)
    cluster.segue("router", "remove", "r2", code=1)
    cluster.segue("router", "remove", "r9", code=1)
    cluster.pause("r2")
    eventually(lambda: routers(cluster)["r2"] == "down")
    # Once a router that died later has lost its queue, r2 has been away for long enough too.
    cluster.kill("r3")
    cluster.wait_for_log("r1", "event=router_died router=r3")
    assert redeclare() == 405

    for router in "r2", "r3":
        cluster.segue("router", "remove", router)
    assert redeclare() is None
    assert routers(cluster) == {"r1": "up"}
    cluster.resume("r2")
    eventually(lambda: routers(cluster) == {"r1": "up", "r2": "up"})


@MODES
def test_a_stopped_router_leaves_the_cluster(make_cluster, replicas):
    cluster = make_cluster(nodes=3, routers=2, replicas=replicas, settings={"shards": 3})
    owner, redeclare = own_queue(cluster)
    assert cluster.stop("r2") == 0
    eventually(lambda: routers(cluster) == {"r1": "up"}, timeout=25)
    cluster.wait_for_log("r1", "event=router_left router=r2")
    assert redeclare() is None
    eventually(lambda: cluster.spawn("status").wait() == 0)
    cluster.start("r2")
    eventually(lambda: routers(cluster) == {"r1": "up", "r2": "up"})
