from collections import OrderedDict
from dataclasses import dataclass, field

from .._errors import Error, ErrorCode
from ..v1 import client_pb2 as pb
from .consumers import Consumers, Subscription
from .messages import Message
from .publishes import Publishes
from .rejections import Confirmation
from .signal import Signal

REPLY_QUEUE = "amq.reply-to"


@dataclass(eq=False)
class Call:
    """A request message that awaits its reply."""

    id: str
    header: bytes
    body: bytes
    changed: Signal = field(default_factory=Signal)
    #: Set once the request has been published.
    confirmation: Confirmation | None = None
    reply: Message | None = None
    failure: Error | None = None

    @property
    def error(self) -> Error | None:
        return self.failure or (self.confirmation.error if self.confirmation and self.confirmation.done else None)

    def is_done(self) -> bool:
        return bool(self.reply or self.error)


class Calls:
    """Publishes requests while the session has a reply queue, and matches replies with them by correlation id."""

    def __init__(self, consumers: Consumers, publishes: Publishes) -> None:
        self._consumers = consumers
        self._publishes = publishes
        self._unsent: OrderedDict[str, Call] = OrderedDict()
        self._pending: dict[str, Call] = {}
        self._replies: Subscription | None = None

    def start(self, call: Call) -> None:
        if not self._replies or self._replies.ended:
            self._replies = Subscription(pb.Consume(queue=REPLY_QUEUE, no_ack=True))
            self._consumers.subscribe(self._replies)
        self._unsent[call.id] = call

    def forget(self, call: Call) -> None:
        self._unsent.pop(call.id, None)
        self._pending.pop(call.id, None)

    @property
    def awaits_reply(self) -> bool:
        return bool(self._pending)

    def send(self) -> None:
        if self._replies and self._replies.error:
            self._fail(self._unsent, self._replies.error)
        while self._unsent and self._replies and self._replies.active:
            call = next(iter(self._unsent.values()))
            if not (confirmation := self._publishes.add(call.header, call.body, None)):
                return
            confirmation._changed, call.confirmation = call.changed, confirmation
            self._pending[call.id] = self._unsent.pop(call.id)

    def dispatch(self) -> None:
        """Completes the calls whose replies have arrived. Discards late and duplicate replies."""
        while self._replies and (message := self._replies.take()):
            self._consumers.report_received(self._replies)
            if call := self._pending.pop(message.header.properties.correlation_id, None):
                call.reply = message
                call.changed.fire()

    def end_session(self) -> None:
        # The reply queue was deleted with the session, so no reply can arrive.
        text = "the connection was lost; the request may still be processed"
        self._fail(self._pending, Error(ErrorCode.DISCONNECTED, text))

    @staticmethod
    def _fail(calls: dict[str, Call], error: Error) -> None:
        for call in calls.values():
            call.failure = error
            call.changed.fire()
        calls.clear()
