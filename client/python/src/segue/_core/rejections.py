"""Decides which wait reports a rejected message."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from .._errors import Error
from .signal import Signal

MAX_UNSEEN = 1000


class Publisher:
    """The record of a thread, task or greenlet. It does not refer to its owner, so it keeps no owner alive."""

    __slots__ = ("rejected", "has_run")

    def __init__(self) -> None:
        #: The rejections that have not been raised to the owner.
        self.rejected: Tally | None = None
        #: See Driver.pause().
        self.has_run = False


class JobPublisher(Publisher):
    """The record of a job of serve(), which all threads and tasks in the job's context share."""

    __slots__ = ("is_running", "owns_rejections", "added", "settled", "on_settled")

    def __init__(self) -> None:
        super().__init__()
        #: False once the handler has ended. Later publishes do not belong to the job.
        self.is_running = True
        #: True unless Rejections.hand_over() was called. Nobody else is told about the rejections meanwhile.
        self.owns_rejections = True
        #: The number of the job's publishes.
        self.added = 0
        #: How many of them are confirmed or rejected.
        self.settled = 0
        #: Called when the two numbers become equal.
        self.on_settled: Callable[[], None] | None = None


class Confirmation:
    """The outcome of one publish, which Connection.wait_for_confirm() waits for."""

    __slots__ = ("seq", "done", "error", "_header", "_body", "_total", "_publisher", "_changed", "_own", "_unseen")

    def __init__(self, header: bytes, body: bytes, publisher: Publisher | None) -> None:
        #: The message's sequence number.
        self.seq = 0
        #: True once the broker has confirmed or rejected the message.
        self.done = False
        #: The reason for a rejection. Valid once `done` is True.
        self.error: Error | None = None
        self._header = header
        self._body = body
        self._total = 0  # the bytes of this message and all earlier ones
        self._publisher = publisher
        self._changed: Signal | None = None
        # The tallies that count this message's rejection.
        self._own: Tally | None = None
        self._unseen: Tally | None = None


class Tally:
    """Any number of rejections in constant space. The I/O thread adds them, and callers report them."""

    __slots__ = ("added", "reported", "closed", "first", "last")

    def __init__(self, first: Confirmation) -> None:
        self.added = 0
        #: How many were reported one by one.
        self.reported = 0
        #: True once one error has been raised for all of them.
        self.closed = False
        self.first = self.last = first

    @property
    def pending(self) -> int:
        return 0 if self.closed else self.added - self.reported

    def error(self) -> Error:
        # Prefer a message whose rejection its publisher does not know yet.
        message = self.first if self.first._own else self.last
        assert message.error
        return Error(message.error.code, f"message {message.seq} was not accepted: {message.error.text}")


def _add(tally: Tally | None, message: Confirmation) -> Tally:
    if not tally or not tally.pending:
        tally = Tally(message)
    tally.last = message
    tally.added += 1
    return tally


@dataclass(eq=False, slots=True)
class Wait:
    """A call that waits for one message, or else for all."""

    caller: Publisher
    message: Confirmation | None = None
    #: A rejection that another wait has reported meanwhile.
    error: Error | None = None

    def may_report(self, publisher: Publisher | None) -> bool:
        """Returns False if a rejection of `publisher` would make one job fail for another."""
        return not (isinstance(self.caller, JobPublisher) and isinstance(publisher, JobPublisher))


class Rejections:
    """Remembers each rejection until its publisher has been told, and as unseen until anybody has."""

    def __init__(self) -> None:
        #: The waits in progress, which callers add and remove themselves.
        self.waits: set[Wait] = set()
        # Publishers beyond the limit share the key None, whose tally no publisher can clear as its own.
        self._unseen: dict[Publisher | None, Tally] = {}
        self._has_reported = False

    def add(self, message: Confirmation) -> None:
        if not (publisher := message._publisher):
            return
        self.prune()
        message._own = publisher.rejected = _add(publisher.rejected, message)
        if isinstance(publisher, JobPublisher) and publisher.owns_rejections:
            return
        key = publisher if publisher in self._unseen or len(self._unseen) < MAX_UNSEEN else None
        message._unseen = self._unseen[key] = _add(self._unseen.get(key), message)

    def hand_over(self, job: JobPublisher) -> None:
        """Treats the rejections of a job like any others, because they can no longer make it fail."""
        job.owns_rejections = False
        if (own := job.rejected) and own.pending and len(self._unseen) < MAX_UNSEEN:
            job.rejected, self._unseen[job] = None, own

    def prune(self) -> None:
        if self._has_reported:
            self._has_reported = False
            self._unseen = {key: tally for key, tally in self._unseen.items() if tally.pending}

    def report_one(self, message: Confirmation, caller: Publisher) -> None:
        """Any thread. Notes that `caller` is about to get the error of `message`."""
        unseen, message._unseen = message._unseen, None
        if unseen:
            unseen.reported += 1
        if caller is message._publisher:
            own, message._own = message._own, None
            if own:
                own.reported += 1
        self._has_reported = True

    def report(self, wait: Wait, closing: bool = False) -> Error | None:
        """Any thread. Returns the error with which a wait for all messages ends, and marks it as seen.

        Requires that `wait` is in `waits`.
        """
        if (own := wait.caller.rejected) and own.pending:
            if unseen := self._unseen.get(wait.caller):
                unseen.closed = self._has_reported = True
            for each in self.waits.copy():
                if each.caller is wait.caller:  # another thread or task of the same job
                    each.error = each.error or own.error()
            own.closed = True
            return own.error()
        if wait.error or not self._unseen:
            return wait.error
        waits = self.waits.copy()
        # A rejection for which somebody waits is about to be raised there.
        waiting = {each.caller for each in waits if not each.message}
        awaited = Counter(message._unseen for message in {each.message for each in waits} if message)
        for publisher, tally in self._unseen.copy().items():
            is_free = publisher not in waiting and tally.pending > awaited[tally] and wait.may_report(publisher)
            if tally.pending and (closing or is_free):
                error = tally.error()
                for each in waits:
                    if each is wait or each.may_report(publisher):
                        each.error = each.error or error
                tally.closed = self._has_reported = True
                break
        return wait.error
