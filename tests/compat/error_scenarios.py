"""Provokes the errors of AMQP 0-9-1 that RabbitMQ and Segue share."""

from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import fetch

GUEST, APP = ("guest", "guest"), ("app", "secret of app")
VHOST = "errors"
LONG = "n" * 120
Queue, Exchange, Basic = spec.Queue, spec.Exchange, spec.Basic
QUORUM, STREAM = {"x-queue-type": "quorum"}, {"x-queue-type": "stream"}


def queue(name="new", **fields):
    return Queue.Declare(queue=name, **{"durable": True} | fields)


def exchange(name="new", **fields):
    return Exchange.Declare(exchange=name, **{"type": "direct"} | fields)


def publish(key="q", exchange="", **values):
    return {"key": key, "exchange": exchange, "encoded": properties(**values)}


def named_cases(suffix):
    """Returns the cases whose error names an object. Each name ends in `suffix`."""
    none, q, mine, busy, e, inner = (name + suffix for name in ("none", "q", "mine", "busy", "e", "inner"))
    return {
        "inspect a missing queue": [queue(none, passive=True)],
        "bind a missing queue": [Queue.Bind(queue=none, exchange=e)],
        "consume a missing queue": [Basic.Consume(queue=none)],
        "get from a missing queue": [Basic.Get(queue=none)],
        "purge a missing queue": [Queue.Purge(queue=none)],
        "inspect a missing exchange": [exchange(none, passive=True)],
        "bind a missing exchange": [Queue.Bind(queue=q, exchange=none)],
        "bind to a missing exchange": [Exchange.Bind(destination=none, source=e)],
        "publish to a missing exchange": [publish(exchange=none)],
        "publish to an internal exchange": [publish(exchange=inner)],
        "other durability": [queue(q, durable=False)],
        "other auto-delete": [queue(q, auto_delete=True)],
        "other exchange type": [exchange(e, type="topic")],
        "declare a foreign queue": [queue(mine, exclusive=True)],
        "inspect a foreign queue": [queue(mine, passive=True)],
        "consume a foreign queue": [Basic.Consume(queue=mine)],
        "delete a foreign queue": [Queue.Delete(queue=mine)],
        "bind a foreign queue": [Queue.Bind(queue=mine, exchange=e)],
        "make a queue exclusive": [queue(q, exclusive=True)],
        "delete a queue with messages": [Queue.Delete(queue=q, if_empty=True)],
        "delete a queue with consumers": [Queue.Delete(queue=busy, if_unused=True)],
        "delete an exchange with bindings": [Exchange.Delete(exchange=e, if_unused=True)],
        "second consumer": [Basic.Consume(queue=busy)],
        "reserved queue name": [queue("amq." + q)],
        "reserved exchange name": [exchange("amq." + e)],
        "unknown exchange type": [exchange(type="x-" + none)],
        "repeated consumer tag": 2 * [Basic.Consume(queue="ttl", consumer_tag=none)],
        "app reads": [Basic.Get(queue=q)],
        "app configures": [queue(none)],
        "app writes": [publish(exchange=e)],
        "app writes a topic": [publish(none, "amq.topic")],
    }


# The steps of each case. The user "app" runs the cases that start with its name.
CASES = named_cases("") | {f"{case}, long name": steps for case, steps in named_cases(LONG).items()} | {
    "other argument": [queue("ttl", arguments={"x-message-ttl": 6})],
    "missing argument": [queue("ttl")],
    "missing and extra argument": [queue("ttl", arguments={"x-max-length": 1})],
    "missing text argument": [queue("dlx")],
    "extra argument": [queue("q", arguments={"x-max-length": 1})],
    "extra text argument": [queue("q", arguments={"x-dead-letter-exchange": "e"})],
    "extra flag argument": [queue("q", arguments={"x-single-active-consumer": True})],
    "other queue type": [queue("q", arguments=QUORUM)],
    "missing queue type": [queue("quorum")],
    "other exchange durability": [exchange("e", durable=True)],
    "other internal flag": [exchange("inner")],
    "extra alternate exchange": [exchange("e", arguments={"alternate-exchange": "x"})],
    **{f"{name} of {value!r}": [queue(arguments={name: value})] for name, value in [
        ("x-message-ttl", -1), ("x-message-ttl", "1"), ("x-message-ttl", True), ("x-expires", 0), ("x-expires", -1),
        ("x-max-length", -1), ("x-max-length-bytes", -1), ("x-max-priority", 256), ("x-max-priority", -1),
        ("x-overflow", "odd"), ("x-overflow", 1), ("x-queue-type", "odd"), ("x-single-active-consumer", "a"),
        ("x-dead-letter-exchange", 1), ("x-dead-letter-routing-key", "k"), ("x-max-age", "1D"),
        ("x-message-ttl", 2**40)]},
    "priorities in a stream": [queue(arguments=STREAM | {"x-max-priority": 2})],
    "exclusive stream": [queue("exclusive", exclusive=True, arguments=STREAM)],
    "transient stream": [queue(durable=False, arguments=STREAM)],
    "auto-delete stream": [queue(auto_delete=True, arguments=STREAM)],
    "get from a stream": [Basic.Get(queue="stream")],
    "purge a stream": [Queue.Purge(queue="stream")],
    "stream without prefetch": [Basic.Consume(queue="stream")],
    "stream without acks": [Basic.Qos(0, 1), Basic.Consume(queue="stream", no_ack=True)],
    "offset in a queue": [Basic.Consume(queue="ttl", arguments={"x-stream-offset": "first"})],
    "invalid consumer priority": [Basic.Consume(queue="ttl", arguments={"x-priority": "a"})],
    "invalid alternate exchange": [exchange(arguments={"alternate-exchange": 1})],
    "invalid x-match": [Queue.Bind(queue="q", exchange="amq.headers", arguments={"x-match": "odd"})],
    "declare the default exchange": [exchange("")],
    "delete the default exchange": [Exchange.Delete(exchange="")],
    "bind the default exchange": [Queue.Bind(queue="q", exchange="")],
    "delete a predeclared exchange": [Exchange.Delete(exchange="amq.direct")],
    "no current queue": [Basic.Get(queue="")],
    "invalid expiration": [publish(expiration="soon")],
    "negative expiration": [publish(expiration="-1")],
    "expiration with a unit": [publish(expiration="5s")],
    "too long expiration": [publish(expiration=str(2**40))],
    "app pretends": [publish(exchange="amq.direct", user_id="guest")],
    "invalid CC": [publish(headers={"CC": "k"})],
    "immediate": [publish() | {"immediate": True}],
    "reply without a consumer": [publish(reply_to="amq.rabbitmq.reply-to")],
    "reply consumer with acks": [Basic.Consume(queue="amq.rabbitmq.reply-to")],
    "second reply consumer": 2 * [Basic.Consume(queue="amq.rabbitmq.reply-to", no_ack=True)],
    "unknown delivery tag": [Basic.Ack(7)],
    "commit without a transaction": [spec.Tx.Commit()],
    "confirms in a transaction": [spec.Tx.Select(), spec.Confirm.Select()],
    "transaction with confirms": [spec.Confirm.Select(), spec.Tx.Select()],
    "prefetch size": [Basic.Qos(1, 1)],
    "recover without requeue": [Basic.Recover(False)],
    "pause": [spec.Channel.Flow(False)],
    "second open": [spec.Channel.Open()],
}


