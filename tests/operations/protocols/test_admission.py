"""Clients that RabbitMQ or Mosquitto admit although no current standard asks for it, and the log of refused ones."""

import contextlib
import re
import shlex
import subprocess

import pytest
from pika import spec

import amqp10_client
import amqp_client
import stomp_client
from cluster import TIMEOUT, SingleProcess, eventually, running_cluster
from mosquitto import running_mosquitto
from mqtt_client import (BRIDGE, CONNACK, PINGREQ, PINGRESP, PUBCOMP, PUBREC, PUBREL, SUBACK, SUBSCRIBE, UNSUBACK,
                         UNSUBSCRIBE, V3, V5, V31, Client, Closed, Will, connect_packet, frame, string, u16)
from mqtt_fixtures import broker, payloads  # noqa: F401 (a fixture)
from stomp_fixtures import add_guest
from transports import TEXT, WebSocket, open_socket

BAD_IDENTIFIER, BAD_LOGIN = 2, 4
NOTHING = dict.fromkeys(("configure", "write", "read"), "")


@pytest.fixture(scope="module")
def shared_cluster():
    with running_cluster(kind=SingleProcess, mqtt=["mqtt", "web_mqtt"], stomp=["stomp", "web_stomp"],
                         settings={"security": {"trusted_proxies": ["127.0.0.1"]}}) as cluster:
        add_guest(cluster)
        cluster.api("PUT", "vhosts/closed", {})
        cluster.api("PUT", "users/ann", {"password": "ann", "tags": ""})
        cluster.api("PUT", "permissions/%2F/ann", NOTHING)
        yield cluster


def connection_of(cluster, client):
    port = client.socket.getsockname()[1]
    return eventually(lambda: [row for row in cluster.get("connections") if row["peer_port"] == port])[0]


# MQTT 3.1

def test_mqtt_3_1_keeps_sessions_and_wills_under_long_client_ids(broker):
    client_id, watcher = "c" * 233, broker.subscriber("will")
    device = broker.resume(client_id, V31, will=Will("will", b"gone"))
    assert device.subscribe("t", qos=2) == [2]
    assert connection_of(broker.cluster, device)["protocol"] == "MQTT 3-1"
    device.abort()
    assert watcher.message().payload == b"gone"
    broker.publish("t", "kept", qos=2)
    device = broker.resume(client_id, V31)
    assert not device.connack.session_present and payloads(device.drain()) == ["kept"]
    broker.connect(client_id + "c", V31, reason=BAD_IDENTIFIER)


@pytest.mark.parametrize("filters", [["a#"], ["a", "b"]], ids=["invalid", "beyond the quota"])
def test_a_refused_filter_closes_a_connection_of_mqtt_3_1(broker, filters):
    broker.cluster.api("PUT", f"vhosts/{broker.vhost}", {"limits": {"max-bindings": 1}})
    client = broker.connect(version=V31)
    with pytest.raises(Closed):
        client.subscribe(*filters)


@pytest.mark.parametrize("kind, body, flags, answer", [
    (SUBSCRIBE, u16(1) + string("t") + b"\1", 0b1010, SUBACK), (UNSUBSCRIBE, u16(1) + string("t"), 0b1010, UNSUBACK),
    (PUBREL, u16(1), 0b1010, PUBCOMP), (PINGREQ, b"", 0b1011, PINGRESP)],
    ids=["subscribe", "unsubscribe", "pubrel", "ping"])
def test_only_mqtt_3_1_tolerates_dup_and_unused_flags(broker, kind, body, flags, answer):
    old, new = broker.connect(version=V31), broker.connect(version=V3)
    for client in old, new:
        client.receive(PUBREC, client.send_publish("t", qos=2, packet_id=1))
        client.send(frame(kind, body, flags))
    assert old.receive().type == answer
    new.expect_closed()


@pytest.mark.parametrize("arguments, reason", [
    ({"extra_flags": 0x01}, 0), ({"extra_flags": 0x28}, 0), ({"extra_flags": 0x40, "password": None}, BAD_LOGIN),
    ({"extra_flags": 0xC0, "user": None, "password": None}, BAD_LOGIN)],
    ids=["reserved", "options without a will", "no password", "no user"])
