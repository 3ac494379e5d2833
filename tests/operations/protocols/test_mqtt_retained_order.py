"""A subscriber's last message of a topic is the retained one, whenever it has subscribed."""

import pytest

from mqtt_client import PUBACK, V5, publish_packet
from mqtt_fixtures import broker, payloads, shared_cluster  # noqa: F401 (fixtures)
from mqtt_routers import connect, keep, queue_of, retained, send
from queue_helpers import status
from relays import cut, start_behind_relays

pytestmark = pytest.mark.slow


def test_a_retained_message_follows_the_sessions_backlog(broker):  # noqa: F811
    device = broker.resume("device")
    device.subscribe("setpoint", qos=1)
    device.disconnect()
    values = [str(value) for value in range(300)]
    broker.publish("setpoint", *values, retain=True)
    device = broker.resume("device")
    first = device.message(ack=False)
    device.subscribe("setpoint", qos=1)
    broker.publish("setpoint", "300", "301", retain=True)
    device.ack(first)
    assert payloads([first, *device.messages(302)]) == [*values, "299", "300", "301"]


@pytest.mark.parametrize("adds_newer", [False, True])
def test_a_retained_message_does_not_wait_for_a_backlog_that_was_purged(broker, adds_newer):  # noqa: F811
    device = broker.resume("device")
    device.subscribe("setpoint", qos=1)
    device.disconnect()
    broker.publish("setpoint", *map(str, range(140)), retain=True)
    device = broker.resume("device")
    device.subscribe("setpoint", qos=1)
    held = device.messages(128, ack=False)
    broker.cluster.api("DELETE", f"queues/{broker.vhost}/{queue_of('device')}/contents")
    if adds_newer:
        broker.publish("setpoint", "newer", retain=True)
    for message in held:
        device.ack(message)
    while not (message := device.message()).retain:
        pass
    assert [message.payload.decode(), *payloads(device.drain())] == ["newer" if adds_newer else "139"]


def test_subscribers_end_with_the_retained_value_of_two_writers_at_one_router(broker):  # noqa: F811
    watcher, writers, count = broker.subscriber("lamp/+"), [broker.connect(), broker.connect()], 100
    for number in range(count):
        for writer in writers if number % 2 else reversed(writers):
            writer.send_publish(f"lamp/{number}", writer.client_id, qos=1, retain=True)
    last = {message.topic: message.payload.decode() for message in watcher.messages(2 * count)}
    assert last == retained(broker.cluster, "lamp/+", **broker.login)


def test_other_messages_do_not_overtake_a_retained_one(broker):  # noqa: F811
    watcher, publisher = broker.subscriber("t"), broker.connect()
    for number in range(100):
        publisher.send(publish_packet(V5, "t", str(number), 1, number % 3 == 0, number + 1))
    assert payloads(watcher.messages(100)) == [str(number) for number in range(100)]


@pytest.fixture
def split(make_cluster):
    """Returns a cluster whose retained messages are on n2, and the relays of r2 by node."""
    cluster = make_cluster(start=False, routers=2, mqtt=True)
    relays = dict(zip(["n1", "n2"], start_behind_relays(cluster, {"r2": ["n1", "n2"]})))
    send(cluster, "config", "old", retain=True)
    store = status(cluster, "amq.mqtt.retained")
    if store["node"] == "n1":  # which also leads the catalog
        cluster.segue("shard", "move", store["shard"], "n2", "--wait")
    return cluster, relays


@pytest.mark.separate_processes
def test_a_subscription_gets_the_value_that_a_router_holds_while_it_is_cut_off(split):
    cluster, relays = split
    publisher, subscriber = connect(cluster, router="r2"), keep(cluster, "subscriber")
    with cut(*relays.values()):
        publisher.send_publish("config", "new", qos=1, retain=True)
        subscriber.subscribe("config", qos=1)
        assert subscriber.message().payload == b"old"
    publisher.receive(PUBACK)
    assert payloads(subscriber.drain())[-1:] == ["new"]


@pytest.mark.separate_processes
def test_a_message_flows_while_its_copy_cannot_be_stored_and_is_repeated_only_for_later_subscriptions(split):
    cluster, relays = split
    sessions = (keep(cluster, f"device-{number}") for number in range(100))
    on_n1 = (one for one in sessions if status(cluster, queue_of(one.client_id))["node"] == "n1")
    early, again, late = next(on_n1), next(on_n1), next(on_n1)
    for device in (early, again):
        device.subscribe("config", qos=1)
        assert device.message().payload == b"old"
    cluster.api("PUT", "queues/%2F/amqp", {"durable": True})
    cluster.api("POST", "bindings/%2F/e/amq.topic/q/amqp", {"routing_key": "config"})
    publisher = connect(cluster, router="r2")
    with cut(relays["n2"]):
        publisher.send_publish("config", "new", qos=1, retain=True)
        assert payloads([early.message(), again.message()]) == ["new", "new"]
        for device in (again, late):
            device.subscribe("config", qos=1)
            assert device.message().payload == b"old"
    publisher.receive(PUBACK)
    for device in (again, late):
        message = device.message()
        assert (message.payload, message.retain) == (b"new", True)
    assert early.drain() == []
    assert status(cluster, "amqp")["messages"] == 1


@pytest.mark.separate_processes
def test_a_late_message_is_not_repeated_after_a_newer_one_of_another_client(split):
    cluster, relays = split
    sessions = (keep(cluster, f"device-{number}") for number in range(100))
    device = next(one for one in sessions if status(cluster, queue_of(one.client_id))["node"] == "n1")
    device.subscribe("config", qos=1, retain_handling=2)
    first, second = connect(cluster, router="r2"), connect(cluster, router="r2")
    with cut(relays["n2"]):
        first.send_publish("config", "first", qos=1, retain=True)
        assert device.message().payload == b"first"
        device.subscribe("config", qos=1)
        assert device.message().payload == b"old"
        second.send_publish("config", "second", qos=1, retain=True)
        second.ping()
    for publisher in (first, second):
        publisher.receive(PUBACK)
    assert set(payloads(device.drain(first))) == {"second"}
