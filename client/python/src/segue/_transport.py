"""The ZeroMQ sockets and CURVE keys of a connection."""

import itertools
import math
import os
import socket as sockets
import struct
import sys
from collections import Counter
from pathlib import Path

import zmq
from zmq.utils.monitor import recv_monitor_message

from ._core.protocol import log
from ._options import Options

_HANDSHAKE_FAILED = "the handshake failed; a key may be wrong, only one side encrypts, or the port is for TLS or MQTT"
_OTHER_PROTOCOL = "this port is for AMQP or another protocol; use the router's ZeroMQ port, which is 5680 by default"
_EVENTS = {
    zmq.EVENT_CONNECT_RETRIED: "nothing is listening, or the host is unknown",
    zmq.EVENT_DISCONNECTED: "the connection ended",
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL: _HANDSHAKE_FAILED,
    zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL: _HANDSHAKE_FAILED,
    zmq.EVENT_HANDSHAKE_FAILED_AUTH: "the router does not accept this client's key",
}
# Limits how many messages are read before the driver attends to its other work.
_MAX_MESSAGES_PER_READ = 256
# The offset of tcpi_last_data_recv in Linux's struct tcp_info.
_LAST_DATA_OFFSET = 52
_monitor_numbers = itertools.count()


def _read_keys(path: str | os.PathLike[str], kind: str) -> list[bytes]:
    lines = [line.split() for line in Path(path).read_bytes().splitlines()]
    keys = [words[1] for words in lines if len(words) >= 2 and words[0] == kind.encode()]
    if not keys or any(len(key) != 40 for key in keys):
        raise ValueError(
            f"{path} has no valid {kind} key; `segue keygen FILE` writes a secret key to FILE and its public key to "
            "FILE.pub"
        )
    return keys


class Keys:
    """The CURVE keys. The constructor raises OSError or ValueError if a key file is unusable."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self._routers: list[bytes] = []
        self._secret = b""
        self._failures: Counter[str] = Counter()
        self._read()

    def _read(self) -> None:
        if self._options.router_key_file:
            self._routers = _read_keys(self._options.router_key_file, "public")
            # CURVE needs a key on both sides, even if the router admits any.
            own = self._options.client_key_file
            self._secret = _read_keys(own, "secret")[0] if own else zmq.curve_keypair()[1]

    def apply(self, socket: "zmq.Socket[bytes]", endpoint: str) -> None:
        try:
            self._read()
        except (OSError, ValueError) as error:
            log.warning("keeping the previous keys: %s", error)  # the file may be in the middle of a rotation
        if self._routers:
            socket.curve_serverkey = self._routers[self._failures[endpoint] % len(self._routers)]
            socket.curve_publickey = zmq.curve_public(self._secret)
            socket.curve_secretkey = self._secret

    def prefers_ipv6(self, endpoint: str) -> bool:
        """Alternates after each round of keys, because ZeroMQ tries only one address of a host name."""
        return "[" in endpoint or self._failures[endpoint] // max(len(self._routers), 1) % 2 == 0

    def try_next(self, endpoint: str) -> None:
        """Selects another router key or address family for the next connection to `endpoint`."""
        self._failures[endpoint] += 1


class Transport:
    """A DEALER socket for one session. Never blocks. Once the connection fails, `failure` holds the reason."""

    def __init__(self, context: "zmq.Context[zmq.Socket[bytes]]", endpoint: str, keys: Keys) -> None:
        self.failure = ""
        self._endpoint = endpoint
        self._keys = keys
        self._established = False  # the handshake has succeeded
        self._answered = False
        self._descriptor: int | None = None  # of the connection, which ZeroMQ owns
        self._socket = context.socket(zmq.DEALER)
        self._socket.ipv6 = keys.prefers_ipv6(endpoint)
        self._socket.sndhwm = 0  # the protocol's flow control limits the queue
        self._socket.reconnect_ivl = 60_000  # a session cannot continue on a new connection
        # Without a ZAP domain, ZeroMQ would take an answer in another protocol for its own version 1.
        self._socket.zap_domain = b"segue"
        events = sum(_EVENTS) + zmq.EVENT_CONNECTED + zmq.EVENT_HANDSHAKE_SUCCEEDED
        self._monitor = self._socket.get_monitor_socket(events, f"inproc://monitor-{next(_monitor_numbers)}")
        self.sockets = [self._socket, self._monitor]
        keys.apply(self._socket, endpoint)
        try:
            self._socket.connect(endpoint)
        except zmq.ZMQError as error:
            self.failure = f"{error}; an endpoint has the form tcp://HOST:PORT or ipc://PATH"

    def send(self, messages: list[list[bytes]]) -> None:
        try:
            for parts in messages:
                self._socket.send_multipart(parts, zmq.NOBLOCK)
        except zmq.Again:
            # The connection has already ended, and the unread events have the reason.
            while not self.failure and self._monitor.poll(0):
                self._read_event()
            self.failure = self.failure or _EVENTS[zmq.EVENT_DISCONNECTED]

    def receive(self, event_pending: bool) -> list[list[bytes]]:
        messages = []
        try:
            for _ in range(_MAX_MESSAGES_PER_READ):
                messages.append(self._socket.recv_multipart(zmq.NOBLOCK))
                self._answered = True
        except zmq.Again:
            # Report a failure only after the last message, which may be a Close with the router's reason.
            if event_pending:
                self._read_event()
        return messages

    def _read_event(self) -> None:
        message = recv_monitor_message(self._monitor)
        if message["event"] == zmq.EVENT_CONNECTED:
            self._descriptor = int(message["value"])
        elif message["event"] == zmq.EVENT_HANDSHAKE_SUCCEEDED:
            self._established = True
        elif message["event"] == zmq.EVENT_DISCONNECTED and not self._established:
            self.failure = _OTHER_PROTOCOL  # any other cause has a handshake event, which comes first
        else:
            self.failure = _EVENTS[message["event"]]

    def silence(self) -> float:
        """Returns the seconds since the last byte arrived, even of an incomplete message. Infinite if unknown."""
        if self._descriptor is None or sys.platform != "linux":
            return math.inf
        try:
            borrowed = sockets.socket(fileno=self._descriptor)
            try:
                info = borrowed.getsockopt(sockets.IPPROTO_TCP, sockets.TCP_INFO, _LAST_DATA_OFFSET + 4)
            finally:
                borrowed.detach()
        except OSError:  # not TCP, or already closed
            return math.inf
        return int(struct.unpack_from("I", info, _LAST_DATA_OFFSET)[0]) / 1000

    def close(self, linger_ms: int = 0) -> None:
        if not self._answered:
            self._keys.try_next(self._endpoint)
        self._socket.disable_monitor()
        self._monitor.close(0)
        self._socket.close(linger_ms)
