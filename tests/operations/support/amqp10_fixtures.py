"""Steps that the tests of AMQP 1.0 under failures and with other features share."""

import uuid

import pytest

from amqp10_client import ACCEPTED, Composite, Connection, message
from cluster import eventually
from queue_helpers import status

FAILED = Composite("modified", delivery_failed=True)


@pytest.fixture
def open_session():
    """Returns a function that opens a connection to a cluster, and returns a session of it."""
    connections = []

    def open_one(cluster, router="r1", window=2**31 - 1, **handshake):
        connections.append(Connection(cluster.address(router, "amqp"), **handshake))
        return connections[-1].session(incoming_window=window)

    yield open_one
    for connection in connections:
        connection.disconnect()


def declare(cluster, arguments=None, vhost="%2F"):
    """Declares a new durable queue, and returns its name."""
    name = uuid.uuid4().hex[:12]
    cluster.api("PUT", f"queues/{vhost}/{name}", {"durable": True, "arguments": arguments or {}})
    return name


def publish(session, queue, bodies, fields_of=lambda body: {}):
    """Publishes on a new link, and waits until all messages are accepted. `fields_of` returns a body's other fields."""
    sender = session.sender(f"/queues/{queue}")
    numbers = [sender.publish(message(body, **fields_of(body))) for body in bodies]
    assert [sender.outcome(number) for number in numbers] == [ACCEPTED] * len(numbers)
    sender.close()


def take(receiver, count, state=ACCEPTED):
    """Grants credit for `count` messages, and returns them. Settles each with `state`, unless that is None."""
    receiver.flow(count)
    deliveries = []
    for _ in range(count):
        deliveries.append(receiver.receive())
        if state:
            receiver.settle(deliveries[-1], state)
    return deliveries


def round_trip(link):
    """Returns once the router has handled the link's earlier frames."""
    link.received.clear()
    link.flow(link.credit, echo=True)
    link.expect("flow")


def bodies(deliveries):
    return [delivery.body for delivery in deliveries]


def wait_for_counts(cluster, queue, ready, unacknowledged=0):
    def counts():
        queue_status = status(cluster, queue)
        return queue_status.get("messages_ready"), queue_status.get("messages_unacknowledged")

    eventually(lambda: counts() == (ready, unacknowledged))
