"""Messages between AMQP 1.0 and the other protocols.

test_amqp10_messages.py runs these tests on Segue, and tests/compat/test_conversions.py on RabbitMQ.
"""

import struct
import uuid

import pytest
from google.protobuf import json_format
from pika import spec

import amqp10_client
import amqp_client
import mqtt_client
from amqp10_client import (REJECTED, RELEASED, Array, Byte, Char, Closed, Composite, Described, Float, Int, Raw, Short,
                           Symbol, Timestamp, UByte, UInt, ULong, UShort, encode, message, section)
from amqp_client import properties
from cluster import eventually
from native_session import Session, protocol

ID = uuid.UUID("f81d4fae-7dec-11d0-a765-00a0c91e6bf6")
ROUTE = {"x-exchange": "", "x-routing-key": "q"}
ALL_PROPERTIES = dict(message_id=ID, user_id=b"guest", to="/queues/q", subject="s", reply_to="/queues/a%2Fb",
                      correlation_id=ULong(7), content_type="text/plain", content_encoding="gzip",
                      absolute_expiry_time=2**42, creation_time=1_700_000_000_123, group_id="g", group_sequence=3,
                      reply_to_group_id="r")
# The values of headers in AMQP 1.0 and in AMQP 0-9-1.
SIMPLE_VALUES = {
    "bool": (True, b"t\1"), "byte": (Byte(-2), b"b\xfe"), "double": (0.5, b"d" + struct.pack(">d", 0.5)),
    "float": (Float(0.5), b"f" + struct.pack(">f", 0.5)), "int": (Int(-2), b"I\xff\xff\xff\xfe"),
    "long": (2, b"l" + struct.pack(">q", 2)), "null": (None, b"V"), "raw": (b"\xff", b"S\0\0\0\1\xff"),
    "short": (Short(-2), b"s\xff\xfe"), "string": ("é", b"S\0\0\0\2\xc3\xa9"),
    "time": (Timestamp(5000), b"T" + struct.pack(">q", 5)), "ubyte": (UByte(200), b"B\xc8"),
    "uint": (UInt(2**32 - 1), b"i\xff\xff\xff\xff"), "ushort": (UShort(65535), b"u\xff\xff")}
NESTED_VALUES = {"x-list": ([Short(1), "a"], b"A\0\0\0\x09s\0\1S\0\0\0\1a"),
                 "x-map": ({Symbol("k"): UByte(1)}, b"F\0\0\0\4\1kB\1")}


class Site:
    """A virtual host with the queue "q", an AMQP 1.0 session and an AMQP 0-9-1 channel."""

    def __init__(self, amqp_address, mqtt_address, vhost, broker=None):
        self.mqtt_address, self.vhost, self.broker, self.devices = mqtt_address, vhost, broker, []
        self.channel = amqp_client.Connection(amqp_address, vhost=vhost).channel()
        self.session = amqp10_client.Connection(amqp_address, vhost=vhost).session()
        self.senders, self.receivers = {}, {}
        self.channel.declare("q")

    def bind(self, queue, exchange, key="", **arguments):
        self.channel.call(spec.Queue.Bind(queue=queue, exchange=exchange, routing_key=key, arguments=arguments))

    def send(self, payload, address="/queues/q"):
        if address not in self.senders:
            self.senders[address] = self.session.sender(address)
        assert self.senders[address].send(payload).kind == "accepted"

    def refusal(self, payload):
        """Returns the error condition of a message, whether that ends the link or rejects the message."""
        try:
            link = self.session.sender("/queues/q")
            outcome = link.send(payload)
            assert outcome.kind != "accepted"
            return outcome.error.condition if outcome.kind == "rejected" else link.await_end().condition
        except Closed as closed:
            return closed.condition

    def receive(self, queue="q", outcome=amqp10_client.ACCEPTED, **options):
        if queue not in self.receivers:
            self.receivers[queue] = self.session.receiver(f"/queues/{queue}", **options)
        self.receivers[queue].flow(1)
        delivery = self.receivers[queue].receive()
        self.receivers[queue].settle(delivery, outcome)
        return delivery

    def get(self, queue="q"):
        return eventually(lambda: self.channel.get(queue))

    def device(self):
        self.devices.append(mqtt_client.Client(self.mqtt_address, user=f"{self.vhost}:guest", password="guest"))
        return self.devices[-1]

    def publish_natively(self, body=b"x", headers=None, **values):
        native = Session(self.broker.config["routers"][0]["endpoint"], self.vhost, self.broker.login)
        header = protocol.Publish().batch.headers.add(routing_key="q", properties=values)
        json_format.ParseDict({"headers": headers or {}}, header.properties)
        assert native.publish([(header, body)]) == [None]
        native.close()

    def segue(self, *arguments, **options):
        return self.broker.segue(*arguments, "--vhost", self.vhost, **options)

    def close(self):
        for device in self.devices:
            device.abort()
        self.session.connection.disconnect()
        self.channel.connection.close()


