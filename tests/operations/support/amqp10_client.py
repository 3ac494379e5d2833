"""An AMQP 1.0 client that sends exactly the frames that a test asks for. It shares no code with the router.

    session = Connection(address).session()
    session.management().request("PUT", "/queues/orders", {"durable": True})
    assert session.sender("/queues/orders").send(message(b"hello", message_id=ULong(1))).kind == "accepted"
    receiver = session.receiver("/queues/orders", credit=1)
    receiver.settle(receiver.receive(), ACCEPTED)

A decoded value equals the plain Python value, and its class names the AMQP type. A plain int is a long.
"""

import socket
import struct
import uuid
from collections import deque
from typing import NamedTuple

TIMEOUT = 60
AMQP_HEADER, SASL_HEADER = b"AMQP\0\1\0\0", b"AMQP\3\1\0\0"
AMQP, SASL = 0, 1  # frame types
SENDER, RECEIVER = False, True
UNSETTLED, SETTLED, MIXED = 0, 1, 2


def subtype(name, base):
    return type(name, (base,), {"__repr__": lambda self: f"{name}({base.__repr__(self)})"})


UByte, UShort, UInt, ULong, Byte, Short, Int, Timestamp, Char = (
    type(name, (int,), {}) for name in "UByte UShort UInt ULong Byte Short Int Timestamp Char".split())
Float = type("Float", (float,), {})
Symbol = subtype("Symbol", str)
Array = subtype("Array", list)  # All elements have the same type. An empty array holds symbols.
Raw = subtype("Raw", bytes)  # Already encoded. Decimals are decoded as this, too.

NUMBERS = {UByte: (0x50, "B"), UShort: (0x60, "H"), UInt: (0x70, "I"), ULong: (0x80, "Q"), Byte: (0x51, "b"),
           Short: (0x61, "h"), Int: (0x71, "i"), int: (0x81, "q"), Float: (0x72, "f"), float: (0x82, "d"),
           Timestamp: (0x83, "q"), Char: (0x73, "I"), bool: (0x56, "?")}
NUMBER_CODES = {code: (kind, layout) for kind, (code, layout) in NUMBERS.items()} | {
    0x52: (UInt, "B"), 0x53: (ULong, "B"), 0x54: (Int, "b"), 0x55: (int, "b")}
CONSTANTS = {0x40: None, 0x41: True, 0x42: False, 0x43: UInt(0), 0x44: ULong(0)}


class Described(NamedTuple):
    descriptor: object
    value: object


def symbols(names):
    return Array(map(Symbol, names)) if isinstance(names, (list, tuple)) else Symbol(names)


def symbol_keys(entries):
    return {Symbol(key) if type(key) is str else key: value for key, value in entries.items()}


# The descriptor and the fields of each composite type. A letter after the colon selects from FIELD_TYPES.
FIELD_TYPES = {"B": UByte, "H": UShort, "I": UInt, "L": ULong, "T": Timestamp, "S": Symbol, "A": symbols,
               "M": symbol_keys}
