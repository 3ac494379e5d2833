"""The rules for each MQTT packet. Statement numbers are those of MQTT 5, unless they follow "3.1.1"."""

import subprocess
import time

import pytest

from cluster import TIMEOUT, eventually
from mqtt_client import (AUTH, CONNACK, CONNECT, DISCONNECT, PINGREQ, PINGRESP, PUBACK, PUBCOMP, PUBLISH, PUBREC,
                         PUBREL, SUBACK, SUBSCRIBE, UNSUBACK, UNSUBSCRIBE, V3, V5, Will, ack_packet, connect_packet,
                         disconnect_packet, encode_property, frame, options, publish_packet, string, subscribe_packet,
                         u16, unsubscribe_packet)
from mqtt_fixtures import (MALFORMED, PROTOCOL_ERROR, Broker, both_versions, broker, only_segue, payloads,  # noqa: F401
                           shared_cluster, topics)

pytestmark = pytest.mark.slow

# The specification calls these packets wrong without saying which of the two codes applies.
EITHER = (MALFORMED, PROTOCOL_ERROR)
BAD_FILTER, BAD_TOPIC, ALIAS_INVALID, TOO_LARGE = 0x8F, 0x90, 0x94, 0x95
BAD_TEXT = {"a null character": b"a\0b", "a surrogate": b"\xed\xa0\x80", "an overlong form": b"\xc0\xaf",
            "a truncated character": b"a\xe2\x82", "a value above U+10FFFF": b"\xf4\x90\x80\x80",
            "a stray continuation byte": b"\x80"}


def twice(name, value):
    return {"raw_properties": 2 * encode_property(name, value)}


def with_flags(packet, flags):
    return bytes([packet[0] & 0xF0 | flags]) + packet[1:]


def with_body(packet, change):
    """Changes the body of a packet that is shorter than 128 bytes."""
    return frame(packet[0] >> 4, change(packet[2:]), packet[0] & 15)


