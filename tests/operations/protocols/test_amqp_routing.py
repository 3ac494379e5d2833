"""Routing with several keys, delays behind other exchanges, and topologies that are expensive to route through."""

import struct
from pathlib import Path

import pytest
from pika import spec

from amqp_client import properties
from cluster import eventually
from queue_helpers import status

HOUR_MS = 3_600_000


def exchange(channel, name, kind, **arguments):
    named = {key.replace("_", "-"): value for key, value in arguments.items()}
    channel.call(spec.Exchange.Declare(exchange=name, type=kind, arguments=named))


def delayed_count(cluster):
    return status(cluster, "q")["messages_delayed"]


def bind(channel, source, queue, key="", **arguments):
    channel.declare(queue)
    channel.call(spec.Queue.Bind(queue=queue, exchange=source, routing_key=key, arguments=arguments))


def publish(channel, source, key="", **headers):
    """Publishes one message on a channel of its own, and waits for the confirm."""
    publisher = channel.connection.channel()
    publisher.call(spec.Confirm.Select())
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    publisher.publish(key, b"x", exchange=source, encoded=properties(headers=named))
    assert not publisher.await_confirms([1])


def peak_mib(cluster, name):
    status = Path(f"/proc/{cluster.processes[name].pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) // 1024


def test_every_exchange_sees_all_keys_of_a_message(channel):
    exchange(channel, "first", "direct", alternate_exchange="amq.fanout")
    channel.call(spec.Exchange.Bind(destination="amq.direct", source="first", routing_key="one"))
    bind(channel, "amq.direct", "q", "two")
    bind(channel, "amq.fanout", "unrouted")
    publish(channel, "first", "one", CC=["two"], BCC=["unbound"])
    assert (channel.ready("q"), channel.ready("unrouted")) == (1, 0)


def test_a_hash_exchange_takes_any_weight_and_hashes_only_the_first_key(channel):
    exchange(channel, "hash", "x-consistent-hash")
    for queue in "ab":
        bind(channel, "hash", queue, "5000")
    publish(channel, "hash", "key", CC=[str(number) for number in range(50)])
    assert channel.ready("a") + channel.ready("b") == 1


def test_a_byte_array_matches_an_equal_string(channel):
    bind(channel, "amq.headers", "q", kind="order")
    publish(channel, "amq.headers", kind=b"order")
    assert channel.ready("q") == 1


def test_only_the_queues_behind_a_delayed_exchange_wait(channel):
    exchange(channel, "front", "direct", alternate_exchange="later")
    exchange(channel, "later", "x-delayed-message", x_delayed_type="fanout")
    channel.call(spec.Exchange.Bind(destination="later", source="front", routing_key="k"))
    # With this many queues, some of each kind share a shard.
    now, later = [f"now{number}" for number in range(12)], [f"later{number}" for number in range(12)]
    for queue in now:
        bind(channel, "front", queue, "k")
    for queue in [*later, now[0]]:
        bind(channel, "later", queue)
    publish(channel, "front", "k", x_delay=HOUR_MS)
    publish(channel, "front", "unbound", x_delay=HOUR_MS)
    assert [channel.ready(queue) for queue in now + later] == [1] * 12 + [0] * 12
    publish(channel, "front", "k", x_delay=50)
    eventually(lambda: [channel.ready(queue) for queue in now + later] == [3] + [2] * 11 + [1] * 12)


@pytest.mark.parametrize("is_dead_letter", [False, True])
def test_a_queue_on_a_direct_and_a_delayed_path_gets_both_copies(cluster, channel, is_dead_letter):
    for name in "front", "shared":
        exchange(channel, name, "fanout")
    exchange(channel, "later", "x-delayed-message", x_delayed_type="fanout")
    for source, destination in ("front", "shared"), ("front", "later"), ("later", "shared"):
        channel.call(spec.Exchange.Bind(destination=destination, source=source))
    bind(channel, "shared", "q")
    channel.declare("dies", arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "front"})
    route = ("", "dies") if is_dead_letter else ("front", "")
    for headers in [{}] + [{"x_delay": HOUR_MS}] * 3:
        publish(channel, *route, **headers)
    eventually(lambda: (channel.ready("q"), delayed_count(cluster)) == (4, 3))


