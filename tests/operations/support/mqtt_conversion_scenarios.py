"""Messages between MQTT and AMQP 0-9-1. test_mqtt_amqp.py runs these tests on Segue, and tests/compat on RabbitMQ."""

import datetime
import time

import pytest
from pika import spec

from amqp_client import Connection, properties
from cluster import eventually
from mqtt_client import V3, V5, Client, Will


class Site:
    """A virtual host with an AMQP channel, whose queue "all" receives every message of amq.topic."""

    def __init__(self, amqp_address, mqtt_address, vhost, broker=None):
        self.mqtt_address, self.vhost, self.broker, self.clients = mqtt_address, vhost, broker, []
        self.channel = Connection(amqp_address, vhost=vhost).channel()
        self.bind("all", "#")

    def bind(self, queue, key, exchange="amq.topic", **arguments):
        self.channel.declare(queue, arguments=arguments)
        self.channel.call(spec.Queue.Bind(queue=queue, exchange=exchange, routing_key=key))

    def client(self, *arguments, **options):
        self.clients.append(Client(self.mqtt_address, *arguments, user=f"{self.vhost}:guest", password="guest",
                                   **options))
        return self.clients[-1]

    def subscriber(self, topic_filter="#", qos=1, **options):
        client = self.client(**options)
        assert client.subscribe(topic_filter, qos=qos) == [qos]
        return client

    def publish(self, key="a.b", body=b"x", exchange="amq.topic", **values):
        self.channel.publish(key, body, exchange, properties(**values))

    def get(self, queue="all"):
        return eventually(lambda: self.channel.get(queue))

    def close(self):
        for client in self.clients:
            client.abort()
        self.channel.connection.close()


def set_properties(message):
    return {name: value for name, value in vars(message.properties).items() if value is not None}