def invalid_packets(v):
    """Returns, by description, the packets that end an open connection, each with its permitted reason codes."""
    subscribe, unsubscribe = subscribe_packet(v, 1, [("a", 0)]), unsubscribe_packet(v, 1, ["a"])
    cases = {
        "packet type 0": (b"\0\0", EITHER),
        "a length of five bytes": (b"\x30\xff\xff\xff\xff\x01", [MALFORMED]),
        "a second CONNECT (MQTT-3.1.0-2)": (connect_packet(v, "again"), [PROTOCOL_ERROR]),
        "CONNACK": (frame(CONNACK, b"\0\0\0"), EITHER),
        "SUBACK": (frame(SUBACK, b"\0\1\0\0"), EITHER),
        "UNSUBACK": (frame(UNSUBACK, b"\0\1\0\0"), EITHER),
        "PINGRESP": (frame(PINGRESP), EITHER),
        "AUTH without a method (MQTT-4.12.0-7)": (frame(AUTH), EITHER),
        "PINGREQ with a body": (frame(PINGREQ, b"\0"), [MALFORMED]),
        "QoS 3 (MQTT-3.3.1-4)": (publish_packet(v, "a", qos=3), [MALFORMED]),
        "DUP with QoS 0 (MQTT-3.3.1-2)": (publish_packet(v, "a", dup=True), EITHER),
        "PUBLISH with id 0 (MQTT-2.2.1-3)": (publish_packet(v, "a", qos=1, packet_id=0), EITHER),
        "PUBLISH without an id": (frame(PUBLISH, string("a"), 2), [MALFORMED]),
        "PUBLISH without a body": (frame(PUBLISH), [MALFORMED]),
        "a topic that exceeds its packet": (frame(PUBLISH, u16(9) + b"a\0"), [MALFORMED]),
        "an empty topic (MQTT-4.7.3-1)": (publish_packet(v, ""), [PROTOCOL_ERROR]),
        "+ in a topic (MQTT-3.3.2-2)": (publish_packet(v, "a/+"), (*EITHER, BAD_TOPIC)),
        "# in a topic (MQTT-3.3.2-2)": (publish_packet(v, "a#", qos=1), (*EITHER, BAD_TOPIC)),
        "SUBSCRIBE with id 0 (MQTT-2.2.1-3)": (subscribe_packet(v, 0, [("a", 0)]), EITHER),
        "SUBSCRIBE without filters (MQTT-3.8.3-2)": (subscribe_packet(v, 1, []), [PROTOCOL_ERROR]),
        "SUBSCRIBE without options": (with_body(subscribe, lambda body: body[:-1]), [MALFORMED]),
        "SUBSCRIBE with QoS 3": (subscribe_packet(v, 1, [("a", 3)]), EITHER),
        "reserved options (MQTT-3.8.3-5)": (subscribe_packet(v, 1, [("a", 0x40 if v == V5 else 4)]), [MALFORMED]),
        "UNSUBSCRIBE with id 0 (MQTT-2.2.1-3)": (unsubscribe_packet(v, 0, ["a"]), EITHER),
        "UNSUBSCRIBE without filters (MQTT-3.10.3-2)": (unsubscribe_packet(v, 1, []), [PROTOCOL_ERROR]),
    }
    acks = [ack_packet(v, kind, 1) for kind in (PUBACK, PUBREC, PUBREL, PUBCOMP)]
    for packet in [*acks, subscribe, unsubscribe, frame(PINGREQ), frame(DISCONNECT)]:
        for bit in (1, 2, 4, 8):
            cases[f"{packet} with flag {bit} (MQTT-2.1.3-1)"] = with_flags(packet, packet[0] & 15 ^ bit), [MALFORMED]
    for packet in acks:
        cases[f"{packet} cut short"] = with_body(packet, lambda body: body[:1]), [MALFORMED]
        cases[f"{packet} extended"] = with_body(packet, lambda body: body + bytes(3 if v == V5 else 1)), [MALFORMED]
    for name, text in BAD_TEXT.items():  # MQTT-1.5.4-1, MQTT-1.5.4-2
        cases[f"{name} in a topic"] = publish_packet(v, text), [MALFORMED]
        cases[f"{name} in a filter"] = subscribe_packet(v, 1, [(text, 0)]), [MALFORMED]
        cases[f"{name} in UNSUBSCRIBE"] = unsubscribe_packet(v, 1, [text]), [MALFORMED]
    if v == V3:
        return cases | {"DISCONNECT with a body": (frame(DISCONNECT, b"\0"), [])}

    def publish(**properties):
        return publish_packet(v, "a", **properties)

    def subscribe_with(byte=0, topic_filter="a", **properties):
        return subscribe_packet(v, 1, [(topic_filter, byte)], **properties)

    for name, value in {"payload_format": 1, "message_expiry": 5, "content_type": "a", "response_topic": "a",
                        "correlation_data": b"a", "topic_alias": 1}.items():
        cases[f"{name} twice"] = publish(**twice(name, value)), [PROTOCOL_ERROR]
    return cases | {
        "a length that is not minimal (MQTT-1.5.5-1)": (b"\xc0\x80\x00", [MALFORMED]),
        "an unknown property": (publish(raw_properties=b"\x7f\0"), [MALFORMED]),
        "a property of CONNECT in PUBLISH": (publish(session_expiry=1), [MALFORMED]),
        "a property of a will in PUBLISH": (publish(will_delay=1), [MALFORMED]),
        "a property of PUBLISH in PUBACK": (ack_packet(v, PUBACK, 1, content_type="a"), [MALFORMED]),
        "a property of PUBLISH in SUBSCRIBE": (subscribe_with(topic_alias=1), [MALFORMED]),
        "a property of SUBSCRIBE in UNSUBSCRIBE": (unsubscribe_packet(v, 1, ["a"], subscription_ids=[1]), [MALFORMED]),
        "a property of CONNECT in DISCONNECT": (disconnect_packet(v, receive_maximum=1), [MALFORMED]),
        "a property that exceeds its list": (publish(raw_properties=b"\x02\0", payload=b"abc"), [MALFORMED]),
        "properties that exceed their packet": (frame(PUBLISH, string("a") + b"\x05\x01\x01"), [MALFORMED]),
        "PUBLISH without a property length (MQTT-2.2.2-1)": (frame(PUBLISH, string("a")), [MALFORMED]),
        "an invalid content type (MQTT-3.3.2-19)": (publish(content_type=b"\xff"), [MALFORMED]),
        "an invalid response topic (MQTT-3.3.2-13)": (publish(response_topic=b"\xff"), [MALFORMED]),
        "an invalid property name (MQTT-1.5.7-1)": (publish(user_properties=[(b"\xff", "a")]), [MALFORMED]),
        "an invalid property value (MQTT-1.5.7-1)": (publish(user_properties=[("a", b"\0")]), [MALFORMED]),
        "an invalid reason string": (ack_packet(v, PUBACK, 1, reason_string=b"\xff"), [MALFORMED]),
        "payload format 2": (publish(payload_format=2), EITHER),
        "a wildcard in a response topic (MQTT-3.3.2-14)": (publish(response_topic="a/#"), (*EITHER, BAD_TOPIC)),
        "a subscription id in PUBLISH (MQTT-3.3.4-6)": (publish(subscription_ids=[1]), EITHER),
        "topic alias 0 (MQTT-3.3.2-8)": (publish(topic_alias=0), [PROTOCOL_ERROR, ALIAS_INVALID]),
        "a topic alias above the maximum (MQTT-3.3.2-9)": (publish(topic_alias=65535), [ALIAS_INVALID]),
        "an unknown topic alias": (publish_packet(v, "", topic_alias=1), [PROTOCOL_ERROR]),
        "subscription id 0": (subscribe_with(subscription_ids=[0]), [PROTOCOL_ERROR]),
        "two subscription ids": (subscribe_with(subscription_ids=[1, 2]), [PROTOCOL_ERROR]),
        "retain handling 3": (subscribe_with(options(retain_handling=3)), [PROTOCOL_ERROR]),
        "a shared subscription with No Local (MQTT-3.8.3-4)":
            (subscribe_with(options(no_local=True), "$share/g/a"), [PROTOCOL_ERROR]),
        "a session expiry only in DISCONNECT": (disconnect_packet(v, session_expiry=5), [PROTOCOL_ERROR]),
    }


def invalid_connects(v):
    """Returns, by description, the invalid first packets, each with the codes that a CONNACK of MQTT 5 may have."""
    valid = connect_packet(v, "c")

    def connect(client_id="c", **arguments):
        return connect_packet(v, client_id, **arguments)

    cases = {
        "flags in the fixed header (MQTT-2.1.3-1)": (with_flags(valid, 1), [MALFORMED]),
        "the reserved flag (MQTT-3.1.2-3)": (connect(extra_flags=1), [MALFORMED]),
        "a will's QoS without a will (MQTT-3.1.2-11)": (connect(extra_flags=8), EITHER),
        "a will's retain flag without a will (MQTT-3.1.2-13)": (connect(extra_flags=32), EITHER),
        "a will with QoS 3 (MQTT-3.1.2-12)": (connect(will=Will("w", qos=3)), [MALFORMED]),
        "a missing will (MQTT-3.1.2-9)": (connect(extra_flags=4), [MALFORMED]),
        "a missing user name (MQTT-3.1.2-17)": (connect(extra_flags=128), [MALFORMED]),
        "a missing password (MQTT-3.1.2-19)": (connect(user="u", extra_flags=64), [MALFORMED]),
        "a user name without its flag (MQTT-3.1.2-16)": (with_body(valid, lambda b: b + string("u")), [MALFORMED]),
        "a missing client id (MQTT-3.1.3-3)": (with_body(valid, lambda body: body[:-3]), [MALFORMED]),
        "an invalid client id (MQTT-3.1.3-4)": (connect(b"\xff"), [MALFORMED, 0x85]),
        "an invalid user name (MQTT-3.1.3-12)": (connect(user=b"a\0"), [MALFORMED]),
        "an invalid will topic (MQTT-3.1.3-11)": (connect(will=Will(b"\xff")), [MALFORMED, BAD_TOPIC]),
        "a wildcard in a will topic": (connect(will=Will("a/+")), (*EITHER, BAD_TOPIC)),
        "an empty will topic (MQTT-4.7.3-1)": (connect(will=Will("")), (*EITHER, BAD_TOPIC)),
    }
    if v == V3:
        return cases | {"a password without a user name (3.1.1 MQTT-3.1.2-22)": (connect(password="p"), [])}
    for name in ("session_expiry", "receive_maximum", "maximum_packet_size", "topic_alias_maximum",
                 "request_response_information", "request_problem_information"):
        cases[f"{name} twice"] = connect(**twice(name, 1000 if name == "maximum_packet_size" else 1)), [PROTOCOL_ERROR]
    return cases | {
        "a Receive Maximum of 0": (connect(receive_maximum=0), [PROTOCOL_ERROR]),
        "a Maximum Packet Size of 0": (connect(maximum_packet_size=0), [PROTOCOL_ERROR]),
        "Request Problem Information 2": (connect(request_problem_information=2), [PROTOCOL_ERROR]),
        "Request Response Information 2": (connect(request_response_information=2), [PROTOCOL_ERROR]),
        "authentication data without a method": (connect(authentication_data=b"a"), [PROTOCOL_ERROR]),
        "a property of PUBLISH": (connect(topic_alias=1), [MALFORMED]),
        "a topic alias in a will": (connect(will=Will("w", topic_alias=1)), [MALFORMED]),
        "two will delays": (connect(will=Will("w", **twice("will_delay", 1))), [PROTOCOL_ERROR]),
        "a wildcard in a will's response topic": (connect(will=Will("w", response_topic="#")), (*EITHER, BAD_TOPIC)),
    }


