"""Applications match on RabbitMQ's error texts. This file pins every text of router/rabbitmq/wording.cc."""

import pytest
from pika import spec

from amqp_client import Closed, properties

ADMIN = "admin", "secret of admin"
APP = "app", "secret of app"
LOCKED = ("RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'mine' in vhost '/'. It could be "
          "originally declared on another connection or the exclusive property value does not match that of the "
          "original declaration.")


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
        (spec.Queue.Purge(queue="x" * 200), f"NOT_FOUND - no queue '{'x' * 200}' in vhost '/'"),
        (spec.Exchange.Declare(exchange="x", type="direct", passive=True), "NOT_FOUND - no exchange 'x' in vhost '/'"),
        (spec.Queue.Bind(queue="q", exchange="x"), "NOT_FOUND - no exchange 'x' in vhost '/'"),
        (spec.Queue.Declare(queue="q"), differs("durable", "queue 'q'", "'false' but current is 'true'")),
        (spec.Exchange.Declare(exchange="e", type="topic"),
         differs("type", "exchange 'e'", "'topic' but current is 'direct'")),
        (spec.Queue.Declare(queue="ttl", durable=True, arguments={"x-message-ttl": 6}),
         differs("x-message-ttl", "queue 'ttl'", "'6' but current is '5'")),
        (spec.Queue.Declare(queue="ttl", durable=True),
         differs("x-message-ttl", "queue 'ttl'", "none but current is the value '5' of type 'signedint'")),
        (spec.Queue.Declare(queue="ttl", durable=True, arguments={"x-max-length": 1}),
         differs("x-message-ttl", "queue 'ttl'", "none but current is the value '5' of type 'signedint'")),
        (spec.Queue.Declare(queue="q", durable=True, arguments={"x-dead-letter-exchange": ""}),
         differs("x-dead-letter-exchange", "queue 'q'", "the value '' of type 'longstr' but current is none")),
        (spec.Queue.Purge(queue="mine"), LOCKED),
        (spec.Queue.Declare(queue="q", durable=True, exclusive=True), LOCKED.replace("mine", "q")),
        (spec.Queue.Delete(queue="mine"), LOCKED),
        (spec.Queue.Bind(queue="mine", exchange="e"), LOCKED),
        (spec.Queue.Delete(queue="q", if_empty=True), "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty"),
        (spec.Queue.Delete(queue="ttl", if_unused=True), "PRECONDITION_FAILED - queue 'ttl' in vhost '/' in use"),
        (spec.Exchange.Delete(exchange="e", if_unused=True), "PRECONDITION_FAILED - exchange 'e' in vhost '/' in use"),
        (spec.Exchange.Delete(exchange=""), "ACCESS_REFUSED - operation not permitted on the default exchange"),
        (spec.Exchange.Declare(exchange="n", type="direct", arguments={"alternate-exchange": 1}),
         "PRECONDITION_FAILED - invalid type 'signedint' for arg 'alternate-exchange' in exchange 'n' in vhost '/'; "
         "it is 1; it must be the name of an exchange"),
        (spec.Queue.Declare(queue="amq.q"), "ACCESS_REFUSED - queue name 'amq.q' contains reserved prefix 'amq.*'"),
        (spec.Exchange.Declare(exchange="amq.e", type="direct"),
         "ACCESS_REFUSED - exchange name 'amq.e' contains reserved prefix 'amq.*'"),
        (spec.Basic.Consume(queue="ttl"), "ACCESS_REFUSED - queue 'ttl' in vhost '/' in exclusive use"),
        (spec.Basic.Consume(queue="shared", exclusive=True),
         "ACCESS_REFUSED - queue 'shared' in vhost '/' in exclusive use"),
    ]:
        assert refusal(connection.channel().call, method) == text


def test_invalid_queue_arguments(connect):
    connection = connect()
    for name, value, defect in [
        ("x-single-active-consumer", "a", ": {unacceptable_type,longstr}"),
        ("x-message-ttl", -1, ": {value_negative,-1}"),
        ("x-message-ttl", "1", ': "expected integer, got longstr"'),
        ("x-message-ttl", 2**40, f": {{value_too_large,{2**40}}}"),
        ("x-expires", 0, ": {value_zero,0}"),
        ("x-max-priority", 256, ": {max_value_exceeded,256}"),
        ("x-overflow", "odd", ": invalid_overflow"),
        ("x-queue-type", "odd", ": \"unsupported queue type 'odd'\""),
        ("x-max-age", "1D", " of queue type rabbit_classic_queue"),
    ]:
        assert refusal(connection.channel().declare, "n", arguments={name: value}).startswith(
            f"PRECONDITION_FAILED - invalid arg '{name}' for queue 'n' in vhost '/'{defect}; it is {value!r}; it must ")


def test_refused_publishes(connect, channel):
    channel.call(spec.Exchange.Declare(exchange="e", type="direct", internal=True))
    for options, text in [
        ({"exchange": "x"}, "NOT_FOUND - no exchange 'x' in vhost '/'"),
        ({"exchange": "e"}, "ACCESS_REFUSED - cannot publish to internal exchange 'e' in vhost '/'"),
        *(({"encoded": properties(expiration=value)}, f"PRECONDITION_FAILED - invalid expiration '{value}': {defect}; "
                                                      "it must be an integer from 0 to 315360000000 (milliseconds)")
          for value, defect in {"soon": "no_integer", "-1": "{value_negative,-1}",
                                "5s": '{leftover_string,"s"}'}.items()),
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
