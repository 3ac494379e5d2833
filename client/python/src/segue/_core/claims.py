"""Keeps a consumer's running jobs from one session to the next. See Claim in client.proto."""

import math
import secrets
from collections import deque
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass
from itertools import islice

from ..v1 import client_pb2 as pb
from .messages import Message, track
from .session import Session

#: Replaces the session of a delivery until the broker has answered its claim.
PENDING = Session("", 0)
#: Replaces the session of a delivery that can no longer be claimed.
LOST = Session("", 0)
LOST.ended = True

_MAX_RUNNING = 65_536
_MAX_ACKED_RANGES = 4096
_MAX_RANGE_BYTES = 32
# A router that is still heard this many seconds after an acknowledgement has passed it on.
_ACK_MEMORY = 5.0
# A range of acknowledgements grows only for this many seconds, so that its start can be forgotten.
_MAX_RANGE_AGE = 1.0


@dataclass(slots=True)
class _Acks:
    source: int
    first: int
    end: int
    #: No acknowledgement in the range is later than this.
    until: float


class Claim:
    """What one consumer names when it subscribes again. Outlives a closed consumer while that has deliveries."""

    def __init__(self, consume: pb.Consume) -> None:
        self.consume = consume
        consume.claim.secret = secrets.token_bytes(16)
        #: The broker's grace period in seconds, or 0 if it keeps nothing for this consumer.
        self.grace = 0.0
        #: The end of the grace period while the claim is pending, or else infinity.
        self.deadline = math.inf
        self._running: list[Message] = []
        # The deliveries in the last Consume. They get tags even if the deadline passes before its reply.
        self._named: list[Message] = []
        self._acked: deque[_Acks] = deque(maxlen=_MAX_ACKED_RANGES)
        self._deferred: dict[Hashable, Callable[[], None]] = {}

    @property
    def is_pending(self) -> bool:
        return self.deadline != math.inf

    @property
    def has_settlements(self) -> bool:
        """True if a settlement waits for the claim."""
        return any(message.settled for message in self._running)

    def on_ack(self, message: Message, now: float) -> None:
        """Remembers an acknowledgement, which a dying router may lose."""
        last = self._acked[-1] if self._acked else None
        if last and last.end == message.ticket and last.source == message.source and now <= last.until:
            last.end += 1
        else:
            self._forget_acks(message.session)
            self._acked.append(_Acks(message.source, message.ticket, message.ticket + 1, now + _MAX_RANGE_AGE))

    def defer(self, key: Hashable, action: Callable[[], None]) -> None:
        """Calls `action` once the claim is no longer pending. Ignores a repeated key, as of a second extend()."""
        self._deferred.setdefault(key, action)

    def hold(self, session: Session, running: Iterable[Message]) -> None:
        """Keeps deliveries valid beyond their session. Requires that the session is not yet marked as ended."""
        if not self.is_pending:
            self.deadline = session.last_received + self.grace
            self._forget_acks(session)
        # The deliveries may fill half of a frame, and the acknowledgements a quarter. The rest is redelivered.
        room = session.limits.max_frame_bytes // _MAX_RANGE_BYTES
        self._running += islice(running, max(min(room // 2, _MAX_RUNNING) - len(self._running), 0))
        while len(self._acked) > room // 4:
            self._acked.popleft()
        for message in self._running:
            message.session = PENDING

    def next_attempt(self) -> None:
        """Writes the claim into `consume`."""
        claim, self._named = self.consume.claim, self._running.copy()
        claim.attempt += 1
        del claim.running[:], claim.acked[:]
        for message in self._named:
            last = claim.running[-1] if claim.running else None
            if last and last.source == message.source and last.first + last.count == message.ticket:
                last.count += 1
            else:
                claim.running.add(source=message.source, first=message.ticket, count=1)
        for acks in self._acked:
            claim.acked.add(source=acks.source, first=acks.first, count=acks.end - acks.first)

    def accept(self, session: Session, grace_ms: int, now: float) -> list[int]:
        """Moves the deliveries to the new consumer. Returns the tags of those that were abandoned meanwhile."""
        self.grace, named, self._named = grace_ms / 1000, self._named, []
        if not grace_ms:
            return []
        for acks in self._acked:
            acks.until = now  # the new router may lose them too
        if not self.is_pending:
            return list(range(1, len(named) + 1))
        for tag, message in enumerate(named, 1):
            message.consumer, message.tag, message.session = self.consume.consumer, tag, session
        track(session, self.consume.consumer, 1, named)
        return []

    def end(self) -> None:
        """Abandons the deliveries that accept() has not moved, and runs the deferred actions."""
        for message in self._running:
            if message.session is PENDING:
                message.session = LOST
        deferred, self._deferred, self._running, self.deadline = self._deferred, {}, [], math.inf
        for action in deferred.values():
            action()

    def _forget_acks(self, session: Session) -> None:
        while self._acked and self._acked[0].until < session.last_received - _ACK_MEMORY:
            self._acked.popleft()
