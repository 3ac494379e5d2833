"""Which ends of a consumer, and which outcomes, count towards a message's delivery limit."""

import uuid

import pytest
from pika import spec

import amqp_client
import mqtt_client
import stomp_client
from amqp10_client import RELEASED, Composite, Connection
from amqp10_fixtures import FAILED, bodies, declare, open_session, take, wait_for_counts  # noqa: F401 (a fixture)
from cluster import eventually, running_cluster
from queue_helpers import open_channel, publish, status

QUORUM = {"x-queue-type": "quorum"}
ERROR = Composite("error", condition="amqp:internal-error")


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=1, mqtt=True, stomp=True) as cluster:
        yield cluster


@pytest.fixture
def session(broker, open_session):
    return open_session(broker)


def numbered(count):
    return [b"%d" % number for number in range(count)]


def filled(broker, count, arguments=QUORUM):
    publish(broker, queue := declare(broker, arguments), numbered(count))
    return queue


def delivery_counts(broker, queue, count):
    """Returns the counts of the queue's messages, which must be in their first order and flagged as redelivered."""
    wait_for_counts(broker, queue, count)
    channel = open_channel(broker)
    messages = [channel.get(queue) for _ in range(count)]
    channel.connection.close()
    assert bodies(messages) == numbered(count) and all(message.method.redelivered for message in messages)
    return [(message.properties.headers or {}).get("x-delivery-count", 0) for message in messages]


# ---- the end of a consumer

# Each function receives `count` messages without acknowledging them. It returns the ways to end its consumer.


def amqp091(broker, queue, count):
    channel = open_channel(broker)
    channel.consume(queue)
    for _ in range(count):
        channel.receive()
    connection = channel.connection
    return {"channel": channel.close, "connection": connection.close, "socket": connection.disconnect,
            "channel with an error": lambda: channel.call(spec.Channel.Close(541, "", 0, 0)),
            "connection with an error": lambda: connection.call(0, spec.Connection.Close(541, "", 0, 0)),
            "broker": lambda: pytest.raises(amqp_client.Closed, channel.ready, "missing")}


def amqp10(broker, queue, count):
    link = Connection(broker.address(listener="amqp")).session().receiver(f"/queues/{queue}")
    take(link, count, None)
    endpoints = {"link": link, "session": link.session, "connection": link.connection}
    return ({name: endpoint.close for name, endpoint in endpoints.items()} | {"socket": link.connection.disconnect}
            | {f"{name} with an error": lambda endpoint=endpoint: endpoint.close(error=ERROR)
               for name, endpoint in endpoints.items()})


def stomp(broker, queue, count):
    client = stomp_client.Client(broker.address(listener="stomp"))
    subscription = client.subscribe(f"/amq/queue/{queue}", ack="client-individual")
    client.messages(count)
    return {"subscription": lambda: client.unsubscribe(subscription), "connection": client.disconnect,
            "socket": client.abort, "broker": lambda: client.send("SEND", destination="/exchange/missing/key")}


IN_ORDER = [(amqp091, "channel"), (amqp091, "connection"), (amqp10, "link"), (amqp10, "session"),
            (amqp10, "connection"), (stomp, "subscription"), (stomp, "connection")]
FAILURES = [(amqp091, "socket"), (amqp091, "channel with an error"), (amqp091, "connection with an error"),
            (amqp091, "broker"), (amqp10, "socket"), (amqp10, "link with an error"), (amqp10, "session with an error"),
            (amqp10, "connection with an error"), (stomp, "socket"), (stomp, "broker")]


@pytest.mark.parametrize("protocol, end", IN_ORDER + FAILURES)
def test_an_orderly_close_counts_only_against_the_oldest_delivery(broker, protocol, end):
    queue = filled(broker, 4)
    ends = protocol(broker, queue, 4)
    ends[end]()
    assert delivery_counts(broker, queue, 4) == ([1, 0, 0, 0] if (protocol, end) in IN_ORDER else [1, 1, 1, 1])


@pytest.mark.parametrize("protocol, end", [(amqp091, "socket"), (amqp091, "channel with an error"), (amqp10, "socket"),
                                           (stomp, "socket")])
def test_a_crash_with_several_possible_causes_removes_no_message(broker, protocol, end):
    queue = filled(broker, 3, QUORUM | {"x-delivery-limit": 1})
    for _ in range(2):
        protocol(broker, queue, 3)[end]()
        wait_for_counts(broker, queue, 3)
    assert delivery_counts(broker, queue, 3) == [2, 2, 2]


@pytest.mark.parametrize("state, error", [
    (Composite("rejected", error=Composite("error", condition="shop:stock", description="sold out")), "sold out"),
    (Composite("rejected", error=ERROR), "amqp:internal-error"),
    (Composite("modified", delivery_failed=True, message_annotations={"x-opt-reason": "busy"}), "busy")])