def outcome(client):
    """Waits until the broker closes the connection, and returns the (type, reason) of each packet before that."""
    try:
        client.wait_closed()
    except TimeoutError:
        return "still open"
    return [(packet.type, packet.reason) for packet in client.pending]


# Invalid packets

@both_versions
def test_an_invalid_packet_ends_only_its_own_connection(broker, version):
    """MQTT-4.13.1-1. The packet after the invalid one must have no effect."""
    bystander, wrong = broker.subscriber("#"), {}
    for name, (packet, reasons) in invalid_packets(version).items():
        client = broker.connect(version=version)
        client.send(packet + publish_packet(version, "after", name))
        permitted = [[(DISCONNECT, reason)] for reason in reasons] if version == V5 else [[]]
        if (seen := outcome(client)) not in permitted:
            wrong[name] = seen
    assert not wrong, "\n".join(map(str, wrong.items()))
    assert bystander.drain() == []


@both_versions
def test_an_invalid_connect_is_refused(broker, version):
    """MQTT-3.1.4-1, MQTT-3.14.0-1. MQTT 3.1.1 has no CONNACK for this case."""
    wrong = {}
    for name, (packet, reasons) in invalid_connects(version).items():
        client = broker.connect(version=version, connect=False)
        client.send(packet)
        permitted = [[(CONNACK, reason)] for reason in reasons] if version == V5 else [[]]
        if "fixed header" in name:  # the broker has not read the version yet
            permitted.append([])
        if (seen := outcome(client)) not in permitted:
            wrong[name] = seen
    assert not wrong, "\n".join(map(str, wrong.items()))


@pytest.mark.parametrize("first", [frame(PINGREQ), publish_packet(V3, "a"), frame(DISCONNECT), b"AMQP\0\0\x09\x01" * 20,
                                   b"GET / HTTP/1.1\r\n" * 20],
                         ids=["PINGREQ", "PUBLISH", "DISCONNECT", "AMQP", "HTTP"])
def test_the_first_packet_must_be_connect(broker, first):
    """MQTT-3.1.0-1"""
    client = broker.connect(connect=False)
    client.send(first)
    assert outcome(client) == []


@only_segue
def test_other_protocols_and_versions_are_refused(broker):
    """MQTT-3.1.2-1, MQTT-3.1.2-2"""
    def answer(name, level):
        client = broker.connect(version=V3, connect=False)
        client.send(frame(CONNECT, string(name) + bytes([level, 2, 0, 0]) + string("c")))
        return outcome(client)

    assert answer("MQIsdp", 4) == answer("MQTT", 3) == answer("MQTT", 6) == [(CONNACK, 1)]
    assert answer("MQTX", 4) in ([], [(CONNACK, 1)])


def test_a_broker_without_users_admits_a_user_name_with_colons(broker):
    broker.connect(user="AA:BB:CC:DD:EE:FF").ping()


@both_versions
def test_an_invalid_filter_subscribes_to_nothing(broker, version):
    """MQTT-4.7.1-1, MQTT-4.7.1-2, MQTT-4.7.3-1, MQTT-4.8.2-1, MQTT-4.8.2-2"""
    for bad in ["", "a#", "#/a", "a/#/", "a+", "+a/b", "a/++", "$share/g", "$share/g/", "$share//a", "$share/+/a",
                "$share/g#/a", "$share/g/a#"]:
        client = broker.connect(version=version)
        client.send(subscribe_packet(version, 1, [(bad, 0)]) + frame(DISCONNECT))
        seen = outcome(client)
        if seen == [(SUBACK, 0)]:
            assert client.pending[0].reasons == [BAD_FILTER if version == V5 else 0x80], bad
        else:
            assert seen in ([[(DISCONNECT, code)] for code in (*EITHER, BAD_FILTER)] if version == V5 else [[]]), bad


# CONNECT and CONNACK

@only_segue
def test_connack_announces_all_optional_features(broker):
    announced = broker.connect(request_response_information=0).connack.properties
    assert announced["topic_alias_maximum"] > 0 and announced["maximum_packet_size"] >= 1 << 20
    for name in ("retain_available", "wildcards_available", "subscription_ids_available", "shared_available"):
        assert announced.get(name, 1) == 1
    # MQTT-3.1.2-28, MQTT-3.2.2-9, MQTT-3.2.2-22
    assert not {"response_information", "maximum_qos", "server_keep_alive", "assigned_client_id"} & set(announced)