EXTENSIONS = "offered_capabilities:A desired_capabilities:A properties:M"
TERMINUS = "address durable:I expiry_policy:S timeout:I dynamic dynamic_node_properties:M"
COMPOSITES = {
    "open": (0x10, "container_id hostname max_frame_size:I channel_max:H idle_time_out:I outgoing_locales:A "
                   f"incoming_locales:A {EXTENSIONS}"),
    "begin": (0x11, "remote_channel:H next_outgoing_id:I incoming_window:I outgoing_window:I handle_max:I "
                    f"{EXTENSIONS}"),
    "attach": (0x12, "name handle:I role snd_settle_mode:B rcv_settle_mode:B source target unsettled "
                     f"incomplete_unsettled initial_delivery_count:I max_message_size:L {EXTENSIONS}"),
    "flow": (0x13, "next_incoming_id:I incoming_window:I next_outgoing_id:I outgoing_window:I handle:I "
                   "delivery_count:I link_credit:I available:I drain echo properties:M"),
    "transfer": (0x14, "handle:I delivery_id:I delivery_tag message_format:I settled more rcv_settle_mode:B state "
                       "resume aborted batchable"),
    "disposition": (0x15, "role first:I last:I settled state batchable"),
    "detach": (0x16, "handle:I closed error"),
    "end": (0x17, "error"),
    "close": (0x18, "error"),
    "error": (0x1D, "condition:S description info:M"),
    "received": (0x23, "section_number:I section_offset:L"),
    "accepted": (0x24, ""),
    "rejected": (0x25, "error"),
    "released": (0x26, ""),
    "modified": (0x27, "delivery_failed undeliverable_here message_annotations:M"),
    "source": (0x28, f"{TERMINUS} distribution_mode:S filter:M default_outcome outcomes:A capabilities:A"),
    "target": (0x29, f"{TERMINUS} capabilities:A"),
    "coordinator": (0x30, "capabilities:A"),
    "sasl_mechanisms": (0x40, "mechanisms:A"),
    "sasl_init": (0x41, "mechanism:S initial_response hostname"),
    "sasl_challenge": (0x42, "challenge"),
    "sasl_response": (0x43, "response"),
    "sasl_outcome": (0x44, "code:B additional_data"),
    "header": (0x70, "durable priority:B ttl:I first_acquirer delivery_count:I"),
    "properties": (0x73, "message_id user_id to subject reply_to correlation_id content_type:S content_encoding:S "
                         "absolute_expiry_time:T creation_time:T group_id group_sequence:I reply_to_group_id"),
}
FIELDS = {kind: {field.partition(":")[0]: FIELD_TYPES.get(field.partition(":")[2]) for field in fields.split()}
          for kind, (_, fields) in COMPOSITES.items()}
KINDS = {descriptor: kind for kind, (descriptor, _) in COMPOSITES.items()}
SECTIONS = {"delivery_annotations": 0x71, "annotations": 0x72, "application_properties": 0x74, "data": 0x75,
            "sequence": 0x76, "value": 0x77, "footer": 0x78}


class Composite:
    """A performative, terminus, outcome or section. Absent fields are None. Pass Raw to send a wrong type."""

    def __init__(self, kind, /, **fields):
        assert fields.keys() <= FIELDS[kind].keys(), fields
        self.kind, self.fields = kind, {name: value for name, value in fields.items() if value is not None}

    def __getattr__(self, name):
        if name not in FIELDS.get(self.__dict__.get("kind"), ()):
            raise AttributeError(name)
        return self.fields.get(name)

    def __eq__(self, other):
        return isinstance(other, Composite) and (self.kind, self.fields) == (other.kind, other.fields)

    def __repr__(self):
        return f"{self.kind}({', '.join(f'{name}={value!r}' for name, value in self.fields.items())})"

    def described(self):
        values = []
        for name, convert in FIELDS[self.kind].items():
            value = self.fields.get(name)
            values.append(convert(value) if convert and value is not None and type(value) is not Raw else value)
        while values and values[-1] is None:
            values.pop()
        return Described(ULong(COMPOSITES[self.kind][0]), values)


ACCEPTED, REJECTED, RELEASED = Composite("accepted"), Composite("rejected"), Composite("released")


def encode(value):
    """Encodes in the widest form of each type, except for descriptors."""
    kind = type(value)
    if kind is Raw:
        return bytes(value)
    if kind is Composite:
        return encode(value.described())
    if kind is Described:
        small = type(value.descriptor) is ULong and value.descriptor < 256
        return b"\0" + (bytes([0x53, value.descriptor]) if small else encode(value.descriptor)) + encode(value.value)
    if value is None:
        return b"\x40"
    if kind in NUMBERS:
        return struct.pack(">B" + NUMBERS[kind][1], NUMBERS[kind][0], value)
    if kind is uuid.UUID:
        return b"\x98" + value.bytes
    if kind in (bytes, str, Symbol):
        data = value if kind is bytes else value.encode()
        return struct.pack(">BI", {bytes: 0xB0, str: 0xB1, Symbol: 0xB3}[kind], len(data)) + data
    items = [encode(item) for item in ([part for pair in value.items() for part in pair] if kind is dict else value)]
    data = (items[0][:1] if items else b"\xb3") + b"".join(item[1:] for item in items) if kind is Array \
        else b"".join(items)
    return struct.pack(">BII", {list: 0xD0, dict: 0xD1, Array: 0xF0}[kind], len(data) + 4, len(items)) + data


