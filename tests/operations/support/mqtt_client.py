"""A blocking MQTT 3.1.1 and 5 client that exposes every packet, and can send invalid ones.

    with Client(address, "sensor", session_expiry=60, clean_start=False) as client:
        assert client.subscribe("a/+", qos=1) == [1]
        assert client.publish("a/b", b"hello", qos=1, content_type="text/plain").reason == 0
        assert client.message().payload == b"hello"
        assert client.drain() == []

Properties are keyword arguments with the names in PROPERTIES, and are not sent in MQTT 3.1.1. `user_properties` is
a list of (name, value), and `subscription_ids` a list of numbers. Every wait fails after `timeout` seconds.
"""

import socket
import ssl
import time
import uuid
from dataclasses import dataclass, field
from enum import IntEnum

TIMEOUT = 60
V3, V5 = 4, 5  # the protocol levels of MQTT 3.1.1 and 5
V31, BRIDGE = 3, 0x80  # the level of MQTT 3.1, and the bit that Mosquitto's bridges add to a level

Type = IntEnum("Type", "CONNECT CONNACK PUBLISH PUBACK PUBREC PUBREL PUBCOMP SUBSCRIBE SUBACK UNSUBSCRIBE UNSUBACK "
                       "PINGREQ PINGRESP DISCONNECT AUTH")
(CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK,
 PINGREQ, PINGRESP, DISCONNECT, AUTH) = Type

# Each property's identifier and encoding. A number is the width of an integer in bytes.
PROPERTIES = {
    "payload_format": (0x01, 1), "message_expiry": (0x02, 4), "content_type": (0x03, "text"),
    "response_topic": (0x08, "text"), "correlation_data": (0x09, "binary"), "subscription_ids": (0x0B, "varint"),
    "session_expiry": (0x11, 4), "assigned_client_id": (0x12, "text"), "server_keep_alive": (0x13, 2),
    "authentication_method": (0x15, "text"), "authentication_data": (0x16, "binary"),
    "request_problem_information": (0x17, 1), "will_delay": (0x18, 4), "request_response_information": (0x19, 1),
    "response_information": (0x1A, "text"), "server_reference": (0x1C, "text"), "reason_string": (0x1F, "text"),
    "receive_maximum": (0x21, 2), "topic_alias_maximum": (0x22, 2), "topic_alias": (0x23, 2),
    "maximum_qos": (0x24, 1), "retain_available": (0x25, 1), "user_properties": (0x26, "pair"),
    "maximum_packet_size": (0x27, 4), "wildcards_available": (0x28, 1), "subscription_ids_available": (0x29, 1),
    "shared_available": (0x2A, 1),
}
REPEATED = ("user_properties", "subscription_ids")
PROPERTY_NAMES = {identifier: name for name, (identifier, _) in PROPERTIES.items()}

# The reason codes that a server of MQTT 5 may send in each packet.
REASONS = {kind: set(bytes.fromhex(codes)) for kind, codes in {
    CONNACK: "00 80 81 82 83 84 85 86 87 88 89 8A 8C 90 95 97 99 9A 9B 9C 9D 9F",
    PUBACK: "00 10 80 83 87 90 91 97 99", PUBREC: "00 10 80 83 87 90 91 97 99", PUBREL: "00 92", PUBCOMP: "00 92",
    SUBACK: "00 01 02 80 83 87 8F 91 97 9E A1 A2", UNSUBACK: "00 11 80 83 87 8F 91",
    DISCONNECT: "00 80 81 82 83 87 89 8B 8D 8E 8F 90 93 94 95 96 97 98 99 9A 9B 9C 9D 9E 9F A0 A1 A2"}.items()}


# Encoding. Nothing is validated, and bytes are accepted in place of text.

def to_bytes(value):
    return value.encode() if isinstance(value, str) else bytes(value)


def u16(number):
    return number.to_bytes(2, "big")


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def string(value):
    return u16(len(to_bytes(value))) + to_bytes(value)