@both_versions
def test_client_ids(broker, version):
    """MQTT-3.1.3-5. Ids that differ only slightly name different sessions."""
    ids = ["a", "A", "0123456789abcdefghijXYZ", "a b", "a/b", "a.b", "#", "ü€😀", "aqos1", "x" * 200]
    clients = [broker.connect(client_id, version) for client_id in ids]
    for number, client in enumerate(clients):
        assert client.subscribe(f"to/{number}", qos=1) == [1]
    for number, client in enumerate(clients):
        client.publish(f"to/{number}", client.client_id, 1)
        assert payloads(client.drain()) == [client.client_id]


@only_segue
@both_versions
def test_a_client_id_that_fits_no_queue_name_is_refused(broker, version):
    """MQTT-3.1.3-8, MQTT-3.2.2-6, MQTT-3.2.2-7"""
    client = broker.resume("x" * 256, version, reason=0x85 if version == V5 else 2)
    assert not client.connack.session_present and outcome(client) == []


def test_an_empty_client_id_gets_a_unique_one(broker):
    """MQTT-3.1.3-6, MQTT-3.1.3-7, MQTT-3.2.2-16"""
    first, second = broker.connect("", session_expiry=60), broker.connect("")
    assigned = first.connack.properties["assigned_client_id"]
    assert assigned not in ("", second.connack.properties["assigned_client_id"])
    first.subscribe("a", qos=1)
    first.disconnect()
    assert broker.resume(assigned).connack.session_present


def test_an_empty_client_id_needs_a_clean_session_in_3_1_1(broker):
    """3.1.1 MQTT-3.1.3-7, MQTT-3.1.3-8"""
    for client in [broker.connect("", V3), broker.connect("", V3)]:
        client.ping()
    assert outcome(broker.resume("", V3, reason=2)) == []


def test_enhanced_authentication_is_refused(broker):
    """MQTT-4.12.0-1"""
    assert outcome(broker.connect(authentication_method="SCRAM-SHA-1", reason=0x8C)) == []


def test_user_properties_and_reason_strings_are_accepted_in_every_packet(broker):
    extra = {"user_properties": [("a", "1"), ("a", "2")]}
    client = broker.connect(**extra)
    assert client.subscribe("a", qos=2, **extra) == [2]
    extra_and_text = extra | {"reason_string": "fine"}
    client.send_publish("a", qos=2, packet_id=7)
    client.receive(PUBREC)
    client.send_ack(PUBREL, 7, **extra_and_text)
    assert client.receive(PUBCOMP).reason == 0
    client.send_ack(PUBREC, client.message(ack=False).packet_id, **extra_and_text)
    client.send_ack(PUBCOMP, client.receive(PUBREL).packet_id, **extra_and_text)
    client.publish("a", qos=1)
    client.send_ack(PUBACK, client.message(ack=False).packet_id, 0x10, **extra_and_text)
    assert client.unsubscribe("a", **extra) == [0]
    client.send(disconnect_packet(V5, **extra_and_text))
    assert outcome(client) == []


@both_versions
def test_packets_may_follow_connect_at_once(broker, version):
    """MQTT-3.2.0-1"""
    client = broker.connect(version=version, connect=False)
    client.send(connect_packet(version, "c", **broker.login) + subscribe_packet(version, 1, [("a", 1)])
                + publish_packet(version, "a", "first", 1, packet_id=2) + frame(PINGREQ))
    assert client.receive().type == CONNACK
    assert client.receive(SUBACK).reasons == [1] and client.receive(PUBACK).packet_id == 2
    assert client.receive(PINGRESP) and client.message().payload == b"first"


def test_packets_after_a_refused_connect_are_ignored(broker):
    """MQTT-3.1.4-6"""
    watcher, client = broker.subscriber("#"), broker.connect(connect=False)
    client.send(connect_packet(V5, "c", authentication_method="none", will=Will("will"), **broker.login)
                + publish_packet(V5, "a", "ignored", 1))
    assert outcome(client) == [(CONNACK, 0x8C)] and watcher.drain() == []


@both_versions
@pytest.mark.parametrize("ending", [frame(DISCONNECT), b"", b"\0\0"], ids=["DISCONNECT", "close", "malformed"])
def test_publishes_before_the_end_of_a_connection_are_carried_out(broker, version, ending):
    watcher, client = broker.subscriber("a"), broker.connect(version=version)
    sent = [str(number) for number in range(200)]
    client.send(b"".join(publish_packet(version, "a", payload) for payload in sent) + ending)
    client.abort()
    assert payloads(watcher.messages(len(sent))) == sent


@both_versions
def test_a_whole_connection_may_arrive_in_one_piece(broker, version):
    watcher, client = broker.subscriber("a"), broker.connect(version=version, connect=False)
    client.send(connect_packet(version, "c", will=Will("a", "will"), **broker.login)
                + publish_packet(version, "a", "only", retain=True) + frame(DISCONNECT))
    assert outcome(client) == [(CONNACK, 0)]
    assert watcher.message().payload == b"only" and watcher.drain() == []
    eventually(lambda: payloads(broker.subscriber("a").drain()) == ["only"])


@both_versions
def test_packets_may_arrive_byte_by_byte(broker, version):
    client = broker.connect(version=version, connect=False)
    for byte in (connect_packet(version, "c", **broker.login) + subscribe_packet(version, 1, [("a", 0)])
                 + publish_packet(version, "a", "x" * 130, content_type="text")):
        client.send(bytes([byte]))
        time.sleep(0.001)  # lets the broker read the byte alone
    assert client.message().payload == b"x" * 130