class Decoder:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, size):
        self.at += size
        assert self.at <= len(self.data), "a value is cut off"
        return self.data[self.at - size:self.at]

    def number(self, layout):
        return struct.unpack(">" + layout, self.take(struct.calcsize(layout)))[0]

    def value(self):
        return self.constructor()()

    def constructor(self):
        """Reads a constructor. Returns the function that reads a value of its type."""
        code = self.number("B")
        if code:
            return lambda: self.primitive(code)
        descriptor, read = self.value(), self.constructor()
        if descriptor not in KINDS:
            return lambda: Described(descriptor, read())
        return lambda: Composite(KINDS[descriptor], **dict(zip(FIELDS[KINDS[descriptor]], read())))

    def primitive(self, code):
        if code in CONSTANTS:
            return CONSTANTS[code]
        if code in NUMBER_CODES:
            return NUMBER_CODES[code][0](self.number(NUMBER_CODES[code][1]))
        if code == 0x45:
            return []
        if code == 0x98:
            return uuid.UUID(bytes=self.take(16))
        if code in (0x74, 0x84, 0x94):
            return Raw(bytes([code]) + self.take(4 << (code - 0x74 >> 4)))
        width, code = "I" if code & 0x10 else "B", code & ~0x10
        data = self.take(self.number(width))
        if code in (0xA0, 0xA1, 0xA3):
            return data if code == 0xA0 else data.decode() if code == 0xA1 else Symbol(data.decode())
        assert code in (0xC0, 0xC1, 0xE0), f"unknown type {code:#x}"
        inner = type(self)(data)
        count = inner.number(width)
        read = inner.constructor() if code == 0xE0 else inner.value
        items = [read() for _ in range(count)]
        assert inner.at == len(data), "a compound value has the wrong size"
        if code == 0xC1:
            return dict(zip(items[::2], items[1::2], strict=True))
        return items if code == 0xC0 else Array(items)


def frame(channel, performative, payload=b"", kind=AMQP):
    body = encode(performative) + payload
    return struct.pack(">IBBH", len(body) + 8, 2, kind, channel) + body


def section(name, value):
    return encode(Described(ULong(SECTIONS[name]), value))


def message(body=b"", header=None, annotations=None, application_properties=None, footer=None, **properties):
    """Encodes a message. Bytes become a data section, Raw is sections as they are, and anything else an amqp-value."""
    return b"".join([encode(Composite("header", **header)) if header is not None else b"",
                     section("annotations", symbol_keys(annotations)) if annotations is not None else b"",
                     encode(Composite("properties", **properties)) if properties else b"",
                     section("application_properties", application_properties) if application_properties else b"",
                     body if type(body) is Raw else section("data" if type(body) is bytes else "value", body),
                     section("footer", symbol_keys(footer)) if footer is not None else b""])


class Delivery:
    """A received message. `transfer` is its first frame, and `bare` the bytes from the properties to the body."""

    def __init__(self, transfer, payload, frames=1):
        self.transfer, self.payload, self.frames = transfer, payload, frames
        self.header, self.properties = Composite("header"), Composite("properties")
        self.delivery_annotations, self.annotations, self.application_properties, self.footer = {}, {}, {}, {}
        self.bodies, self.bare = [], b""
        decoder, names = Decoder(payload), {code: name for name, code in SECTIONS.items()}
        while (start := decoder.at) < len(payload):
            part = decoder.value()
            name, value = (part.kind, part) if type(part) is Composite else (names[part.descriptor], part.value)
            if name in ("data", "sequence", "value"):
                self.bodies.append(value)
            else:
                setattr(self, name, value)
            if name not in ("header", "delivery_annotations", "annotations", "footer"):
                self.bare += payload[start:decoder.at]
        self.body = self.bodies[0] if self.bodies else None

    def __repr__(self):
        return f"Delivery({self.transfer}, {self.header}, {self.annotations}, {self.properties}, {self.body!r:.200})"


class Closed(Exception):
    """The broker has ended the `scope`: "link", "session", "connection", or "sasl" with the code as the condition."""

    def __init__(self, scope, error):
        self.scope, self.error = scope, error
        self.condition, self.text = (error.condition, error.description) if type(error) is Composite else (error, None)
        super().__init__(f"{scope}: {self.condition} {self.text}")


