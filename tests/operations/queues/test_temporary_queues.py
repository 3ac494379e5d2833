"""A subscriber keeps the messages of its temporary queue through a restart, or learns that it may have lost some."""

import pytest
from pika import spec
from proton.handlers import MessagingHandler
from proton.reactor import Container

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
    channel.ack(10, multiple=True)
    assert bodies(take(channel, 40)) == BODIES[10:50]
    assert bodies(take(channel, 10, ack=False)) == BODIES[50:60]

    cluster.restart("n1")
    publish(cluster, "mine", [b"later"])
    channel.send(spec.Basic.Nack(60, multiple=True, requeue=True))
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


def test_proton_subscribes_again_after_a_crash(cluster):
    class Subscriber(MessagingHandler):
        attachments = 0

        def on_start(self, event):
            connection = event.container.connect(cluster.address(listener="amqp"), allow_insecure_mechs=True)
            event.container.create_receiver(connection, "/queues/mine")
            # The queue is deleted once it has had no consumer for this long.
            event.container.schedule(30, self)

        def on_link_opened(self, event):
            self.attachments += 1
            if self.attachments == 2:
                return event.container.stop()
            cluster.kill("n1")
            cluster.start("n1")

        def on_timer_task(self, event):
            event.container.stop()

    open_channel(cluster).declare("mine", durable=False, auto_delete=True)
    Container(subscriber := Subscriber()).run()
    assert subscriber.attachments == 2


@pytest.mark.separate_processes
def test_the_close_waits_for_the_publishes_that_the_crash_has_held_up(make_cluster):
    cluster = make_cluster(nodes=1, settings={"limits": {"max_unconfirmed": 20}})
    channel = subscribe(cluster, exclusive=True)
    channel.declare("jobs")
    cluster.kill("n1")
    cluster.wait_for_log("r1", "event=node_down")
    for body in BODIES:
        channel.publish("jobs", body)
    assert isinstance(channel.connection.receive(0), spec.Connection.Blocked)
    cluster.start("n1")
    with pytest.raises(Closed, match="may have lost messages"):
        while True:
            channel.connection.receive(0)
    assert open_channel(cluster).ready("jobs") == len(BODIES)
