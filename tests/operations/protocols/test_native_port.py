"""How native clients choose a router, and what both sides report about a wrong port or socket type."""

import json
import socket
import subprocess

import pytest
import zmq

from cluster import BIN, TIMEOUT, eventually

pytestmark = pytest.mark.not_sanitized("tests the native protocol, with several routers")


@pytest.fixture
def key(tmp_path):
    subprocess.run([BIN / "segue", "keygen", tmp_path / "key"], check=True, capture_output=True)
    return tmp_path / "key"


@pytest.fixture
def context():
    made = zmq.Context()
    yield made
    made.destroy(0)


def test_consumers_spread_over_the_routers(make_cluster):
    cluster = make_cluster(nodes=1, routers=2)
    cluster.segue("queue", "declare", "jobs")
    used = []

    def routers_of_consumers():
        return [each["channel_details"]["node"] for each in json.loads(cluster.segue("consumer", "list", "--json"))]

    while len(set(used)) < 2:
        assert len(used) < 40, used
        cluster.spawn("consume", "jobs", "--router", cluster.endpoint("r1"), "--router", cluster.endpoint("r2"))
        used = eventually(lambda: len(now := routers_of_consumers()) > len(used) and now)


@pytest.mark.parametrize("encrypts", [False, True])
def test_the_amqp_port_is_not_mistaken_for_a_wrong_key(cluster, key, encrypts):
    options = ["--router", cluster.address(listener="amqp"), *(["--router-key-file", f"{key}.pub"] if encrypts else [])]

    def error():
        text = cluster.spawn("status", "--timeout=200ms", *options, stderr=subprocess.PIPE).communicate(None, TIMEOUT)[1]
        return "no answer" not in text and text

    text = eventually(error)
    assert "this port is for AMQP" in text and "key" not in text and "is the router up" not in text


@pytest.mark.parametrize("encrypts", [False, True])
def test_a_wrong_socket_type_is_logged_but_a_port_probe_is_not(make_cluster, context, key, encrypts):
    security = {"router_key_file": str(key)} if encrypts else {}
    cluster = make_cluster(nodes=1, host="127.0.0.1", settings={"security": security})

    def connect(kind):
        peer = context.socket(kind)
        if encrypts:
            peer.curve_serverkey = key.with_suffix(".pub").read_bytes().split()[-1]
            peer.curve_publickey, peer.curve_secretkey = zmq.curve_keypair()
        peer.connect(cluster.endpoint())
        return peer

    for _ in range(20):
        socket.create_connection(cluster.endpoint().removeprefix("tcp://").split(":")).close()
    with connect(zmq.DEALER) as silent, silent.get_monitor_socket(zmq.EVENT_HANDSHAKE_SUCCEEDED) as events:
        silent.connect(cluster.endpoint())  # the first connection may have preceded the monitor
        assert events.poll(TIMEOUT * 1000)
        silent.disable_monitor()
    with connect(zmq.REQ) as requester:
        requester.send(b"job")
        cluster.wait_for_log("r1", "client_refused .*REQ socket; use a DEALER.* address=127.0.0.1")
    assert "handshake_refused" not in cluster.log("r1")

    for kind in (zmq.PUSH, zmq.PULL, zmq.PUB, zmq.SUB):
        before = cluster.log("r1").count("needs a ZeroMQ DEALER")
        with connect(kind):
            eventually(lambda: cluster.log("r1").count("needs a ZeroMQ DEALER") > before)
