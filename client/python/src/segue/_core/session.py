import secrets
from collections import Counter
from typing import TYPE_CHECKING

from .._errors import Error, ErrorCode
from ..v1 import client_pb2 as pb

if TYPE_CHECKING:
    from .messages import Message

#: The most that the link header and the envelope add to the contents of a frame.
FRAME_OVERHEAD_BYTES = 128


class Session:
    """Numbers and checks the frames of one session. Each session needs a new socket."""

    def __init__(self, endpoint: str, now: float) -> None:
        self.endpoint = endpoint
        #: The endpoint with its host name resolved. Empty until Protocol.start().
        self.address = ""
        self.started = self.last_sent = self.last_received = now
        #: Empty until the router has accepted the session.
        self.limits = pb.HelloOk()
        self.open = self.ended = False
        #: The number of each consumer's deliveries that still need a settlement, including the buffered ones.
        self.unsettled: Counter[int] = Counter()
        #: The deliveries that the broker can still revoke, by consumer and tag.
        self.revocable: dict[int, dict[int, "Message"]] = {}
        #: If the router has asked the client to move: its request, and the time at which the client stays instead.
        self.departure: tuple[pb.Reconnect, float] | None = None
        #: While new work waits for that move: when it must be sent anyway.
        self.defers_until: float | None = None
        #: True if the client has moved. The owner must still send the rest of the output.
        self.has_left = False
        self._epoch = secrets.randbits(64) | 1
        self._sent = self._received = 0
        self._output: list[list[bytes]] = []

    def send(self, frame: pb.ClientFrame, *bodies: bytes) -> None:
        self._sent += 1
        frame.link.epoch = self._epoch
        frame.link.sequence = self._sent
        self._output.append([frame.SerializeToString(), *bodies])

    def take_output(self, now: float) -> list[list[bytes]]:
        """Returns the ZeroMQ messages to send."""
        output, self._output = self._output, []
        if output:
            self.last_sent = now
        return output

    def accept(self, frame: pb.RouterFrame, now: float) -> bool:
        """Returns False for a frame of another session. Raises Error if the session has ended."""
        if frame.HasField("close") and frame.link.epoch in (self._epoch, 0):
            raise Error(frame.close.code, frame.close.text)
        if frame.link.epoch != self._epoch:
            return False
        if frame.link.sequence != self._received + 1:
            raise Error(ErrorCode.DISCONNECTED, "frames from the router were lost")
        self._received += 1
        self.last_received = now
        return True
