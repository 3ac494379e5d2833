import _thread
from collections import deque
from collections.abc import Iterator

from .._errors import Error, ErrorCode
from .._options import Options
from ..v1 import client_pb2 as pb
from ..v1 import types_pb2
from .rejections import Confirmation, JobPublisher, Publisher, Rejections
from .session import FRAME_OVERHEAD_BYTES, Session
from .signal import Signal

#: The credit that a message costs in addition to its body.
MESSAGE_COST = 64
_MAX_BATCH_BYTES = 512 << 10


class Publishes:
    """Keeps messages until they are confirmed, sends them within the router's limits, and resends them."""

    def __init__(self, options: Options) -> None:
        #: Fires when messages are confirmed or rejected.
        self.changed = Signal()
        self.rejections = Rejections()
        #: Every lower sequence number is confirmed or rejected.
        self.settled_below = options.first_seq
        self._options = options
        # The last message that _admit() has seen, followed by the newer ones.
        self._added = deque([Confirmation(b"", b"", None)])
        self._added[0].seq = options.first_seq - 1
        # Keeps two threads from taking the same sequence number. gevent does not replace this class.
        self._lock = getattr(_thread, "RLock")()
        self._sealed = self._defers = False
        # The window is full once the last message has reached one of these limits.
        self._seq_limit = options.first_seq - 1 + options.max_in_flight_messages
        self._bytes_limit = options.max_in_flight_bytes
        self._unconfirmed: dict[int, Confirmation] = {}
        self._unsent: deque[Confirmation] = deque()
        self._sent_through = self._sent_in_earlier_sessions = 0
        # The flow control of the current session.
        self._granted = self._spent = self._window = self._in_flight_cost = 0

    def __len__(self) -> int:
        """Any thread. Returns the number of unconfirmed messages."""
        return self.last_seq - self._seq_limit + self._options.max_in_flight_messages

    @property
    def last_seq(self) -> int:
        return self._added[-1].seq

    @property
    def has_new(self) -> bool:
        return len(self._added) > 1

    def add(self, header: bytes, body: bytes, publisher: Publisher | None) -> Confirmation | None:
        """Any thread. Queues a message for sending. Returns None if too many are unconfirmed, or after seal().

        Without a `publisher`, a rejection is reported only through the result.
        """
        message = Confirmation(header, body, publisher)
        size, added, new = len(header) + len(body), self._added, iter((message,))
        job = publisher if isinstance(publisher, JobPublisher) else None
        # This block calls nothing and allocates no container or iterator, so no signal handler or finalizer runs in it.
        with self._lock:
            last = added[-1]
            if last.seq >= self._seq_limit or last._total >= self._bytes_limit or self._sealed:
                return None
            message.seq = last.seq + 1
            message._total = last._total + size
            if job is not None:
                job.added += 1
            added += new
        return message

    def seal(self) -> None:
        """Any thread. Refuses all further messages."""
        with self._lock:
            self._sealed = True

    @staticmethod
    def watch(message: Confirmation) -> Signal:
        """Any thread. Returns a signal for the outcome of one message."""
        signal = Signal()
        if message._changed is None:
            message._changed = signal
        return message._changed

    def _admit(self) -> None:
        added = self._added
        for _ in range(len(added) - 1):
            added.popleft()
            message = added[0]
            self._unconfirmed[message.seq] = message
            self._unsent.append(message)

    def begin_session(self, limits: pb.HelloOk) -> None:
        self._granted, self._window = limits.publish_credit, limits.publish_window
        self._spent = self._in_flight_cost = 0
        self._sent_in_earlier_sessions = self._sent_through
        self._unsent = deque(self._unconfirmed.values())

    @property
    def awaits_confirm(self) -> bool:
        return bool(self._unconfirmed)

    def send(self, session: Session, defers: bool = False) -> None:
        """Sends everything that flow control allows. A batch is whatever has accumulated since the last call.

        While `defers` stays true, the messages that are added after the first such call are kept for later.
        """
        self.rejections.prune()
        if not (defers and self._defers):
            self._admit()
        self._defers = defers
        while self._unsent:
            message, limits = self._unsent[0], session.limits
            header, body = message._header, message._body
            if len(body) > limits.max_message_bytes or len(header) + 2 * FRAME_OVERHEAD_BYTES > limits.max_frame_bytes:
                self._unsent.popleft()
                text = (
                    f"the message has a body of {len(body)} bytes and a header of {len(header)} bytes; "
                    f"the limits are {limits.max_message_bytes} bytes (limits.max_message_bytes) and 64 KiB"
                )
                message.error = Error(ErrorCode.CONTENT_TOO_LARGE, text)
                self._settle(message.seq)
                self._notify()
            elif not self._send_batch(session):
                return

    def _send_batch(self, session: Session) -> bool:
        limits, unsent = session.limits, self._unsent
        first_seq = unsent[0].seq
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
            message = unsent[0]
            header, body = message._header, message._body
            message_cost = len(body) + MESSAGE_COST
            room -= message_cost if header in headers else message_cost + len(header)
            if message.seq != seq or cost + message_cost > credit or cost >= window or (room < 0 and bodies):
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
            message.error = Error(returned.error.code, returned.error.text)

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
                self._unconfirmed[seq].error = Error(rejected.error.code, text)
                self._in_flight_cost -= self._settle(seq)
        self._notify()

    def end_session(self) -> None:
        # A Return without its Confirm no longer counts, because the resent message may be routable.
        for message in self._unconfirmed.values():
            message.error = None

    def _in_flight(self, seqs: types_pb2.Range) -> Iterator[int]:
        end = self._unsent[0].seq if self._unsent else self._added[0].seq + 1
        candidates = range(max(seqs.first, self.settled_below), min(seqs.last + 1, end))
        return filter(self._unconfirmed.__contains__, candidates)

    def _settle(self, seq: int) -> int:
        """Completes a message. Returns its cost."""
        message = self._unconfirmed.pop(seq)
        size = len(message._body)
        self._seq_limit += 1
        self._bytes_limit += len(message._header) + size
        message._header = message._body = b""
        if message.error:
            self.rejections.add(message)
        message.done = True
        if message._changed:
            message._changed.fire()
        if isinstance(job := message._publisher, JobPublisher):
            job.settled += 1
            if job.on_settled and job.settled == job.added:
                job.on_settled()
        return size + MESSAGE_COST

    def _notify(self) -> None:
        below, end = self.settled_below, self._added[0].seq + 1
        while below < end and below not in self._unconfirmed:
            below += 1
        self.settled_below = below
        self.changed.fire()
