import itertools
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field

from .._errors import Error, ErrorCode
from ..v1 import client_pb2 as pb
from .session import FRAME_OVERHEAD_BYTES, Session
from .signal import Signal

# Below the routers' default limits on outstanding requests and confirmed settlements.
_MAX_IN_FLIGHT = 1000

# A test compares these with the broker's table of requests.
REPEATABLE_OPERATIONS = frozenset({"queue_status", "exchange_declare", "bind", "unbind"})


def is_repeatable(request: pb.Request) -> bool:
    """Returns whether a request may be sent again after a reconnect, although it may have taken effect."""
    if request.HasField("queue_declare"):
        # The broker generates a name for each unnamed declare, so it would create a second queue.
        return bool(request.queue_declare.name)
    return request.WhichOneof("operation") in REPEATABLE_OPERATIONS


@dataclass(eq=False)
class Request:
    """A Request frame, or a Settle frame that asks for confirmation, and its answer."""

    frame: pb.ClientFrame
    #: Whether the frame refers to the current session, and so must not be sent in a later one.
    session_only: bool = False
    #: Called with the answer, even if the caller has stopped waiting.
    on_done: Callable[["Request"], None] | None = None
    id: int = 0
    done: bool = False
    abandoned: bool = False
    error: Error | None = None
    reply: pb.Reply = field(default_factory=pb.Reply)
    bodies: bytes = b""
    changed: Signal = field(default_factory=Signal)


class Requests:
    """Sends requests and matches them with their answers."""

    def __init__(self) -> None:
        self.catalog_index = 0
        #: The names of the session's exclusive queues. All auto-delete ones, whose end is unknown, share "".
        self.temporary_queues: set[str] = set()
        self._ids = itertools.count(1)
        self._waiting: OrderedDict[int, Request] = OrderedDict()
        self._sent: dict[int, Request] = {}

    def submit(self, request: Request) -> Request:
        request.id = next(self._ids)
        if request.frame.HasField("settle"):
            request.frame.settle.confirm_id = request.id
        else:
            request.frame.request.request_id = request.id
        self._waiting[request.id] = request
        return request

    def abandon(self, request: Request) -> None:
        """Ensures that a request is not sent, or not sent again, after its caller has stopped waiting."""
        request.abandoned = True
        self._waiting.pop(request.id, None)

    @property
    def awaits_reply(self) -> bool:
        return bool(self._sent)

    def send(self, session: Session, defers: bool = False) -> None:
        """Before a move, keeps the gets for the next session. With `defers`, keeps all requests that can wait."""

        def is_sendable(request: Request) -> bool:
            return request.session_only or not (defers or (session.departure and request.frame.request.HasField("get")))

        while self._waiting and len(self._sent) < _MAX_IN_FLIGHT:
            if not (request := next(filter(is_sendable, self._waiting.values()), None)):
                return
            del self._waiting[request.id]
            size, limit = request.frame.ByteSize() + FRAME_OVERHEAD_BYTES, session.limits.max_frame_bytes
            if size > limit:
                text = f"the request has {size} bytes, but the router accepts at most {limit} (limits.max_frame_bytes)"
                self.finish(request, Error(ErrorCode.CONTENT_TOO_LARGE, text))
            else:
                self._sent[request.id] = request
                session.send(request.frame)

    def on_reply(self, reply: pb.Reply, bodies: bytes) -> None:
        self.catalog_index = max(self.catalog_index, reply.catalog_index)
        if request := self._sent.pop(reply.request_id, None):
            request.reply, request.bodies = reply, bodies
            operation = request.frame.request
            if reply.HasField("queue_declare_ok") and operation.queue_declare.exclusive:
                self.temporary_queues.add("" if operation.queue_declare.auto_delete else reply.queue_declare_ok.name)
            elif reply.HasField("queue_delete_ok"):
                self.temporary_queues.discard(operation.queue_delete.name)
            self.finish(request, Error(reply.error.code, reply.error.text) if reply.HasField("error") else None)

    def end_session(self, reason: Error) -> None:
        text = f"the connection was lost, so the operation may or may not have taken effect ({reason})"
        self.temporary_queues.clear()
        sent, waiting = self._sent, self._waiting
        self._sent, self._waiting = {}, OrderedDict()
        for request in [*sent.values(), *waiting.values()]:
            is_unsafe = request.id in sent and not is_repeatable(request.frame.request)
            if request.session_only or request.abandoned or is_unsafe:
                self.finish(request, Error(ErrorCode.DISCONNECTED, text))
            else:
                self._waiting[request.id] = request

    @staticmethod
    def finish(request: Request, error: Error | None) -> None:
        request.error = error
        if request.on_done:
            request.on_done(request)
        request.done = True
        request.changed.fire()