class Endpoint:
    """A connection, session or link. `received` holds what the broker has sent to it, in order."""

    def __init__(self, connection, parent):
        self.connection, self.parent = connection, parent
        self.received = deque()
        self.closed = None  # a Closed, once the broker has ended this endpoint
        self.closing = False

    def wait(self, ready):
        """Reads until `ready()`. Raises Closed if this endpoint or one that contains it ends first."""
        while not ready():
            endpoint = self
            while endpoint:
                if endpoint.closed:
                    raise endpoint.closed
                endpoint = endpoint.parent
            self.connection.dispatch()

    def expect(self, kind):
        """Removes and returns the first performative of this kind."""
        self.wait(lambda: any(item.kind == kind for item in self.received))
        found = next(item for item in self.received if item.kind == kind)
        self.received.remove(found)
        return found

    def await_end(self):
        """Returns the Closed with which this endpoint, or one that contains it, ends."""
        try:
            self.wait(lambda: False)
        except Closed as closed:
            return closed

    def close(self, **fields):
        self.closing = True
        self.send_close(**fields)
        return self.await_end()

    def on_close(self, scope, performative):
        self.closed = Closed(scope, performative.error)
        self.received.append(performative)
        if not self.closing:
            self.closing = True
            try:
                self.send_close()
            except OSError:
                pass  # The broker need not wait for the answer.


class Connection(Endpoint):
    """With `open_now`, logs in and opens the virtual host. `tls` is an SSLContext, and `preamble` precedes it."""

    def __init__(self, address, open_now=True, tls=None, preamble=b"", **handshake):
        super().__init__(self, None)
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(preamble)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.input = self.socket.makefile("rb")
        self.sessions, self.remote_sessions = {}, {}  # by our channel, and by the broker's
        self.heartbeats = 0
        self.error_texts = []  # of all endpoints, outcomes and management responses, in order
        self.max_frame_size = 2**32 - 1
        if open_now:
            self.open(**handshake)

    def exchange_headers(self, header):
        self.write(header)
        return self.input.read(8)

    def log_in(self, login=("guest", "guest"), mechanism="PLAIN", response=None):
        assert self.exchange_headers(SASL_HEADER) == SASL_HEADER
        self.mechanisms = self.expect("sasl_mechanisms").mechanisms
        response = "\0{}\0{}".format(*login).encode() if response is None else response
        self.write(frame(0, Composite("sasl_init", mechanism=mechanism, initial_response=response), kind=SASL))
        if code := self.expect("sasl_outcome").code:
            raise Closed("sasl", code)
        assert self.exchange_headers(AMQP_HEADER) == AMQP_HEADER

    def open(self, login=("guest", "guest"), vhost=None, mechanism="PLAIN", response=None, **fields):
        self.log_in(login, mechanism, response)
        fields = {"container_id": "test", "hostname": vhost and f"vhost:{vhost}"} | fields
        self.max_frame_size = fields.get("max_frame_size") or self.max_frame_size
        self.send(0, Composite("open", **fields))
        self.remote = self.expect("open")

    def session(self, **fields):
        return Session(self, **fields)

    def send_close(self, **fields):
        self.send(0, Composite("close", **fields))

    def close(self, **fields):
        closed = super().close(**fields)
        self.disconnect()
        return closed

    def disconnect(self):
        self.input.close()
        self.socket.close()

    def write(self, data):
        self.socket.sendall(data)

    def send(self, channel, performative, payload=b""):
        self.write(frame(channel, performative, payload))

    def read_frame(self):
        """Returns the channel, the performative and the payload. A heartbeat has no performative."""
        head = self.input.read(8)
        if len(head) < 8:
            raise EOFError("the broker has closed the socket")
        size, offset, _, channel = struct.unpack(">IBBH", head)
        assert size <= self.max_frame_size
        decoder = Decoder(self.input.read(size - 8)[offset * 4 - 8:])
        performative = decoder.value() if decoder.data else None
        if performative:
            performative.encoded = decoder.data[:decoder.at]
        return channel, performative, decoder.data[decoder.at:]

    def dispatch(self):
        """Reads one frame and passes it to its endpoint."""
        channel, performative, payload = self.read_frame()
        if performative is None:
            self.heartbeats += 1
            return
        if error := performative.fields.get("state", performative).fields.get("error"):
            self.error_texts.append(error.description or "")
        if performative.kind == "close":
            self.on_close("connection", performative)
        elif performative.kind == "open" or performative.kind.startswith("sasl"):
            self.received.append(performative)
        else:
            if performative.kind == "begin":
                self.remote_sessions[channel] = self.sessions[performative.remote_channel]
            self.remote_sessions[channel].on_frame(performative, payload)


