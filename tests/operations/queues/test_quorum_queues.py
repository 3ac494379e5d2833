"""The defaults of quorum queues, and a virtual host's default queue type."""

import json

import pytest
from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import eventually

pytestmark = pytest.mark.slow

QUORUM = {"x-queue-type": "quorum"}
LIMIT = "x-delivery-limit"
UNLIMITED = 30


def deliveries(channel, queue):
    """Publishes a message and requeues it. Returns how often it was delivered, at most UNLIMITED."""
    channel.publish(queue)
    for count in range(UNLIMITED):
        if not (message := channel.get(queue, no_ack=False)):
            return count
        assert message.properties.headers == ({"x-delivery-count": count} if count else None)
        channel.send(spec.Basic.Nack(message.method.delivery_tag, requeue=True))
    return UNLIMITED


def test_an_argument_or_a_policy_overrides_the_default_delivery_limit(cluster, channel):
    for number, (argument, policy, expected) in enumerate([
        (None, None, 21), (25, None, 26), (-1, None, UNLIMITED), (-5, None, UNLIMITED), (2**62, None, UNLIMITED),
        (None, 25, 26), (None, -1, UNLIMITED), (-1, 3, 4), (3, -1, 4), (3, 5, 4), (5, 3, 4),
    ]):
        name = f"q{number}"
        if policy is not None:
            body = {"pattern": f"^{name}$", "definition": {"delivery-limit": policy}}
            cluster.api("PUT", f"policies/%2F/{name}", body)
        for _ in "declare", "redeclare":
            channel.declare(name, arguments=QUORUM | ({} if argument is None else {LIMIT: argument}))
        assert deliveries(channel, name) == expected, (argument, policy)
    assert cluster.get("queues/%2F/q0")["arguments"] == QUORUM
    assert "x-delivery-limit 20 (default)" in cluster.segue("queue", "show", "q0")