def test_a_delay_may_have_any_numeric_type(cluster, channel):
    exchange(channel, "later", "x-delayed-message", x_delayed_type="fanout")
    bind(channel, "later", "q")
    channel.call(spec.Confirm.Select())
    values = [b"f" + struct.pack(">f", HOUR_MS), b"d" + struct.pack(">d", HOUR_MS + 0.5),
              b"D" + struct.pack(">BI", 1, 10 * HOUR_MS), b"i" + struct.pack(">I", HOUR_MS),
              b"d" + struct.pack(">d", float("inf")), b"d" + struct.pack(">d", float("nan"))]
    for value in values:
        table = b"\x07x-delay" + value
        channel.publish("", exchange="later", encoded=struct.pack(">HI", 0x2000, len(table)) + table)
    assert not channel.await_confirms(range(1, len(values) + 1))
    assert (channel.ready("q"), delayed_count(cluster)) == (1, 5)


def test_hash_weights_do_not_fill_the_memory_of_routers_or_nodes(cluster, channel):
    exchange(channel, "hash", "x-consistent-hash")
    channel.declare("dies", arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "hash"})
    before = {name: peak_mib(cluster, name) for name in cluster.processes}
    for number in range(500):
        channel.call(spec.Queue.Bind(queue="q", exchange="hash", routing_key="1000", arguments={"n": number}))
    publish(channel, "hash")
    publish(channel, "", "dies")
    eventually(lambda: channel.ready("q") == 2)
    assert all(peak_mib(cluster, name) - mib < 50 for name, mib in before.items())


def expensive_keys(channel, count):
    """Makes amq.topic expensive, and returns keys that it routes to the queue "q"."""
    for number in range(60):
        channel.call(spec.Queue.Bind(queue="q", exchange="amq.topic", routing_key=f"#.{number}" + ".*.#" * 60))
    prefix = ".".join(map(str, range(60)))
    return [f"{prefix}.k{number}".ljust(255, ".") for number in range(count)]


def test_an_expensive_publish_is_confirmed_beside_other_traffic(channel, connect):
    keys = expensive_keys(channel, 64)
    other = connect().channel()
    channel.call(spec.Confirm.Select())
    channel.publish(keys[0], exchange="amq.topic", encoded=properties(headers={"CC": keys}))
    channel.send(spec.Queue.Unbind(queue="q", exchange="amq.topic", routing_key="unbound"))
    publish(other, "", "q")
    assert {type(channel.receive()) for _ in range(2)} == {spec.Basic.Ack, spec.Queue.UnbindOk}
    assert channel.ready("q") == 2


def test_expensive_dead_letters_arrive_in_order(channel):
    keys = expensive_keys(channel, 100)
    channel.declare("dies", arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic"})
    channel.call(spec.Queue.Bind(queue="dies", exchange="amq.fanout"))
    channel.connection.write(b"".join(channel.publish_frames(key, exchange="amq.fanout") for key in keys))
    eventually(lambda: channel.ready("q") == len(keys))
    assert [channel.get("q").method.routing_key for _ in keys] == keys


def test_a_modulus_hash_exchange_sends_each_key_to_one_queue(channel):
    channel.call(spec.Exchange.Declare(exchange="x", type="x-modulus-hash"))
    channel.declare("other")
    for queue in "q", "other":
        channel.call(spec.Queue.Bind(queue=queue, exchange="x", routing_key="not a weight"))
    channel.call(spec.Confirm.Select())
    for number in range(200):
        channel.publish(f"key{number % 100}", exchange="x")
    assert not channel.await_confirms(range(1, 201))
    keys = [[message.method.routing_key for message in iter(lambda: channel.get(queue), None)] for queue in ("q", "other")]
    assert len(keys[0]) + len(keys[1]) == 200 and all(keys) and set(keys[0]).isdisjoint(keys[1])
