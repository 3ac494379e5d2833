"""Neither unauthenticated peers nor one user can take the management API from the others."""

import base64
import socket

import pytest

from amqp_client import Connection
from cluster import TIMEOUT, eventually
from monitoring import wait_for

pytestmark = pytest.mark.slow

EVE, BOB = ("eve", "secret of eve"), ("bob", "secret of bob")
LARGE_BODY = "{}" + " " * (2 << 20)


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(nodes=1, router={"memory_limit": "256MiB"},
                        settings={"limits": {"max_message_bytes": "8MiB", "max_frame_bytes": "9MiB"},
                                  "storage": {"wal_file_bytes": "16MiB"}})
    made.api("PUT", "users/root", {"password": "secret", "tags": "administrator"})
    made.login = ("root", "secret")
    for name, password in EVE, BOB:
        made.api("PUT", f"users/{name}", {"password": password, "tags": "management"})
        made.api("PUT", f"permissions/%2F/{name}", dict.fromkeys(("configure", "write", "read"), ".*"))
    return made


def send(cluster, request, login=None, *headers):
    """Sends the head of a request from another address than the test's, and returns the socket."""
    if login:
        headers += ("Authorization: Basic " + base64.b64encode(":".join(login).encode()).decode(),)
    connection = socket.socket()
    connection.settimeout(TIMEOUT)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
    connection.bind(("127.0.0.2", 0))
    host, port = cluster.address().split(":")
    connection.connect((host, int(port)))
    connection.sendall("\r\n".join([f"{request} HTTP/1.1", *headers, "", ""]).encode())
    return connection


def status(connection):
    return int(connection.recv(100).split()[1])


def begin_upload(cluster, login, size):
    return send(cluster, "PUT /api/queues/%2F/upload", login, f"Content-Length: {size}", "Expect: 100-continue")


def assert_others_are_served(cluster):
    cluster.api("PUT", "users/new", {"password": "needs memory for hashing"})
    cluster.api("PUT", "queues/%2F/of-root", LARGE_BODY)
    cluster.api("PUT", "queues/%2F/of-bob", LARGE_BODY, login=BOB)


def test_waiting_logins_make_room(cluster):
    waiting = [send(cluster, "GET /api/overview", ("root", f"guess {number}")) for number in range(300)]
    assert_others_are_served(cluster)
    for connection in waiting:
        connection.close()
    # Each login ends with its connection, instead of waiting for its turn.
    assert wait_for(cluster, "segue_router_waiting_logins", 0, "r1")("segue_router_failed_logins_total") < 200


def test_a_large_body_needs_a_login_first(cluster):
    for login in None, ("eve", "wrong"):
        assert status(begin_upload(cluster, login, 15 << 20)) == 401
    chunked = send(cluster, "PUT /api/queues/%2F/q", None, "Transfer-Encoding: chunked")
    chunked.sendall(b"f00000\r\n" + bytes(100_000))
    assert status(chunked) == 401
    cluster.api("PUT", "queues/%2F/q", LARGE_BODY, 401, login=None)


def test_unread_responses_of_one_user(cluster):
    channel = Connection(cluster.address(listener="amqp"), login=EVE).channel()
    channel.declare("q")
    channel.publish("q", b"x" * (5 << 20))
    eventually(lambda: channel.ready("q"))
    unread = []
    while not unread or status(unread[-1]) == 200:
        unread.append(send(cluster, "GET /api/queues/%2F/q/messages?count=1", EVE))
    assert_others_are_served(cluster)
    cluster.api("GET", "queues/%2F/q/messages?count=1", login=BOB)


def test_unfinished_uploads_of_one_user(cluster):
    large = begin_upload(cluster, EVE, 16 << 20)
    assert status(large) == 100
    large.sendall(bytes((16 << 20) - 1))
    uploads = [begin_upload(cluster, EVE, 1 << 20) for _ in range(70)]
    assert sorted(map(status, uploads)) == [100] * 63 + [503] * 7
    assert_others_are_served(cluster)
