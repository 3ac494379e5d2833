"""Stream scenarios for test_differential.py. Each one yields pairs of a label and what the broker did."""

import itertools
import time
from datetime import datetime, timezone

from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import eventually
from queue_helpers import pending

STREAM = {"x-queue-type": "stream"}
OFFSET = "x-stream-offset"
# RabbitMQ delivers from a stream asynchronously, so only a pause shows that no further delivery follows.
QUIET_SECONDS = 0.3
# The labels for which the brokers differ on purpose: Segue's result, and why.
DIFFERENCES = {
    "start at 'bogus'": (("channel", 406), "RabbitMQ's channel crashes"),
    "start at True": (("channel", 406), "RabbitMQ's channel crashes"),
    "declare with x-max-age='-1s'": (("channel", 406), "RabbitMQ's channel crashes"),
    "declare with x-max-age=''": (("channel", 406), "RabbitMQ's channel crashes"),
    "last of a batch": ([99], "RabbitMQ starts at the beginning of its last chunk"),
    "nested headers": ({"list": [1], "table": {"a": 1}}, "RabbitMQ drops them unless their name starts with x-"),
    "oldest within the size limit": (30, "RabbitMQ deletes only entire segments"),
    "kept past the age limit": ([], "RabbitMQ applies the limit only when a segment begins"),
    "others in a matching batch": (0, "RabbitMQ filters entire chunks"),
}


class Stream:
    """One stream on one broker."""

    def __init__(self, address, name):
        self.address, self.name = address, name

    def channel(self, prefetch=0, **handshake):
        channel = Connection(self.address, **handshake).channel()
        channel.call(spec.Basic.Qos(prefetch_count=prefetch))
        return channel

    def declaration(self, arguments=None, **fields):
        fields = {"queue": self.name, "durable": True} | fields
        return spec.Queue.Declare(arguments=STREAM | (arguments or {}), **fields)

    def declare(self, arguments=None):
        return self.channel().call(self.declaration(arguments))

    def outcome(self, *methods, prefetch=1, **handshake):
        """Calls `methods` on a new connection. Returns the name of the last reply, or the close code."""
        channel = self.channel(prefetch, **handshake)
        try:
            return [channel.call(method) for method in methods][-1].NAME
        except Closed as closed:
            return "channel" if closed.channel else "connection", closed.code
        finally:
            channel.connection.disconnect()

    def publish(self, numbers, properties_of=lambda number: {}, size=0):
        """Publishes the numbers in one write, and waits for their confirms."""
        channel = self.channel()
        channel.call(spec.Confirm.Select())
        channel.connection.write(b"".join(
            channel.publish_frames(self.name, (b"%d" % n).ljust(size), encoded=properties(**properties_of(n)))
            for n in numbers))
        assert not channel.await_confirms(range(1, len(numbers) + 1))
        channel.connection.close()

    def reader(self, arguments, prefetch=1000, **fields):
        channel = self.channel(prefetch)
        channel.consume(self.name, arguments=arguments, **fields)
        return channel

    def deliveries(self, channel):
        time.sleep(QUIET_SECONDS)
        return pending(channel, self.name)

    def read(self, arguments):
        return numbers_of(self.deliveries(self.reader(arguments)))


def numbers_of(messages):
    return [int(message.body) for message in messages]


def declares(stream):
    for fields in {"durable": False}, {"exclusive": True}, {"auto_delete": True}, {"queue": ""}:
        yield f"declare with {fields}", stream.outcome(stream.declaration(**fields))
    values = {
        "x-max-age": ["1Y", "2M", "7D", "1h", "5m", "30s", 5, "5", "5d", "0s", "-1s", ""],
        "x-max-length-bytes": [1000, -1], "x-stream-max-segment-size-bytes": [3_000_000_000, 3_000_000_001],
        "x-stream-filter-size-bytes": [15, 16, 255, 256], "x-initial-cluster-size": [1],
        "x-queue-leader-locator": ["balanced"], "x-message-ttl": [1], "x-max-length": [1], "x-expires": [60_000],
        "x-max-priority": [1], "x-dead-letter-exchange": ["x"], "x-overflow": ["drop-head"],
        "x-single-active-consumer": [True], "x-delivery-limit": [1], "x-unknown": [1]}
    for name in values:
        for value in values[name]:
            declaration = stream.declaration({name: value}, queue=f"{name}.{value!r}")
            yield f"declare with {name}={value!r}", stream.outcome(declaration)
    stream.declare({"x-max-age": "1D"})
    for arguments in {"x-max-age": "1D"}, {"x-max-age": "2D"}, {}, {"x-max-age": "1D", "x-queue-type": "classic"}:
        yield f"redeclare with {arguments}", stream.outcome(stream.declaration(arguments))
    classic = spec.Queue.Declare(queue="classic", durable=True)
    yield "offset in a queue", stream.outcome(classic, spec.Basic.Consume(queue="classic", arguments={OFFSET: "first"}))
    yield "age limit of a queue", stream.outcome(spec.Queue.Declare(queue="aged", durable=True,
                                                                    arguments={"x-max-age": "1h"}))


def refusals(stream):
    stream.declare()
    consume = lambda **fields: spec.Basic.Consume(queue=stream.name, **fields)  # noqa: E731
    shared_limit = spec.Basic.Qos(0, 5, True)
    yield "no prefetch limit", stream.outcome(consume(), prefetch=0)
    yield "global prefetch limit", stream.outcome(shared_limit, consume(), prefetch=0)
    yield "both prefetch limits", stream.outcome(shared_limit, consume())
    yield "consumer priority", stream.outcome(consume(arguments={"x-priority": 1}))
    yield "two exclusive consumers", stream.outcome(consume(exclusive=True), consume(exclusive=True))
    yield "no-ack consumer", stream.outcome(consume(no_ack=True))
    yield "get", stream.outcome(spec.Basic.Get(queue=stream.name))
    yield "purge", stream.outcome(spec.Queue.Purge(queue=stream.name))
    for start in "3", "bogus", True:
        yield f"start at {start!r}", stream.outcome(consume(arguments={OFFSET: start}))