def test_an_amqp10_outcome_gives_its_reason_to_the_dead_letter(broker, session, state, error):
    dead = declare(broker)
    queue = filled(broker, 1, {"x-delivery-limit": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
    take(session.receiver(f"/queues/{queue}"), 1, state)
    wait_for_counts(broker, dead, 1)
    assert broker.get(f"queues/%2F/{dead}/messages?error={error[1:4]}")["items"][0]["death"]["error"] == error
    assert broker.get(f"queues/%2F/{dead}/messages?error=other")["items"] == []
    assert error in broker.segue("browse", dead, "--filter", f"error={error[1:4]}")
    broker.segue("browse", dead, "--filter", f"error!={error[1:4]}", code=3)
    assert error in str(take(session.receiver(f"/queues/{dead}"), 1)[0].annotations)


@pytest.mark.parametrize("end, kept", [("disconnect", ["1", "2"]), ("error", []), ("socket", [])])
def test_an_mqtt_disconnect_counts_only_against_the_oldest_delivery(broker, end, kept):
    def resume():
        return mqtt_client.Client(broker.address(listener="mqtt"), name, clean_start=False, session_expiry=600)

    queue = f"mqtt-subscription-{(name := uuid.uuid4().hex[:12])}qos1"
    broker.api("PUT", f"policies/%2F/{name}", {"pattern": name, "inherit": True, "definition": {"delivery-limit": 0}})
    device = resume()
    assert device.subscribe(name, qos=1) == [1]
    for body in numbered(3):
        device.publish(name, body, qos=1)
    device.messages(3, ack=False)
    device.abort() if end == "socket" else device.disconnect(0x80 if end == "error" else 0)
    wait_for_counts(broker, queue, len(kept))
    with resume() as device:
        assert [message.payload.decode() for message in device.drain()] == kept


@pytest.mark.parametrize("end", ["channel", "connection"])
def test_the_oldest_unsettled_delivery_of_each_consumer_counts_and_so_does_each_get(broker, end):
    channel, (first, second, fetched) = open_channel(broker), (declare(broker, QUORUM) for _ in range(3))
    for queue in first, second:
        channel.consume(queue)
    publish(broker, first, [b"acknowledged"])
    channel.ack(channel.receive().method.delivery_tag)
    for body in numbered(2):
        for queue in first, second, fetched:
            publish(broker, queue, [body])
            assert channel.get(queue, no_ack=False) if queue == fetched else channel.receive()
    channel.close() if end == "channel" else channel.connection.close()
    assert [delivery_counts(broker, queue, 2) for queue in (first, second, fetched)] == [[1, 0], [1, 0], [1, 1]]


def test_a_poison_message_reaches_its_limit_through_orderly_closes(broker):
    queue = filled(broker, 3, QUORUM | {"x-delivery-limit": 2})
    for _ in range(3):
        amqp091(broker, queue, 3)["connection"]()
    wait_for_counts(broker, queue, 2)
    channel = open_channel(broker)
    assert [channel.get(queue).body for _ in range(2)] == [b"1", b"2"]


@pytest.mark.parametrize("style", ["detach", "release"])
def test_forty_receivers_that_each_handle_one_of_their_prefetched_messages_lose_none(broker, session, style):
    queue = filled(broker, 40)
    for number, body in enumerate(numbered(40)):
        receiver = session.receiver(f"/queues/{queue}")
        eventually(lambda: status(broker, queue)["messages_ready"] == 40 - number, 20)
        handled, *prefetched = take(receiver, 40 - number, None)
        assert handled.body == body
        # Qpid JMS releases what it has prefetched, if it closes while an earlier message is unacknowledged.
        for delivery in prefetched if style == "release" else []:
            receiver.settle(delivery, RELEASED)
        receiver.settle(handled)
        receiver.close()


# ---- the outcome `released` of AMQP 1.0


def test_released_counts_in_the_annotation_but_not_in_the_header(broker, session):
    dead = declare(broker)
    queue = filled(broker, 1, QUORUM | {"x-delivery-limit": 3, "x-dead-letter-exchange": "",
                                        "x-dead-letter-routing-key": dead})
    receiver = session.receiver(f"/queues/{queue}")
    deliveries = [take(receiver, 1, state)[0] for state in (RELEASED, FAILED, RELEASED, RELEASED)]
    assert [one.header.delivery_count or 0 for one in deliveries] == [0, 0, 1, 1]
    assert [one.annotations.get("x-delivery-count") for one in deliveries] == [None, 1, 2, 3]
    [letter] = take(session.receiver(f"/queues/{dead}"), 1)
    assert letter.annotations["x-first-death-reason"] == "delivery_limit" and receiver.drain(1) == []


def test_released_starts_the_backoff(broker, session):
    queue = filled(broker, 2, {"x-retry-delay": 3_600_000})
    receiver = session.receiver(f"/queues/{queue}")
    take(receiver, 1, RELEASED)
    eventually(lambda: status(broker, queue)["messages_delayed"] == 1, 20)
    assert bodies(receiver.drain(2)) == [b"1"]


@pytest.mark.parametrize("arguments", [{}, QUORUM], ids=["classic", "quorum"])
def test_released_leaves_the_same_order_as_a_nack(broker, session, arguments):
    nacked, released, channel = filled(broker, 3, arguments), filled(broker, 3, arguments), open_channel(broker)
    channel.send(spec.Basic.Nack(channel.get(nacked, no_ack=False).method.delivery_tag, requeue=True))
    take(session.receiver(f"/queues/{released}"), 1, RELEASED)
    for queue in nacked, released:
        wait_for_counts(broker, queue, 3)
    assert [channel.get(released).body for _ in range(3)] == [channel.get(nacked).body for _ in range(3)]


@pytest.mark.parametrize("as_range", [False, True], ids=["newest first", "one range"])
def test_released_does_not_count_while_an_older_delivery_is_unsettled(broker, session, as_range):
    queue = filled(broker, 3)
    receiver = session.receiver(f"/queues/{queue}")
    deliveries = take(receiver, 3, None)
    if as_range:
        receiver.settle(deliveries[0], RELEASED, last=deliveries[-1].transfer.delivery_id)
    else:
        for delivery in reversed(deliveries):
            receiver.settle(delivery, RELEASED)
    wait_for_counts(broker, queue, 3)
    assert {one.body: one.annotations.get("x-delivery-count") for one in take(receiver, 3)} == {
        b"0": 1, b"1": None, b"2": None}
