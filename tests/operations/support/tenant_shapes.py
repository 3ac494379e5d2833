"""Loads whose requests are each cheap enough, but add up. The generated tenant would rarely meet them by chance.

Each shape is a generator function of a Cluster in which the tenant "eve" exists. It prepares, yields, and then runs its
load until the broker has done the work.
"""

import contextlib
import socket

from pika import spec

import amqp10_client
import mqtt_client
import stomp_client
from amqp_client import Connection, method_frame, properties
from mqtt_client import V5, Will, connect_packet, publish_packet, subscribe_packet

# Each of these nearly fills a frame. STOMP omits the headers that are booleans.
FLAGS = {f"{number:x}": True for number in range(15_000)}
TEXTS = {f"{number:x}": "" for number in range(12_000)}


def amqp_channel(cluster):
    channel = Connection(cluster.address(listener="amqp"), login=("eve", "eve"), vhost="eve").channel()
    channel.call(spec.Confirm.Select())
    return channel


def device(cluster, client_id=None, **arguments):
    return mqtt_client.Client(cluster.address(listener="mqtt"), client_id, user="eve:eve", password="eve", **arguments)


def publish_headers(channel, headers, count, key, exchange=""):
    # The headers differ, so that no conversion can be reused.
    encoded = properties(headers=headers | {"number": "NNNN"})
    channel.connection.write(b"".join(channel.publish_frames(key, b"x", exchange, encoded.replace(b"NNNN", b"%04d" % n))
                                      for n in range(count)))
    assert not channel.await_confirms(range(1, count + 1))


def read_bytes(connection, count):
    while count > 0:
        data = connection.recv(1 << 20)
        assert data
        count -= len(data)


def retained_scans(cluster):
    """Each filter has a wildcard at the level with the most values, so no topic can be skipped."""
    with device(cluster) as loader:
        for first in range(0, 20_000, 500):
            loader.send(b"".join(publish_packet(V5, f"fleet/{number}/state", b"on", retain=True)
                                 for number in range(first, first + 500)))
            loader.ping()
        assert loader.publish("fleet/z/command", b"x", qos=1, retain=True).reason < 0x80
    devices = [device(cluster) for _ in range(600)]
    for one in devices:
        one.subscribe("+/+/command", retain_handling=2)
    yield
    for one in devices:
        one.send(subscribe_packet(V5, 1, [("+/+/command", 0)]))
    for one in devices:
        assert one.message().topic == "fleet/z/command"


def resumed_subscriptions(cluster):
    names = [f"home{number}" for number in range(10)]
    for name in names:
        with device(cluster, name, session_expiry=3600) as client:
            for first in range(0, 5000, 1000):
                assert not any(client.subscribe(*(f"{name}/{number}" for number in range(first, first + 1000))))
    yield
    for clean_start in (False, True):
        clients = [device(cluster, connect=False) for _ in names]
        for client, name in zip(clients, names):
            client.send(connect_packet(V5, name, clean_start, user="eve:eve", password="eve", session_expiry=3600))
        for client in clients:
            assert client.receive().session_present != clean_start
            client.disconnect()


def converted_deliveries(cluster):
    """Consumers of each protocol read messages with many headers from the start of a stream."""
    count, channel = 16, amqp_channel(cluster)
    channel.declare("s", arguments={"x-queue-type": "stream"})
    publish_headers(channel, TEXTS, count, "s")
    readers = [(stomp_client.Client(cluster.address(listener="stomp"), host="eve", login="eve", passcode="eve"),
                amqp10_client.Connection(cluster.address(listener="amqp"), login=("eve", "eve"), vhost="eve").session(),
                amqp_channel(cluster)) for _ in range(9)]
    yield
    sockets, offset = [], amqp10_client.Symbol("rabbitmq:stream-offset-spec")
    for stomp, amqp10, amqp in readers:
        stomp.send("SUBSCRIBE", id="s", destination="/amq/queue/s", ack="client", prefetch_count=count,
                   x_stream_offset="first")
        amqp.call(spec.Basic.Qos(prefetch_count=count))
        amqp.send(spec.Basic.Consume(queue="s", arguments={"x-stream-offset": "first"}))
        amqp10.receiver("/queues/s", count, {offset: amqp10_client.Described(offset, "first")})
        sockets += [stomp.socket, amqp10.connection.socket, amqp.connection.socket]
    for connection in sockets:
        # Each header takes at least four bytes in every protocol.
        read_bytes(connection, (count - 1) * len(TEXTS) * 4)


def refused_logins(cluster):
    """Peers without a valid login send first packets that would be expensive to convert."""
    will = Will("t", user_properties=[(f"{number * 7919 % 65536:x}", "") for number in range(7000)])
    start_ok = spec.Connection.StartOk({f"{number:x}": True for number in range(1000)}, "NONE", "")
    requests = [(cluster.address(listener="mqtt"), connect_packet(V5, "c", user=":x", password="x", will=will)),
                (cluster.address(listener="amqp"), b"AMQP\0\0\x09\x01" + method_frame(0, start_ok))]
    yield
    for address, data in requests * 3:
        host, port = address.split(":")
        with contextlib.ExitStack() as stack:
            peers = [stack.enter_context(socket.create_connection((host, int(port)))) for _ in range(100)]
            for peer in peers:
                with contextlib.suppress(ConnectionError):
                    peer.sendall(data)
            for peer in peers:
                with contextlib.suppress(ConnectionError):
                    peer.recv(1)


def fanned_out_headers(cluster, key_source):
    channel = amqp_channel(cluster)
    channel.call(spec.Exchange.Declare(exchange="all", type="fanout"))
    for number in range(100):
        arguments = {"x-fair": True, "x-max-length": 0, "x-key-source": key_source.format(number)}
        channel.declare(f"fair{number}", arguments=arguments)
        channel.call(spec.Queue.Bind(queue=f"fair{number}", exchange="all"))
    yield
    publish_headers(channel, FLAGS, 40, "key", "all")


SHAPES = {function.__name__: function for function in (
    retained_scans, resumed_subscriptions, converted_deliveries, refused_logins)} | {
    "header_keys": lambda cluster: fanned_out_headers(cluster, "header:{:x}"),
    "routing_keys": lambda cluster: fanned_out_headers(cluster, "routing-key")}
