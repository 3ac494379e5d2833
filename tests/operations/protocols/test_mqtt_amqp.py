"""Messages between MQTT clients and AMQP or native clients."""

import time
import uuid

import pytest
from pika import spec

from cluster import SingleProcess, running_cluster
from mqtt_conversion_scenarios import LikeRabbitMq, Site
from native_session import Session


@pytest.fixture(scope="module")
def broker():
    with running_cluster(kind=SingleProcess, mqtt=True) as started:
        started.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        started.login = ("guest", "guest")
        yield started


@pytest.fixture
def site(broker):
    vhost = uuid.uuid4().hex
    broker.api("PUT", f"vhosts/{vhost}")
    made = Site(broker.address(listener="amqp"), broker.address(listener="mqtt"), vhost, broker)
    yield made
    made.close()


class TestLikeRabbitMq(LikeRabbitMq):
    pass


def test_a_message_without_a_delivery_mode_has_qos_1_and_keeps_its_expiration(site):
    client = site.subscriber()
    site.publish(expiration="600500")
    message = client.message()
    assert (message.qos, message.properties["message_expiry"]) == (1, 600)


def test_a_native_client_cannot_break_subscribers_with_invalid_mqtt_properties(site):
    client = site.subscriber(qos=2)
    hostile = [{"topic": "secret/x"}, {"topic": "a/#"}, {"topic": "a.\0"}, {"qos": 2 ** 32 - 1}, {"retain": True},
               {"expires_ms": 2 ** 63 - 1}, {"expires_ms": -2 ** 63}, {"content_type": "\0"},
               {"response_topic": "#"}, {"response_topic": "\0"}, {"user_properties": [{"name": "\0", "value": "x"}]}]
    session = Session(site.broker.config["routers"][0]["endpoint"], site.vhost, site.broker.login)
    for mqtt in hostile:
        header = {"exchange": "amq.topic", "routing_key": "a.b", "properties": {"expiration": "600000", "mqtt": mqtt}}
        assert session.publish([(header, b"x")]) == [None]
        message = client.message()  # checks the packet's format
        assert (message.topic, message.payload, message.retain) == ("a/b", b"x", False), mqtt
        assert set(message.properties) <= {"message_expiry"}, mqtt
    session.close()


def test_a_key_that_is_no_valid_topic_is_delivered_with_a_valid_one(site):
    client = site.subscriber()
    for key in "", "a.+", "a.#", "a.*", "a\0b":
        site.publish(key, headers={"x-reply-to-topic": key, "k\0": "v", "k": "v\0"}, content_type=key)
        message = client.message()  # checks that all text is valid
        for topic in message.topic, message.properties.get("response_topic", "none"):
            assert topic and not set(topic) & set("+#"), key


def test_user_properties_cannot_route_or_forge(site):
    site.bind("secret", "secret")
    sent = [("CC", "secret"), ("BCC", "secret"), ("x-segue-route", "x"), ("x-death", "x"), ("x-delay", "600000"),
            ("x-reply-to-topic", "a.b"), ("x-correlation-id", "c")]
    client = site.subscriber()
    assert client.publish("a", qos=1, user_properties=sent).reason == 0
    assert client.message().properties == {"user_properties": sent}
    assert site.get().method.routing_key == "a" and site.channel.ready("secret") == 0


def test_a_delayed_exchange_delays_messages_for_subscribers(site):
    site.channel.call(spec.Exchange.Declare(exchange="later", type="x-delayed-message",
                                            arguments={"x-delayed-type": "fanout"}))
    site.channel.call(spec.Exchange.Bind(source="later", destination="amq.topic"))
    client = site.subscriber("a/+")
    started = time.monotonic()
    site.publish("a.b", exchange="later", delivery_mode=2, headers={"x-delay": 300})
    assert client.message().topic == "a/b" and time.monotonic() - started >= 0.29


def test_a_dead_letter_keeps_its_mqtt_properties_but_not_its_expiry(site):
    site.channel.call(spec.Exchange.Declare(exchange="dead", type="fanout"))
    site.bind("work", "jobs.#", **{"x-dead-letter-exchange": "dead"})
    client = site.subscriber("other", client_id="c", clean_start=False, session_expiry=600)
    site.channel.call(spec.Queue.Bind(queue="mqtt-subscription-cqos1", exchange="dead"))
    site.client().publish("jobs/1.2", qos=1, correlation_data=b"\xff", payload_format=1, message_expiry=1)
    message = client.message()
    assert message.topic == "jobs/1.2" and "message_expiry" not in message.properties
    assert (message.properties["correlation_data"], message.properties["payload_format"]) == (b"\xff", 1)
    assert ("x-first-death-reason", "expired") in message.properties.get("user_properties", [])


def test_a_native_client_exchanges_messages_with_mqtt_clients(site):
    client = site.subscriber("down/+")
    client.publish("up/1", b"reading", qos=1)
    assert site.broker.segue("consume", "all", "--vhost", site.vhost, "--count", 1) == "reading\n"
    site.broker.segue("publish", "--vhost", site.vhost, "--exchange", "amq.topic", "--routing-key", "down.1",
                      "--header", "k=v", "--body", "command")
    message = client.message()
    assert (message.topic, message.payload, message.qos) == ("down/1", b"command", 1)
    assert message.properties == {"user_properties": [("k", "v")]}
