"""A router that is starting or stopping must not look like a wrong password, after which clients give up."""

import signal
import socket

import pytest
from pika import spec

import amqp10_client
import amqp_client
import mqtt_client
import stomp_client
from cluster import eventually, fetch
from mqtt_client import V3, V5, connect_packet
from tenant_checks import add_administrator

pytestmark = pytest.mark.separate_processes

HEADER = b"AMQP\0\0\x09\x01"


class Newcomers:
    """A connection for each protocol other than AMQP 0-9-1. None has sent anything yet."""

    def __init__(self, cluster):
        self.mqtt = [mqtt_client.Client(cluster.address(listener="mqtt"), None, version, connect=False)
                     for version in (V3, V5)]
        self.stomp = stomp_client.Client(cluster.address(listener="stomp"), connect=False)
        self.amqp10 = amqp10_client.Connection(cluster.address(listener="amqp"), open_now=False)

    def assert_asked_to_retry(self, user="guest", password="guest"):
        for client in self.mqtt:
            client.send(connect_packet(client.version, client.client_id, user=user, password=password))
        self.stomp.send("CONNECT", accept_version="1.2", login=user, passcode=password)
        self.amqp10.open(login=(user, password))
        assert self.amqp10.await_end().condition == "amqp:connection:forced"
        for client in self.mqtt:
            client.wait_closed()
            assert client.pending == []
        assert self.stomp.wait_closed() is None


def greeting(cluster):
    """Returns an AMQP 0-9-1 connection that has sent only the protocol header."""
    connection = amqp_client.Connection(cluster.address(listener="amqp"), open_now=False)
    connection.write(HEADER)
    return connection


def start_ok(connection, user="guest", password="guest"):
    connection.send(0, spec.Connection.StartOk({"capabilities": amqp_client.CAPABILITIES}, "PLAIN",
                                               f"\0{user}\0{password}"))


def refusal_at_open(connection, vhost="/"):
    """Requires connection.tune as the answer to start-ok. Returns the Closed that answers connection.open, or None."""
    assert isinstance(connection.receive(0), spec.Connection.Tune)
    connection.send(0, spec.Connection.TuneOk(2047, 131072, 0))
    try:
        connection.call(0, spec.Connection.Open(vhost))
    except amqp_client.Closed as closed:
        return closed
    return None


def is_listening(cluster, listener):
    try:
        socket.create_connection(cluster.address(listener=listener).rsplit(":", 1)).close()
    except ConnectionError:
        return False
    return True


def test_a_router_without_a_catalog_asks_every_protocol_to_retry(make_cluster):
    cluster = make_cluster(start=False, nodes=1, mqtt=True, stomp=True)
    cluster.start("r1")
    early = greeting(cluster)
    Newcomers(cluster).assert_asked_to_retry()
    assert early.input.read(1) == b""
    assert fetch(cluster.address(listener="metrics"), "GET", "/healthz").status == 200


def test_connection_start_waits_for_the_first_catalog(make_cluster):
    cluster = make_cluster(start=False, nodes=1, settings={"timeouts": {"login": "1m", "reconnect_max": "50ms"}})
    cluster.start("r1")
    early = greeting(cluster)
    early.socket.settimeout(0.2)
    with pytest.raises(TimeoutError):
        early.socket.recv(1)
    early.socket.settimeout(amqp_client.TIMEOUT)
    cluster.start("n1", wait=False)
    assert isinstance(early.receive(0), spec.Connection.Start)
    start_ok(early)
    assert refusal_at_open(early) is None


def test_a_stopping_router_closes_its_listeners_and_blames_no_password(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, stomp=True,
                           settings={"timeouts": {"login": "1m", "shutdown": "1m", "link_heartbeat": "1m"}})
    add_administrator(cluster)
    newcomers, greeted = Newcomers(cluster), greeting(cluster)
    silent = amqp_client.Connection(cluster.address(listener="amqp"), open_now=False)
    assert isinstance(greeted.receive(0), spec.Connection.Start)
    # An unconfirmed publish keeps the router draining.
    publisher = amqp_client.Connection(cluster.address(listener="amqp"), login=cluster.login).channel()
    publisher.declare("q")
    publisher.call(spec.Confirm.Select())
    with cluster.paused("n1"):
        publisher.publish("q")
        publisher.connection.channel()  # a round trip, after which the router has the publish
        cluster.processes["r1"].send_signal(signal.SIGTERM)
        cluster.wait_for_log("r1", "event=router_stopping")

        start_ok(greeted, *cluster.login)
        assert refusal_at_open(greeted).code == 320
        silent.write(HEADER)
        assert silent.input.read(1) == b""
        newcomers.assert_asked_to_retry(*cluster.login)
        eventually(lambda: not any(is_listening(cluster, listener) for listener in ("amqp", "mqtt", "stomp")), 10)
        assert is_listening(cluster, "metrics")
    assert not publisher.await_confirms([1])
    assert cluster.processes.pop("r1").wait(60) == 0


def test_only_a_wrong_password_is_refused_before_tune(make_cluster):
    cluster = make_cluster(nodes=1, settings={"limits": {"max_sessions": 4, "max_sessions_per_user": 4}})
    add_administrator(cluster)

    def log_in(password):
        connection = greeting(cluster)
        connection.receive(0)
        start_ok(connection, cluster.login[0], password)
        return connection

    with pytest.raises(amqp_client.Closed, match="channel 0: 403"):
        log_in("wrong").receive(0)
    assert refusal_at_open(log_in(cluster.login[1]), "missing").code == 530
    opened = []
    while not (refusal := refusal_at_open(connection := log_in(cluster.login[1]))):
        opened.append(connection)
        assert len(opened) <= 4
    assert "max_sessions" in refusal.text
