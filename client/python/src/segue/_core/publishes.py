from collections import deque
from collections.abc import Iterator

from .._errors import Error, ErrorCode
from .._options import Options
from ..v1 import client_pb2 as pb
from ..v1 import types_pb2
from .session import FRAME_OVERHEAD_BYTES, Session
from .signal import Signal

#: The credit that a message costs in addition to its body.
MESSAGE_COST = 64
_MAX_BATCH_BYTES = 512 << 10
_MAX_REMEMBERED_REJECTIONS = 1000


class Confirmation:
    """The outcome of one publish, which Connection.wait_for_confirm() waits for."""

    __slots__ = ("seq", "done", "error", "_changed")

    def __init__(self, seq: int) -> None:
        #: The message's sequence number.
        self.seq = seq
        #: True once the broker has confirmed or rejected the message.
        self.done = False
        #: The reason for a rejection. Valid once `done` is True.
        self.error: Error | None = None
        self._changed: Signal | None = None


# The confirmation, serialized header and body of a message.
_Message = tuple[Confirmation, bytes, bytes]


class Publishes:
    """Keeps messages until they are confirmed, sends them within the router's limits, and resends them."""

    def __init__(self, options: Options) -> None:
        #: Fires when messages are confirmed or rejected.
        self.changed = Signal()
        self.next_seq = options.first_seq
        #: Every lower sequence number is confirmed or rejected.
        self.settled_below = options.first_seq
        self._options = options
        self._unconfirmed: dict[int, _Message] = {}
        self._unconfirmed_bytes = 0
        self._unsent: deque[_Message] = deque()
        self._unreported: dict[int, Error] = {}
        self._sent_through = self._sent_in_earlier_sessions = 0
        # The flow control of the current session.
        self._granted = self._spent = self._window = self._in_flight_cost = 0

    def __len__(self) -> int:
        return len(self._unconfirmed)

    def add(self, header: bytes, body: bytes) -> Confirmation | None:
        """Queues a message for sending. Returns None if too many are unconfirmed."""
        options = self._options
        if len(self._unconfirmed) >= options.max_in_flight_messages:
            return None
        if self._unconfirmed_bytes >= options.max_in_flight_bytes:
            return None
        confirmation = Confirmation(self.next_seq)
        self._unconfirmed[self.next_seq] = message = (confirmation, header, body)
        self._unsent.append(message)
        self._unconfirmed_bytes += len(header) + len(body)
        self.next_seq += 1
        return confirmation

    def watch(self, confirmation: Confirmation) -> Signal:
        """Returns a signal for the outcome of one message. The caller becomes responsible for reporting it."""
        self._unreported.pop(confirmation.seq, None)
        if confirmation._changed is None:
            confirmation._changed = Signal()
        return confirmation._changed

    def unwatch(self, confirmation: Confirmation) -> None:
        """Leaves it to take_rejection() to report the outcome, after the caller of watch() has given up."""
        if not confirmation._changed:
            confirmation._changed = None
            if confirmation.done and confirmation.error:
                self._remember(confirmation.seq, confirmation.error)

    def take_rejection(self) -> Error | None:
        """Returns the first rejection that has not been reported, and forgets the others."""
        first = next(iter(self._unreported.values()), None)
        self._unreported.clear()
        return first

    def begin_session(self, limits: pb.HelloOk) -> None:
        self._granted, self._window = limits.publish_credit, limits.publish_window
        self._spent = self._in_flight_cost = 0
        self._sent_in_earlier_sessions = self._sent_through
        self._unsent = deque(self._unconfirmed.values())

    def send(self, session: Session) -> None:
        """Sends everything that flow control allows. A batch is whatever has accumulated since the last call."""
        while self._unsent:
            confirmation, header, body = self._unsent[0]
            limits = session.limits
            if len(body) > limits.max_message_bytes or len(header) + 2 * FRAME_OVERHEAD_BYTES > limits.max_frame_bytes:
                self._unsent.popleft()
                text = (
                    f"the message has a body of {len(body)} bytes and a header of {len(header)} bytes; "
                    f"the limits are {limits.max_message_bytes} bytes (limits.max_message_bytes) and 64 KiB"
                )
                confirmation.error = Error(ErrorCode.CONTENT_TOO_LARGE, text)
                self._settle(confirmation.seq)
                self._notify()
            elif not self._send_batch(session):
                return

    def _send_batch(self, session: Session) -> bool:
        limits, unsent = session.limits, self._unsent
        first_seq = unsent[0][0].seq
        in_flight = len(self._unconfirmed) - len(unsent)
        max_count = min(len(unsent), self._options.max_batch_messages, limits.max_unconfirmed - in_flight)
        # A message that is too large for the router is also too large to join a batch.
        room = min(_MAX_BATCH_BYTES, limits.max_message_bytes, limits.max_frame_bytes - FRAME_OVERHEAD_BYTES)
        credit = self._granted - self._spent
        window = self._window - self._in_flight_cost if self._window else credit
        headers: dict[bytes, int] = {}
        indexes: list[int] = []
        bodies: list[bytes] = []
        cost = 0
        for seq in range(first_seq, first_seq + max_count):
            confirmation, header, body = unsent[0]
            message_cost = len(body) + MESSAGE_COST
            room -= message_cost if header in headers else message_cost + len(header)
            if confirmation.seq != seq or cost + message_cost > credit or cost >= window or (room < 0 and bodies):
                break
            unsent.popleft()
            cost += message_cost
            indexes.append(headers.setdefault(header, len(headers)))
            bodies.append(body)
        if not bodies:
            return False
        self._spent += cost
        self._in_flight_cost += cost
        self._sent_through = max(self._sent_through, first_seq + len(bodies) - 1)
        frame = pb.ClientFrame(publish=pb.Publish(first_seq=first_seq, settled_below=self.settled_below))
        batch = types_pb2.RawMessageBatch(
            headers=list(headers), header_index=indexes if len(headers) > 1 else None, sizes=list(map(len, bodies))
        )
        frame.publish.batch.MergeFromString(batch.SerializeToString())
        session.send(frame, b"".join(bodies))
        return True

    def on_credit(self, credit: pb.Credit) -> None:
        self._granted = max(self._granted, credit.granted_bytes)
        self._window = credit.window_bytes or self._window

    def on_return(self, returned: pb.Return) -> None:
        if message := self._unconfirmed.get(returned.seq):
            message[0].error = Error(returned.error.code, returned.error.text)

    def on_confirm(self, confirm: pb.Confirm) -> None:
        self._granted = max(self._granted, confirm.granted_bytes)
        for seqs in confirm.confirmed:
            for seq in self._in_flight(seqs):
                self._in_flight_cost -= self._settle(seq)
        for rejected in confirm.rejected:
            for seq in self._in_flight(rejected.seqs):
                text = rejected.error.text
                if seq <= self._sent_in_earlier_sessions and rejected.error.code != ErrorCode.QUEUE_FULL:
                    text += "; a copy sent before the reconnect may have been stored"
                self._unconfirmed[seq][0].error = Error(rejected.error.code, text)
                self._in_flight_cost -= self._settle(seq)
        self._notify()

    def end_session(self) -> None:
        # A Return without its Confirm no longer counts, because the resent message may be routable.
        for confirmation, _, _ in self._unconfirmed.values():
            confirmation.error = None

    def _in_flight(self, seqs: types_pb2.Range) -> Iterator[int]:
        end = self._unsent[0][0].seq if self._unsent else self.next_seq
        candidates = range(max(seqs.first, self.settled_below), min(seqs.last + 1, end))
        return filter(self._unconfirmed.__contains__, candidates)

    def _settle(self, seq: int) -> int:
        """Completes a message. Returns its cost."""
        confirmation, header, body = self._unconfirmed.pop(seq)
        self._unconfirmed_bytes -= len(header) + len(body)
        confirmation.done = True
        if confirmation._changed is not None:
            confirmation._changed.fire()
        elif confirmation.error:
            self._remember(seq, confirmation.error)
        return len(body) + MESSAGE_COST

    def _remember(self, seq: int, error: Error) -> None:
        # Rejections beyond the limit share the key 0, which watch() never removes.
        key = seq if len(self._unreported) < _MAX_REMEMBERED_REJECTIONS else 0
        self._unreported.setdefault(key, Error(error.code, f"message {seq} was not accepted: {error.text}"))

    def _notify(self) -> None:
        while self.settled_below < self.next_seq and self.settled_below not in self._unconfirmed:
            self.settled_below += 1
        self.changed.fire()