def encode_property(name, value):
    identifier, kind = PROPERTIES[name]
    encode = {"text": string, "binary": string, "varint": varint, "pair": lambda pair: b"".join(map(string, pair))}
    return bytes([identifier]) + (encode[kind](value) if kind in encode else int(value).to_bytes(kind, "big"))


def encode_properties(version, properties):
    """Omits values that are None. The bytes under the key `raw_properties` are added as they are."""
    if version != V5:
        return b""
    data = b""
    for name, value in properties.items():
        if name == "raw_properties":
            data += value
        elif value is not None:
            data += b"".join(encode_property(name, one) for one in (value if name in REPEATED else [value]))
    return varint(len(data)) + data


def frame(kind, body=b"", flags=None):
    """Adds the fixed header. `flags` defaults to the value that the packet type requires."""
    if flags is None:
        flags = 2 if kind in (PUBREL, SUBSCRIBE, UNSUBSCRIBE) else 0
    return bytes([kind << 4 | flags]) + varint(len(body)) + body


class Will:
    def __init__(self, topic, payload=b"", qos=0, retain=False, **properties):
        self.topic, self.payload, self.qos, self.retain, self.properties = topic, payload, qos, retain, properties

    def __repr__(self):
        return f"Will({vars(self)})"


def connect_packet(version, client_id, clean_start=True, keep_alive=0, user=None, password=None, will=None,
                   extra_flags=0, **properties):
    flags = extra_flags | clean_start << 1 | (user is not None) << 7 | (password is not None) << 6
    payload = string(client_id)
    if will:
        flags |= 4 | will.qos << 3 | will.retain << 5
        payload += encode_properties(version, will.properties) + string(will.topic) + string(will.payload)
    payload += b"".join(string(value) for value in (user, password) if value is not None)
    name = "MQIsdp" if version & ~BRIDGE == V31 else "MQTT"
    return frame(CONNECT, string(name) + bytes([version, flags]) + u16(keep_alive)
                 + encode_properties(version, properties) + payload)


def publish_packet(version, topic, payload=b"", qos=0, retain=False, packet_id=1, dup=False, **properties):
    body = string(topic) + (u16(packet_id) if qos else b"") + encode_properties(version, properties)
    return frame(PUBLISH, body + to_bytes(payload), dup << 3 | qos << 1 | retain)


def _reason_and_properties(version, reason, properties):
    if version != V5 or not (reason or properties):
        return b""
    return bytes([reason]) + (encode_properties(version, properties) if properties else b"")


def ack_packet(version, kind, packet_id, reason=0, **properties):
    """Returns a PUBACK, PUBREC, PUBREL or PUBCOMP."""
    return frame(kind, u16(packet_id) + _reason_and_properties(version, reason, properties))


def options(qos=0, no_local=False, retain_as_published=False, retain_handling=0):
    """Returns the byte of a subscription's options."""
    return qos | no_local << 2 | retain_as_published << 3 | retain_handling << 4


def subscribe_packet(version, packet_id, subscriptions, **properties):
    """`subscriptions` is a list of (filter, options byte)."""
    payload = b"".join(string(topic_filter) + bytes([byte]) for topic_filter, byte in subscriptions)
    return frame(SUBSCRIBE, u16(packet_id) + encode_properties(version, properties) + payload)


def unsubscribe_packet(version, packet_id, filters, **properties):
    return frame(UNSUBSCRIBE, u16(packet_id) + encode_properties(version, properties) + b"".join(map(string, filters)))


def disconnect_packet(version, reason=0, **properties):
    return frame(DISCONNECT, _reason_and_properties(version, reason, properties))


# Decoding. A server's packet that breaks the format fails an assertion.

