"""An AMQP client that sends exactly the frames that a test asks for. It uses pika's codec."""

import socket
import struct
from collections import defaultdict, deque
from typing import NamedTuple

from pika import spec

TIMEOUT = 60
METHOD, HEADER, BODY, HEARTBEAT = 1, 2, 3, 8
CAPABILITIES = {"consumer_cancel_notify": True, "connection.blocked": True, "authentication_failure_close": True}
NO_PROPERTIES = b"\0\0"


def frame(kind, channel, payload):
    return struct.pack(">BHI", kind, channel, len(payload)) + payload + b"\xce"


def method_frame(channel, method):
    return frame(METHOD, channel, struct.pack(">I", method.INDEX) + b"".join(method.encode()))


def properties(**values):
    return b"".join(spec.BasicProperties(**values).encode())


class Message(NamedTuple):
    """A basic.deliver, basic.get-ok or basic.return, with its content."""

    method: object
    encoded_properties: bytes
    body: bytes

    @property
    def properties(self):
        return spec.BasicProperties().decode(self.encoded_properties)


class Closed(Exception):
    """The broker has closed a channel, or with channel 0 the connection."""

    def __init__(self, channel, method):
        super().__init__(f"channel {channel}: {method.reply_code} {method.reply_text}")
        self.channel, self.code, self.text = channel, method.reply_code, method.reply_text


class Connection:
    """With `open_now`, logs in and opens the virtual host. `tls` is an SSLContext, and `preamble` precedes it."""

    def __init__(self, address, open_now=True, tls=None, preamble=b"", **handshake):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(preamble)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.input = self.socket.makefile("rb")
        self.received = defaultdict(deque)  # by channel
        self.heartbeats = 0
        self.frame_max = 131072
        self.last_channel = 0
        if open_now:
            self.open(**handshake)

    def open(self, login=("guest", "guest"), vhost="/", product="test", mechanism="PLAIN", response=None, **tuning):
        self.write(b"AMQP\0\0\x09\x01")
        self.start = self.receive(0)
        client = {"product": product, "capabilities": CAPABILITIES}
        response = "\0{}\0{}".format(*login) if response is None else response
        self.offer = self.call(0, spec.Connection.StartOk(client, mechanism, response))
        tuning = {"channel_max": 2047, "frame_max": 131072, "heartbeat": 0} | tuning
        self.frame_max = tuning["frame_max"] or self.offer.frame_max
        self.send(0, spec.Connection.TuneOk(**tuning))
        self.call(0, spec.Connection.Open(vhost))

    def channel(self):
        self.last_channel += 1
        self.call(self.last_channel, spec.Channel.Open())
        return Channel(self, self.last_channel)

    def close(self):
        self.call(0, spec.Connection.Close(200, "", 0, 0))
        self.disconnect()

    def disconnect(self):
        self.input.close()
        self.socket.close()

    def write(self, data):
        self.socket.sendall(data)

    def send(self, channel, method):
        self.write(method_frame(channel, method))

    def call(self, channel, method):
        self.send(channel, method)
        return self.receive(channel)

    def read_frame(self):
        head = self.input.read(7)
        if len(head) < 7:
            raise EOFError("the broker has closed the socket")
        kind, channel, size = struct.unpack(">BHI", head)
        rest = self.input.read(size + 1)
        assert rest[size:] == b"\xce"
        assert size + 8 <= self.frame_max
        return kind, channel, rest[:size]

    def read_command(self):
        """Reads a heartbeat, or a method and its content."""
        kind, channel, payload = self.read_frame()
        if kind == HEARTBEAT:
            self.heartbeats += 1
            return
        assert kind == METHOD
        method = spec.methods[struct.unpack_from(">I", payload)[0]]().decode(payload, 4)
        if spec.has_content(method.INDEX):
            header, body = self.read_frame()[2], b""
            while len(body) < struct.unpack_from(">Q", header, 4)[0]:
                body += self.read_frame()[2]
            method = Message(method, header[12:], body)
        self.received[channel].append(method)

    def receive(self, channel):
        """Returns the channel's next method or Message. Raises Closed if the broker closes instead."""
        while not self.received[channel]:
            if self.received[0] and isinstance(self.received[0][-1], spec.Connection.Close):
                raise Closed(0, self.received[0].pop())
            self.read_command()
        method = self.received[channel].popleft()
        if isinstance(method, (spec.Channel.Close, spec.Connection.Close)):
            self.send(channel, spec.Channel.CloseOk() if channel else spec.Connection.CloseOk())
            raise Closed(channel, method)
        return method


class Channel:
    def __init__(self, connection, number):
        self.connection, self.number = connection, number

    def send(self, method):
        self.connection.send(self.number, method)

    def call(self, method):
        return self.connection.call(self.number, method)

    def receive(self):
        return self.connection.receive(self.number)

    def publish_frames(self, key, body=b"", exchange="", encoded=NO_PROPERTIES, **flags):
        step = self.connection.frame_max - 8
        return b"".join([method_frame(self.number, spec.Basic.Publish(exchange=exchange, routing_key=key, **flags)),
                         frame(HEADER, self.number, struct.pack(">HHQ", 60, 0, len(body)) + encoded),
                         *(frame(BODY, self.number, body[at:at + step]) for at in range(0, len(body), step))])

    def publish(self, *arguments, **options):
        self.connection.write(self.publish_frames(*arguments, **options))

    def declare(self, queue, **options):
        return self.call(spec.Queue.Declare(queue=queue, **{"durable": True} | options))

    def ready(self, queue):
        return self.declare(queue, passive=True).message_count

    def get(self, queue, no_ack=True):
        """Returns a Message, or None if the queue is empty."""
        answer = self.call(spec.Basic.Get(queue=queue, no_ack=no_ack))
        return answer if isinstance(answer, Message) else None

    def consume(self, queue, **options):
        return self.call(spec.Basic.Consume(queue=queue, **options)).consumer_tag

    def ack(self, tag, multiple=False):
        self.send(spec.Basic.Ack(tag, multiple))

    def close(self):
        assert isinstance(self.call(spec.Channel.Close(200, "", 0, 0)), spec.Channel.CloseOk)

    def await_confirms(self, numbers):
        """Waits until each of `numbers` is answered exactly once. Returns those that were nacked."""
        outstanding, nacked = set(numbers), set()
        while outstanding:
            answer = self.receive()
            outstanding.remove(answer.delivery_tag)
            covered = {number for number in outstanding if answer.multiple and number < answer.delivery_tag}
            outstanding -= covered
            if isinstance(answer, spec.Basic.Nack):
                nacked |= covered | {answer.delivery_tag}
        return nacked
