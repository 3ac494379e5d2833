"""Applications match on RabbitMQ's error texts. This file pins every text of router/rabbitmq/wording.cc in full."""

import pytest
from pika import spec

from amqp_client import Closed, properties

ADMIN = "admin", "secret of admin"
APP = "app", "secret of app"
LOCKED = ("RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'mine' in vhost '/'. It could be "
          "originally declared on another connection.")


def refusal(action, *arguments, **options):
    with pytest.raises(Closed) as closed:
        action(*arguments, **options)
    return closed.value.text


def publish_refusal(connection, **options):
    channel = connection.channel()
    channel.publish("q", **options)
    return refusal(channel.receive)


def differs(attribute, entity, values):
    return f"PRECONDITION_FAILED - inequivalent arg '{attribute}' for {entity} in vhost '/': received {values}"


def test_refused_methods(connect, channel):
    channel.declare("mine", exclusive=True)
    channel.declare("ttl", arguments={"x-message-ttl": 5})
    channel.declare("shared")
    channel.consume("shared")
    channel.consume("ttl", exclusive=True)
    channel.call(spec.Exchange.Declare(exchange="e", type="direct"))
    channel.call(spec.Queue.Bind(queue="q", exchange="e"))
    channel.publish("q")
    channel.ready("q")
    connection = connect()
    for method, text in [
        (spec.Queue.Declare(queue="x", passive=True), "NOT_FOUND - no queue 'x' in vhost '/'"),
        (spec.Queue.Bind(queue="x", exchange="e"), "NOT_FOUND - no queue 'x' in vhost '/'"),
        (spec.Basic.Consume(queue="x"), "NOT_FOUND - no queue 'x' in vhost '/'"),
        (spec.Basic.Get(queue="{0}\\1"), "NOT_FOUND - no queue '{0}\\1' in vhost '/'"),
        (spec.Queue.Purge(queue="x" * 81), f"NOT_FOUND - no queue '{'x' * 80}...' in vhost '/'"),
        (spec.Exchange.Declare(exchange="x", type="direct", passive=True), "NOT_FOUND - no exchange 'x' in vhost '/'"),
        (spec.Queue.Bind(queue="q", exchange="x"), "NOT_FOUND - no exchange 'x' in vhost '/'"),
        (spec.Queue.Declare(queue="q"), differs("durable", "queue 'q'", "'false' but current is 'true'")),
        (spec.Exchange.Declare(exchange="e", type="topic"),
         differs("type", "exchange 'e'", "'topic' but current is 'direct'")),
        (spec.Queue.Declare(queue="ttl", durable=True, arguments={"x-message-ttl": 6}),
         differs("x-message-ttl", "queue 'ttl'", "'6' but current is '5'")),
        (spec.Queue.Declare(queue="ttl", durable=True),
         differs("x-message-ttl", "queue 'ttl'", "none but current is the value '5'")),
        (spec.Queue.Declare(queue="q", durable=True, arguments={"x-dead-letter-exchange": ""}),
         differs("x-dead-letter-exchange", "queue 'q'", "the value '' but current is none")),
        (spec.Queue.Purge(queue="mine"), LOCKED),
        (spec.Queue.Delete(queue="mine"), LOCKED),
        (spec.Queue.Bind(queue="mine", exchange="e"), LOCKED),
        (spec.Queue.Delete(queue="q", if_empty=True), "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty"),
        (spec.Queue.Delete(queue="ttl", if_unused=True), "PRECONDITION_FAILED - queue 'ttl' in vhost '/' in use"),
        (spec.Exchange.Delete(exchange="e", if_unused=True), "PRECONDITION_FAILED - exchange 'e' in vhost '/' in use"),
        (spec.Exchange.Delete(exchange=""), "ACCESS_REFUSED - operation not permitted on the default exchange"),
        (spec.Queue.Declare(queue="n", arguments={"x-single-active-consumer": "a"}),
         "PRECONDITION_FAILED - invalid arg 'x-single-active-consumer' for queue 'n' in vhost '/': it is 'a'; it must "
         "be true or false"),
        (spec.Exchange.Declare(exchange="n", type="direct", arguments={"alternate-exchange": 1}),
         "PRECONDITION_FAILED - invalid arg 'alternate-exchange' for exchange 'n' in vhost '/': it is 1; it must be "
         "the name of an exchange"),
        (spec.Queue.Declare(queue="amq.q"), "ACCESS_REFUSED - queue name 'amq.q' contains reserved prefix 'amq.*'"),
        (spec.Exchange.Declare(exchange="amq.e", type="direct"),
         "ACCESS_REFUSED - exchange name 'amq.e' contains reserved prefix 'amq.*'"),
        (spec.Basic.Consume(queue="ttl"), "ACCESS_REFUSED - queue 'ttl' in vhost '/' in exclusive use"),
        (spec.Basic.Consume(queue="shared", exclusive=True),
         "ACCESS_REFUSED - queue 'shared' in vhost '/' in exclusive use"),
    ]:
        assert refusal(connection.channel().call, method) == text