@dataclass
class Packet:
    """A packet from the server. Fields that its type lacks keep their defaults."""

    type: Type
    packet_id: int = 0
    reason: int = 0
    reasons: list = field(default_factory=list)  # of SUBACK and UNSUBACK
    session_present: bool = False
    topic: str = ""  # also if the packet has only a topic alias
    aliased: bool = False  # the packet had an empty topic
    payload: bytes = b""
    qos: int = 0
    retain: bool = False
    dup: bool = False
    properties: dict = field(default_factory=dict)
    size: int = 0  # including the fixed header

    def __repr__(self):
        fields = (f"{name}={value!r:.200}" for name, value in vars(self).items() if value and name != "type")
        return f"{self.type.name}({', '.join(fields)})"


class Reader:
    """Raises EOFError if the data ends within a field."""

    def __init__(self, data):
        self.data, self.offset = data, 0

    def left(self):
        return len(self.data) - self.offset

    def take(self, count):
        if count > self.left():
            raise EOFError
        self.offset += count
        return bytes(self.data[self.offset - count:self.offset])

    def number(self, width):
        return int.from_bytes(self.take(width), "big")

    def varint(self):
        byte = self.number(1)
        return byte if byte < 128 else byte & 127 | self.varint() << 7

    def binary(self):
        return self.take(self.number(2))

    def text(self):
        text = self.binary().decode()
        assert "\0" not in text, text
        return text

    def pair(self):
        return self.text(), self.text()

    def properties(self):
        reader, properties = Reader(self.take(self.varint())), {}
        while reader.left():
            name = PROPERTY_NAMES[reader.varint()]
            kind = PROPERTIES[name][1]
            value = reader.number(kind) if isinstance(kind, int) else getattr(reader, kind)()
            if name in REPEATED:
                properties.setdefault(name, []).append(value)
            else:
                assert name not in properties, f"{name} is repeated"
                properties[name] = value
        return properties


def decode(version, data):
    """Returns the first packet in `data`, or None if it is incomplete."""
    outer = Reader(data)
    try:
        kind, flags = divmod(outer.number(1), 16)
        reader = Reader(outer.take(outer.varint()))
    except EOFError:
        return None
    packet = Packet(Type(kind), size=outer.offset)
    assert kind == PUBLISH or flags == (2 if kind == PUBREL else 0), f"{packet} has the flags {flags}"
    has_properties = version == V5
    if kind == CONNACK:
        packet.session_present, packet.reason = [False, True][reader.number(1)], reader.number(1)
        has_properties &= reader.left() > 0 or packet.reason != 1  # a refused version is answered as in 3.1.1
    elif kind == PUBLISH:
        packet.dup, packet.qos, packet.retain = bool(flags & 8), flags >> 1 & 3, bool(flags & 1)
        packet.topic = reader.text()
        packet.packet_id = reader.number(2) if packet.qos else 0
        assert packet.qos < 3 and (packet.packet_id if packet.qos else not packet.dup), packet
    elif kind in (SUBACK, UNSUBACK):
        packet.packet_id = reader.number(2)
    else:
        if kind in (PUBACK, PUBREC, PUBREL, PUBCOMP):
            packet.packet_id = reader.number(2)
        if version == V5 and kind != PINGRESP and reader.left():
            packet.reason = reader.number(1)
        has_properties &= kind != PINGRESP and reader.left() > 0
    if has_properties:
        packet.properties = reader.properties()
    if kind == PUBLISH:
        packet.payload = reader.take(reader.left())
    elif kind == SUBACK or (kind == UNSUBACK and version == V5):
        packet.reasons = list(reader.take(reader.left()))
    assert not reader.left(), f"{packet} has trailing bytes"
    if version == V5 and kind in REASONS and (kind, packet.reason) != (CONNACK, 1):
        assert {packet.reason, *packet.reasons} <= REASONS[kind], f"{packet} has an invalid reason code"
    return packet


class Closed(Exception):
    """The server has closed the connection. `disconnect` is the DISCONNECT that it sent before, or None."""

    def __init__(self, disconnect=None):
        super().__init__(f"the server closed the connection after {disconnect or 'no DISCONNECT'}")
        self.disconnect = disconnect