def test_the_default_limit_survives_a_restart_and_dead_letters(cluster, channel):
    channel.declare("jobs", arguments=QUORUM | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    for node in "n1", "n2":
        cluster.restart(node)
    assert deliveries(channel, "jobs") == 21
    assert eventually(lambda: channel.get("q")).properties.headers["x-first-death-reason"] == "delivery_limit"


def test_a_queue_without_a_limit_keeps_none_through_an_export(cluster, channel):
    channel.declare("jobs", arguments=QUORUM | {LIMIT: -1})
    exported = cluster.segue("definitions", "export")
    channel.call(spec.Queue.Delete(queue="jobs"))
    cluster.segue("definitions", "import", stdin=exported)
    channel.declare("jobs", arguments=QUORUM)
    assert deliveries(channel, "jobs") == UNLIMITED
    channel.declare("limited", arguments=QUORUM)
    with pytest.raises(Closed, match="406 .*inequivalent arg 'x-delivery-limit'"):
        channel.declare("limited", arguments=QUORUM | {LIMIT: -1})


def fill(channel, bodies, **arguments):
    """Publishes one message per letter to a queue without a delivery limit. Capital letters have high priority."""
    channel.declare("jobs", arguments=QUORUM | {LIMIT: -1} | arguments)
    for body in bodies:
        channel.publish("jobs", body.encode(), encoded=properties(priority=9 * body.isupper()))
    eventually(lambda: channel.ready("jobs") == len(bodies))


def drain(channel, queue="jobs"):
    return "".join(message.body.decode() for message in iter(lambda: channel.get(queue), None))


@pytest.mark.parametrize("consume", [False, True], ids=["get", "consume"])
def test_without_a_limit_only_a_requested_requeue_goes_to_the_back(channel, consume):
    for methods, expected in [
        ([spec.Basic.Nack(2, False, True), spec.Basic.Reject(1, True)], "cdbae"),
        ([spec.Basic.Nack(2, True, True)], "cdabe"),
        ([spec.Basic.Reject(1, True)], "bcdae"),
        ([], "abcde"),
    ]:
        fill(channel, "abcd")
        worker = channel.connection.channel()
        if consume:
            worker.call(spec.Basic.Qos(0, 2))
            tag = worker.consume("jobs")
        assert [(worker.receive() if consume else worker.get("jobs", False)).body for _ in "ab"] == [b"a", b"b"]
        if consume:
            worker.call(spec.Basic.Cancel(tag))
        for method in methods:
            worker.send(method)
        worker.close()
        eventually(lambda: channel.ready("jobs") == 4)
        channel.publish("jobs", b"e")
        eventually(lambda: channel.ready("jobs") == 5)
        assert drain(channel) == expected


@pytest.mark.parametrize("bodies", ["xyabc", "XYabc", "xyABC", "XyaBc"])
@pytest.mark.parametrize("ttl", [{}, {"x-message-ttl": 3_600_000}], ids=["plain", "ttl"])
def test_poison_messages_block_no_others(channel, bodies, ttl):
    fill(channel, bodies, **ttl)
    channel.call(spec.Basic.Qos(0, 1))
    channel.consume("jobs")
    seen = ""
    for _ in range(UNLIMITED):
        message = channel.receive()
        seen += message.body.decode().lower()
        channel.send(spec.Basic.Reject(message.method.delivery_tag, requeue=seen[-1] in "xy"))
    assert [seen.count(body) for body in "abc"] == [1, 1, 1]
    assert {"x", "y"} == set(seen[-6:])


def requeue_first(channel):
    ready = channel.ready("jobs")
    channel.send(spec.Basic.Reject(channel.get("jobs", no_ack=False).method.delivery_tag, True))
    eventually(lambda: channel.ready("jobs") == ready)


def test_a_message_at_the_back_is_purged_and_dropped_in_its_turn(channel):
    fill(channel, "abc", **{"x-max-length": 3, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    requeue_first(channel)
    for body in b"d", b"e", b"f", b"g":
        channel.publish("jobs", body)
    eventually(lambda: channel.ready("q") == 4)
    assert sorted(drain(channel, "q")) == list("abcd")
    requeue_first(channel)
    assert channel.call(spec.Queue.Purge(queue="jobs")).message_count == 3
    assert drain(channel) == ""


def test_a_message_at_the_back_survives_a_restart(cluster, channel):
    fill(channel, "abc")
    requeue_first(channel)
    for node in "n1", "n2":
        cluster.restart(node)
    requeue_first(channel)
    assert sorted(drain(channel)) == list("abc")


def test_a_message_at_the_back_expires(channel):
    fill(channel, "", **{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    tag = channel.consume("jobs")
    channel.publish("jobs", b"a", encoded=properties(expiration="0"))
    delivery = channel.receive()
    channel.call(spec.Basic.Cancel(tag))
    channel.publish("jobs", b"b")
    eventually(lambda: channel.ready("jobs") == 1)
    channel.send(spec.Basic.Reject(delivery.method.delivery_tag, True))
    eventually(lambda: channel.ready("q") == 1)
    assert (drain(channel, "q"), drain(channel)) == ("a", "b")


def test_the_first_delivery_of_a_dead_letter_counts_the_rejections_in_quorum_queues(channel):
    def take(queue, requeue=False):
        message = eventually(lambda: channel.get(queue, no_ack=False))
        channel.send(spec.Basic.Reject(message.method.delivery_tag, requeue))
        return message

    def counted(message):
        return (message.properties.headers or {}).get("x-delivery-count"), message.method.redelivered

    channel.declare("jobs", arguments=QUORUM | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "wait"})
    channel.declare("wait", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs"})
    channel.publish("jobs")
    for expected in (None, False), (1, True), (2, True):
        assert counted(take("jobs")) == expected
        assert counted(letter := take("wait")) == (None, False)
    assert counted(take("jobs", requeue=True)) == (3, True)
    assert counted(take("jobs")) == (1, True)
    take("wait")
    channel.consume("jobs", no_ack=True)
    assert counted(channel.receive()) == (4, True)
    channel.connection.channel().publish("jobs", encoded=letter.encoded_properties)
    assert counted(channel.receive()) == (None, False)


def publish_priorities(channel, priorities):
    channel.declare("jobs", arguments=QUORUM)
    for number, priority in enumerate(priorities):
        channel.publish("jobs", b"%d" % number, encoded=properties(priority=priority))
    assert channel.ready("jobs") == len(priorities)


@pytest.mark.parametrize("consume", [False, True], ids=["get", "consume"])
def test_two_high_priority_messages_are_delivered_for_each_normal_one(channel, consume):
    publish_priorities(channel, [0, 4, 0, 1, 5, 200, 9, 5, 9])
    if consume:
        channel.consume("jobs", no_ack=True)
    received = [channel.receive() if consume else channel.get("jobs") for _ in range(9)]
    assert [int(message.body) for message in received] == [4, 5, 0, 6, 7, 1, 8, 2, 3]


def test_a_normal_message_overtakes_no_older_one_unless_it_is_requeued(cluster, channel):
    publish_priorities(channel, [9] * 5)
    eventually(lambda: cluster.get("queues/%2F/jobs")["head_age_ms"] > 1)
    channel.publish("jobs", b"normal")
    received = [channel.get("jobs", no_ack=False) for _ in range(6)]
    assert received[-1].body == b"normal"
    channel.publish("jobs", b"high", encoded=properties(priority=9))
    channel.send(spec.Basic.Nack(received[-1].method.delivery_tag, requeue=True))
    assert [channel.get("jobs").body for _ in range(2)] == [b"normal", b"high"]


def test_priorities_survive_a_restart(cluster, channel):
    publish_priorities(channel, [0, 9])
    for node in "n1", "n2":
        cluster.restart(node)
    assert [channel.get("jobs").body for _ in range(2)] == [b"1", b"0"]


def types(cluster, vhost="%2F"):
    return {queue["name"]: queue["type"] for queue in cluster.get(f"queues/{vhost}")}


def test_the_default_queue_type_applies_to_new_durable_queues(cluster, channel):
    cluster.api("PUT", "vhosts/%2F", {"default_queue_type": "quorum"})
    cluster.api("PUT", "vhosts/%2F", {"default_queue_type": "stream"}, status=400)
    channel.declare("q")
    channel.declare("amqp")
    channel.declare("amqp", arguments=QUORUM)
    channel.declare("amqp")
    channel.declare("classic", arguments={"x-queue-type": "classic"})
    channel.declare("transient", durable=False)
    channel.declare("exclusive", exclusive=True)
    channel.declare("temporary", auto_delete=True)
    cluster.api("PUT", "queues/%2F/http", {"durable": True})
    cluster.segue("queue", "declare", "native")
    assert {name for name, kind in types(cluster).items() if kind == "quorum"} == {"amqp", "http", "native"}
    assert deliveries(channel, "amqp") == 21
    with pytest.raises(Closed, match="406 .*'x-queue-type' .* received 'classic' but current is 'quorum'$"):
        channel.declare("amqp", arguments={"x-queue-type": "classic"})


def test_exports_keep_the_default_queue_type_and_the_older_classic_queues(cluster):
    cluster.api("PUT", "vhosts/shop", {"description": "kept"})
    cluster.api("PUT", "queues/shop/old", {"durable": True})
    cluster.segue("vhost", "create", "shop", "--update", "--default-queue-type", "quorum")
    assert cluster.get("vhosts/shop")["description"] == "kept"
    for exported in cluster.segue("definitions", "export", "--all-vhosts"), json.dumps(cluster.get("definitions")):
        cluster.segue("vhost", "delete", "shop")
        cluster.segue("definitions", "import", stdin=exported)
        cluster.api("PUT", "queues/shop/new", {"durable": True})
        assert types(cluster, "shop") == {"old": "classic", "new": "quorum"}


def test_an_imported_application_need_not_name_the_type(cluster):
    document = json.dumps({"vhosts": [{"name": "shop", "metadata": {"default_queue_type": "quorum"}}],
                           "queues": [{"name": "jobs", "vhost": "shop", "arguments": QUORUM},
                                      {"name": "mail", "vhost": "shop"}]})
    cluster.segue("definitions", "import", stdin=document)
    assert "0 created, 0 changed, 3 equal" in cluster.segue("definitions", "import", stdin=document)
    assert types(cluster, "shop") == {"jobs": "quorum", "mail": "quorum"}
    Connection(cluster.address(listener="amqp"), vhost="shop").channel().declare("jobs")


@pytest.mark.parametrize("kind, delayed", [("failed", 1), ("disabled", 0)])
def test_delayed_retry_arguments_delay_a_requeued_message(cluster, channel, kind, delayed):
    channel.declare("jobs", arguments={"x-queue-type": "quorum", "x-delayed-retry-type": kind,
                                       "x-delayed-retry-min": 3_600_000})
    channel.publish("jobs")
    message = eventually(lambda: channel.get("jobs", no_ack=False))
    channel.send(spec.Basic.Reject(message.method.delivery_tag, requeue=True))
    eventually(lambda: cluster.get("queues/%2F/jobs")["messages_unacknowledged"] == 0)
    assert cluster.get("queues/%2F/jobs")["messages_delayed"] == delayed
