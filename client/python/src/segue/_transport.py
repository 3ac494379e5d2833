"""The ZeroMQ sockets and CURVE keys of a connection."""

import _socket
import itertools
import math
import os
import re
import socket as sockets
import struct
import sys
import typing
from collections import Counter
from collections.abc import Container

import zmq
from zmq.utils.monitor import recv_monitor_message

from ._options import Options
from ._text_file import read_lines

_HANDSHAKE_FAILED = "the handshake failed; a key may be wrong, only one side encrypts, or the port is for TLS or MQTT"
_OTHER_PROTOCOL = "this port is for AMQP or another protocol; use the router's ZeroMQ port, which is 5680 by default"
_EVENTS = {
    zmq.EVENT_CONNECT_RETRIED: "nothing is listening, or the host is unreachable",
    zmq.EVENT_DISCONNECTED: "the connection ended",
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL: _HANDSHAKE_FAILED,
    zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL: _HANDSHAKE_FAILED,
    zmq.EVENT_HANDSHAKE_FAILED_AUTH: "the router does not accept this client's key",
}
# Limits how many messages are read before the driver attends to its other work.
_MAX_MESSAGES_PER_READ = 256
# The fields tcpi_last_data_recv and tcpi_bytes_received of Linux's struct tcp_info.
_TCP_INFO = struct.Struct("52xI72xQ")
# At least the size of the answer to a ping, also with encryption.
_PONG_BYTES = 64
# Plain integers, because operations on pyzmq's enums take microseconds.
_SOCKET_EVENTS, _POLLIN, _NOBLOCK, _SNDMORE = map(int, (zmq.EVENTS, zmq.POLLIN, zmq.NOBLOCK, zmq.SNDMORE))
_monitor_numbers = itertools.count()


def resolve(endpoint: str) -> list[str]:
    """Returns an endpoint for each address of a host name, because ZeroMQ would try only one. May block."""
    if not (match := re.fullmatch(r"tcp://([^:;\[]+):(\d+)", endpoint)):
        return [endpoint]
    hosts = []
    for family, _, _, _, address in sockets.getaddrinfo(match[1], None, type=sockets.SOCK_STREAM):
        scope = "%" + str(address[-1]) if family == sockets.AF_INET6 and address[-1] else ""
        hosts.append(f"[{address[0]}{scope}]" if family == sockets.AF_INET6 else address[0])
    return [f"tcp://{host}:{match[2]}" for host in dict.fromkeys(hosts)]


def _read_keys(path: str | os.PathLike[str], kind: str) -> list[bytes]:
    lines = [line.encode().split() for line in read_lines(path)]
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
        self.read()

    def read(self) -> None:
        if self._options.router_key_file:
            self._routers = _read_keys(self._options.router_key_file, "public")
            # CURVE needs a key on both sides, even if the router admits any.
            own = self._options.client_key_file
            self._secret = _read_keys(own, "secret")[0] if own else zmq.curve_keypair()[1]

    def apply(self, socket: "zmq.Socket[bytes]", endpoint: str) -> None:
        if self._routers:
            socket.curve_serverkey = self._routers[self._failures[endpoint] % len(self._routers)]
            socket.curve_publickey = zmq.curve_public(self._secret)
            socket.curve_secretkey = self._secret

    def try_next(self, endpoint: str) -> None:
        """Selects another router key for the next connection to `endpoint`."""
        self._failures[endpoint] += 1


class _PolledSocket:
    """A ZeroMQ socket that remembers whether it can have input, because ZeroMQ makes two system calls to find out.

    An empty socket announces new input through its descriptor. Any call on the socket can consume that announcement.
    """

    def __init__(self, socket: "zmq.Socket[bytes]") -> None:
        self.descriptor = typing.cast(int, socket.get(zmq.FD))
        #: Must be set after each call on the socket, and when the descriptor is readable.
        self.may_have_input = True
        self._socket = socket

    def has_input(self) -> bool:
        if self.may_have_input:
            self.may_have_input = bool(typing.cast(int, self._socket.get(_SOCKET_EVENTS)) & _POLLIN)
        return self.may_have_input