@pytest.mark.parametrize("protocol", ["mqttv311", "mqttv5"])
def test_mosquitto_clients(broker, protocol):
    host, port = broker.address.rsplit(":", 1)
    common = ["-h", host, "-p", port, "-V", protocol, "-u", broker.login["user"], "-P", "guest"]
    watcher = broker.subscriber("t/+", qos=2)
    for qos in "012":
        subprocess.run(["mosquitto_pub", *common, "-q", qos, "-r", "-t", f"t/{qos}", "-m", qos], check=True,
                       timeout=TIMEOUT)
        assert watcher.message().qos == int(qos)
    printed = subprocess.check_output(["mosquitto_sub", *common, "-q", "2", "-t", "t/#", "-C", "3", "-F", "%t %q %p"],
                                      text=True, timeout=TIMEOUT)
    assert sorted(printed.splitlines()) == ["t/0 0 0", "t/1 1 1", "t/2 2 2"]


# Keep alive

def test_a_silent_client_is_disconnected_and_an_active_one_is_not(broker):
    """MQTT-3.1.2-22, MQTT-3.12.4-1"""
    watcher, unlimited, start = broker.subscriber("will"), broker.connect(keep_alive=0), time.monotonic()
    pinging, publishing = broker.connect(keep_alive=2), broker.connect(keep_alive=2)
    silent = [broker.connect(None, version, keep_alive=2, will=Will("will")) for version in (V3, V5)]

    def will_arrived():
        pinging.ping()
        publishing.publish("a")
        watcher.ping()
        return watcher.pending

    eventually(will_arrived)
    assert time.monotonic() - start > 2.9
    for client in silent:
        client.expect_closed(0x8D)
    assert len(watcher.messages(2)) == 2
    for client in (pinging, publishing, unlimited):
        client.ping()


@only_segue
def test_the_server_limits_keep_alive_and_session_expiry(make_cluster):
    """MQTT-3.1.2-21, MQTT-3.2.2-21"""
    limited = Broker(make_cluster(mqtt=True, settings={"mqtt": {"max_keep_alive": "1s", "max_session_expiry": "1s"}}))
    assert "server_keep_alive" not in limited.connect(keep_alive=1).connack.properties
    limited.resume("old", V3).disconnect()
    old = limited.connect(version=V3, keep_alive=600)
    for client in [limited.resume(f"c{interval}", keep_alive=interval) for interval in (0, 600)]:
        assert client.connack.properties["server_keep_alive"] == client.connack.properties["session_expiry"] == 1
        client.expect_closed(0x8D)
    old.ping()  # MQTT 3.1.1 cannot announce another interval
    limited.wait_until_expired("old")


# PUBLISH and its acknowledgements

@both_versions
def test_a_delivery_has_the_lower_qos_of_message_and_subscription(broker, version):
    """MQTT-3.3.4-1, MQTT-3.8.4-8"""
    subscribers, publisher = [broker.subscriber("a", qos, version) for qos in range(3)], broker.connect(version=version)
    for qos in range(3):
        publisher.publish("a", str(qos), qos)
        for granted, subscriber in enumerate(subscribers):
            message = subscriber.message()
            assert (message.payload, message.qos) == (b"%d" % qos, min(qos, granted))
            assert not message.dup and not message.retain and not message.properties
    assert [subscriber.drain(publisher) for subscriber in subscribers] == [[], [], []]


@both_versions
def test_payloads_of_each_length_encoding(broker, version):
    client = broker.subscriber("a", version=version)
    for size in [0, *range(119, 125), *range(16375, 16381), 1_000_000]:
        payload = (bytes(range(256)) * 4096)[:size]
        client.publish("a", payload, 1)
        assert client.message().payload == payload


@both_versions
@pytest.mark.parametrize("qos, answer", [(1, PUBACK), (2, PUBREC)])
def test_acknowledgements_and_deliveries_keep_the_publish_order(broker, version, qos, answer):
    """MQTT-4.6.0-2, MQTT-4.6.0-3, MQTT-4.6.0-5. Only every third message has to wait for a disk."""
    subscriber, publisher = broker.resume("kept", version), broker.connect(version=version)
    subscriber.subscribe("stored", qos=qos)
    ids = [65535 - 7 * number for number in range(18)]
    publisher.send(b"".join(publish_packet(version, "unrouted" if number % 3 else "stored", str(number), qos,
                                           packet_id=packet_id) for number, packet_id in enumerate(ids)))
    assert [publisher.receive(answer).packet_id for _ in ids] == ids
    if qos == 2:
        publisher.send(b"".join(ack_packet(version, PUBREL, packet_id) for packet_id in ids))
        assert [publisher.receive(PUBCOMP).packet_id for _ in ids] == ids
    assert payloads(subscriber.drain()) == [str(number) for number in range(0, 18, 3)]


@both_versions
@pytest.mark.parametrize("kept", [False, True])
@pytest.mark.parametrize("qos", [1, 2])
def test_a_packet_id_is_free_after_its_exchange(broker, version, kept, qos):
    """MQTT-3.3.1-3, MQTT-4.3.2-5, MQTT-4.3.3-12"""
    subscriber, publisher = broker.subscriber("a", qos), (broker.resume if kept else broker.connect)("p", version)
    for payload in "123":
        publisher.publish("a", payload, qos, packet_id=9, dup=payload == "3")
    assert [(message.payload, message.dup) for message in subscriber.drain()] == [(b"1", 0), (b"2", 0), (b"3", 0)]


@both_versions
@pytest.mark.parametrize("kept", [False, True])
def test_a_repeated_qos_2_publish_is_delivered_once(broker, version, kept):
    """MQTT-4.3.3-10, MQTT-4.3.3-11"""
    subscriber, publisher = broker.subscriber("a", 2), (broker.resume if kept else broker.connect)("p", version)
    first, again = (publish_packet(version, "a", "once", 2, packet_id=5, dup=dup) for dup in (False, True))
    for data, count in [(first + again, 2), (again, 1)]:
        publisher.send(data)
        assert [publisher.receive(PUBREC, 5).reason for _ in range(count)] == [0] * count
    publisher.send_ack(PUBREL, 5)
    assert publisher.receive(PUBCOMP, 5).reason == 0
    assert payloads(subscriber.drain()) == ["once"]


