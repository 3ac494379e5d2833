"""The audit log records reads and refusals, and its volume is bounded."""

import re

import pytest
from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import TIMEOUT, eventually

ADMIN, EVE, BOB = ("admin", "admin"), ("eve", "eve"), ("bob", "bob")


@pytest.fixture
def cluster(make_cluster):
    """Has the queue "payroll", which EVE and BOB may not use."""
    made = make_cluster(nodes=1)
    made.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    made.login = ADMIN
    for user, password in (EVE, BOB):
        made.api("PUT", f"users/{user}", {"password": password, "tags": "management"})
        made.api("PUT", f"permissions/%2F/{user}", dict.fromkeys(("configure", "write", "read"), f"^{user}"))
    made.api("PUT", "queues/%2F/payroll", {"durable": True})
    return made


def expect(cluster, event, user, action, target, protocol):
    cluster.wait_for_log("r1", rf"event={event} user={user} .* action={action} object={target} .*protocol={protocol} ")


def test_records_reads_once_per_session(cluster, connect):
    cluster.get("queues/%2F/payroll/messages")
    expect(cluster, "audit_read", "admin", "browse", "payroll", "http")
    cluster.api("POST", "queues/%2F/payroll/get", {"ackmode": "ack_requeue_false"})
    expect(cluster, "audit_read", "admin", "get", "payroll", "http")
    cluster.get("definitions")
    for action in ("export_definitions", "list_users"):
        expect(cluster, "audit_read", "admin", action, '""', "http")
    cluster.segue("definitions", "export")
    expect(cluster, "audit_read", "admin", "list_bindings", '""', "segue")
    assert cluster.spawn("export", "payroll").wait(TIMEOUT) == 0
    expect(cluster, "audit_read", "admin", "browse", "payroll", "segue")
    channel = connect(login=ADMIN).channel()
    for _ in range(5):
        channel.call(spec.Basic.Get(queue="payroll"))
    channel.call(spec.Basic.Consume(queue="payroll"))
    expect(cluster, "audit_read", "admin", "consume", "payroll", "amqp")
    assert cluster.log("r1").count("action=get object=payroll protocol=amqp") == 1


def test_records_changes_of_a_stored_position(cluster):
    cluster.segue("queue", "declare", "s", "-a", "x-queue-type=stream")
    cluster.segue("consume", "s", "--reader", "me", "--until-empty")
    eventually(lambda: cluster.get("queues/%2F/s")["consumers"] == 0)
    cluster.api("DELETE", "queues/%2F/s/positions/me", login=EVE, status=401)
    cluster.wait_for_log("r1", "event=audit_refused user=eve .*action=change_position ")
    cluster.segue("position", "reset", "s", "me", "--to", 0)
    cluster.segue("position", "delete", "s", "me")
    for change in "offset 0", "deleted":
        cluster.wait_for_log("r1", f'event=audit_change user=admin .*=change_position object="s, reader me, {change}"')


def test_records_refusals(cluster, connect):
    # The console asks for these, and nothing is refused.
    cluster.get("whoami", login=EVE)
    cluster.get("shards", login=EVE)
    assert "audit_refused" not in cluster.log("r1")
    cluster.api("PUT", "vhosts/bank")
    message = {"routing_key": "payroll", "payload": "", "payload_encoding": "string", "properties": {}}
    for method, path, body, action, target in [
            ("GET", "queues/%2F/payroll/messages", None, "browse", "payroll"),
            ("GET", "users", None, "list_users", '""'),
            ("GET", "queues/bank", None, "open_vhost", "bank"),
            ("POST", "exchanges/%2F/amq.direct/publish", message, "publish", "amq.direct")]:
        cluster.api(method, path, body, status=401, login=EVE)
        expect(cluster, "audit_refused", "eve", action, target, "http")

    with pytest.raises(Closed):
        connect(login=EVE, vhost="bank")
    expect(cluster, "audit_refused", "eve", "open_vhost", "bank", "amqp")
    for act, action, target in [
            (lambda channel: channel.send(spec.Basic.Get(queue="payroll")), "get", "payroll"),
            (lambda channel: channel.send(spec.Queue.Declare(queue="other")), "queue_declare", "other"),
            (lambda channel: channel.publish("payroll"), "publish", ".*payroll.*"),
            (lambda channel: channel.publish("eve", encoded=properties(user_id="admin")), "publish", ".*user_id.*")]:
        channel = connect(login=EVE).channel()
        act(channel)
        with pytest.raises(Closed):
            channel.receive()
        expect(cluster, "audit_refused", "eve", action, target, "amqp")


def test_a_flood_is_bounded_and_hides_nothing_else(cluster):
    def refuse(connection, queue):
        with pytest.raises(Closed):
            connection.channel().call(spec.Basic.Get(queue=queue))

    eve, bob = (Connection(cluster.address(listener="amqp"), login=login) for login in (EVE, BOB))
    for number in range(1200):
        refuse(eve, f"{number:0200}")
    refuse(bob, "payroll")
    expect(cluster, "audit_refused", "bob", "get", "payroll", "amqp")
    channel = eve.channel()
    channel.declare("eve")
    channel.call(spec.Basic.Get(queue="eve"))
    expect(cluster, "audit_read", "eve", "get", "eve", "amqp")
    assert cluster.stop("r1") == 0
    log = cluster.log("r1")
    dropped = sum(map(int, re.findall(r"audit_suppressed of=audit_refused user=eve repeats=0 others=(\d+)", log)))
    assert dropped > 0 and log.count("audit_refused user=eve address") + dropped == 1200
