"""AMQP 1.0 connections: the idle timeout, anonymous logins, and what the API and the log report about them."""

import contextlib
import subprocess
import time

import pytest

from amqp10_client import ACCEPTED, Closed, Composite, Connection, message
from amqp10_fixtures import declare, open_session, publish, take  # noqa: F401 (a fixture)
from cluster import TIMEOUT, SingleProcess, eventually, running_cluster
from stomp_fixtures import add_guest

ANONYMOUS = {"mechanism": "ANONYMOUS", "response": b""}


@pytest.fixture(scope="module")
def broker():
    with running_cluster(kind=SingleProcess, settings={"amqp": {"anonymous_user": "visitor"}}) as cluster:
        add_guest(cluster)
        yield cluster


def test_only_a_silent_connection_is_closed_after_the_idle_timeout(make_cluster, open_session):
    cluster = make_cluster(kind=SingleProcess, settings={"amqp": {"idle_timeout": "2s"}})
    active = open_session(cluster).connection
    started = time.monotonic()
    silent = open_session(cluster).connection
    assert silent.remote.idle_time_out == 1000

    def only_one_is_left():
        active.write(b"\0\0\0\x08\2\0\0\0")
        return len(cluster.get("connections")) == 1

    eventually(only_one_is_left)
    assert time.monotonic() - started >= 2
    with contextlib.suppress(EOFError, ConnectionError):
        assert silent.await_end().error
    assert active.close().error is None


def test_a_longer_idle_timeout_is_not_announced(make_cluster, open_session):
    cluster = make_cluster(kind=SingleProcess, settings={"amqp": {"idle_timeout": "1h"}})
    assert open_session(cluster).connection.remote.idle_time_out == 30000


def test_the_idle_timeout_is_at_least_a_second(make_cluster):
    cluster = make_cluster(start=False, kind=SingleProcess, settings={"amqp": {"idle_timeout": "999ms"}})
    refused = subprocess.run(cluster.command("r1"), capture_output=True, text=True, timeout=TIMEOUT)
    assert refused.returncode and "idle_timeout" in refused.stderr and "1s" in refused.stderr, refused.stderr


def test_an_anonymous_client_has_the_rights_of_the_anonymous_user(broker, open_session):
    with pytest.raises(Closed, match="sasl"):
        open_session(broker, **ANONYMOUS)  # The user does not exist yet.
    allowed, forbidden = declare(broker), declare(broker)
    broker.api("PUT", "users/visitor", {"password": "secret", "tags": ""})
    broker.api("PUT", "permissions/%2F/visitor", {"configure": "^$", "write": allowed, "read": "^$"})
    session = open_session(broker, **ANONYMOUS)
    assert "ANONYMOUS" in session.connection.mechanisms
    assert session.sender(f"/queues/{allowed}").send(message()) == ACCEPTED
    with pytest.raises(Closed, match="amqp:unauthorized-access .* user 'visitor'"):
        session.sender(f"/queues/{forbidden}")
    # Missing or wrong credentials of another mechanism never select that user.
    for login in ("visitor", "wrong"), ("visitor", ""), ("", ""):
        with pytest.raises(Closed, match="sasl"):
            open_session(broker, login=login)


def test_the_api_reports_the_container_id(broker, open_session):
    open_session(broker, container_id="worker-7", properties={"connection_name": "billing"})
    row, = (row for row in broker.get("connections") if row.get("user_provided_name") == "billing")
    assert row["container_id"] == broker.get(f"connections/{row['name']}")["container_id"] == "worker-7"


@pytest.mark.parametrize("vhost", ["missing", "forbidden"])
def test_a_wrong_virtual_host_closes_the_socket_without_an_open_frame(broker, vhost):
    """RabbitMQ's Python client would take an open frame for a success, and reconnect for ever."""
    broker.api("PUT", "vhosts/forbidden", {})
    broker.api("PUT", "users/app", {"password": "secret", "tags": ""})
    with pytest.raises(EOFError):
        Connection(broker.address(listener="amqp"), login=("app", "secret"), vhost=vhost)


def test_ignored_annotations_are_logged_once_for_each_connection(broker, open_session):
    def count_after(connection, annotations):
        receiver = connection.session().receiver(f"/queues/{queue}")
        take(receiver, 2, Composite("modified", message_annotations=annotations))
        receiver.close()
        return broker.log().count("event=amqp10_annotations_ignored")

    queue, first, second = declare(broker), open_session(broker), open_session(broker)
    publish(first, queue, range(2))
    assert count_after(first.connection, {"x-opt-delivery-time": 1}) == 0
    for connection in first.connection, first.connection, second.connection:
        count_after(connection, {"x-opt-attempt": 1})
    eventually(lambda: count_after(second.connection, {}) >= 2)
    assert count_after(second.connection, {}) == 2