@both_versions
def test_pubrel_with_an_unknown_id_is_answered(broker, version):
    """MQTT-4.3.3-11"""
    client = broker.connect(version=version)
    client.send_ack(PUBREL, 77)
    assert client.receive(PUBCOMP, 77).reason == (0x92 if version == V5 else 0)


@only_segue
@both_versions
def test_acknowledgements_with_unknown_ids_are_harmless(broker, version):
    client = broker.connect(version=version)
    for kind in (PUBACK, PUBCOMP, PUBREC):
        client.send_ack(kind, 77)
    assert client.receive(PUBREL, 77).reason == (0x92 if version == V5 else 0)
    assert client.drain() == []


@pytest.mark.parametrize("qos", [1, 2])
def test_a_publish_without_subscribers_succeeds(broker, qos):
    assert broker.connect().publish("nobody", qos=qos).reason in (0, 0x10)


@both_versions
def test_deliveries_have_distinct_ids_and_may_be_acknowledged_in_any_order(broker, version):
    """MQTT-2.2.1-4, MQTT-4.3.3-4"""
    client = broker.resume("c", version)
    broker.publish("a/retained", "r", retain=True)
    client.subscribe("a/#", qos=2)
    for qos in (1, 2, 1, 2, 1, 2):
        broker.publish("a", "m", qos=qos)
    messages = client.messages(7, ack=False)
    assert len({message.packet_id for message in messages}) == 7
    for message in reversed(messages):
        client.ack(message)
    client.disconnect()
    assert broker.resume("c", version).drain() == []


@pytest.mark.parametrize("qos, answer", [(1, PUBACK), (2, PUBREC)])
def test_a_delivery_that_the_client_refuses_is_not_repeated(broker, qos, answer):
    """MQTT-4.4.0-2, MQTT-4.9.0-2"""
    client = broker.resume("c", receive_maximum=1)
    client.subscribe("a", qos=qos)
    broker.publish("a", "refused", "accepted", qos=qos)
    client.send_ack(answer, client.message(ack=False).packet_id, 0x80)
    assert payloads(client.drain()) == ["accepted"] and not client.pending
    client.disconnect()
    client = broker.resume("c")
    assert client.drain() == [] and not client.pending


# Topics and filters

TOPICS = ["a", "A", "a/", "/a", "/", "//", "a/b", "a//b", "a/b/c", "a/b/c/d", "a b", " ", "ab", "b", "\ufeffa", "ü/😀",
          "u\u0308/😀", "a.b", "a.b/c", "a/b.c", "a./b", ".", "v/1.2/x", "v/1/2/x", "*", "a/*", "a/*/c", "a/x/c",
          "$a", "$a/b", "a/$b", "$a.b"]
FILTERS = TOPICS + ["#", "+", "+/+", "+/+/+", "/+", "+/", "/#", "a/#", "a/+", "a/+/c", "a/+/b", "+/b/#", "+/c",
                    "a.b/#", "a.b/+", "v/+/x", "v/+/+/x", "v/1.2/#", "*/#", "*/+", "$a/#", "$a/+", "+/$b", "+/+/#",
                    "a/b/c/#", "*/+/x"]


def matches(topic_filter, topic):
    wanted, levels = topic_filter.split("/"), topic.split("/")
    if topic[0] == "$" and wanted[0] in ("+", "#"):
        return False
    if wanted[-1] == "#":
        wanted, levels = wanted[:-1], levels[:len(wanted) - 1]
    return len(wanted) == len(levels) and all(one in ("+", level) for one, level in zip(wanted, levels))


def test_filters_match_live_and_retained_messages_exactly(broker):
    """MQTT-1.5.4-3, MQTT-3.3.2-3, MQTT-4.7.2-1, MQTT-4.7.3-4. Dots and `*` mean nothing in MQTT."""
    subscribers, publisher = {one: broker.subscriber(one) for one in FILTERS}, broker.connect()
    for topic in TOPICS:
        publisher.publish(topic, topic, 1, retain=True)
    for topic_filter, subscriber in subscribers.items():
        expected = [topic for topic in TOPICS if matches(topic_filter, topic)]
        live = subscriber.drain()
        assert topics(live) == payloads(live) == expected, topic_filter
        subscriber.subscribe(topic_filter, qos=1)
        assert sorted(topics(subscriber.drain())) == sorted(expected), topic_filter


def test_filters_with_the_same_binding_key_are_separate_subscriptions(broker):
    """MQTT-3.10.4-1"""
    client = broker.connect()
    client.subscribe("a/b", "a.b", "c/+", "c/*", qos=1)
    assert client.unsubscribe("a/b", "c/+", "c.*", "+/+") == [0, 0, 0x11, 0x11]
    for topic in ("a/b", "a.b", "c/x", "c/*"):
        client.publish(topic, qos=1)
    assert topics(client.drain()) == ["a.b", "c/*"]


@only_segue
def test_topics_and_filters_have_at_most_255_bytes(broker):
    client, longest = broker.connect(), "x" * 255
    assert client.subscribe(longest, longest + "x", qos=1) == [1, BAD_FILTER]
    assert client.unsubscribe(longest + "x") in ([0x11], [BAD_FILTER])
    assert client.publish(longest + "x", qos=1).reason == client.publish(longest + "x", qos=2).reason == BAD_TOPIC
    assert client.publish(longest, "r", 1, retain=True).reason == 0
    assert topics(client.drain()) == topics(broker.subscriber(longest).drain()) == [longest]
    client.publish(longest + "x")
    client.expect_closed(BAD_TOPIC)
    broker.connect(will=Will(longest + "x"), reason=BAD_TOPIC)
    old = broker.connect(version=V3)
    assert old.subscribe(longest + "x") == [0x80]
    old.send_publish(longest + "x", qos=1)
    assert outcome(old) == []


# SUBSCRIBE and UNSUBSCRIBE

@both_versions
def test_suback_has_one_code_for_each_filter_in_order(broker, version):
    """MQTT-3.8.4-2, MQTT-3.8.4-5, MQTT-3.8.4-6, MQTT-3.9.3-1"""
    client = broker.connect(version=version)
    client.send(subscribe_packet(version, 65535, [(f"t/{number}", number % 3) for number in range(150)] + [("t/2", 0)]))
    assert client.receive(SUBACK, 65535).reasons == [number % 3 for number in range(150)] + [0]
    client.publish("t/2", qos=2)
    assert [message.qos for message in client.drain()] == [0]