def set_properties(received):
    return {name: value for name, value in vars(received.properties).items() if value is not None}


def typed(entries):
    """Returns a map in a form whose comparison includes the types of its values."""
    return {name: encode(value) for name, value in entries.items()}


def amqp091_table(values):
    return b"".join(bytes([len(name)]) + name.encode() + encoded for name, (_, encoded) in sorted(values.items()))


def amqp10_map(values):
    return {name: value for name, (value, _) in values.items()}


def nested(depth):
    return [nested(depth - 1)] if depth else "core"


BODIES = {
    "short data": b"\0\x53\x75\xa0\1x", "wide data": section("data", b"x"), "empty data": b"\0\x53\x75\xa0\0",
    "long data": section("data", b"\xa0" * 70_000),
    "wide descriptor": b"\0" + encode(ULong(0x75)) + encode(b"x"),
    "several data": section("data", b"ab") + b"\0\x53\x75\xa0\0" + section("data", b"c" * 300) + b"\0\x53\x75\xa0\1d",
    "value": section("value", {"k": [ID, Char(65)]}), "null": section("value", None),
    "deep value": section("value", nested(60)), "sequences": section("sequence", [1]) + section("sequence", ["a"])}


class LikeRabbitMq:
    """What RabbitMQ 4.2 does too."""

    def test_the_bare_message_and_the_footer_keep_their_bytes(self, site):
        unusual = amqp10_map(SIMPLE_VALUES) | {"uuid": ID, "symbol": Symbol("s"), "n" * 300: 1, "x-a": Char(65)}
        for head in b"", message(Raw(), application_properties=unusual, **ALL_PROPERTIES):
            for name, body in BODIES.items():
                for footer in b"", section("footer", {Symbol("x-hash"): b"1"}):
                    site.send(head + body + footer)
                    delivery = site.receive()
                    assert delivery.bare == head + body and delivery.payload.endswith(body + footer), name
                    assert delivery.annotations == ROUTE

    def test_annotations_keep_their_types_and_the_route_cannot_be_forged(self, site):
        annotations = {"x-uuid": ID, "x-short": Short(1), "x-symbol": Symbol("s"), "x-array": Array([UInt(1)]),
                       "x-time": Timestamp(1001), "x-binary": b"text", "x-basic-type": "t"}
        site.send(section("delivery_annotations", {Symbol("x-hop"): 1})
                  + message(annotations=annotations | {"x-exchange": "forged", "x-routing-key": "forged"}))
        delivery = site.receive()
        assert typed(delivery.annotations) == typed(annotations | ROUTE)
        assert delivery.delivery_annotations == {}

    @pytest.mark.parametrize("sent", [{}, {"priority": 0}, {"durable": True, "priority": 200, "ttl": 2**32 - 1}])
    def test_the_header_section(self, site, sent):
        site.send(message(header=sent | {"first_acquirer": False, "delivery_count": 9}))
        expected = {"durable": False, "delivery_count": 0} | sent
        assert site.receive(outcome=RELEASED).header == Composite("header", first_acquirer=True, **expected)
        assert site.receive().header == Composite("header", first_acquirer=False, **expected)

    def test_a_quorum_queue_counts_failed_deliveries(self, site):
        site.channel.declare("counted", arguments={"x-queue-type": "quorum"})
        site.send(message(), "/queues/counted")
        failed = Composite("modified", delivery_failed=True)
        assert [site.receive("counted", failed).header.delivery_count for _ in range(3)] == [0, 1, 2]

    @pytest.mark.parametrize("kind, count", [("classic", 0), ("quorum", 1)])
    def test_a_dead_letter_counts_the_rejections_in_quorum_queues(self, site, kind, count):
        site.channel.declare("jobs", arguments={"x-queue-type": kind, "x-dead-letter-exchange": "",
                                                "x-dead-letter-routing-key": "q"})
        site.send(message(), "/queues/jobs")
        site.receive("jobs", REJECTED)
        assert site.receive().header.delivery_count == count

    def test_a_dead_letter_has_its_history_and_no_ttl(self, site):
        site.channel.declare("jobs", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
        site.bind("jobs", "amq.direct", "key")
        sent = message(b"x", {"ttl": 600_000}, {"x-cc": ["other"]}, {"x-last-death-queue": "own"}, subject="s")
        site.send(sent, "/exchanges/amq.direct/key")
        bare = site.receive("jobs", REJECTED).bare
        letter = site.receive()
        assert (letter.bare, letter.header.ttl, letter.header.first_acquirer) == (bare, None, False)
        deaths = letter.annotations.pop("x-opt-deaths")
        assert type(deaths) is Array and len(deaths) == 1
        assert [type(deaths[0].pop(name)) for name in ("first-time", "last-time")] == [Timestamp, Timestamp]
        assert typed(deaths[0]) == typed({"queue": "jobs", "reason": Symbol("rejected"), "count": ULong(1),
                                          "exchange": "amq.direct", "routing-keys": Array(["key", "other"]),
                                          "ttl": UInt(600_000)})
        letter.annotations.pop("x-cc", None)
        death = {"queue": "jobs", "reason": "rejected", "exchange": "amq.direct"}
        assert letter.annotations == ROUTE | {f"x-{which}-death-{name}": value for name, value in death.items()
                                              for which in ("first", "last")}

    def test_a_stream_adds_offsets_and_filters_by_an_annotation(self, site):
        site.channel.declare("log", arguments={"x-queue-type": "stream"})
        for body in b"a", b"b", b"c":
            site.send(message(body, annotations={"x-stream-filter-value": "v"}), "/queues/log")
        filters = {name: Described(Symbol(name), value) for name, value in [
            ("rabbitmq:stream-offset-spec", Symbol("first")), ("rabbitmq:stream-filter", "v")]}
        deliveries = [site.receive("log", filter=filters) for _ in range(3)]
        assert [(each.body, each.annotations["x-stream-offset"]) for each in deliveries] == [
            (b"a", 0), (b"b", 1), (b"c", 2)]

    def test_x_cc_and_headers_route(self, site):
        site.channel.declare("copy")
        site.send(message(b"1", annotations={"x-cc": ["copy"]}))
        assert site.get("copy").properties.headers == {"CC": ["copy"]}
        assert site.receive().annotations == ROUTE | {"x-cc": ["copy"]}
        site.bind("copy", "amq.match", **{"x-match": "all-with-x", "size": 3, "x-kind": "a"})
        site.send(message(b"2", None, {"x-kind": "a"}, {"size": UByte(3)}), "/exchanges/amq.match")
        assert site.get("copy").body == b"2"

    def test_equal_messages_follow_their_own_links(self, site):
        site.channel.declare("other")
        for address in "/queues/q", "/queues/other", None, "/queues/other":
            site.send(message(to="/queues/q"), address)
        assert [site.channel.ready(queue) for queue in ("q", "other")] == [2, 2]

    @pytest.mark.parametrize("payload, condition", [
        (message(Raw(), subject="no body"), "amqp:decode-error"),
        (message(user_id=b"somebody"), "amqp:unauthorized-access"),
        (message(annotations={"x-cc": "text"}), "amqp:invalid-field")], ids=["body", "user-id", "x-cc"])
    def test_invalid_messages_are_refused(self, site, payload, condition):
        assert site.refusal(payload) == condition
        assert site.channel.ready("q") == 0

    def test_properties_for_amqp_0_9_1(self, site):
        site.send(message(b"x", {"durable": True, "priority": 0, "ttl": 600_000},
                          {"x-basic-type": "t", "x-exchange": "e"}, **ALL_PROPERTIES))
        assert set_properties(site.get()) == dict(
            message_id=ID.urn, user_id="guest", reply_to="a/b", correlation_id="7", content_type="text/plain",
            content_encoding="gzip", timestamp=1_700_000_000, app_id="g", type="t", delivery_mode=2, priority=0,
            expiration="600000")
        site.send(message(message_id=b"\xff", correlation_id="c" * 256, reply_to="/exchanges/e/k"))
        assert set_properties(site.get()) == {"reply_to": "/exchanges/e/k",
                                              "headers": {"x-message-id": b"\xff", "x-correlation-id": "c" * 256}}

    def test_properties_from_amqp_0_9_1(self, site):
        site.channel.publish("q", b"x", encoded=properties(
            message_id=ID.urn, user_id="guest", reply_to="a/b", correlation_id="7", content_type="text/plain",
            content_encoding="gzip", timestamp=1_700_000_000, app_id="g", type="t", delivery_mode=2, priority=0,
            expiration="600000", headers={"CC": ["c"], "table": {"k": "v"}}))
        delivery = site.receive()
        assert delivery.header == Composite("header", durable=True, priority=0, ttl=600_000, first_acquirer=True,
                                            delivery_count=0)
        assert delivery.annotations == ROUTE | {"x-basic-type": "t", "x-cc": ["c"]}
        assert delivery.properties == Composite(
            "properties", message_id=ID, user_id=b"guest", reply_to="/queues/a%2Fb", correlation_id="7",
            content_type="text/plain", content_encoding="gzip", creation_time=1_700_000_000_000, group_id="g")
        assert (delivery.application_properties, delivery.body) == ({}, b"x")
        site.channel.publish("q", b"x")
        assert site.receive().bare == BODIES["short data"]

    def test_headers_keep_their_widths_in_both_directions(self, site):
        table = amqp091_table(SIMPLE_VALUES | NESTED_VALUES)
        site.send(message(b"x", None, amqp10_map(NESTED_VALUES), amqp10_map(SIMPLE_VALUES)))
        assert struct.pack(">I", len(table)) + table in site.get().encoded_properties
        site.channel.publish("q", encoded=struct.pack(">HI", 0x2000, len(table)) + table)
        delivery = site.receive()
        assert typed(delivery.application_properties) == typed(amqp10_map(SIMPLE_VALUES))
        assert typed(delivery.annotations) == typed(amqp10_map(NESTED_VALUES) | ROUTE)

    def test_bodies_for_and_from_amqp_0_9_1(self, site):
        footer = section("footer", {Symbol("x-hash"): b"1"})
        site.send(BODIES["several data"] + footer)
        received = site.get()
        assert (received.body, set_properties(received)) == (b"ab" + b"c" * 300 + b"d", {})
        site.send(BODIES["sequences"] + footer)
        received = site.get()
        assert (received.body, set_properties(received)) == (BODIES["sequences"] + footer, {"type": "amqp-1.0"})
        site.channel.publish("q", received.body, encoded=received.encoded_properties)
        delivery = site.receive()
        assert (delivery.bodies, delivery.footer) == ([[1], ["a"]], {"x-hash": b"1"})

    def test_messages_for_mqtt(self, site):
        device = site.device()
        device.subscribe("a/b", qos=1)
        site.send(message(b"x", {"durable": True}, {"x-a": Short(1)}, {"b": "2"}, correlation_id=ID,
                          content_type="text/plain", reply_to="/exchanges/amq.topic/r.%C3%A9"),
                  "/exchanges/amq.topic/a.b")
        received = device.message()
        assert (received.payload, received.qos) == (b"x", 1)
        assert sorted(received.properties.pop("user_properties")) == [("b", "2"), ("x-a", "1")]
        assert received.properties == {"content_type": "text/plain", "correlation_data": ID.urn.encode(),
                                       "response_topic": "r/é"}
        site.send(message("text", content_type="text/plain", reply_to="/exchanges/amq.direct/r"),
                  "/exchanges/amq.topic/a.b")
        received = device.message()
        assert (received.payload, received.qos) == (section("value", "text"), 0)
        assert received.properties == {"content_type": "message/vnd.rabbitmq.amqp"}

    @pytest.mark.parametrize("data, correlation_id", [(b"c", b"c"), (b"\xff", b"\xff"), (ID.urn.encode(), ID)])
    def test_messages_from_mqtt(self, site, data, correlation_id):
        site.bind("q", "amq.topic", "#")
        site.device().publish("a/b", b"x", 1, content_type="text/plain", correlation_data=data, response_topic="r/é",
                              payload_format=1, message_expiry=600,
                              user_properties=[("x-a", "1"), ("b", "2"), ("b", "3")])
        delivery = site.receive()
        assert (delivery.header.durable, delivery.header.ttl) == (True, None)
        assert (delivery.application_properties, delivery.body) == ({"b": "2"}, b"x")
        assert delivery.annotations == {"x-exchange": "amq.topic", "x-routing-key": "a.b", "x-a": "1"}
        assert delivery.properties == Composite("properties", content_type="text/plain", correlation_id=correlation_id,
                                                reply_to="/exchanges/amq.topic/r.%C3%A9")