def test_refused_publishes(connect, channel):
    channel.call(spec.Exchange.Declare(exchange="e", type="direct", internal=True))
    for options, text in [
        ({"exchange": "x"}, "NOT_FOUND - no exchange 'x' in vhost '/'"),
        ({"exchange": "e"}, "ACCESS_REFUSED - cannot publish to internal exchange 'e' in vhost '/'"),
        ({"encoded": properties(expiration="soon")}, "PRECONDITION_FAILED - invalid expiration 'soon'"),
    ]:
        assert publish_refusal(connect(), **options) == text


def test_refused_access(cluster, connect, channel):
    cluster.api("PUT", "vhosts/other", {})
    cluster.api("PUT", "users/admin", {"password": ADMIN[1], "tags": "administrator"})
    cluster.login = ADMIN
    cluster.api("PUT", "users/app", {"password": APP[1], "tags": ""})
    cluster.api("PUT", "permissions/%2F/app", {"configure": "^app", "write": "^app", "read": "^app"})
    connection = connect(login=APP)
    denied = "ACCESS_REFUSED - {} in vhost '/' refused for user 'app'".format
    assert refusal(connection.channel().get, "q") == denied("read access to queue 'q'")
    assert refusal(connection.channel().declare, "n") == denied("configure access to queue 'n'")
    assert publish_refusal(connection, exchange="amq.topic") == denied("write access to exchange 'amq.topic'")
    assert refusal(connect, login=APP, vhost="other") == "NOT_ALLOWED - access to vhost 'other' refused for user 'app'"
    assert refusal(connect, login=ADMIN, vhost="missing") == "NOT_ALLOWED - vhost missing not found"
    cluster.api("DELETE", "permissions/%2F/app")
    assert refusal(connection.receive, 0) == "ACCESS_REFUSED - access to vhost '/' refused for user 'app'"


@pytest.mark.parametrize("headers, text", [({}, "Closed via management plugin"), ({"X-Reason": "moving"}, "moving")])
def test_a_forced_close_has_exactly_the_operators_reason(cluster, connect, headers, text):
    connection = connect()
    cluster.api("DELETE", f"connections/{cluster.get('connections')[0]['name']}", headers=headers)
    assert refusal(connection.receive, 0) == f"CONNECTION_FORCED - {text}"


def test_deleted_virtual_host_and_shutdown(cluster, connect):
    cluster.api("PUT", "vhosts/other", {})
    inside, outside = connect(vhost="other"), connect()
    cluster.api("DELETE", "vhosts/other")
    assert refusal(inside.receive, 0) == "CONNECTION_FORCED - vhost 'other' is deleted"
    cluster.stop("r1")
    assert refusal(outside.receive, 0) == "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'"
