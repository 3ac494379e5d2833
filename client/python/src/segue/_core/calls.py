import itertools
from dataclasses import dataclass

from .._errors import Error, ErrorCode
from ..v1 import client_pb2 as pb
from .consumers import Consumers, Message, Subscription
from .publishes import Confirmation
from .signal import Signal

REPLY_QUEUE = "amq.reply-to"


@dataclass(eq=False)
class Call:
    """A request message that awaits its reply."""

    confirmation: Confirmation
    changed: Signal
    reply: Message | None = None
    disconnected: bool = False

    @property
    def error(self) -> Error | None:
        if self.disconnected:
            return Error(ErrorCode.DISCONNECTED, "the connection was lost; the request may still be processed")
        return self.confirmation.error if self.confirmation.done else None

    def is_done(self) -> bool:
        return bool(self.reply or self.error)


class Calls:
    """Matches the messages of the session's reply queue with calls, by correlation id."""

    def __init__(self, consumers: Consumers) -> None:
        self.pending: dict[str, Call] = {}
        self._consumers = consumers
        self._ids = itertools.count(1)
        self._replies: Subscription | None = None

    def next_id(self) -> str:
        return str(next(self._ids))

    def reply_subscription(self) -> Subscription:
        if not self._replies or self._replies.ended:
            self._replies = self._consumers.subscribe(pb.Consume(queue=REPLY_QUEUE, no_ack=True))
        return self._replies

    def dispatch(self) -> None:
        """Completes the calls whose replies have arrived. Discards late and duplicate replies."""
        while self._replies and (message := self._consumers.take(self._replies)):
            if call := self.pending.pop(message.header.properties.correlation_id, None):
                call.reply = message
                call.changed.fire()

    def end_session(self) -> None:
        # The reply queue was deleted with the session, so no reply can arrive.
        for call in self.pending.values():
            call.disconnected = True
            call.changed.fire()
        self.pending.clear()
