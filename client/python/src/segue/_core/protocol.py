import logging
import math
from collections import deque
from collections.abc import Callable
from functools import partial

from google.protobuf.message import DecodeError

from .._errors import Error, ErrorCode
from .._options import ConnectionState, Options
from ..v1 import client_pb2 as pb
from .calls import Calls
from .consumers import Consumers
from .jobs import Jobs
from .publishes import Publishes
from .requests import Requests
from .routers import Routers
from .session import Session
from .signal import Signal

log = logging.getLogger("segue")

# The oldest events are dropped while a callback or log handler hangs.
_MAX_EVENTS = 10_000
# Before a move, new work waits this long for the answers to earlier work, which may never come.
_MAX_DEFERRAL = 1.0
_DEPARTURE_CHECK_INTERVAL = 0.02
# A client whose fixed password is refused gives up after this time, so that a supervisor can restart it.
_MAX_REFUSED_TIME = 120.0


class Protocol:
    """The state of a connection across its sessions.

    For each new `session`, the owner calls start(), and connects a socket to the session's address. It passes the
    socket's messages to receive() and its failure to lose(), and calls poll() after any change and at the time that
    poll() returned. Times are seconds on a monotonic clock.
    """

    def __init__(self, options: Options) -> None:
        self.routers = Routers(options.endpoints, options.shuffle_routers)
        self.requests = Requests()
        self.publishes = Publishes(options)
        self.consumers = Consumers(self.requests, self._after_revocation)
        self.calls = Calls(self.consumers, self.publishes)
        warn = partial(self._emit, log.warning, "a job with the routing key %r has failed: %s")
        self.jobs = Jobs(self.consumers, self.publishes.rejections, warn)
        self.session: Session | None = None
        #: Fires when a session opens.
        self.opened = Signal()
        #: Fires when deliveries are revoked, also by the end of their session or claim.
        self.revoked = Signal()
        #: Set once the connection has ended for good.
        self.error: Error | None = None
        #: Calls of the logger and of the application's callbacks, which the owner takes and runs.
        self.events: deque[Callable[[], object]] = deque(maxlen=_MAX_EVENTS)
        self._options = options
        self._blocked_shards: set[int] = set()
        self._blocked_reason: str | None = None
        self._had_session = False
        self._refused_since = math.inf
        self._hello = pb.Hello(
            protocol_version=1,
            client_name=options.client_name,
            producer_id=options.producer_id,
            vhost=options.vhost,
            user=options.user,
            password=options.password,
            heartbeat_ms=round(options.heartbeat * 1000),
            accepts_window=True,
            accepts_login_heartbeats=True,
            sends_pings=True,
            accepts_reconnect=True,
        )

    @property
    def open_session(self) -> Session | None:
        session = self.session
        return session if session and session.open else None

    def close(self, error: Error) -> None:
        if self.error:
            return
        self.error = error
        self._emit(self._options.on_state, ConnectionState.CLOSED, None if error.code == ErrorCode.CLOSED else error)
        self.consumers.expire_claims(math.inf)
        if session := self.open_session:
            self._end(session)
            self.consumers.send(session)
            session.send(pb.ClientFrame(close=pb.Close()))

    def start(self, addresses: list[str], token: str | None, now: float) -> None:
        """Continues the connection attempt with the addresses of the session's endpoint."""
        assert self.session
        self.session.address = self.routers.choose(addresses)
        self.session.last_received = now
        if token is not None:
            self._hello.password = token
        self._hello.catalog_index = self.requests.catalog_index
        self.session.send(pb.ClientFrame(hello=self._hello))

    def poll(self, now: float, read_at: float | None = None) -> float:
        """Runs the timers and adds frames to the session's output. Returns the time of the next call.

        `read_at` is when the socket was last read. The router's silence counts only up to then, because this thread may
        have been kept from running since.
        """
        self.consumers.now = now
        # The claims expire first, so that no Consume names a delivery after its grace period.
        return min(self.consumers.expire_claims(now), self._poll_session(now, read_at))

    def _poll_session(self, now: float, read_at: float | None) -> float:
        session = self.session
        if self.error:
            return now
        if not session:
            if now < self.routers.next_attempt:
                return self.routers.next_attempt
            self.session = session = Session(self.routers.current, now)
        heartbeat = session.limits.heartbeat_ms / 1000
        silence_limit = 2 * heartbeat if session.open else self.routers.attempt_timeout
        expiry = session.last_received + silence_limit
        if (now if read_at is None else read_at) >= expiry:
            subject = "the router was silent" if session.address else "the name lookup or the token function hung"
            self.lose(Error(ErrorCode.DISCONNECTED, f"{subject} for {silence_limit:g} s"), now)
            return now
        if not session.open:
            return expiry
        if session.departure and now >= session.departure[1]:
            session.departure = None
            self.consumers.resume()
        defers = self._defers_work(session, now)
        # In this order, a request sees the effect of earlier publishes and settlements.
        if not defers:
            self.calls.send()
        self.publishes.send(session, defers)
        deadline = self.consumers.send(session)
        self.requests.send(session, defers)
        if session.departure:
            if defers and not (self.calls.awaits_reply or self.publishes.awaits_confirm or self.requests.awaits_reply):
                session.send(pb.ClientFrame(close=pb.Close(will_claim=True)))
                session.has_left = True
                self.lose(Error(ErrorCode.CONNECTION_FORCED, session.departure[0].reason), now)
                return now
            deadline = min(deadline, session.departure[1], session.defers_until or now + _DEPARTURE_CHECK_INTERVAL)
        if now >= session.last_sent + heartbeat / 2:
            session.send(pb.ClientFrame(heartbeat=pb.Heartbeat()))
            session.last_sent = now
        return min(expiry, session.last_sent + heartbeat / 2, deadline)

    def receive(self, parts: list[bytes], now: float) -> None:
        """Handles one ZeroMQ message from the router."""
        if not self.session or self.error:
            return
        self.consumers.now = now
        try:
            frame = pb.RouterFrame.FromString(parts[0])
            if self.session.accept(frame, now):
                self._dispatch(self.session, frame, b"".join(parts[1:]))
        except DecodeError:
            text = "received a malformed frame; check that the endpoint belongs to a router"
            self.lose(Error(ErrorCode.FRAME_ERROR, text), now)
        except Error as error:
            self.lose(error.copy(), now)

    def lose(self, reason: Error, now: float) -> None:
        """Ends the session or the connection attempt, and schedules the next attempt."""
        session, self.session = self.session, None
        if not session:
            return
        self.consumers.now = now
        if session.open:
            self.consumers.hold_jobs(session)
        self._end(session)
        if session.departure:
            self.routers.moved()
        else:
            self.routers.failed(reason, now - session.started if session.open else 0, now)
        if not session.open:
            self._emit(log.debug, "cannot connect to %s: %s", session.endpoint, reason)
            self._emit(self._options.on_attempt_failed, session.endpoint, reason)
            if self._gives_up(reason, now):
                text = f"every router refused the client: {self.routers.describe_errors()}"
                if reason.code == ErrorCode.ACCESS_REFUSED and not self._hello.password:
                    text += "; pass user= and password= to connect(), which ignores SEGUE_USER and SEGUE_PASSWORD"
                self.close(Error(reason.code, text))
            return
        if session.has_left:
            self._emit(log.info, "left %s: %s", session.endpoint, reason)
        else:
            self._emit(log.warning, "lost the connection to %s: %s", session.endpoint, reason)
        self.routers.errors.clear()
        self.publishes.end_session()
        self.consumers.end_session(3 * session.limits.heartbeat_ms / 1000 + self._options.timeout)
        self.requests.end_session(reason)
        self.calls.end_session()
        self._set_blocked(None)
        # A new session would repeat the invalid frame, or evict the program that now uses the producer id.
        if reason.code in (ErrorCode.FRAME_ERROR, ErrorCode.NOT_ALLOWED):
            self.close(reason)
        elif not self.error:
            self._emit(self._options.on_state, ConnectionState.CONNECTING, reason)

    def _end(self, session: Session) -> None:
        session.ended = True
        session.revocable.clear()
        self._after_revocation()

    def _after_revocation(self) -> None:
        self.jobs.release_revoked()
        self.revoked.fire()

    def _gives_up(self, reason: Error, now: float) -> bool:
        """Returns True if a failed connection attempt ends the connection."""
        if not self._had_session or reason.code != ErrorCode.ACCESS_REFUSED:
            return self.routers.all_refused()
        # The password may be in the middle of a change.
        if self._refused_since == math.inf:
            self._refused_since = now
            self._emit(log.warning, "the login was refused, and will be tried again: %s", reason)
        has_fixed_password = not (self._options.token or self._options.password_file)
        return has_fixed_password and now - self._refused_since >= _MAX_REFUSED_TIME

    def _defers_work(self, session: Session, now: float) -> bool:
        """Returns True if new work must wait for a move. Until a move can start, the application uses the session."""
        if not session.departure or self._has_jobs(session) or now >= (session.defers_until or math.inf):
            session.defers_until = None
        elif not session.defers_until:
            session.defers_until = now + _MAX_DEFERRAL
        return session.defers_until is not None

    def _has_jobs(self, session: Session) -> bool:
        """Returns True if a move must wait for a job. No claim keeps the queues of a session, which a job may need."""
        is_only_router = session.departure is not None and session.departure[0].is_only_router
        needs_session = self.calls.awaits_reply or bool(self.requests.temporary_queues)
        return self.consumers.has_jobs(session, is_only_router or needs_session)

    def _emit(self, function: Callable[..., object] | None, *arguments: object) -> None:
        if function:
            self.events.append(partial(function, *arguments))

    def _set_blocked(self, reason: str | None) -> None:
        if reason is None:
            self._blocked_shards.clear()
        if reason != self._blocked_reason:
            self._blocked_reason = reason
            self._emit(self._options.on_blocked, reason)

    def _dispatch(self, session: Session, frame: pb.RouterFrame, bodies: bytes) -> None:
        kind = frame.WhichOneof("body")
        if kind != "heartbeat" and session.open == (kind == "hello_ok"):
            raise Error(ErrorCode.FRAME_ERROR, f"the router sent an unexpected {kind} frame")
        match kind:
            case "hello_ok":
                self._emit(log.info, "connected to router %s at %s", frame.hello_ok.router_id, session.endpoint)
                self._emit(self._options.on_state, ConnectionState.CONNECTED, None)
                session.limits, session.open = frame.hello_ok, True
                self._had_session, self._refused_since = True, math.inf
                self.publishes.begin_session(session.limits)
                self.opened.fire()
            case "reply":
                self.requests.on_reply(frame.reply, bodies)
            case "confirm":
                self.publishes.on_confirm(frame.confirm)
            case "return_message":
                self.publishes.on_return(frame.return_message)
            case "credit":
                self.publishes.on_credit(frame.credit)
            case "deliver":
                self.consumers.on_deliver(session, frame.deliver, bodies)
                self.calls.dispatch()
            case "revoked":
                self.consumers.on_revoked(session, frame.revoked)
                self._after_revocation()
            case "reconnect":
                session.departure = (frame.reconnect, self.consumers.now + frame.reconnect.timeout_ms / 1000)
                self.consumers.pause(frame.reconnect.consumers)
            case "consumer_cancelled":
                self.consumers.on_cancelled(session, frame.consumer_cancelled)
            case "settle_ok" if frame.settle_ok.confirm_id:
                error = frame.settle_ok.error if frame.settle_ok.HasField("error") else None
                self.requests.on_reply(pb.Reply(request_id=frame.settle_ok.confirm_id, error=error), b"")
            case "settle_ok":
                self._emit(log.warning, "a settlement had no effect: %s", frame.settle_ok.error.text)
            case "blocked":
                self._emit(log.warning, "the broker is holding back publishes: %s", frame.blocked.reason)
                self._blocked_shards.update(frame.blocked.shards)
                self._set_blocked(frame.blocked.reason)
            case "unblocked":
                self._emit(log.info, "the broker accepts publishes for shards %s again", list(frame.unblocked.shards))
                self._blocked_shards.difference_update(frame.unblocked.shards)
                if not self._blocked_shards or not frame.unblocked.shards:
                    self._set_blocked(None)
