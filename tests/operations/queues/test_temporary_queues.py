"""A subscriber keeps the messages of its temporary queue through a restart, or learns that it may have lost some."""

import pytest
from pika import spec

import amqp10_client
from amqp_client import Closed
from queue_helpers import bodies, open_channel, publish, take

pytestmark = pytest.mark.slow

BODIES = [b"%d" % number for number in range(100)]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(nodes=1)


def subscribe(cluster, **flags):
    channel = open_channel(cluster, prefetch=10)
    channel.declare("mine", durable=False, **flags)
    channel.consume("mine")
    return channel


@pytest.mark.parametrize("kind", ["exclusive", "auto_delete"])
def test_an_orderly_restart_keeps_the_messages(cluster, kind):
    channel = subscribe(cluster, **{kind: True})
    publish(cluster, "mine", BODIES)
    assert bodies(take(channel, 10, ack=False)) == BODIES[:10]
    cluster.restart("n1")
    again = take(channel, 50)
    assert bodies(again) == BODIES[:50] and all(one.method.redelivered for one in again[:10])
    take(channel, 10, ack=False)

    cluster.restart("n1")
    publish(cluster, "mine", [b"later"])
    assert bodies(take(channel, 51)) == BODIES[50:] + [b"later"]


@pytest.mark.parametrize("orderly_restarts", [0, 1])
def test_a_crash_closes_the_subscribers_connection(cluster, orderly_restarts):
    channel = subscribe(cluster, exclusive=True)
    worker = open_channel(cluster)
    worker.declare("jobs")
    worker.consume("jobs")
    for _ in range(orderly_restarts):
        cluster.restart("n1")
    publish(cluster, "mine", BODIES)
    take(channel, 10, ack=False)
    cluster.kill("n1")
    cluster.start("n1")
    with pytest.raises(Closed, match="may have lost messages") as closed:
        channel.receive()
    assert (closed.value.channel, closed.value.code) == (0, 320)

    publish(cluster, "jobs", [b"job"])
    assert isinstance(worker.receive().method, spec.Basic.Deliver)


def test_a_crash_closes_the_connection_of_an_amqp10_subscriber(cluster):
    session = amqp10_client.Connection(cluster.address(listener="amqp")).session()
    session.management().request("PUT", "/queues/mine", {"durable": False, "exclusive": True})
    receiver = session.receiver("/queues/mine", credit=1)
    cluster.kill("n1")
    cluster.start("n1")
    with pytest.raises(amqp10_client.Closed, match="connection.*amqp:connection:forced"):
        receiver.receive()