def test_mqtt_3_1_tolerates_connect_flags_without_a_meaning(broker, arguments, reason):
    broker.connect(version=V31, reason=reason, **arguments)


def test_mosquittos_clients_with_mqtt_3_1(broker):
    def run(program, *arguments):
        host, port = broker.address.split(":")
        return subprocess.check_output([program, "-V", "mqttv31", "-h", host, "-p", port, "-u", broker.login["user"],
                                        "-P", "guest", "-q", "2", *arguments], text=True, timeout=TIMEOUT)

    run("mosquitto_pub", "-t", "a/b", "-m", "hello", "--retain")
    assert run("mosquitto_sub", "-t", "a/#", "-C", "1", "-F", "%t %q %r %p") == "a/b 2 1 hello\n"


# Bridges

@pytest.mark.parametrize("version", [V31, V3])
def test_a_bridges_subscriptions_have_no_local_and_retain_as_published(broker, version):
    bridge = broker.resume("bridge", version | BRIDGE)
    assert bridge.subscribe("t/#", qos=1) == [1]
    for _ in range(2):
        bridge.publish("t/up", "echo", qos=1)
        broker.publish("t/down", "live", retain=True)
        broker.publish("t/down", "last")
        assert [(one.payload, one.retain) for one in bridge.messages(2)] == [(b"live", True), (b"last", False)]
        bridge.disconnect()
        bridge = broker.resume("bridge", version | BRIDGE)


@pytest.mark.parametrize("setting", ["", "bridge_protocol_version mqttv31\n"], ids=["default", "3.1"])
def test_a_mosquitto_bridge_has_no_echoes_and_keeps_retained_messages(broker, tmp_path, setting):
    settings = (f"connection hub\naddress {broker.address}\nremote_username {broker.login['user']}\n"
                f"remote_password guest\ntopic site/# both 1\n{setting}")
    central = broker.subscriber("site/+")
    with running_mosquitto(tmp_path, settings) as address, Client(address) as local:
        local.subscribe("site/#", qos=1)
        eventually(lambda: "site.#" in [one["routing_key"] for one in broker.cluster.get(f"bindings/{broker.vhost}")])
        # An echo would arrive before the next message from the other side.
        for number, sender in enumerate([local, central, local, central]):
            sender.publish("site/lamp", str(number), qos=1, retain=True)
            assert payloads([local.message(), central.message()]) == [str(number)] * 2
        with Client(address) as late:
            late.subscribe("site/lamp")
            assert payloads([late.message()]) == ["3"]


# WebSocket paths and user names

@pytest.mark.parametrize("path, status", [("/ws", 101), ("/mqtt", 101), ("/", 101), ("/mqtt?a=/b", 101), ("/?a", 101),
                                          ("/ws?", 101), ("/mqtt/x", 404), ("/wss", 404)])
def test_websocket_paths(shared_cluster, path, status):
    mqtt = WebSocket(open_socket(shared_cluster, "web_mqtt"), path)
    stomp = WebSocket(open_socket(shared_cluster, "web_stomp"), path, TEXT, **{"Sec-WebSocket-Protocol": "v12.stomp"})
    with contextlib.closing(mqtt), contextlib.closing(stomp):
        assert mqtt.status == stomp.status == status
        if status == 101:
            Client(mqtt, user="guest", password="guest").ping()
            stomp_client.Client(stomp).ping()


def test_the_longest_prefix_that_names_a_virtual_host_selects_it(shared_cluster):
    address = "AA:BB:CC:DD:EE:FF"
    shared_cluster.api("PUT", f"users/{address}", {"password": "secret", "tags": ""})
    for vhost in "%2F", "tenant", "tenant:eu", "other:eu":
        shared_cluster.api("PUT", f"vhosts/{vhost}", {})
        shared_cluster.api("PUT", f"permissions/{vhost}/{address}", NOTHING)
    for prefix in "", "/:", "tenant:", "tenant:eu:", "other:eu:":
        with Client(shared_cluster.address(listener="mqtt"), user=prefix + address, password="secret") as client:
            row = connection_of(shared_cluster, client)
            assert (row["vhost"], row["user"]) == (prefix[:-1] or "/", address)