def run_steps(channel, steps):
    for step in steps:
        channel.publish(**step) if isinstance(step, dict) else channel.send(step)
    channel.send(spec.Access.Request())
    while not isinstance(channel.receive(), spec.Access.RequestOk):
        pass
    # The refusal of a publish may follow the answers to later methods.
    if isinstance(steps[-1], dict):
        channel.receive()


def refusal(action, *arguments, **options):
    """Returns the code and the text with which the broker closes, or None if it does not."""
    try:
        action(*arguments, **options)
    except Closed as closed:
        return closed.code, closed.text
    return None


def declare_objects(channel):
    for suffix in "", LONG:
        for method in [queue("q" + suffix), queue("mine" + suffix, exclusive=True), queue("busy" + suffix),
                       exchange("e" + suffix), exchange("inner" + suffix, internal=True),
                       Queue.Bind(queue="q" + suffix, exchange="e" + suffix),
                       Basic.Consume(queue="busy" + suffix, exclusive=True)]:
            channel.call(method)
        channel.publish("q" + suffix)
    for name, arguments in {"ttl": {"x-message-ttl": 5}, "dlx": {"x-dead-letter-exchange": "e"}, "quorum": QUORUM,
                            "stream": STREAM}.items():
        channel.declare(name, arguments=arguments)


def observe(address, api_address):
    """Returns the result of refusal() for each case."""
    def api(method, path, body=None):
        headers = {"Content-Type": "application/json"}
        assert fetch(api_address, method, f"/api/{path}", body, headers, login=GUEST).status < 300

    def connect(**options):
        connections.append(Connection(address, **{"vhost": VHOST} | options))
        return connections[-1]

    connections = []
    api("PUT", f"vhosts/{VHOST}", {})
    api("PUT", "users/app", {"password": APP[1], "tags": ""})
    api("PUT", f"permissions/{VHOST}/app", dict.fromkeys(["configure", "write", "read"], "^amq"))
    api("PUT", f"topic-permissions/{VHOST}/app", {"exchange": "amq.topic", "write": "^app", "read": "^app"})
    declare_objects(connect().channel())
    found = {case: refusal(run_steps, connect(login=APP if case.startswith("app ") else GUEST).channel(), steps)
             for case, steps in CASES.items()}
    found |= {case: refusal(connect, **options) for case, options in {
        "wrong password": {"login": ("guest", "wrong")}, "missing virtual host": {"vhost": "none"},
        "missing virtual host, long name": {"vhost": LONG}, "forbidden virtual host": {"vhost": "/", "login": APP},
    }.items()}
    api("PUT", f"vhost-limits/{VHOST}/max-queues", {"value": 1})
    found["too many queues"] = refusal(connect().channel().declare, "more")
    api("PUT", f"vhost-limits/{VHOST}/max-connections", {"value": 0})
    found["too many connections"] = refusal(connect)
    api("DELETE", f"vhost-limits/{VHOST}/max-connections")
    app = connect(login=APP)
    api("DELETE", "users/app")
    found["deleted user"] = refusal(app.receive, 0)
    for connection in connections:
        connection.disconnect()
    api("DELETE", f"vhosts/{VHOST}")
    return found
