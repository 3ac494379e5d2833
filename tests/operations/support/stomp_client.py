"""A blocking STOMP client that exposes every frame, and can send invalid ones.

    with Client(cluster.address(listener="stomp")) as client:
        client.subscribe("/queue/q", ack="client-individual", prefetch_count=10)
        client.publish("/queue/q", b"hello", content_type="text/plain")
        message = client.message()
        assert (message.body, message["content-type"]) == (b"hello", "text/plain")
        client.ack(message)

Headers are keyword arguments, in which "_" stands for "-". A header whose value is None is omitted. Pass other names,
and repeated ones, as a dictionary or a list of pairs in `headers`. Every wait fails after `timeout` seconds.
"""

import re
import socket
import ssl
import time
from dataclasses import dataclass

from cluster import TIMEOUT
from transports import TEXT, WebSocket, open_socket

ESCAPES = {b"\\": b"\\\\", b"\n": b"\\n", b"\r": b"\\r", b":": b"\\c"}
UNESCAPES = {escaped: plain for plain, escaped in ESCAPES.items()}


def to_bytes(value):
    if isinstance(value, bool):
        return b"true" if value else b"false"
    return value if isinstance(value, bytes) else str(value).encode()


def frame(command, body=b"", headers=(), escape=True, **named):
    """Returns an encoded frame. Adds content-length only if the body contains a zero byte."""
    body = to_bytes(body)
    pairs = [*(headers.items() if isinstance(headers, dict) else headers),
             *((name.replace("_", "-"), value) for name, value in named.items())]
    if b"\0" in body and "content-length" not in dict(pairs):
        pairs.append(("content-length", len(body)))

    def encode(text):
        return re.sub(rb"[\\\n\r:]", lambda match: ESCAPES[match[0]], to_bytes(text)) if escape else to_bytes(text)

    lines = [encode(name) + b":" + encode(value) for name, value in pairs if value is not None]
    return b"\n".join([to_bytes(command), *lines, b"", body]) + b"\0"


@dataclass
class Frame:
    """A frame from the server. `frame[name]` is the value of a header, and `head` has the undecoded lines."""

    command: str
    headers: dict
    body: bytes
    head: bytes
    size: int

    def __getitem__(self, name):
        return self.headers[name]

    def __repr__(self):
        return f"{self.command}({self.headers!r:.1000}, {self.body!r:.500})"


def decode(data):
    """Returns the frame at the start of `data`, or None if it is incomplete."""
    if (start := data.find(b"\n\n") + 2) < 2:
        return None
    head, headers = bytes(data[:start - 2]), {}
    command, *lines = head.split(b"\n")
    for line in lines:
        name, value = (re.sub(rb"\\.", lambda match: UNESCAPES.get(match[0], match[0]), part).decode(errors="replace")
                       for part in line.split(b":", 1))
        headers.setdefault(name, value)
    end = start + int(headers["content-length"]) if "content-length" in headers else data.find(b"\0", start)
    if not 0 <= end < len(data):
        return None
    assert data[end] == 0, f"the body of {head} does not end with a zero byte"
    return Frame(command.decode(), headers, bytes(data[start:end]), head, end + 1)


class Closed(Exception):
    """The server has closed the connection without an ERROR frame."""


class Refused(Exception):
    """The server has sent the ERROR `frame`. `text` has its message and its body."""

    def __init__(self, error):
        self.frame, self.text = error, f"{error.headers.get('message')}: {error.body.decode(errors='replace')}"
        super().__init__(self.text)