@both_versions
def test_a_second_subscribe_replaces_the_first_and_loses_nothing(broker, version):
    """MQTT-3.8.4-3, MQTT-3.8.4-4"""
    client, publisher = broker.subscriber("a", 0, version), broker.connect()
    for number in range(20):
        client.send(subscribe_packet(version, number + 1, [("a", number % 2)]))
        publisher.publish("a", str(number), 1)
        client.receive(SUBACK, number + 1)
    assert payloads(client.drain()) == [str(number) for number in range(20)]
    publisher.publish("a", qos=2)
    assert [message.qos for message in client.drain()] == [1]


@both_versions
def test_unsubscribe(broker, version):
    """MQTT-3.10.4-1 to MQTT-3.10.4-6, MQTT-3.11.3-1"""
    client = broker.connect(version=version)
    assert client.unsubscribe("a") == ([0x11] if version == V5 else [])
    client.subscribe("a", "b/+", "c", qos=2)
    broker.publish("a", qos=2)
    started = client.message(ack=False)
    assert client.unsubscribe("b/x", "a", "#", "c", "a") == ([0x11, 0, 0x11, 0, 0x11] if version == V5 else [])
    client.ack(started)
    for topic in ("a", "b/x", "c"):
        broker.publish(topic)
    assert topics(client.drain()) == ["b/x"]


@both_versions
def test_pipelined_packets_take_effect_in_order(broker, version):
    client = broker.connect(version=version)
    client.send(publish_packet(version, "a", "before", 1, packet_id=1) + subscribe_packet(version, 2, [("a", 1)])
                + publish_packet(version, "a", "during", 1, packet_id=3))
    assert client.message().payload == b"during"
    client.send(unsubscribe_packet(version, 4, ["a"]) + publish_packet(version, "a", "after", 1, packet_id=5))
    client.receive(PUBACK, 5)
    assert client.drain() == []


@only_segue
def test_overlapping_subscriptions_get_one_copy_with_the_highest_qos_and_all_ids(broker):
    """MQTT-3.3.4-2, MQTT-3.3.4-3, MQTT-3.3.4-4"""
    client = broker.subscriber("a/#", 0, subscription_id=1)
    client.subscribe("a/+", qos=2, subscription_id=268_435_455)
    client.subscribe("+/b", qos=1)
    client.subscribe("other", qos=1, subscription_id=3)
    broker.publish("a/b", qos=2)
    [message] = client.drain()
    assert (message.qos, sorted(message.properties["subscription_ids"])) == (2, [1, 268_435_455])


def test_a_subscription_id_is_replaced_with_its_subscription(broker):
    broker.publish("a", "retained", retain=True)
    client = broker.connect()
    for subscription_id in (5, 16384, None):
        client.subscribe("a", qos=1, subscription_id=subscription_id)
        client.publish("a", "live", 1)
        expected = {"subscription_ids": [subscription_id]} if subscription_id else {}
        assert [message.properties for message in client.drain()] == [expected, expected]


def test_no_local(broker):
    """MQTT-3.8.3-3"""
    client, other = broker.subscriber("a/+", no_local=True), broker.subscriber("a/+", no_local=True)
    client.subscribe("a/both", qos=0)
    for topic in ("a/own", "a/both"):
        client.publish(topic, qos=1)
    other.publish("a/other", qos=1)
    assert [(message.topic, message.qos) for message in client.drain()] == [("a/both", 0), ("a/other", 1)]
    assert topics(other.drain()) == ["a/own", "a/both"]


# Properties of messages

MESSAGE_PROPERTIES = [
    {"payload_format": 1, "content_type": "text/plain", "response_topic": "reply/1.2", "correlation_data": b"id",
     "user_properties": [("z", "1"), ("a", "2"), ("z", "3"), ("z", "1")]},
    {"payload_format": 0, "content_type": "", "correlation_data": b"", "user_properties": [("", "")]},
    {"content_type": "ü" * 300, "response_topic": "r" * 300, "correlation_data": bytes(range(256)) * 2,
     "user_properties": [("k" * 300, "v" * 3000)]},
    {"correlation_data": b"\xff\0", "user_properties": [("b", "1"), ("a", "2")]},
    {"user_properties": [(name, "b") for name in ("CC", "BCC", "x-delay", "x-death", "x-reply-to-topic",
                                                  "x-correlation-id")]},
]


@pytest.mark.parametrize("properties", MESSAGE_PROPERTIES, ids=["usual", "empty", "long", "binary", "reserved"])
def test_properties_are_forwarded_unchanged(broker, properties):
    """MQTT-3.1.3-10, MQTT-3.3.2-4, MQTT-3.3.2-15 to MQTT-3.3.2-18, MQTT-3.3.2-20"""
    new, old, unrelated = broker.subscriber("a"), broker.subscriber("a", version=V3), broker.subscriber("b")
    broker.publish("a", "text", retain=True, **properties)
    assert new.message().properties == properties and old.message().payload == b"text"
    with broker.subscriber("a") as late:
        assert late.message().properties == properties
    broker.connect(will=Will("a", "will", **properties)).abort()
    assert new.message().properties == properties and unrelated.drain() == []


def test_request_and_response(broker):
    responder, requester = broker.subscriber("service"), broker.subscriber("replies/v1.0/me")
    requester.publish("service", "question", 1, response_topic="replies/v1.0/me", correlation_data=b"\0\1")
    request = responder.message().properties
    responder.publish(request["response_topic"], "answer", 1, correlation_data=request["correlation_data"])
    assert requester.message().properties == {"correlation_data": b"\0\1"}