class Session(Endpoint):
    """Keeps its incoming window open, unless the test specifies `incoming_window`. Then only `flow` opens it."""

    def __init__(self, connection, channel=None, **fields):
        super().__init__(connection, connection)
        self.channel = len(connection.sessions) if channel is None else channel
        connection.sessions[self.channel] = self
        fields = {"next_outgoing_id": 0, "incoming_window": 2**31 - 1, "outgoing_window": 2**31 - 1} | fields
        self.next_outgoing_id, self.incoming_window = fields["next_outgoing_id"], fields["incoming_window"]
        self.next_delivery_id = self.next_outgoing_id
        self.links, self.remote_links = [], {}
        self.outcomes = {}  # by delivery id
        self.send(Composite("begin", **fields))
        self.remote = self.expect("begin")

    def sender(self, address, **fields):
        """Attaches a link that publishes. Without an address, each message needs `to`."""
        defaults = {"source": Composite("source"), "target": Composite("target", address=address)}
        return Link(self, SENDER, **defaults | {"initial_delivery_count": 0} | fields)

    def receiver(self, address, credit=0, filter=None, **fields):
        defaults = {"source": Composite("source", address=address, filter=filter), "target": Composite("target")}
        link = Link(self, RECEIVER, **defaults | {"snd_settle_mode": UNSETTLED} | fields)
        if credit:
            link.flow(credit)
        return link

    def management(self, name="management-link-pair"):
        return Management(self, name)

    def send(self, performative, payload=b""):
        self.connection.send(self.channel, performative, payload)

    def send_close(self, **fields):
        self.send(Composite("end", **fields))

    def flow(self, **fields):
        self.incoming_window = fields.get("incoming_window", self.incoming_window)
        self.send(Composite("flow", **{"next_incoming_id": self.next_incoming_id, "outgoing_window": 2**31 - 1,
                                       "incoming_window": self.incoming_window,
                                       "next_outgoing_id": self.next_outgoing_id} | fields))

    def on_frame(self, performative, payload):
        kind = performative.kind
        if kind == "begin":
            self.next_incoming_id, self.remote_window = performative.next_outgoing_id, performative.incoming_window
        elif kind == "flow":
            in_flight = (self.next_outgoing_id - performative.next_incoming_id) % 2**32
            self.remote_window = performative.incoming_window - in_flight
        elif kind == "transfer":
            assert self.incoming_window > 0, "the broker has exceeded the session's window"
            self.incoming_window -= 1
            self.next_incoming_id = (self.next_incoming_id + 1) % 2**32
        elif kind == "attach":
            self.remote_links[performative.handle] = next(
                link for link in self.links[::-1] if link.name == performative.name and link.role != performative.role)
        if kind == "end":
            self.on_close("session", performative)
        elif kind == "disposition" and performative.role == RECEIVER:
            last = performative.first if performative.last is None else performative.last
            for step in range((last - performative.first) % 2**32 + 1):
                self.outcomes[(performative.first + step) % 2**32] = performative.state
        elif "handle" in performative.fields:
            self.remote_links[performative.handle].on_frame(performative, payload)
        else:
            self.received.append(performative)