# The log of refused connections

def with_mqtt(version=V5, client_id="sensor", **arguments):
    def attempt(cluster, preamble):
        with Client(open_socket(cluster, "mqtt", preamble), version=min(version, V5), connect=False) as client:
            client.send(connect_packet(version, client_id, **{"user": "ann", "password": "ann"} | arguments))
            assert client.receive(CONNACK).reason != 0

    return attempt


def with_session_of_another_user(cluster, preamble):
    Client(cluster.address(listener="mqtt"), "taken", user="guest", password="guest", session_expiry=600).disconnect()
    with_mqtt(client_id="taken", clean_start=False, session_expiry=600)(cluster, preamble)


def with_amqp(password="ann", vhost="/"):
    def attempt(cluster, preamble):
        connection = amqp_client.Connection(cluster.address(listener="amqp"), open_now=False, preamble=preamble)
        connection.write(b"AMQP\0\0\x09\x01")
        connection.receive(0)
        client = {"connection_name": "worker", "capabilities": amqp_client.CAPABILITIES}
        with pytest.raises(amqp_client.Closed):
            connection.call(0, spec.Connection.StartOk(client, "PLAIN", f"\0ann\0{password}"))
            connection.send(0, spec.Connection.TuneOk(2047, 131072, 0))
            connection.call(0, spec.Connection.Open(vhost))
        connection.disconnect()

    return attempt


def with_amqp10(password="ann", **arguments):
    def attempt(cluster, preamble):
        connection = amqp10_client.Connection(cluster.address(listener="amqp"), open_now=False, preamble=preamble)
        with pytest.raises((amqp10_client.Closed, AssertionError, EOFError)):
            connection.open(login=("ann", password), **arguments)
            connection.session()
        connection.disconnect()

    return attempt


def with_stomp(**headers):
    def attempt(cluster, preamble):
        with open_socket(cluster, "stomp", preamble) as connection, pytest.raises(stomp_client.Refused):
            stomp_client.Client(connection, **{"login": "ann", "passcode": "ann"} | headers)

    return attempt


REFUSALS = {
    "mqtt password": (with_mqtt(password="wrong"), {"client": "sensor", "user": "ann"}),
    "mqtt virtual host": (with_mqtt(V3, user="closed:ann"), {"client": "sensor", "user": "ann"}),
    "mqtt version": (with_mqtt(6), {}),
    "mqtt client id": (with_mqtt(V3, "", clean_start=False), {}),
    "mqtt session": (with_session_of_another_user, {"client": "taken", "user": "ann"}),
    "amqp password": (with_amqp("wrong"), {"client": "worker", "user": "ann"}),
    "amqp virtual host": (with_amqp(vhost="closed"), {"client": "worker", "user": "ann"}),
    "amqp 1.0 password": (with_amqp10("wrong"), {"user": "ann"}),
    "amqp 1.0 virtual host": (with_amqp10(vhost="closed"), {"user": "ann"}),
    "stomp password": (with_stomp(passcode="wrong"), {"user": "ann"}),
    "stomp virtual host": (with_stomp(host="closed"), {"user": "ann"}),
    "stomp version": (with_stomp(accept_version="9.9"), {}),
}


@pytest.mark.parametrize("case", REFUSALS)
def test_a_refused_connection_is_logged_with_its_address(shared_cluster, case):
    (attempt, expected), address = REFUSALS[case], f"192.0.2.{100 + list(REFUSALS).index(case)}"

    def find_or_attempt():
        """Attempts again because the log's rate limit may drop the line."""
        return (re.search(rf"event=client_refused .*address={address}.*", shared_cluster.log())
                or attempt(shared_cluster, f"PROXY TCP4 {address} 10.0.0.1 40000 1883\r\n".encode()))

    line = eventually(find_or_attempt)[0]
    fields = dict(field.split("=", 1) for field in shlex.split(line) if "=" in field)
    assert expected.items() <= fields.items() and case.split()[0] in fields["protocol"].lower()
    assert fields["code"] and fields["reason"]