def test_topic_aliases_from_the_client(broker):
    """MQTT-3.3.2-7, MQTT-3.3.2-12"""
    subscriber, publisher = broker.subscriber("#"), broker.resume("p")
    highest = publisher.connack.properties["topic_alias_maximum"]
    for topic, alias in [("a", 1), ("b.c", highest), ("", 1), ("", highest), ("d", 1), ("e", None), ("", 1)]:
        publisher.publish(topic, qos=1, topic_alias=alias)
    messages = subscriber.drain()
    assert topics(messages) == ["a", "b.c", "a", "b.c", "d", "e", "d"]
    assert not any(message.properties for message in messages)  # MQTT-3.1.2-27
    publisher.disconnect()
    publisher = broker.resume("p")
    publisher.publish("", topic_alias=1)
    publisher.expect_closed(PROTOCOL_ERROR)


@only_segue
def test_topic_aliases_to_the_client(broker):
    """MQTT-3.1.2-26, MQTT-3.3.2-7, MQTT-3.3.2-11"""
    sent = ["one", "two", "one", "three", "two", "three", "one"]
    for _ in range(2):
        client = broker.resume("c", topic_alias_maximum=2)
        client.subscribe("+", qos=1)
        for topic in sent:
            client.publish(topic, topic, 1)
        messages = client.drain()
        assert topics(messages) == payloads(messages) == sent and messages[2].aliased
        assert {message.properties.get("topic_alias", 1) for message in messages} == {1, 2}
        client.disconnect()


# Flow control and sizes

@pytest.mark.parametrize("source", ["live", "retained", "shared and live"])
def test_the_clients_receive_maximum_limits_deliveries(broker, source):
    """MQTT-3.3.4-9, MQTT-3.3.4-10, MQTT-4.9.0-2, MQTT-4.9.0-3"""
    client = broker.connect(receive_maximum=2)
    if source != "retained":
        client.subscribe("a/0/+", "$share/g/a/1/+" if "shared" in source else "a/1/+", qos=1)
    for number in range(8):
        broker.publish(f"a/{number % 2}/{number}", str(number), retain=True)
    if source == "retained":
        client.subscribe("a/#", qos=1)
    messages = client.messages(2, ack=False)
    for number in range(8):
        assert client.publish("elsewhere", qos=1).reason < 0x80 and client.unsubscribe("x") == [0x11]
        assert not client.pending
        client.ack(messages[number])
        messages += client.messages(number < 6, ack=False)
    assert sorted(payloads(messages)) == list("01234567")


@pytest.mark.parametrize("kept", [False, True])
def test_a_qos_2_delivery_counts_until_pubcomp(broker, kept):
    """MQTT-4.9.0-2"""
    client = (broker.resume if kept else broker.connect)("c", receive_maximum=1)
    client.subscribe("a", qos=2)
    broker.publish("a", "1", "2", qos=2)
    first = client.message(ack=False)
    client.send_ack(PUBREC, first.packet_id)
    client.receive(PUBREL)
    client.publish("elsewhere", qos=2)
    assert not client.pending
    client.send_ack(PUBCOMP, first.packet_id)
    assert client.message().payload == b"2"


def test_qos_0_deliveries_need_no_quota(broker):
    client = broker.connect(receive_maximum=1)
    client.subscribe("a", qos=1)
    sent = [str(number) for number in range(300)]
    broker.publish("a", *sent, qos=0)
    assert payloads(client.messages(300)) == sent


@only_segue
@both_versions
@pytest.mark.parametrize("kept", [False, True])
def test_a_client_may_have_any_number_of_publishes_in_flight(broker, version, kept):
    """Without a Receive Maximum in the CONNACK, only the packet ids limit them (MQTT-3.3.4-7)."""
    client, ids = (broker.resume if kept else broker.connect)("c", version), list(range(1, 2001))
    assert "receive_maximum" not in client.connack.properties
    for qos, answer in [(1, PUBACK), (2, PUBREC)]:
        client.send(b"".join(publish_packet(version, "a", qos=qos, packet_id=packet_id) for packet_id in ids))
        assert [client.receive(answer).packet_id for _ in ids] == ids


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_message_above_the_clients_maximum_packet_size_is_skipped(broker, qos):
    """MQTT-3.1.2-24, MQTT-3.1.2-25"""
    fitting = "x" * (100 - len(publish_packet(V5, "a", qos=qos)))
    broker.publish("a", fitting + "x", qos=qos, retain=True)
    client = broker.resume("c", maximum_packet_size=100, receive_maximum=1)
    client.subscribe("a", qos=qos)
    broker.publish("a", fitting + "x", fitting, fitting + "xx", "small", qos=qos)
    assert payloads(client.drain()) == [fitting, "small"]
    client.disconnect()
    assert broker.resume("c").drain() == []


@only_segue
def test_a_skipped_message_defines_no_topic_alias(broker):
    client = broker.connect(maximum_packet_size=100, topic_alias_maximum=5)
    client.subscribe("topic", qos=1)
    broker.publish("topic", "x" * 100, "small")
    assert topics(client.drain()) == ["topic"]


@only_segue
@both_versions
def test_a_packet_above_the_servers_maximum_is_refused_at_its_header(broker, version):
    """MQTT-3.2.2-15"""
    maximum = broker.connect().connack.properties["maximum_packet_size"]
    client = broker.connect(version=version)
    client.send(frame(PUBLISH, bytes(maximum))[:100])
    client.expect_closed(TOO_LARGE)


@only_segue
def test_reason_strings_explain_errors_unless_they_are_unwanted_or_too_large(broker):
    """MQTT-3.1.2-29, MQTT-3.4.2-2, MQTT-3.14.2-3"""
    def explanations(**arguments):
        client = broker.connect(**arguments)
        refusal = client.publish("x" * 256, qos=1)
        client.send(publish_packet(V5, "a", qos=3))
        packets = [refusal, client.receive(DISCONNECT)]
        assert all(packet.size <= arguments.get("maximum_packet_size", 1000) for packet in packets)
        return ["reason_string" in packet.properties for packet in packets]

    assert explanations() == [True, True]
    assert explanations(request_problem_information=0)[0] is False
    explanations(maximum_packet_size=broker.connect().connack.size)
