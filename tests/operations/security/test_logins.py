"""Logins wait for their turn, in every protocol."""

import base64
import hashlib
import itertools
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

from amqp_client import CAPABILITIES, Closed, Connection
from cluster import TIMEOUT, eventually, fetch

pytestmark = pytest.mark.slow

APP = ("app", "secret")
PASSWORDS = (f"guess {number}" for number in itertools.count())


@pytest.fixture
def cluster(make_cluster, request):
    """Has the user APP, who has not logged in yet. The optional parameter is timeouts.login."""
    made = make_cluster(nodes=1, settings={"timeouts": {"login": getattr(request, "param", "1m")}})
    made.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    made.login = ("admin", "admin")
    made.api("PUT", "users/app", {"password": APP[1], "tags": "administrator"})
    return made


def metric(cluster, name):
    text = fetch(cluster.address(listener="metrics"), "GET", "/metrics").body.decode()
    return int(re.search(rf"^segue_router_{name}\S* (\d+)$", text, re.MULTILINE)[1])


def begin_login(cluster, user, password, product="test"):
    """Returns an AMQP connection that has sent its credentials."""
    connection = Connection(cluster.address(listener="amqp"), open_now=False)
    connection.write(b"AMQP\0\0\x09\x01")
    connection.receive(0)
    client = {"product": product, "capabilities": CAPABILITIES}
    connection.send(0, spec.Connection.StartOk(client, "PLAIN", f"\0{user}\0{password}"))
    return connection


def finish_login(connection):
    assert isinstance(connection.receive(0), spec.Connection.Tune)
    connection.send(0, spec.Connection.TuneOk(2047, 131072, 0))
    connection.call(0, spec.Connection.Open("/"))


def begin_http_login(cluster, user, password):
    host, port = cluster.address().split(":")
    connection = socket.create_connection((host, int(port)), TIMEOUT)
    token = base64.b64encode(f"{user}:{password}".encode()).decode()
    connection.sendall(f"GET /api/whoami HTTP/1.1\r\nHost: {host}\r\nAuthorization: Basic {token}\r\n\r\n".encode())
    return connection


def finish_http_login(connection):
    assert connection.recv(100).startswith(b"HTTP/1.1 200")


def assert_refused(connection):
    with pytest.raises(Closed) as closed:
        finish_login(connection)
    assert closed.value.code == 403


@pytest.mark.parametrize("cluster", ["3s"], indirect=True)  # shorter than the wait
def test_correct_logins_wait_behind_guesses_at_the_same_user(cluster):
    guessers = [begin_login(cluster, "app", next(PASSWORDS)) for _ in range(40)]
    # These get connection.tune before their turn, and the verdict at connection.open.
    java = begin_login(cluster, *APP, product="RabbitMQ")
    guessers.append(begin_login(cluster, "app", next(PASSWORDS), product="RabbitMQ"))
    cluster.login = APP
    with ThreadPoolExecutor() as pool:
        amqp = pool.submit(finish_login, begin_login(cluster, *APP))
        http = pool.submit(cluster.get, "whoami")
        native = pool.submit(cluster.segue, "queue", "list", "--timeout", "60s")
        finish_login(java)
        for result in (amqp, http, native):
            result.result()
    for guesser in guessers:
        assert_refused(guesser)
    assert metric(cluster, "failed_logins_total") == len(guessers)
    # No client has tried twice, and no connection is recorded twice.
    assert cluster.log("r1").count("audit_login user=app ") == 4


def test_a_retried_old_password_is_hashed_once(cluster):
    stale = [begin_login(cluster, "app", "old") for _ in range(100)]
    finish_login(begin_login(cluster, *APP))
    for connection in stale:
        assert_refused(connection)


@pytest.mark.parametrize("begin, finish", [(begin_login, finish_login), (begin_http_login, finish_http_login)])
def test_many_users_log_in_at_once(cluster, begin, finish):
    hashed = base64.b64encode(b"salt" + hashlib.sha256(b"saltsecret").digest()).decode()
    names = [f"user{number}" for number in range(160)]
    users = [{"name": name, "password_hash": hashed, "tags": ["administrator"]} for name in names]
    cluster.api("POST", "definitions", {"rabbit_version": "4.2.0", "users": users})
    connections = [begin(cluster, name, "secret") for name in names]
    for connection in connections:
        finish(connection)


@pytest.mark.parametrize("begin, end", [(begin_login, Connection.disconnect), (begin_http_login, socket.socket.close)])
def test_a_closed_connection_leaves_the_queue(cluster, begin, end):
    guessers = [begin(cluster, "app", next(PASSWORDS)) for _ in range(100)]
    eventually(lambda: metric(cluster, "waiting_logins") > 0)
    for guesser in guessers:
        end(guesser)
    eventually(lambda: metric(cluster, "waiting_logins") == 0)
    assert metric(cluster, "failed_logins_total") < len(guessers)