class Link(Endpoint):
    """`remote` is the broker's attach. The constructor raises Closed if the broker refuses the link."""

    def __init__(self, session, role, **fields):
        super().__init__(session.connection, session)
        fields = {"name": f"link-{len(session.links)}", "handle": len(session.links), "role": role} | fields
        self.session, self.role, self.name, self.handle = session, role, fields["name"], fields["handle"]
        self.delivery_count, self.credit = fields.get("initial_delivery_count") or 0, 0
        self.deliveries, self.parts = deque(), []
        session.links.append(self)
        session.send(Composite("attach", **fields))
        self.remote = self.expect("attach")
        if (self.remote.source if role == RECEIVER else self.remote.target) is None:
            raise self.await_end()

    def send_close(self, closed=True, **fields):
        self.session.send(Composite("detach", handle=self.handle, closed=closed, **fields))

    def flow(self, credit, **fields):
        self.credit = credit
        self.session.flow(handle=self.handle, link_credit=credit, **{"delivery_count": self.delivery_count} | fields)

    def drain(self, credit):
        """Grants `credit` and waits until the broker has used or returned all of it. Returns the deliveries."""
        self.flow(credit, drain=True)
        self.wait(lambda: self.credit == 0)
        return [self.deliveries.popleft() for _ in range(len(self.deliveries))]

    def on_frame(self, performative, payload):
        if performative.kind == "detach":
            return self.on_close("link", performative)
        if performative.kind == "transfer":
            return self.on_transfer(performative, payload)
        self.received.append(performative)
        if performative.kind == "attach" and self.role == RECEIVER:
            self.delivery_count = performative.initial_delivery_count or 0
        elif performative.kind == "flow" and self.role == SENDER:
            self.credit = performative.link_credit - (self.delivery_count - performative.delivery_count) % 2**32
        elif performative.kind == "flow":
            self.credit -= (performative.delivery_count - self.delivery_count) % 2**32
            self.delivery_count = performative.delivery_count

    def on_transfer(self, transfer, payload):
        self.parts.append((transfer, payload))
        if not transfer.more:
            transfers, parts = zip(*self.parts)
            self.deliveries.append(Delivery(transfers[0], b"".join(parts), len(parts)))
            self.parts = []
            self.delivery_count, self.credit = (self.delivery_count + 1) % 2**32, self.credit - 1

    def receive(self):
        self.wait(lambda: self.deliveries)
        return self.deliveries.popleft()

    def settle(self, delivery, state=ACCEPTED, **fields):
        fields = {"role": RECEIVER, "first": delivery.transfer.delivery_id, "settled": True, "state": state} | fields
        self.session.send(Composite("disposition", **fields))

    def transfer(self, payload=b"", **fields):
        """Sends one frame, whatever the credit and the window are."""
        self.session.send(Composite("transfer", **{"handle": self.handle} | fields), payload)
        self.session.next_outgoing_id = (self.session.next_outgoing_id + 1) % 2**32
        self.session.remote_window -= 1

    def publish(self, payload, frame_size=None, **fields):
        """Waits for credit and sends a message, in frames with `frame_size` bytes of it. Returns the delivery id."""
        self.wait(lambda: self.credit > 0)
        number = self.session.next_delivery_id
        self.session.next_delivery_id = (number + 1) % 2**32
        self.delivery_count, self.credit = (self.delivery_count + 1) % 2**32, self.credit - 1
        step = frame_size or (self.connection.remote.max_frame_size or 2**32) - 128
        first = {"delivery_id": number, "delivery_tag": b"%d" % number, "message_format": 0, "settled": False}
        for at in range(0, len(payload) or 1, step):
            self.wait(lambda: self.session.remote_window > 0)
            self.transfer(payload[at:at + step], **({} if at else first) | {"more": at + step < len(payload)} | fields)
        return number

    def outcome(self, number):
        self.wait(lambda: number in self.session.outcomes)
        return self.session.outcomes.pop(number)

    def send(self, payload, **options):
        """Publishes a message and returns its outcome."""
        return self.outcome(self.publish(payload, **options))


class Management:
    """The pair of links through which RabbitMQ's clients declare queues, exchanges and bindings."""

    def __init__(self, session, name):
        ends = {end: Composite(end, address="/management") for end in ("source", "target")}
        fields = ends | {"name": name, "snd_settle_mode": SETTLED, "rcv_settle_mode": 0, "properties": {"paired": True}}
        self.sender, self.receiver = session.sender(None, **fields), session.receiver(None, **fields)
        self.requests = 0

    def call(self, method, path, body=None, **properties):
        """Returns the response as a Delivery."""
        self.requests += 1
        properties = {"message_id": ULong(self.requests), "to": path, "subject": method, "reply_to": "$me"} | properties
        self.receiver.flow(1)
        self.sender.publish(message(Raw(section("value", body)), **properties), settled=True)
        response = self.receiver.receive()
        assert response.properties.correlation_id == properties["message_id"]
        return response

    def request(self, method, path, body=None):
        """Returns the status code and the body of the response."""
        response = self.call(method, path, body)
        status = int(response.properties.subject)
        if status >= 400:
            self.sender.connection.error_texts.append(response.body)
        return status, response.body