class Transport:
    """A DEALER socket for one session. Never blocks. Once the connection fails, `failure` holds the reason."""

    def __init__(self, context: "zmq.Context[zmq.Socket[bytes]]", endpoint: str, keys: Keys, heartbeat: float):
        self.failure = ""
        self._ping_interval = heartbeat / 2
        self._sample: tuple[float, int] | None = None  # a time since the last message, and the bytes received by then
        self._endpoint = endpoint
        self._keys = keys
        self._established = False  # the handshake has succeeded
        self._answered = False
        self._descriptor: int | None = None  # of the connection, which ZeroMQ owns
        self._socket = context.socket(zmq.DEALER)
        self._socket.ipv6 = "[" in endpoint
        self._socket.sndhwm = 0  # the protocol's flow control limits the queue
        # ZeroMQ's thread needs no GIL, so its pings and its reading keep the session alive during a job that holds it.
        # A limit on the receive queue would stop that reading, and can abort libzmq 4.3 if pings are on.
        self._socket.rcvhwm = 0
        self._socket.heartbeat_ivl = round(self._ping_interval * 1000)
        self._socket.heartbeat_timeout = self._socket.heartbeat_ttl = 0
        self._socket.reconnect_ivl = 60_000  # a session cannot continue on a new connection
        # Without a ZAP domain, ZeroMQ would take an answer in another protocol for its own version 1.
        self._socket.zap_domain = b"segue"
        events = sum(_EVENTS) + zmq.EVENT_CONNECTED + zmq.EVENT_HANDSHAKE_SUCCEEDED
        self._monitor = self._socket.get_monitor_socket(events, f"inproc://monitor-{next(_monitor_numbers)}")
        self._messages, self._events = _PolledSocket(self._socket), _PolledSocket(self._monitor)
        #: Once has_input() has returned False, one of these becomes readable when input arrives.
        self.descriptors = [self._messages.descriptor, self._events.descriptor]
        keys.apply(self._socket, endpoint)
        try:
            self._socket.connect(endpoint)
        except zmq.ZMQError as error:
            self.failure = f"{error}; an endpoint has the form tcp://HOST:PORT or ipc://PATH"

    def send(self, messages: list[list[bytes]]) -> None:
        try:
            for parts in messages:
                self._messages.may_have_input = True
                for part in parts[:-1]:
                    self._socket.send(part, _NOBLOCK | _SNDMORE)
                self._socket.send(parts[-1], _NOBLOCK)
        except zmq.Again:
            # The connection has already ended, and the unread events have the reason.
            while not self.failure and self._monitor.poll(0):
                self._read_event()
            self.failure = self.failure or _EVENTS[zmq.EVENT_DISCONNECTED]

    def has_input(self) -> bool:
        return self._messages.has_input() or self._events.has_input()

    def receive(self, readable: Container[object]) -> list[list[bytes]]:
        """Returns the messages that have arrived. `readable` has the descriptors that a poll has just found ready."""
        self._events.may_have_input |= self._events.descriptor in readable
        event_pending = self._events.has_input()
        self._messages.may_have_input |= event_pending or self._messages.descriptor in readable
        messages: list[list[bytes]] = []
        try:
            while self._messages.may_have_input and len(messages) < _MAX_MESSAGES_PER_READ:
                messages.append(self._socket.recv_multipart(_NOBLOCK))
                self._answered, self._sample = True, None
        except zmq.Again:
            self._messages.may_have_input = False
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

    def last_progress(self, now: float, is_overdue: bool) -> float:
        """Returns when a part of an incomplete message last arrived, or minus infinity if that is unknown.

        Answers to pings do not count, because a router that hangs may still send them. Telling them apart takes two
        calls. If the session `is_overdue` at the first call, any byte counts.
        """
        if self._descriptor is None or sys.platform != "linux":
            return -math.inf
        try:
            borrowed = _socket.socket(fileno=self._descriptor)  # gevent does not replace this class
            try:
                info = borrowed.getsockopt(sockets.IPPROTO_TCP, sockets.TCP_INFO, _TCP_INFO.size)
            finally:
                borrowed.detach()
            silence_ms, received = _TCP_INFO.unpack(info)
        except (OSError, struct.error):  # not TCP, or already closed
            return -math.inf
        if self._sample:
            pings = (now - self._sample[0]) / self._ping_interval + 2
            if received - self._sample[1] <= pings * _PONG_BYTES:
                return -math.inf
        counts, self._sample = self._sample or is_overdue, (now, received)
        return now - silence_ms / 1000 if counts else -math.inf

    def close(self, linger_ms: int = 0) -> None:
        if not self._answered:
            self._keys.try_next(self._endpoint)
        self._socket.disable_monitor()
        self._monitor.close(0)
        self._socket.close(linger_ms)