class LikeRabbitMq:
    """What RabbitMQ 4.2 does too."""

    @pytest.mark.parametrize("version", [V3, V5])
    def test_qos_is_the_delivery_mode(self, site, version):
        client = site.subscriber("down", version=version)
        for qos in 0, 1:
            client.publish("up", b"\xff\0", qos, retain=True)
            message = site.get()
            assert (message.body, set_properties(message)) == (b"\xff\0", {"delivery_mode": qos + 1})
        for mode, qos in (1, 0), (2, 1):
            site.publish("down", b"\xff\0", delivery_mode=mode)
            message = client.message()
            assert (message.payload, message.qos, message.retain) == (b"\xff\0", qos, False)

    def test_the_subscription_limits_the_qos(self, site):
        client = site.subscriber(qos=0)
        site.publish(delivery_mode=2)
        assert client.message().qos == 0

    def test_topics_become_routing_keys(self, site):
        client = site.client()
        for topic, key in {"a/b": "a.b", "v/1.2": "v.1.2", "/a//b/": ".a..b.", "a*b/*": "a*b.*", "é/ x": "é. x"}.items():
            client.publish(topic, qos=1)
            method = site.get().method
            assert (method.exchange, method.routing_key) == ("amq.topic", key)

    def test_routing_keys_become_topics(self, site):
        client = site.subscriber()
        for key, topic in {"a.b": "a/b", "a/b.c": "a/b/c", ".a..b.": "/a//b/", "é. x": "é/ x"}.items():
            site.publish(key)
            assert client.message().topic == topic

    @pytest.mark.parametrize("topic_filter, key", [("a/+/c", "a.b.c"), ("a/#", "a"), ("v/1.2/#", "v.1.2.x"),
                                                   ("a/+", "a.b/c")])
    def test_a_filter_matches_what_its_binding_key_matches(self, site, topic_filter, key):
        client = site.subscriber(topic_filter)
        site.publish("other.b.c", b"other")
        site.publish(key, b"match")
        assert client.message().payload == b"match"

    def test_mqtt_properties_become_amqp_properties(self, site):
        client = site.client()
        for sent, expected in [
            ({"content_type": "text/x"}, {"content_type": "text/x"}),
            ({"content_type": "x" * 256}, {}),
            ({"payload_format": 1}, {}),
            ({"correlation_data": b"abc"}, {"correlation_id": "abc"}),
            ({"correlation_data": b"c" * 255}, {"correlation_id": "c" * 255}),
            ({"correlation_data": b"c" * 256}, {"headers": {"x-correlation-id": "c" * 256}}),
            ({"correlation_data": b"\xff\1"}, {"headers": {"x-correlation-id": b"\xff\1"}}),
            ({"correlation_data": b"a\0b"}, {"headers": {"x-correlation-id": "a\0b"}}),
            ({"response_topic": "re/ply.x"}, {"headers": {"x-reply-to-topic": "re.ply.x"}}),
            ({"user_properties": [("b", "1"), ("x-k", "é"), ("b", "3"), ("n" * 255, ""), ("o" * 256, "long")]},
             {"headers": {"b": "1", "x-k": "é", "n" * 255: ""}}),
        ]:
            assert client.publish("a", qos=1, **sent).reason == 0
            assert set_properties(site.get()) == expected | {"delivery_mode": 2}, sent

    def test_the_expiry_interval_becomes_an_expiration_and_a_timestamp(self, site):
        before = int(time.time())
        site.client().publish("a", qos=1, message_expiry=600)
        received = site.get().properties
        assert received.expiration == "600000" and before <= received.timestamp <= time.time()

    def test_amqp_properties_become_mqtt_properties(self, site):
        client = site.subscriber()
        for sent, expected in [
            ({"content_type": "t/x", "correlation_id": "c"}, {"content_type": "t/x", "correlation_data": b"c"}),
            ({"content_encoding": "utf-8", "reply_to": "r", "message_id": "m", "type": "t", "app_id": "a",
              "user_id": "guest", "priority": 3, "timestamp": 5}, {}),
            ({"headers": {"x-reply-to-topic": "r.t/u"}}, {"response_topic": "r/t/u"}),
            ({"headers": {"x-correlation-id": "h"}}, {"correlation_data": b"h"}),
            ({"headers": {"x-correlation-id": "h"}, "correlation_id": "c"},
             {"correlation_data": b"c", "user_properties": [("x-correlation-id", "h")]}),
        ]:
            site.publish(**sent)
            assert client.message().properties == expected, sent

    def test_simple_headers_become_user_properties(self, site):
        client = site.subscriber()
        site.publish(headers={"text": "é", "x-text": "x", "large": 2 ** 40, "negative": -1, "true": True, "void": None,
                              "time": datetime.datetime(2020, 1, 1), "list": [1], "table": {"a": 1}, "bytes": b"\xff"})
        assert sorted(client.message().properties["user_properties"]) == [
            ("large", "1099511627776"), ("negative", "-1"), ("text", "é"), ("time", "1577836800"), ("true", "true"),
            ("void", ""), ("x-text", "x")]

    def test_an_amqp_server_answers_an_mqtt_request(self, site):
        client = site.subscriber("replies/7")
        client.publish("requests", qos=1, response_topic="replies/7", correlation_data=b"42")
        request = site.get().properties
        site.publish(request.headers["x-reply-to-topic"], b"answer", correlation_id=request.correlation_id)
        reply = client.message()
        assert (reply.payload, reply.properties) == (b"answer", {"correlation_data": b"42"})

    def test_a_user_property_selects_a_queue_through_a_headers_exchange(self, site):
        site.channel.call(spec.Exchange.Bind(source="amq.topic", destination="amq.headers", routing_key="#"))
        site.channel.declare("red")
        site.channel.call(spec.Queue.Bind(queue="red", exchange="amq.headers", arguments={"colour": "red"}))
        client = site.client()
        for colour in "blue", "red":
            client.publish("a", colour, qos=1, user_properties=[("colour", colour)])
        assert site.get("red").body == b"red"

    def test_another_exchange_reaches_subscribers_through_amq_topic(self, site):
        site.channel.call(spec.Exchange.Bind(source="amq.fanout", destination="amq.topic"))
        client = site.subscriber("a/+")
        site.publish("a.b", exchange="amq.fanout")
        assert client.message().topic == "a/b"

    def test_a_dead_letter_has_the_topic_of_its_new_routing_key(self, site):
        site.bind("work", "jobs.#", **{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic",
                                       "x-dead-letter-routing-key": "failed.job"})
        client = site.subscriber("failed/+")
        site.client().publish("jobs/1.2", b"job", qos=1, content_type="t/x")
        message = client.message()
        assert (message.topic, message.payload, message.qos) == ("failed/job", b"job", 1)
        assert message.properties["content_type"] == "t/x"

    def test_a_stream_records_mqtt_messages(self, site):
        site.bind("log", "a.#", **{"x-queue-type": "stream"})
        site.client().publish("a/b", b"kept", qos=1, user_properties=[("k", "v")])
        site.channel.call(spec.Basic.Qos(prefetch_count=1))
        site.channel.consume("log", arguments={"x-stream-offset": "first"})
        message = site.channel.receive()
        assert (message.method.routing_key, message.body, message.properties.headers["k"]) == ("a.b", b"kept", "v")

    def test_a_message_for_the_sessions_queue_needs_no_subscription(self, site):
        client = site.subscriber("other", client_id="c", clean_start=False, session_expiry=600)
        site.publish("mqtt-subscription-cqos1", b"direct", "", delivery_mode=2)
        message = client.message()
        assert (message.topic, message.payload, message.qos) == ("mqtt-subscription-cqos1", b"direct", 1)

    def test_a_will_reaches_amqp_consumers(self, site):
        site.client(will=Will("last/words", b"bye", qos=1)).abort()
        message = site.get()
        assert (message.method.routing_key, message.body) == ("last.words", b"bye")
