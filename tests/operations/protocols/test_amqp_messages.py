"""Topology, publishing and consuming over AMQP."""

import json
import struct
import time

import pytest
from pika import spec

from amqp_client import Closed, Connection, Message, method_frame, properties
from cluster import eventually
from monitoring import Scrape, wait_for

REPLY_TO = "amq.rabbitmq.reply-to"


def sized(data):
    return struct.pack(">I", len(data)) + data


def table(fields):
    return sized(b"".join(bytes([len(name)]) + name.encode() + value for name, value in fields.items()))


def bodies(channel, queue):
    return [message.body for message in iter(lambda: channel.get(queue), None)]


# ---- topology


def test_uses_the_wording_of_rabbitmq_for_common_errors(connect, channel):
    channel.declare("mine", exclusive=True)
    channel.publish("q")
    channel.ready("q")
    connection = connect()
    for method, text in [
        (spec.Queue.Declare(queue="x", passive=True), "404 NOT_FOUND - no queue 'x' in vhost '/'$"),
        (spec.Queue.Bind(queue="q", exchange="x"), "404 NOT_FOUND - no exchange 'x' in vhost '/'$"),
        (spec.Queue.Declare(queue="q"), "406 PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'q' in vhost "
                                        "'/': received 'false' but current is 'true'$"),
        (spec.Queue.Delete(queue="q", if_empty=True), "406 PRECONDITION_FAILED - queue 'q' in vhost '/' not empty$"),
        (spec.Queue.Purge(queue="mine"), "405 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'mine'"),
        (spec.Queue.Purge(), "404 NOT_FOUND - no previously declared queue"),
        (spec.Exchange.Declare(exchange="", type="direct", passive=True), "403"),
        (spec.Exchange.Declare(exchange="x", type="odd"), "406"),
        (spec.Queue.Declare(queue=b"\xff"), "406"),
        (spec.Queue.Declare(queue="s", arguments={"x-queue-type": "stream"}), "406 .*a stream must be durable"),
        (spec.Queue.Declare(queue="s", durable=True, arguments={"x-queue-type": "odd"}), "406 .*x-queue-type"),
        (spec.Queue.Declare(queue="\u00e9" * 127, arguments={"x-message-ttl": "soon"}), r"406 .*\.\.\.$"),
    ]:
        with pytest.raises(Closed, match=f"channel [1-9].*: {text}"):
            connection.channel().call(method)


def test_accepts_the_arguments_that_rabbitmq_applications_send(cluster, channel):
    arguments = {"x-queue-type": "classic", "x-queue-mode": "lazy", "x-max-priority": 0, "x-delivery-limit": -1}
    channel.declare("lazy", arguments=arguments)
    channel.declare("lazy")
    assert cluster.get("queues/%2F/lazy")["arguments"] == arguments
    channel.consume("lazy", arguments={"x-cancel-on-ha-failover": True})
    channel.call(spec.Exchange.Declare(exchange="e", type="direct", arguments={"note": "x"}))
    channel.call(spec.Exchange.Declare(exchange="amq.match", type="headers", durable=True))
    channel.declare("safe", arguments={"x-queue-type": "quorum"})
    assert cluster.get("queues/%2F/safe")["type"] == "quorum"
    cluster.wait_for_log("r1", "quorum_queue_not_replicated queue=safe")

    exported = cluster.directory / "definitions.json"
    exported.write_text(cluster.segue("definitions", "export"))
    channel.call(spec.Queue.Delete(queue="safe"))
    channel.call(spec.Exchange.Delete(exchange="e"))
    cluster.segue("definitions", "import", exported)
    with pytest.raises(Closed, match="406 .*x-queue-type"):
        channel.declare("safe")


def test_an_empty_name_means_the_last_declared_queue(channel):
    assert channel.declare("two\r\nlines").queue == "twolines"
    channel.call(spec.Queue.Bind(exchange="amq.direct"))
    channel.publish("twolines", b"m", exchange="amq.direct")
    assert channel.get("").body == b"m"


def test_methods_without_a_reply_take_effect_in_order(channel):
    channel.send(spec.Exchange.Declare(exchange="e", type="fanout", nowait=True))
    channel.send(spec.Queue.Declare(queue="late", nowait=True))
    channel.send(spec.Queue.Bind(queue="late", exchange="e", nowait=True))
    for number in range(100):
        channel.publish("", b"%d" % number, exchange="e")
        assert channel.get("late").body == b"%d" % number


def test_a_delayed_exchange_applies_the_delay_header(channel):
    channel.call(spec.Exchange.Declare(exchange="e", type="x-delayed-message", arguments={"x-delayed-type": "topic"}))
    channel.call(spec.Queue.Bind(queue="q", exchange="e", routing_key="a.*"))
    started = time.monotonic()
    channel.publish("a.b", b"later", exchange="e", encoded=properties(headers={"x-delay": 300}))
    assert eventually(lambda: channel.get("q")).body == b"later"
    assert time.monotonic() - started >= 0.29