class Client:
    """One connection to `address`, which is host:port or a connected object that behaves like a socket.

    Sends CONNECT with the remaining arguments (see connect_packet), and asserts that the CONNACK, which is kept in
    `connack`, has the code `reason`. With `reason=None` any code is accepted, and with `connect=False` nothing is
    sent. Raises Closed if there is no CONNACK. `client_id` defaults to a random one. `tls` is an SSLContext, and
    `preamble` is sent before its handshake.

    Packets that arrive while a method waits for another type remain in `pending`, for later calls.
    """

    def __init__(self, address, client_id=None, version=V5, *, reason=0, connect=True, tls=None, preamble=b"",
                 timeout=TIMEOUT, **arguments):
        self.client_id = uuid.uuid4().hex[:20] if client_id is None else client_id
        self.version, self.timeout = version, timeout
        self.pending, self.connack = [], None
        self._input, self._last_id, self._aliases = bytearray(), 0, {}
        self.socket = address
        if isinstance(address, str):
            host, port = address.rsplit(":", 1)
            self.socket = socket.create_connection((host, int(port)), timeout)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket.sendall(preamble)
            if tls:
                self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        if connect:
            self.send(connect_packet(version, self.client_id, **arguments))
            try:
                self.connack = self.receive()
            except Closed:
                self.abort()
                raise
            assert self.connack.type == CONNACK and reason in (None, self.connack.reason), self.connack

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.abort()

    # Single packets

    def send(self, data):
        self.socket.settimeout(self.timeout)
        self.socket.sendall(data)

    def next_id(self):
        self._last_id = self._last_id % 65535 + 1
        return self._last_id

    def _read(self, deadline):
        """Returns the next packet from the socket, or None at its end."""
        while not (packet := decode(self.version, self._input)):
            self.socket.settimeout(max(deadline - time.monotonic(), 0.001))
            try:
                data = self.socket.recv(1 << 16)
            except TimeoutError:
                raise TimeoutError(f"{self.client_id!r} has only received {self.pending[:20]}") from None
            except (ConnectionError, ssl.SSLError):
                return None
            if not data:
                return None
            self._input += data
        del self._input[:packet.size]
        if packet.type == PUBLISH and (alias := packet.properties.get("topic_alias")):
            packet.aliased = not packet.topic
            packet.topic = self._aliases[alias] = packet.topic or self._aliases[alias]
        return packet

    def receive(self, kind=None, packet_id=None, timeout=None):
        """Returns the oldest packet, or the oldest with a type and packet id. Raises Closed or TimeoutError."""
        deadline, index = time.monotonic() + (self.timeout if timeout is None else timeout), 0
        while True:
            if index == len(self.pending):
                if not (packet := self._read(deadline)):
                    raise Closed(next((packet for packet in self.pending if packet.type == DISCONNECT), None))
                self.pending.append(packet)
            if kind in (None, self.pending[index].type) and packet_id in (None, self.pending[index].packet_id):
                return self.pending.pop(index)
            index += 1

    def send_publish(self, topic, payload=b"", qos=0, retain=False, packet_id=None, **arguments):
        """Sends a PUBLISH without waiting, and returns its packet id."""
        packet_id = self.next_id() if packet_id is None and qos else packet_id
        self.send(publish_packet(self.version, topic, payload, qos, retain, packet_id, **arguments))
        return packet_id

    def send_ack(self, kind, packet_id, reason=0, **properties):
        """Sends a PUBACK, PUBREC, PUBREL or PUBCOMP."""
        self.send(ack_packet(self.version, kind, packet_id, reason, **properties))

    # Whole exchanges

    def publish(self, topic, payload=b"", qos=0, retain=False, **arguments):
        """Publishes a message. Returns its PUBACK or PUBREC, whose reason is not checked, or None for QoS 0."""
        packet_id = self.send_publish(topic, payload, qos, retain, **arguments)
        answer = self.receive(PUBACK if qos == 1 else PUBREC, packet_id) if qos else None
        if qos == 2 and answer.reason < 0x80:
            self.send_ack(PUBREL, packet_id)
            assert self.receive(PUBCOMP, packet_id).reason == 0
        return answer

    def subscribe(self, *filters, qos=0, no_local=False, retain_as_published=False, retain_handling=0,
                  subscription_id=None, **properties):
        """Subscribes to all filters with the same options, and returns the reason codes of the SUBACK."""
        byte, packet_id = options(qos, no_local, retain_as_published, retain_handling), self.next_id()
        if subscription_id is not None:
            properties["subscription_ids"] = [subscription_id]
        self.send(subscribe_packet(self.version, packet_id, [(one, byte) for one in filters], **properties))
        return self.receive(SUBACK, packet_id).reasons

    def unsubscribe(self, *filters, **properties):
        """Returns the reason codes of the UNSUBACK, which has none in MQTT 3.1.1."""
        packet_id = self.next_id()
        self.send(unsubscribe_packet(self.version, packet_id, filters, **properties))
        return self.receive(UNSUBACK, packet_id).reasons

    def ack(self, message):
        """Completes the exchange that a received PUBLISH has started."""
        if message.qos == 1:
            self.send_ack(PUBACK, message.packet_id)
        elif message.qos == 2:
            self.send_ack(PUBREC, message.packet_id)
            self.receive(PUBREL, message.packet_id)
            self.send_ack(PUBCOMP, message.packet_id)

    def message(self, ack=True, timeout=None):
        """Returns the next PUBLISH."""
        message = self.receive(PUBLISH, timeout=timeout)
        if ack:
            self.ack(message)
        return message

    def messages(self, count, ack=True):
        return [self.message(ack) for _ in range(count)]

    def ping(self):
        """Shows that the connection is open, and that the server has read all earlier packets."""
        self.send(frame(PINGREQ))
        self.receive(PINGRESP)

    def drain(self, publisher=None, ack=True, topic=None):
        """Returns all messages that are due, so that `drain() == []` shows without sleeping that none is.

        Subscribes to `topic`, by default a unique one that no wildcard matches, and receives until a marker that
        `publisher` (by default this client) sends to it. The marker follows all messages that have been
        acknowledged to their publishers, and the QoS 0 messages of `publisher`. It can overtake the messages of
        shared subscriptions, which wait in other queues.
        """
        topic = topic or f"$marker/{uuid.uuid4().hex}"
        assert self.subscribe(topic, qos=1) == [1]
        assert (publisher or self).publish(topic, qos=1).reason == 0
        messages = []
        while (message := self.message(ack=False)).topic != topic:
            messages.append(message)
            if ack:
                self.ack(message)
        self.ack(message)
        self.unsubscribe(topic)
        return messages

    # Ending the connection

    def wait_closed(self, timeout=None):
        """Waits until the server closes the connection. Returns the reason code of its DISCONNECT, or None."""
        deadline = time.monotonic() + (self.timeout if timeout is None else timeout)
        while packet := self._read(deadline):
            self.pending.append(packet)
        self.abort()
        return next((packet.reason for packet in self.pending if packet.type == DISCONNECT), None)

    def expect_closed(self, *reasons):
        """Asserts that the server closes the connection, in MQTT 5 after a DISCONNECT with one of `reasons`."""
        reason = self.wait_closed()
        assert reason in reasons if self.version == V5 else reason is None, self.pending[-5:]

    def disconnect(self, reason=0, **properties):
        """Sends DISCONNECT, and waits until the server has closed the connection."""
        self.send(disconnect_packet(self.version, reason, **properties))
        self.wait_closed()

    def abort(self):
        """Closes the socket without a DISCONNECT."""
        self.socket.close()