class Client:
    """One connection to `address`, which is host:port or a connected object that behaves like a socket.

    Sends CONNECT with the remaining arguments as headers, and keeps the answer in `connected`. Raises Refused if that
    is an ERROR. With `connect=False` nothing is sent.

    Frames that arrive while a method waits for another one remain in `pending`, for later calls.
    """

    def __init__(self, address, version="1.2", *, connect=True, timeout=TIMEOUT, **headers):
        self.version, self.timeout = version, timeout
        self.pending, self.connected = [], None
        self.line_ends = 0  # between frames: heartbeats, and the one that follows each frame
        self._input, self._last_id = bytearray(), 0
        self.socket = address
        if isinstance(address, str):
            host, port = address.rsplit(":", 1)
            self.socket = socket.create_connection((host, int(port)), timeout)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if connect:
            defaults = {"accept_version": None if version == "1.0" else version, "login": "guest", "passcode": "guest"}
            self.send("CONNECT", escape=False, **defaults | headers)
            self.connected = self.expect("CONNECTED")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.abort()

    # Single frames

    def write(self, data):
        self.socket.settimeout(self.timeout)
        self.socket.sendall(data)

    def send(self, command, body=b"", **headers):
        """Sends a frame without waiting."""
        self.write(frame(command, body, **headers))

    def next_id(self):
        self._last_id += 1
        return str(self._last_id)

    def _read(self, deadline):
        """Returns the next frame from the socket, or None at its end."""
        while True:
            while self._input.startswith(b"\n"):
                self.line_ends += 1
                del self._input[0]
            if received := decode(self._input):
                del self._input[:received.size]
                return received
            self.socket.settimeout(max(deadline - time.monotonic(), 0.001))
            try:
                data = self.socket.recv(1 << 16)
            except TimeoutError:
                raise TimeoutError(f"the client has only received {self.pending[:20]}") from None
            except (ConnectionError, ssl.SSLError):
                return None
            if not data:
                return None
            self._input += data

    def receive(self, matches=lambda _: True, timeout=None):
        """Returns the oldest frame for which `matches` is true. Raises Closed or TimeoutError."""
        deadline, index = time.monotonic() + (self.timeout if timeout is None else timeout), 0
        while True:
            if index == len(self.pending):
                if not (received := self._read(deadline)):
                    raise Closed(f"the server closed the connection after {self.pending[-5:]}")
                self.pending.append(received)
            if matches(self.pending[index]):
                return self.pending.pop(index)
            index += 1

    def expect(self, command, receipt=None, timeout=None):
        """Returns the oldest frame with a command and a receipt-id. Raises Refused if an ERROR precedes it."""
        received = self.receive(lambda one: one.command == "ERROR" or (
            one.command == command and receipt in (None, one.headers.get("receipt-id"))), timeout)
        if received.command != command:
            raise Refused(received)
        return received

    # Whole exchanges, which wait for a receipt

    def call(self, command, body=b"", **headers):
        self.send(command, body, receipt=(receipt := self.next_id()), **headers)
        return self.expect("RECEIPT", receipt)

    def publish(self, destination, body=b"", **headers):
        self.call("SEND", body, destination=destination, **headers)

    def subscribe(self, destination, **headers):
        """Returns the id of the subscription, by default a new one."""
        headers.setdefault("id", self.next_id())
        self.call("SUBSCRIBE", destination=destination, **headers)
        return headers["id"]

    def unsubscribe(self, subscription, **headers):
        self.call("UNSUBSCRIBE", id=subscription, **headers)

    def naming(self, message):
        """Returns the headers with which ACK and NACK name a message in this version."""
        if self.version == "1.2":
            return {"id": message["ack"]}
        return {"message_id": message["message-id"], "subscription": message.headers.get("subscription")}

    def ack(self, message, **headers):
        self.call("ACK", **self.naming(message), **headers)

    def nack(self, message, **headers):
        self.call("NACK", **self.naming(message), **headers)

    def message(self, timeout=None):
        """Returns the next MESSAGE, and does not acknowledge it."""
        return self.expect("MESSAGE", timeout=timeout)

    def messages(self, count):
        return [self.message() for _ in range(count)]

    def ping(self):
        """Shows that the connection is open, and that the server has read all earlier frames."""
        self.send("BEGIN", transaction="ping")
        self.call("ABORT", transaction="ping")

    # Ending the connection

    def wait_closed(self, timeout=None):
        """Waits until the server closes the connection. Returns its last ERROR, or None."""
        deadline = time.monotonic() + (self.timeout if timeout is None else timeout)
        while received := self._read(deadline):
            self.pending.append(received)
        self.abort()
        return next((one for one in reversed(self.pending) if one.command == "ERROR"), None)

    def disconnect(self):
        """Sends DISCONNECT, and waits for its receipt and until the server has closed the connection."""
        self.call("DISCONNECT")
        self.wait_closed()

    def abort(self):
        """Closes the socket without a DISCONNECT."""
        self.socket.close()


def open_client(cluster, listener="stomp", preamble=b"", certificate=None, **arguments):
    """Returns a Client on one of STOMP_LISTENERS. `preamble` is sent before the TLS handshake."""
    connection = open_socket(cluster, listener, preamble, certificate)
    if listener.startswith("web"):
        connection = WebSocket(connection, opcode=TEXT, **{"Sec-WebSocket-Protocol": "v12.stomp"})
        assert connection.status == 101
    return Client(connection, **arguments)