# ---- publishing

FIELDS = {
    "A": b"A" + sized(b"b\x01V"), "B": b"B\xff", "D": b"D\x02\0\0\x30\x39", "F": b"F" + table({"z": b"V", "a": b"t\1"}),
    "I": b"I\xff\xff\xff\xfe", "S": b"S" + sized(b"\xff\xfe"), "T": b"T" + b"\xff" * 8, "V": b"V", "b": b"b\x80",
    "d": b"d" + struct.pack(">d", 0.1), "f": b"f" + struct.pack(">f", 0.1), "i": b"i\xff\xff\xff\xff",
    "l": b"l" + b"\x80" + bytes(7), "s": b"s\xff\xfe", "t": b"t\0", "u": b"u\xff\xfe", "x": b"x" + sized(b"abc"),
}
EVERY_PROPERTY = (b"\xff\xfc" + b"\x02\xff\xfe" + b"\0" + table(FIELDS) + b"\x02" + b"\0" + b"\x01c" + b"\x01r"
                  + b"\x079999999" + b"\x01m" + bytes(8) + b"\x01t" + b"\x05guest" + b"\x01a" + b"\x01k")


@pytest.mark.separate_processes
def test_properties_survive_a_restart_an_export_and_dead_lettering(cluster, channel):
    channel.declare("source", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
    channel.publish("q", b"m", encoded=EVERY_PROPERTY)
    channel.ready("q")
    for node in "n1", "n2":
        cluster.restart(node)
    channel.ready("q")
    with open(cluster.directory / "export", "w+b") as export:
        assert cluster.spawn("export", "q", "--remove", stdout=export).wait() == 0
        export.seek(0)
        assert cluster.spawn("import", "source", stdin=export).wait() == 0
    message = channel.get("source", no_ack=False)
    assert message.encoded_properties == EVERY_PROPERTY
    channel.send(spec.Basic.Reject(message.method.delivery_tag, requeue=False))
    dead = eventually(lambda: channel.get("q")).encoded_properties
    assert table(FIELDS)[4:] in dead and b"\x05countl" in dead and b"\x04timeT" in dead


def test_accepts_any_header_that_fits_a_frame(channel):
    encoded = b"\x20\0" + table({"h": b"A" + sized(b"b\x01" * 65000)})
    channel.publish("q", encoded=encoded)
    assert channel.get("q").encoded_properties == encoded


def test_native_and_amqp_clients_read_each_other(cluster, channel):
    channel.publish("q", b"in", encoded=properties(message_id="7", headers={"n": 5}, timestamp=2))
    channel.ready("q")
    native = json.loads(cluster.segue("consume", "q", "--count", "1", "--ndjson"))["properties"]
    assert (native["message_id"], native["headers"]) == ("7", {"n": 5})
    cluster.segue("publish", "--queue", "q", "--body", "out", "--header", "kind=text")
    message = channel.get("q")
    assert (message.body, message.properties.headers["kind"]) == (b"out", "text")


def test_confirms_count_per_channel_and_follow_returns(channel):
    channel.declare("full", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.publish("q")
    other = channel.connection.channel()
    for each in channel, other:
        each.call(spec.Confirm.Select())
    channel.publish("nowhere", b"back", mandatory=True)
    returned = channel.receive()
    assert (returned.method.reply_code, returned.method.reply_text, returned.body) == (312, "NO_ROUTE", b"back")
    assert not channel.await_confirms([1])
    channel.connection.write(b"".join(channel.publish_frames("q") + other.publish_frames("full") for _ in range(50)))
    assert not channel.await_confirms(range(2, 52))
    assert other.await_confirms(range(1, 51)) == set(range(2, 51))


def test_a_bad_publish_closes_the_channel_and_discards_later_ones(connect, channel):
    connection = connect()
    cases = [({"exchange": "missing"}, 404), ({"encoded": properties(expiration="soon")}, 406),
             ({"body": bytes(2 << 20)}, 406), ({"encoded": properties(user_id="other")}, 406),
             ({"encoded": properties(headers={"CC": "q"})}, 406), ({"encoded": properties(reply_to=REPLY_TO)}, 406)]
    for options, code in cases:
        bad = connection.channel()
        connection.write(bad.publish_frames("q", b"before") + bad.publish_frames("q", **options)
                         + bad.publish_frames("q", b"after"))
        with pytest.raises(Closed, match=f"channel {bad.number}: {code}"):
            bad.receive()
    assert bodies(channel, "q") == [b"before"] * len(cases)


def test_cc_and_bcc_add_routing_keys(channel):
    channel.declare("copy")
    channel.declare("blind")
    channel.publish("q", encoded=properties(headers={"CC": ["copy", "q"], "BCC": ["blind", 7]}))
    for queue in "q", "copy", "blind":
        message = channel.get(queue)
        assert message.properties.headers == {"CC": ["copy", "q"]} and not channel.get(queue)


def test_transactions_buffer_publishes_and_acks(channel):
    channel.publish("q", b"old")
    channel.call(spec.Tx.Select())
    tag = channel.get("q", no_ack=False).method.delivery_tag
    for end, stored in (spec.Tx.Rollback(), 0), (spec.Tx.Commit(), 1):
        channel.publish("q", b"new")
        channel.ack(tag)
        assert channel.ready("q") == 0
        channel.call(end)
        assert channel.ready("q") == stored
    with pytest.raises(Closed, match="406 .*cannot switch from tx to confirm mode"):
        channel.call(spec.Confirm.Select())
    channel = channel.connection.channel()
    assert bodies(channel, "q") == [b"new"]

    channel.declare("full", arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
    channel.call(spec.Tx.Select())
    channel.publish("full")
    with pytest.raises(Closed, match="406 .*partial tx completion"):
        channel.call(spec.Tx.Commit())


# ---- consuming


def test_delivery_tags_span_consumers_and_gets(channel):
    channel.declare("other")
    for key in "q", "q", "q", "other":
        channel.publish(key, key.encode())
    assert channel.get("q", no_ack=False).method.delivery_tag == 1
    for queue, tags in ("q", [2, 3]), ("other", [4]):
        tag = channel.consume(queue)
        assert [channel.receive().method.delivery_tag for _ in tags] == tags
        channel.call(spec.Basic.Cancel(tag))
    channel.ack(2, multiple=True)
    channel.send(spec.Basic.Nack(0, multiple=True, requeue=True))
    assert (channel.ready("q"), channel.ready("other")) == (1, 1)
    assert channel.get("q", no_ack=False).method.redelivered
    channel.call(spec.Basic.Recover(requeue=True))
    assert channel.get("q", no_ack=False).method.delivery_tag == 6
    channel.ack(5)
    with pytest.raises(Closed, match="406 PRECONDITION_FAILED - unknown delivery tag 5"):
        channel.receive()
    assert channel.connection.channel().ready("q") == 1


def test_consumer_tags_and_cancellation(channel):
    assert channel.call(spec.Basic.Cancel("unknown")).consumer_tag == "unknown"
    channel.publish("q")
    tag = channel.consume("q")
    assert channel.receive().method.consumer_tag == tag and tag.startswith("amq.ctag-")
    channel.connection.channel().call(spec.Queue.Delete(queue="q"))
    assert channel.receive().consumer_tag == tag
    channel.ack(1)
    channel.declare("q")
    channel.consume("q", consumer_tag=tag)
    with pytest.raises(Closed, match="channel 0: 530"):
        channel.consume("q", consumer_tag=tag)


def test_only_quorum_queues_report_the_delivery_count(channel):
    channel.declare("safe", arguments={"x-queue-type": "quorum"})
    for queue, headers in ("q", None), ("safe", {"x-delivery-count": 1}):
        worker = channel.connection.channel()
        worker.publish(queue)
        worker.consume(queue)
        assert worker.receive().properties.headers is None
        worker.close()
        assert channel.get(queue).properties.headers == headers


def test_prefetch_applies_to_later_consumers(channel):
    for _ in range(5):
        channel.publish("q")
    observer = channel.connection.channel()
    channel.call(spec.Basic.Qos(prefetch_count=2))
    channel.consume("q")
    channel.receive(), channel.receive()
    channel.call(spec.Basic.Qos(prefetch_count=4))
    assert channel.ready("q") == observer.ready("q") == 3


def test_a_shared_prefetch_neither_hoards_nor_flags_messages(connect, channel):
    queues = [f"q{number}" for number in range(4)]
    for queue in queues:
        channel.declare(queue)
        for number in range(5):
            channel.publish(queue, b"%d" % number)
    channel.ready("q")
    worker = connect().channel()
    worker.call(spec.Basic.Qos(prefetch_count=2, global_qos=True))
    for queue in queues:
        worker.send(spec.Basic.Consume(queue=queue, nowait=True))
    received = [worker.receive(), worker.receive()]
    eventually(lambda: all(channel.declare(queue).consumer_count for queue in queues))
    eventually(lambda: sum(map(channel.ready, queues)) == 18)
    assert isinstance(worker.call(spec.Basic.Qos(prefetch_count=3, global_qos=True)), spec.Basic.QosOk)
    received.append(worker.receive())
    eventually(lambda: sum(map(channel.ready, queues)) == 17)
    for tag in range(1, 18):
        worker.ack(tag)
        received.append(worker.receive())
    assert not any(message.method.redelivered for message in received)
    for queue in queues:
        assert [message.body for message in received if message.method.routing_key == queue] == \
            [b"%d" % number for number in range(5)]


def send_request(caller, responder):
    """Sends a request through the queue "q", and returns the reply address that the responder sees."""
    caller.consume(REPLY_TO, no_ack=True)
    caller.publish("q", encoded=properties(reply_to=REPLY_TO))
    return eventually(lambda: responder.get("q")).properties.reply_to


@pytest.mark.separate_processes
def test_direct_replies_need_no_node_and_stay_in_order_when_the_caller_lags(cluster, connect, channel):
    caller = connect().channel()
    address = send_request(caller, channel)
    channel.call(spec.Confirm.Select())
    for node in "n1", "n2":
        cluster.pause(node)
    channel.publish(address, b"first", encoded=properties(correlation_id="c"))
    reply = caller.receive()
    assert (reply.body, reply.properties.correlation_id, reply.method.routing_key) == (b"first", "c", address)
    assert not channel.await_confirms([1])
    for node in "n1", "n2":
        cluster.resume(node)

    # The caller reads none of these yet, so the later ones must wait in its reply queue.
    sizes = [100_000 + number if number % 2 else number for number in range(200)]
    for size in sizes:
        channel.publish(address, bytes(size))
    assert not channel.await_confirms(range(2, 202))
    assert [len(caller.receive().body) for _ in sizes] == sizes


@pytest.mark.separate_processes
def test_a_direct_reply_does_not_overtake_earlier_publishes(cluster, connect, channel):
    caller = connect().channel()
    address = send_request(caller, channel)
    channel.call(spec.Confirm.Select())
    for node in "n1", "n2":
        cluster.pause(node)
    channel.connection.write(b"".join(channel.publish_frames(key, b"x") for key in ("q", address, "q")))
    for _ in range(3):
        assert not isinstance(caller.call(spec.Channel.Flow(active=True)), Message)
    for node in "n1", "n2":
        cluster.resume(node)
    assert caller.receive().body == b"x"
    assert not channel.await_confirms([1, 2, 3])


def test_a_direct_reply_is_confirmed_before_a_later_error_closes_the_channel(connect, channel):
    caller = connect().channel()
    address = send_request(caller, channel)
    channel.call(spec.Confirm.Select())
    # The publishes wait for the declaration, and then run together.
    channel.connection.write(method_frame(channel.number, spec.Queue.Declare(queue="q", passive=True)) +
                             channel.publish_frames(address, b"r") + channel.publish_frames("q", exchange="missing"))
    assert isinstance(channel.receive(), spec.Queue.DeclareOk)
    assert not channel.await_confirms([1])
    assert caller.receive().body == b"r"


def test_only_messages_that_are_persistent_or_confirmed_wait_for_a_sync(make_cluster):
    cluster = make_cluster(nodes=1)
    channel = Connection(cluster.address(listener="amqp")).channel()
    channel.declare("q")
    channel.consume("q", no_ack=True)

    def syncs_of(count, **options):
        before = Scrape(cluster, "n1")("segue_node_fsync_duration_seconds_count")
        for _ in range(count):
            channel.publish("q", **options)
            while not isinstance(channel.receive(), Message):
                pass  # a confirm
        return Scrape(cluster, "n1")("segue_node_fsync_duration_seconds_count") - before

    assert syncs_of(200) < 100
    assert syncs_of(20, encoded=properties(delivery_mode=2)) >= 20
    channel.call(spec.Confirm.Select())
    assert syncs_of(20) >= 20


def test_a_lone_ack_reaches_the_node_without_further_traffic(cluster, channel):
    channel.call(spec.Basic.Qos(prefetch_count=100))
    channel.consume("q")
    channel.publish("q")
    channel.ack(channel.receive().method.delivery_tag)
    wait_for(cluster, "segue_node_acked_messages_total", 1)


def test_direct_replies_go_to_the_channel_that_asked(cluster, connect, channel):
    connection = connect()
    callers = [connection.channel(), connection.channel()]
    for caller in callers:
        assert caller.declare(REPLY_TO).consumer_count == 1
        caller.consume(REPLY_TO, no_ack=True)
        caller.publish("q", b"%d" % caller.number, encoded=properties(reply_to=REPLY_TO))
    for _ in callers:
        request = eventually(lambda: channel.get("q"))
        address = request.properties.reply_to
        assert address.startswith(REPLY_TO + ".") and channel.declare(address, passive=True)
        channel.publish(address, request.body)
    for caller in callers:
        assert caller.receive().body == b"%d" % caller.number
        caller.close()
    eventually(lambda: len(cluster.get("queues?columns=name")) == 1)
    with pytest.raises(Closed, match="404"):
        channel.declare(address, passive=True)