def starts(stream):
    stream.declare()
    for number in range(5):
        stream.publish([number])
    second = int(time.time()) + 1
    eventually(lambda: time.time() >= second + 0.1)
    for number in range(5, 8):
        stream.publish([number])
    positions = {str(start): {OFFSET: start} for start in ("first", "last", "next", 0, 3, -5, 9, 1000, "1h")} | {
        "the default": {}, "a time": {OFFSET: datetime.fromtimestamp(second, timezone.utc)},
        "a future time": {OFFSET: datetime(2100, 1, 1)}}
    readers = {label: stream.reader(arguments) for label, arguments in positions.items()}
    time.sleep(QUIET_SECONDS)
    for number in range(8, 11):
        stream.publish([number])
    for label, channel in readers.items():
        yield f"read from {label}", [(one.properties.headers[OFFSET], one.body) for one in stream.deliveries(channel)]
    stream.publish(range(11, 100))
    yield "last of a batch", stream.read({OFFSET: "last"})


def settlements(stream):
    stream.declare()
    stream.publish(range(10))
    channel = stream.reader({OFFSET: "first"}, prefetch=1, consumer_tag="me")
    for method in spec.Basic.Ack(1), spec.Basic.Nack(2), spec.Basic.Reject(3), spec.Basic.Reject(4, False), None:
        yield f"before {method}", [(one.body, one.method.redelivered) for one in stream.deliveries(channel)]
        channel.send(method) if method else channel.close()
    yield "the same tag again", stream.deliveries(stream.reader({}, consumer_tag="me"))
    yield "kept after settling", stream.read({OFFSET: "first"})


def contents(stream):
    stream.declare()
    channel = stream.channel()
    channel.call(spec.Queue.Bind(queue=stream.name, exchange="amq.topic", routing_key="a.*"))
    channel.call(spec.Confirm.Select())
    headers = {OFFSET: "mine", "text": "a", "number": 1, "x-list": [1], "list": [1], "table": {"a": 1}}
    encoded = properties(content_type="a/b", content_encoding="c", delivery_mode=2, priority=3, correlation_id="d",
                         reply_to="e", expiration="1", message_id="f", timestamp=7, type="g", user_id="guest",
                         app_id="h", headers=headers)
    for key in "b.a", "a.b":
        channel.publish(key, b"body", "amq.topic", encoded)
    yield "nacks", channel.await_confirms([1, 2])
    time.sleep(QUIET_SECONDS)
    [message] = stream.deliveries(stream.reader({OFFSET: "first"}))
    values = vars(message.properties)
    yield "route and body", (message.method.exchange, message.method.routing_key, message.body)
    yield "nested headers", {name: values["headers"].pop(name, None) for name in ("list", "table")}
    yield "properties", values


def size_limit(stream):
    stream.declare({"x-max-length-bytes": 10_000, "x-stream-max-segment-size-bytes": 8000})
    for number in range(40):
        stream.publish([number], size=1000)
    time.sleep(QUIET_SECONDS)
    messages = stream.deliveries(stream.reader({OFFSET: 1}))
    kept, offsets = numbers_of(messages), [one.properties.headers[OFFSET] for one in messages]
    yield "only the newest are kept", 20 < kept[0] and kept == list(range(kept[0], 40))
    yield "offsets rise", all(one < other for one, other in itertools.pairwise(offsets))
    yield "oldest within the size limit", kept[0]


def age_limit(stream):
    stream.declare({"x-max-age": "1s"})
    stream.publish([0])
    time.sleep(1.5)
    yield "kept past the age limit", stream.read({OFFSET: "first"})


def filters(stream):
    def properties_of(number):
        return {"headers": {"x-stream-filter-value": "-abc"[number % 4]}} if number % 4 else {}

    stream.declare()
    for number in range(8):
        stream.publish([number], properties_of)
    for value, unfiltered in itertools.product(["b", ["c", "a"], "none"], [False, True]):
        arguments = {OFFSET: "first", "x-stream-filter": value, "x-stream-match-unfiltered": unfiltered}
        yield f"read with {arguments}", stream.read(arguments)
    stream.publish(range(8, 400), properties_of)
    received = stream.read({OFFSET: "first", "x-stream-filter": "a"})
    yield "matches in a batch", [number for number in received if number % 4 == 1]
    yield "others in a matching batch", sum(number % 4 != 1 for number in received)


def deletion(stream):
    stream.declare()
    stream.publish(range(3))
    reader, channel = stream.reader({}, consumer_tag="me"), stream.channel()
    eventually(lambda: channel.ready(stream.name) == 3)
    yield "consumer count", stream.declare().consumer_count
    deleted = channel.call(spec.Queue.Delete(queue=stream.name, if_unused=True))
    yield "deleted messages", deleted.message_count
    yield "cancellation", vars(reader.receive())
    yield "declare after the delete", stream.outcome(stream.declaration(passive=True))


SCENARIOS = [declares, refusals, starts, settlements, contents, size_limit, age_limit, filters, deletion]


def observe(address):
    """Runs all scenarios on one broker, and returns the results by label."""
    return {label: result for scenario in SCENARIOS for label, result in scenario(Stream(address, scenario.__name__))}
