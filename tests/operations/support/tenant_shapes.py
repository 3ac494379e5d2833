"""Loads whose requests are each cheap enough, but add up. The generated tenant would rarely meet them by chance.

Each shape is a generator function of a Cluster in which the tenant "eve" exists. It prepares, yields, and then runs its
load until the broker has done the work.
"""

import contextlib
import socket

from pika import spec

import amqp10_client
import stomp_client
from amqp_client import Connection, method_frame, properties
from mqtt_client import V5, Will, connect_packet

# Each of these nearly fills a frame. STOMP omits the headers that are booleans.
FLAGS = {f"{number:x}": True for number in range(15_000)}
TEXTS = {f"{number:x}": "" for number in range(12_000)}


def amqp_channel(cluster):
    channel = Connection(cluster.address(listener="amqp"), login=("eve", "eve"), vhost="eve").channel()
    channel.call(spec.Confirm.Select())
    return channel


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


SHAPES = {
    "converted_deliveries": converted_deliveries,
    "refused_logins": refused_logins,
    "header_keys": lambda cluster: fanned_out_headers(cluster, "header:{:x}"),
    "routing_keys": lambda cluster: fanned_out_headers(cluster, "routing-key"),
}
