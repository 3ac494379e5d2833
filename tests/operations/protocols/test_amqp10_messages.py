"""Messages between AMQP 1.0 and the other protocols."""

import json
import struct
import subprocess
import time
import uuid

import pytest

from amqp10_client import Composite, Delivery, Raw, Symbol, Timestamp, message, section
from amqp10_conversion_scenarios import ALL_PROPERTIES, BODIES, ID, ROUTE, LikeRabbitMq, Site, nested, typed
from amqp_client import properties
from cluster import TIMEOUT, SingleProcess, running_cluster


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


class TestSegue(LikeRabbitMq):
    pass


FORGED = message(Raw(), user_id=b"boss")
# Lists whose size covers more than their elements. A decoder that ignores the size would find FORGED after them.
OVERSIZED = b"\xc0" + bytes([1 + len(FORGED), 0]) + FORGED
OVERSIZED_DESCRIPTOR = b"\0\xc0" + bytes([2 + len(FORGED), 0]) + b"\x40" + FORGED + b"\x40"
MALFORMED = {
    "no section": b"text", "cut off": section("data", b"xy")[:-1], "two values": BODIES["value"] * 2,
    "mixed body": BODIES["value"] + BODIES["wide data"], "properties after the body": BODIES["value"] + FORGED,
    "hidden properties": b"\0\x53\x77" + OVERSIZED, "hidden in a descriptor": b"\0\x53\x77" + OVERSIZED_DESCRIPTOR,
    "text as data": section("data", "text"), "number as user-id": message(user_id=5),
    "deep annotation": message(annotations={"x-deep": nested(30)}), "deep body": section("value", nested(150))}


@pytest.mark.parametrize("name", MALFORMED)
def test_malformed_sections_are_refused_and_never_delivered(site, name):
    payload = MALFORMED[name]
    site.publish_natively(amqp10_encoding=payload, message_id="m")
    delivery = site.receive()
    assert (delivery.properties, delivery.bodies) == (Composite("properties", message_id="m"), [b"x"])
    site.channel.publish("q", payload, encoded=properties(type="amqp-1.0"))
    assert site.receive().bodies == [payload]
    assert site.refusal(payload) == "amqp:decode-error"


def test_a_native_client_cannot_forge_the_user_id_or_the_body(site):
    site.publish_natively(amqp10_encoding=message(b"other", user_id=b"boss", subject="s"))
    delivery = site.receive()
    assert (delivery.properties, delivery.bodies) == (Composite("properties", subject="s"), [b"x"])
    site.publish_natively(b"y" * 300, amqp10_encoding=b"\0\x53\x75\xa0\4\xff\xff\xff\xff\0\x53\x75\xa0\0")
    assert site.receive().bodies == [b"y" * 300, b""]
    assert site.refusal(message(user_id=b"\xff")) == "amqp:unauthorized-access"


def test_an_array_without_a_constructor_cannot_hide_a_user_id(site):
    # rhea would take the next byte for the constructor, and then read the binary's content as sections.
    hidden = message(Raw(), user_id=b"boss")
    elements = b"\2\xe0\1\0\xa0" + bytes([len(hidden)]) + hidden
    body = section("value", Raw(b"\xc0" + bytes([len(elements)]) + elements))
    assert site.refusal(body) == "amqp:decode-error"
    site.publish_natively(body, type="amqp-1.0")
    assert site.receive().bodies == [body]


def test_oversized_properties_and_too_many_values_are_refused(site):
    count = 1_000_001
    nulls = Raw(struct.pack(">BII", 0xD0, count + 4, count) + b"\x40" * count)
    for payload in message(application_properties={"big": "x" * 1_040_000}), section("value", nulls):
        assert site.refusal(payload) == "amqp:link:message-size-exceeded"


def test_native_properties(site):
    site.publish_natively(group_id="group", app_id="app", timestamp_ms=1001, message_id="urn:uuid:" + "x" * 36,
                          headers={"at": {"timestamp_ms": 1002}, "n": {"int_value": 3}})
    delivery = site.receive()
    assert delivery.properties == Composite("properties", message_id="urn:uuid:" + "x" * 36, creation_time=1001,
                                            group_id="group")
    assert typed(delivery.application_properties) == typed({"at": Timestamp(1002), "n": 3})
    site.send(message(group_id="group", application_properties={"at": Timestamp(1002)}))
    seen = json.loads(site.segue("consume", "q", "--count", "1", "--ndjson"))["properties"]
    assert (seen["group_id"], seen["headers"]) == ("group", {"at": {"$timestamp_ms": 1002}})


def test_a_delivery_time_delays_the_message(site):
    due = Timestamp(time.time() * 1000 + 3_600_000)
    site.send(message(b"later", annotations={"x-opt-delivery-time": due}))
    site.send(message(b"overdue", annotations={"x-opt-delivery-time": Timestamp(-1)}))
    assert site.receive().body == b"overdue"
    assert json.loads(site.segue("browse", "q", "--delayed", "--ndjson"))["due_ms"] == due


RICH = message(b"x", None, {"x-id": ID}, {"kept": Symbol("s"), "edited": 1, "removed": 1}, {"x-hash": b"1"},
               **ALL_PROPERTIES)


def test_the_tools_keep_the_bare_message(site):
    site.channel.declare("first")
    site.channel.declare("second")
    site.send(RICH, "/queues/first")
    export = site.broker.spawn("export", "first", "--vhost", site.vhost, stdout=subprocess.PIPE)
    assert site.broker.spawn("import", "q", "--vhost", site.vhost, stdin=export.stdout).wait(TIMEOUT) == 0
    site.segue("move", "first", "--to-queue", "second")
    line = json.loads(site.segue("consume", "second", "--count", "1", "--ndjson"))
    site.segue("publish", "--ndjson", stdin=json.dumps(line | {"routing_key": "q"}))
    for delivery in site.receive(), site.receive():
        assert delivery.bare == Delivery(None, RICH).bare
        assert (delivery.annotations["x-id"], delivery.footer) == (ID, {"x-hash": b"1"})


def test_the_edits_of_a_forwarder_replace_only_their_parts(site):
    site.send(RICH)
    line = json.loads(site.segue("consume", "q", "--count", "1", "--ndjson"))
    line["properties"] |= {"reply_to": "new", "headers": {"kept": "s", "edited": 2, "added": 3, "x-id": "new"}}
    del line["properties"]["user_id"]
    site.segue("publish", "--ndjson", stdin=json.dumps(line))
    delivery = site.receive()
    edited = {"reply_to": "/queues/new", "user_id": None}
    assert delivery.properties == Composite("properties", **ALL_PROPERTIES | edited)
    assert typed(delivery.application_properties) == typed({"kept": Symbol("s"), "edited": 2, "added": 3})
    assert delivery.annotations == ROUTE | {"x-id": "new"}
