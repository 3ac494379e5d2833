import contextlib
import itertools
import math
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from .._errors import Error, ErrorCode
from ..v1 import client_pb2 as pb
from ..v1 import shared_pb2, types_pb2
from .claims import LOST, PENDING, Claim
from .messages import GAP, Message, find_revoked, forget, revoke, unpack
from .pool import Pool
from .publishes import MESSAGE_COST
from .requests import Request, Requests
from .session import Session
from .signal import Signal
from .window import MAX_WINDOW, Window

# While a consumer has more than this buffered, it defers Received, and the router stops delivering.
_BUFFER_BYTES = 4 << 20
_RETRY_BACKOFF = 0.2
# Longer, because each attempt declares and deletes a queue.
_EXCHANGE_RETRY_BACKOFF = 1.0
# How long the broker holds back a message whose key a pool is still running.
_BUSY_KEY_DELAY_MS = 500
# Keeps a Settle frame below the smallest frame limit, 64 KiB, although each range may have a reason.
_MAX_RANGES_PER_FRAME = 100
_TRANSIENT = {ErrorCode.SHARD_UNAVAILABLE, ErrorCode.CATALOG_UNAVAILABLE, ErrorCode.TIMEOUT, ErrorCode.SHARD_BLOCKED}

# The outcome, the delay in milliseconds, unseen, the reason and was_revoked. See SettledTags.
_Settlement = tuple[int, int, bool, bytes, bool]
_RELEASE_LOST: _Settlement = (types_pb2.OUTCOME_RELEASE, 0, False, b"", True)


@dataclass(eq=False)
class Subscription:
    """A consumer. It outlives sessions, and gets a new number each time that it subscribes."""

    consume: pb.Consume
    #: The default prefetch, or None if the application has chosen one, or the router has removed the limit.
    window: Window | None = None
    #: Set for serve().
    pool: Pool | None = None
    #: None with no_ack.
    claim: Claim | None = None
    #: For a subscriber to an exchange: the queue that each session declares, and its bindings.
    declare: pb.QueueDeclare | None = None
    bindings: list[pb.Bind] = field(default_factory=list)
    #: The number that the current session knows it by, or 0.
    number: int = 0
    #: Whether the router has accepted `number`, and whether a router has ever accepted the subscription.
    active: bool = False
    established: bool = False
    #: Any thread may set this, so that no further message is handed out.
    stopped: bool = False
    closing: bool = False
    ended: bool = False
    #: Set if the broker ended the subscription.
    error: Error | None = None
    #: The application takes messages from the left. The I/O thread adds and withdraws them on the right.
    buffer: deque[Message] = field(default_factory=deque)
    end_position: int = 0
    #: Set while the subscription is paused. The application does not see these deliveries.
    deferred: list[Message] | None = None
    #: The reasons for a pause: the router has asked the client to move, or it has yet to answer a request to pause.
    is_leaving: bool = False
    unanswered_pauses: int = 0
    #: See DeliveryBatch.client_keeps_order.
    keeps_order: bool = False
    #: The requeued messages for which the I/O thread has yet to rewind. Any thread may add one, which stops take().
    requeued: set[Message] = field(default_factory=set)
    #: Increases after each change of the buffer by the I/O thread.
    version: int = 0
    #: With a window, the tags of this session's deliveries that are buffered or held by the application, in order.
    unsettled: OrderedDict[int, None] = field(default_factory=OrderedDict)
    #: True if the application's last attempt to take a message found none.
    found_empty: bool = False
    unreported_tag: int = 0
    #: In a stream, the offset of the first message that a reconnect must deliver again.
    next_offset: int | None = None
    #: The prefetch that the router has accepted, and the earliest time for the next automatic Qos.
    limit: int = 1
    qos_at: float = 0
    #: The largest prefetch under which the next delivery may have been sent.
    admitted: int = 1
    retry_at: float = 0
    #: Until this time, an earlier session may still hold the queue for this consumer.
    locked_until: float = -math.inf
    changed: Signal = field(default_factory=Signal)
    #: Called whenever a receive would not wait. Must not block.
    on_ready: Callable[[], None] | None = None

    @property
    def is_ready(self) -> bool:
        return bool(self.buffer or self.stopped or self.error)

    @property
    def rewinds(self) -> bool:
        """True if a requeue must release the buffered messages, which would otherwise overtake it in its group."""
        # Without a window, the queue may have a tight limit, which would drop the released messages.
        return self.keeps_order and bool(self.window) and not self.consume.is_worker_pool

    @property
    def lacks_workers(self) -> bool:
        """True if all workers run jobs that the broker no longer counts. No prefetch limit is then low enough."""
        return self.pool is not None and self.pool.orphans >= self.pool.concurrency

    @property
    def held(self) -> int:
        return max(len(self.unsettled) - len(self.buffer), 0)

    def take(self) -> Message | None:
        """Any thread. Removes the oldest message from the buffer."""
        while not self.requeued:
            try:
                message = self.buffer.popleft()
            except IndexError:
                self.found_empty = True
                return None
            if not (message.tag and message.session_ended):
                self.found_empty = False
                if message.tag and message.offset is not None:
                    self.next_offset = message.offset + 1
                return message
        return None

    def has_room(self) -> bool:
        """Any thread. Returns True if the buffer is small enough for further deliveries."""
        try:
            return self.end_position - self.buffer[0].position <= _BUFFER_BYTES
        except IndexError:
            return True

    def put(self, messages: list[Message]) -> None:
        position = self.end_position
        for message in messages:
            message.position = position
            position += len(message.body) + MESSAGE_COST
        self.end_position = position
        self.buffer += messages
        # The application may already have taken them. It must still look again, so that the window sees it waiting.
        self.notify(is_ready=True)

    def withdraw(self, count: float = math.inf) -> list[Message]:
        """Removes up to `count` of the newest messages. Returns them in their order."""
        messages: list[Message] = []
        with contextlib.suppress(IndexError):  # the application has taken the rest
            while len(messages) < count:
                messages.append(self.buffer.pop())
        if messages:
            self.end_position = messages[-1].position
        return messages[::-1]

    def notify(self, is_ready: bool = False) -> None:
        self.version += 1
        self.changed.fire()
        if self.on_ready and (is_ready or self.is_ready):
            self.on_ready()


class Consumers:
    """Keeps subscriptions alive across sessions, buffers their deliveries and batches settlements."""

    def __init__(self, requests: Requests, on_claim_ended: Callable[[], None]) -> None:
        #: The time of the event that is being handled.
        self.now = 0.0
        self._requests = requests
        # Called when deliveries may have been revoked because their claim has not succeeded.
        self._on_claim_ended = on_claim_ended
        # No pending claim has an earlier deadline.
        self._next_expiry = math.inf
        self._numbers = itertools.count(1)
        self._subscribed: dict[int, Subscription] = {}
        self._unsubscribed: list[Subscription] = []
        # The subscriptions whose windows have a running period, or a size that the router does not know.
        self._adapting: set[Subscription] = set()
        self._received: dict[int, int] = {}
        # For each consumer, ranges as [first tag, last tag, _Settlement].
        self._settled: dict[int, list[list[Any]]] = {}
        self._has_settled = False

    def subscriptions(self) -> list[Subscription]:
        return [*self._subscribed.values(), *self._unsubscribed]

    def subscribe(self, subscription: Subscription) -> None:
        if not subscription.consume.no_ack:
            subscription.claim = Claim(subscription.consume)
        self._unsubscribed.append(subscription)

    def cancel(self, subscription: Subscription) -> None:
        """Starts to end a subscription. Its buffered messages are then released."""
        if subscription.closing:
            return
        subscription.closing = subscription.stopped = True
        if subscription.active:
            self._send_cancel(subscription)
        elif subscription in self._unsubscribed:
            self._end(subscription)
        subscription.notify()

    def cancel_all(self) -> list[Subscription]:
        """Returns the subscriptions for whose end a closing connection must wait before it calls this again."""
        for subscription in self.subscriptions():
            self.cancel(subscription)
        return [one for one in self.subscriptions() if one.number or (one.claim and one.claim.has_settlements)]

    def set_prefetch(self, subscription: Subscription, request: Request) -> None:
        """Applies the limits of a Qos request, now and in later sessions."""
        qos = request.frame.request.qos
        subscription.window = None
        subscription.consume.prefetch_is_default = False
        subscription.consume.prefetch_count = qos.prefetch_count
        subscription.consume.prefetch_bytes = qos.prefetch_bytes
        if subscription.number and subscription.deferred is None:  # otherwise, the end of the pause sends the limits
            qos.consumer = subscription.number
            self._requests.submit(request)
        else:
            self._requests.finish(request, None)

    def pause(self, numbers: Iterable[int]) -> None:
        """Starts no further job on these consumers, and releases their buffered messages."""
        for number in numbers:
            if (subscription := self._subscribed.get(number)) and not subscription.is_leaving:
                subscription.is_leaving = True
                self._empty_buffer(subscription)

    def resume(self) -> None:
        for subscription in self._subscribed.values():
            subscription.is_leaving = False
            self._resume_unless_paused(subscription)

    def rewind(self, subscription: Subscription, message: Message) -> None:
        """Returns the buffered messages to their queue, so that a requeued message comes before them again."""
        if message.session is PENDING and message.claim:
            return message.claim.defer(message, partial(self.rewind, subscription, message))
        if subscription.number == message.consumer:
            self._empty_buffer(subscription)
        subscription.requeued.discard(message)
        subscription.notify()

    def decline(self, subscription: Subscription, message: Message) -> None:
        """Releases a message that a pool does not start."""
        is_key_busy = subscription.pool and not message.revoked and subscription.pool.is_key_busy(message)
        self.settle(message, types_pb2.OUTCOME_RELEASE, _BUSY_KEY_DELAY_MS if is_key_busy else 0, unseen=True)

    def fit_to_workers(self, subscription: Subscription) -> None:
        """Keeps the broker from sending messages for the workers whose jobs it no longer counts."""
        pool = subscription.pool
        if not pool or not subscription.active or subscription.closing:
            return
        before, pool.orphans = pool.orphans, pool.count_orphans()
        # A window needs no such correction, because it grows only for a worker that waits.
        if has_fixed_limit := not subscription.consume.prefetch_is_default:
            subscription.consume.prefetch_count = max(pool.concurrency - pool.orphans, 1)
        if pool.orphans > before and (has_fixed_limit or subscription.lacks_workers):
            self._empty_buffer(subscription)
        elif subscription.deferred is not None:
            self._resume_unless_paused(subscription)
        elif pool.orphans < before and has_fixed_limit:
            self._send_limits(subscription, lambda _: None)

    def has_jobs(self, session: Session, counts_claimable: bool) -> bool:
        """Returns True while the application holds a delivery that it has not settled."""
        buffered = {number: len(one.deferred or one.buffer) for number, one in self._subscribed.items()}
        numbers = session.unsettled.keys() - (() if counts_claimable else self._claims(session))
        return any(session.unsettled[number] > buffered.get(number, 0) for number in numbers)

    def _startable(self, subscription: Subscription, pool: Pool, messages: list[Message]) -> list[Message]:
        """Releases the messages that a pool must not start, and returns the others."""
        startable = []
        for message in messages:
            if message.revoked or pool.is_key_busy(message):
                self.decline(subscription, message)
            else:
                startable.append(message)
        return startable

    def _empty_buffer(self, subscription: Subscription) -> None:
        """Pauses a subscription and releases its buffered messages. It resumes once no reason for a pause is left."""
        number = subscription.number

        def on_done(request: Request) -> None:
            if subscription.number != number:
                return
            # The router sends no delivery after this reply, so all deferred messages can now return to their queue.
            # Keep the messages of a stream, which would not deliver them again.
            if subscription.deferred and subscription.next_offset is None and not request.error:
                self.release_unseen(subscription.deferred)
                subscription.deferred = []
            subscription.unanswered_pauses -= 1
            self._resume_unless_paused(subscription)

        if subscription.deferred is None:
            # With no_ack, the buffer has the only copy, so the application keeps getting its messages.
            subscription.deferred = [] if subscription.consume.no_ack else subscription.withdraw()
        subscription.unanswered_pauses += 1
        self._send_limits(subscription, on_done)

    def _resume_unless_paused(self, subscription: Subscription) -> None:
        is_paused = subscription.is_leaving or subscription.unanswered_pauses or subscription.lacks_workers
        if subscription.deferred is not None and not is_paused:
            deferred, subscription.deferred = subscription.deferred, None
            subscription.put(deferred)
            self._send_limits(subscription, lambda _: None)

    def _send_limits(self, subscription: Subscription, on_done: Callable[[Request], None]) -> None:
        if subscription.window:
            subscription.limit = subscription.window.size
            subscription.admitted = max(subscription.admitted, subscription.limit)
        qos = pb.Qos(
            consumer=subscription.number,
            prefetch_count=subscription.limit if subscription.window else subscription.consume.prefetch_count,
            prefetch_bytes=subscription.consume.prefetch_bytes,
            paused=subscription.deferred is not None,
            # Before a resume, the deliveries that are still on their way to the router must return too.
            reports_backlog=subscription.deferred is not None and not subscription.is_leaving,
        )
        self._submit(pb.Request(qos=qos), on_done)

    def on_empty(self, subscription: Subscription, version: int) -> None:
        """Notes that the application has found that version of the buffer empty."""
        is_running = subscription.active and subscription.deferred is None
        if subscription.window and is_running and version == subscription.version:
            subscription.window.on_empty(subscription.held, self.now)
            self._adapting.add(subscription)

    def report_received(self, subscription: Subscription) -> None:
        if subscription.unreported_tag and subscription.has_room():
            self._received[subscription.number] = subscription.unreported_tag
            subscription.unreported_tag = 0

    def settle(
        self, message: Message, outcome: int, delay_ms: int = 0, reason: bytes = b"", unseen: bool = False
    ) -> None:
        """Queues a settlement. Ignores a message that the end of its session has returned to the broker."""
        if message.tag and not message.settled:
            message.settled = outcome != types_pb2.OUTCOME_EXTEND
            self._settle(message, outcome, delay_ms, reason, unseen)

    def _settle(self, message: Message, outcome: int, delay_ms: int, reason: bytes, unseen: bool) -> None:
        if message.session is PENDING and message.claim:
            message.claim.defer((message, outcome), partial(self._settle, message, outcome, delay_ms, reason, unseen))
        elif not message.session.ended:
            if outcome != types_pb2.OUTCOME_EXTEND:
                self._count(message, outcome == types_pb2.OUTCOME_ACK, unseen)
            revoked = message.revoke_reason is not None
            self._add_range(message.consumer, message.tag, (outcome, delay_ms, unseen, reason, revoked))

    def _add_range(self, consumer: int, tag: int, how: _Settlement) -> None:
        self._has_settled = True
        ranges = self._settled.setdefault(consumer, [])
        if ranges and ranges[-1][1] == tag - 1 and ranges[-1][2] == how:
            ranges[-1][1] = tag
        else:
            ranges.append([tag, tag, how])

    def release_unseen(self, messages: list[Message]) -> None:
        for message in messages:
            self.settle(message, types_pb2.OUTCOME_RELEASE, unseen=True)

    def confirmed_ack(self, message: Message, request: Request) -> None:
        is_first, message.settled = not message.settled, True
        self._confirmed_ack(message, request, is_first)

    def _confirmed_ack(self, message: Message, request: Request, is_first: bool) -> None:
        if message.session is PENDING and message.claim:
            return message.claim.defer(request, partial(self._confirmed_ack, message, request, is_first))
        if message.session.ended:
            text = "the connection was lost after this delivery; it will be redelivered"
            return self._requests.finish(request, Error(ErrorCode.DISCONNECTED, text))
        if is_first:
            self._count(message, True, False)
        # Never marked as revoked, so that the broker reports it if the acknowledgement has no effect.
        ack = [message.tag, message.tag, (types_pb2.OUTCOME_ACK, 0, False, b"", False)]
        request.frame = _settle_frame(message.consumer, [ack])
        self._requests.submit(request)

    def flush(self) -> Request | None:
        """Returns a request that is answered once the router has read all settlements so far, if there are any."""
        if not self._has_settled:
            return None
        return self._requests.submit(Request(_settle_frame(0, []), session_only=True))

    def send(self, session: Session) -> float:
        """Runs the timers and adds frames to the session's output. Returns the time of the next call."""
        deadline = math.inf
        if self._unsubscribed:
            unsubscribed, self._unsubscribed = self._unsubscribed, []
            for subscription in unsubscribed:
                if self.now >= subscription.retry_at:
                    self._start(session, subscription)
                else:
                    self._unsubscribed.append(subscription)
                    deadline = min(deadline, subscription.retry_at)
        for subscription in list(self._adapting):
            deadline = min(deadline, self._adapt(subscription))
        for consumer, ranges in self._settled.items():
            for start in range(0, len(ranges), _MAX_RANGES_PER_FRAME):
                session.send(_settle_frame(consumer, ranges[start : start + _MAX_RANGES_PER_FRAME]))
        for consumer, tag in self._received.items():
            session.send(pb.ClientFrame(received=pb.Received(consumer=consumer, tag=tag)))
        self._settled, self._received = {}, {}
        return deadline

    def end_session(self, max_lifetime: float) -> None:
        """Prepares to subscribe again. The broker may keep the old session for `max_lifetime` seconds."""
        subscriptions = self.subscriptions()
        self._has_settled = False
        self._subscribed, self._settled, self._received = {}, {}, {}
        self._unsubscribed = list(subscriptions)
        for subscription in subscriptions:
            if subscription.number and subscription.consume.exclusive:
                subscription.locked_until = self.now + max_lifetime
            subscription.number, subscription.active, subscription.unreported_tag = 0, False, 0
            subscription.retry_at, subscription.deferred = 0, None
            if subscription.declare is not None:
                subscription.consume.queue = ""
            if subscription.closing:
                self._end(subscription)
            elif not subscription.consume.no_ack:
                # The broker requeues these messages. With no_ack, the buffer has the only copy.
                subscription.withdraw()

    def on_deliver(self, session: Session, deliver: pb.Deliver, bodies: bytes) -> None:
        if subscription := self._subscribed.get(deliver.consumer):
            first_tag = 0 if subscription.consume.no_ack else deliver.first_tag
            tickets = subscription.claim, deliver.source, deliver.first_ticket
            messages = unpack(session, deliver.consumer, first_tag, deliver.batch, bodies, *tickets)
            if subscription.next_offset is None:
                subscription.next_offset = messages[0].offset
            if not first_tag and messages[-1].offset is not None:  # with no_ack, the buffer outlasts a reconnect
                subscription.next_offset = messages[-1].offset + 1
            if subscription.window:
                self._add_unsettled(subscription, subscription.window, range(first_tag, first_tag + len(messages)))
            subscription.keeps_order = deliver.batch.client_keeps_order
            subscription.unreported_tag = deliver.first_tag + len(messages) - 1
            if subscription.pool and deliver.batch.keys:
                messages = self._startable(subscription, subscription.pool, messages)
            if subscription.deferred is not None and first_tag:
                subscription.deferred += messages
            else:
                subscription.put(messages)
            self.report_received(subscription)

    def on_revoked(self, session: Session, frame: pb.Revoked) -> None:
        revoked = find_revoked(session, frame)
        if frame.reason == shared_pb2.REVOKE_REASON_CLAIM_FAILED:
            for message in revoked:
                # The application's own settlement has no effect from now on, so the router gets this one instead.
                self._count(message, False, True)
                self._add_range(message.consumer, message.tag, _RELEASE_LOST)
                message.session = LOST
        else:
            revoke(revoked, frame.reason)
        subscription = self._subscribed.get(frame.consumer)
        if not (revoked and subscription and subscription.pool):
            return
        if window := subscription.window:
            for message in revoked:
                if not message.is_counted and message.tag in subscription.unsettled:
                    self._take_back(subscription, window, message.tag)
        if subscription.deferred is None:
            subscription.put(self._startable(subscription, subscription.pool, subscription.withdraw()))
        else:
            subscription.deferred = self._startable(subscription, subscription.pool, subscription.deferred)
        self.fit_to_workers(subscription)

    def on_cancelled(self, session: Session, cancelled: pb.ConsumerCancelled) -> None:
        del session.unsettled[cancelled.consumer]  # the application may never take its buffered messages
        if subscription := self._subscribed.get(cancelled.consumer):
            if cancelled.reason.cause.reason == types_pb2.ErrorCause.QUEUE_RESTARTED:
                self._retry(subscription)
            else:
                self._end(subscription, Error(cancelled.reason.code, cancelled.reason.text))

    def _count(self, message: Message, is_ack: bool, unseen: bool) -> None:
        forget(message)
        if is_ack and message.claim and message.claim.grace:
            message.claim.on_ack(message, self.now)
        unsettled = message.session.unsettled
        unsettled[message.consumer] -= 1
        if unsettled[message.consumer] <= 0:
            del unsettled[message.consumer]
        if (subscription := self._subscribed.get(message.consumer)) and subscription.window:
            subscription.unsettled.pop(message.tag, None)
            if not unseen:
                subscription.window.on_settled(self.now)
                self._adapting.add(subscription)

    # Claims

    def hold_jobs(self, session: Session) -> None:
        """Keeps the deliveries that the application has been given. Must precede the end of their session."""
        owned = {subscription.claim for subscription in self.subscriptions()}
        for number, claim in self._claims(session).items():
            if subscription := self._subscribed.get(number):
                for message in (subscription.deferred or []) + subscription.withdraw():
                    forget(message)
            claim.hold(session, session.revocable.get(number, {}).values())
            self._next_expiry = min(self._next_expiry, claim.deadline)
            if claim not in owned:
                self._claim_and_cancel(claim, 0)

    def expire_claims(self, now: float) -> float:
        """Abandons the claims whose grace period has passed. Returns the time of the next call."""
        if now >= self._next_expiry:
            self._next_expiry = math.inf
            for subscription in self.subscriptions():
                if (claim := subscription.claim) and claim.is_pending:
                    if now < claim.deadline:
                        self._next_expiry = min(self._next_expiry, claim.deadline)
                        continue
                    self._end_claim(claim)
                    if subscription.closing and not subscription.number:
                        self._end(subscription)
        return self._next_expiry

    def _claims(self, session: Session) -> dict[int, Claim]:
        """Returns the claims that the broker has accepted, by consumer. Includes closed consumers with deliveries."""
        claims = {number: next(iter(held.values())).claim for number, held in session.revocable.items()}
        claims.update((number, subscription.claim) for number, subscription in self._subscribed.items())
        return {number: claim for number, claim in claims.items() if claim and claim.grace}

    def _claim_and_cancel(self, claim: Claim, retry_at: float) -> None:
        """Subscribes for a closed consumer, only so that its deliveries can be settled."""
        claim.consume.paused = True
        closed = Subscription(claim.consume, claim=claim, established=True, closing=True, retry_at=retry_at)
        self._unsubscribed.append(closed)

    def _on_claimed(self, session: Session, subscription: Subscription, claim: Claim, grace_ms: int) -> None:
        for tag in claim.accept(session, grace_ms, self.now):
            self._add_range(subscription.number, tag, _RELEASE_LOST)
        if subscription.window:
            subscription.unsettled = OrderedDict.fromkeys(sorted(session.revocable.get(subscription.number, ())))
        self._end_claim(claim)

    def _end_claim(self, claim: Claim) -> None:
        if claim.is_pending:
            claim.end()
            self._on_claim_ended()

    # Subscribing

    def _start(self, session: Session, subscription: Subscription) -> None:
        subscription.number = subscription.consume.consumer = next(self._numbers)
        self._subscribed[subscription.number] = subscription
        subscription.unsettled.clear()
        subscription.is_leaving, subscription.unanswered_pauses = False, 0
        if pool := subscription.pool:
            pool.orphans, subscription.consume.prefetch_count = 0, pool.concurrency
        if subscription.consume.prefetch_is_default:
            subscription.window, subscription.qos_at = Window(), 0
            subscription.limit = subscription.admitted = subscription.consume.prefetch_count = subscription.window.size
        if subscription.next_offset is not None:
            subscription.consume.arguments["x-stream-offset"].int_value = subscription.next_offset
        if subscription.claim:
            subscription.claim.next_attempt()
        steps = [pb.Request(consume=subscription.consume)]
        if subscription.declare is not None:
            binds = (pb.Request(bind=bind) for bind in subscription.bindings)
            steps = [pb.Request(queue_declare=subscription.declare), *binds, *steps]
        self._next_step(session, subscription, deque(steps))

    def _next_step(self, session: Session, subscription: Subscription, steps: deque[pb.Request]) -> None:
        step = steps.popleft()
        if step.HasField("bind"):
            step.bind.queue = subscription.consume.queue
        elif step.HasField("consume"):
            step.consume.CopyFrom(subscription.consume)
        self._submit(step, partial(self._on_step, session, subscription, subscription.number, steps, self.now))

    def _on_step(
        self,
        session: Session,
        subscription: Subscription,
        number: int,
        steps: deque[pb.Request],
        sent: float,
        request: Request,
    ) -> None:
        if subscription.number != number:
            return  # the session or the subscription has ended
        if request.reply.HasField("queue_declare_ok"):
            subscription.consume.queue = request.reply.queue_declare_ok.name
        if request.error and self._is_temporary(subscription, request.error):
            self._retry(subscription)
        elif request.error or (steps and subscription.closing):
            self._end(subscription, request.error)
        elif steps:
            self._next_step(session, subscription, steps)
        else:
            if subscription.window:
                subscription.window.on_round_trip(self.now - sent)
            self._activate(session, subscription, request.reply.consume_ok)

    def _activate(self, session: Session, subscription: Subscription, accepted: pb.ConsumeOk) -> None:
        if subscription.declare is not None and subscription.established:
            # The buffer is copied, because the application may take its last message at any time.
            if not any(last.header is GAP for last in list(subscription.buffer)[-1:]):
                subscription.put([Message(Session("", 0), 0, 0, GAP, b"", False, 0, None)])
        subscription.active = subscription.established = True
        if accepted.prefetch_is_unlimited and subscription.consume.prefetch_is_default:
            subscription.window, subscription.consume.prefetch_count = None, 0
        if subscription.next_offset is None and accepted.HasField("offset"):
            subscription.next_offset = accepted.offset
        if subscription.claim:
            self._on_claimed(session, subscription, subscription.claim, accepted.claim_grace_ms)
        if subscription.closing:
            self._send_cancel(subscription)
        self.fit_to_workers(subscription)
        subscription.notify()

    def _is_temporary(self, subscription: Subscription, error: Error) -> bool:
        if error.code == ErrorCode.ACCESS_REFUSED:
            return self.now < subscription.locked_until
        is_missing_exchange = error.code == ErrorCode.NOT_FOUND and subscription.declare is not None
        return subscription.established and (error.code in _TRANSIENT or is_missing_exchange)

    def _retry(self, subscription: Subscription) -> None:
        subscription.retry_at = self.now + (_RETRY_BACKOFF if subscription.declare is None else _EXCHANGE_RETRY_BACKOFF)
        if subscription.closing:
            return self._end(subscription)
        self._detach(subscription, lambda: None)
        self._unsubscribed.append(subscription)

    def _send_cancel(self, subscription: Subscription) -> None:
        number = subscription.number

        def on_done(_: Request) -> None:
            if subscription.number == number:
                self._end(subscription)

        self._submit(pb.Request(cancel=pb.Cancel(consumer=number)), on_done)

    def _end(self, subscription: Subscription, error: Error | None = None) -> None:
        def finish() -> None:
            subscription.error = error
            subscription.ended = True
            subscription.notify()

        if not error or subscription.pool:
            self.release_unseen(subscription.withdraw())
        if (claim := subscription.claim) and error:
            claim.grace = 0
            self._end_claim(claim)
        elif claim and claim.is_pending:
            self._claim_and_cancel(claim, subscription.retry_at)
        self._detach(subscription, finish)

    def _detach(self, subscription: Subscription, then: Callable[[], None]) -> None:
        """Forgets a subscription, and calls `then` once its temporary queue is deleted."""
        self.release_unseen(subscription.deferred or [])
        subscription.deferred = None
        if not self._subscribed.pop(subscription.number, None):
            self._unsubscribed.remove(subscription)
        subscription.number, subscription.active, subscription.unreported_tag = 0, False, 0
        if subscription.declare is None or not subscription.consume.queue:
            return then()
        self._submit(pb.Request(queue_delete=pb.QueueDelete(name=subscription.consume.queue)), lambda _: then())
        subscription.consume.queue = ""

    def _submit(self, operation: pb.Request, on_done: Callable[[Request], None]) -> None:
        self._requests.submit(Request(pb.ClientFrame(request=operation), session_only=True, on_done=on_done))

    # The default prefetch

    def _add_unsettled(self, subscription: Subscription, window: Window, tags: range) -> None:
        window.waiting = False
        subscription.unsettled.update(dict.fromkeys(tags))
        # The broker exceeds the limit only if it has taken deliveries back, as the consumer timeout does. Those would
        # otherwise count as held, and enlarge the window, for the rest of the session.
        while len(subscription.unsettled) > subscription.admitted:
            self._take_back(subscription, window, next(iter(subscription.unsettled)))

    def _take_back(self, subscription: Subscription, window: Window, tag: int) -> None:
        del subscription.unsettled[tag]
        window.size = max(window.size - 1, 1)
        self._adapting.add(subscription)

    def _adapt(self, subscription: Subscription) -> float:
        """Sends the window's size if it has changed. Returns the time of the next call."""
        window, deadline = subscription.window, math.inf
        if window and subscription.active and not subscription.closing and subscription.deferred is None:
            window.advance(subscription.held, self.now, len(subscription.buffer) if subscription.found_empty else 0)
            if window.size != subscription.limit and self.now >= subscription.qos_at:
                subscription.qos_at, subscription.admitted = math.inf, max(subscription.admitted, window.size)
                qos = pb.Qos(
                    consumer=subscription.number,
                    prefetch_count=window.size,
                    prefetch_bytes=subscription.consume.prefetch_bytes,
                    reports_backlog=window.size < subscription.limit,
                )
                self._submit(pb.Request(qos=qos), partial(self._on_qos, subscription, window, self.now))
            deadline = min(window.deadline, math.inf if window.size == subscription.limit else subscription.qos_at)
        if deadline == math.inf:
            self._adapting.remove(subscription)
        return deadline

    def _on_qos(self, subscription: Subscription, window: Window, sent: float, request: Request) -> None:
        if subscription.window is not window or not subscription.active:
            return
        self._adapting.add(subscription)
        if request.error:
            # The router's limit is now unknown, so the next Qos is sent as a shrink.
            subscription.limit, subscription.qos_at = MAX_WINDOW + 1, self.now + _RETRY_BACKOFF
            return
        qos = request.frame.request.qos
        subscription.limit = subscription.admitted = qos.prefetch_count
        subscription.qos_at = 0
        window.on_round_trip(self.now - sent)
        if qos.reports_backlog and subscription.next_offset is None:
            # The broker delivers nothing while more than the limit is unsettled, so no newer message overtakes these.
            excess = len(subscription.unsettled) - max(window.size, subscription.limit)
            self.release_unseen(subscription.withdraw(excess))


def _settle_frame(consumer: int, ranges: list[list[Any]]) -> pb.ClientFrame:
    frame = pb.ClientFrame(settle=pb.Settle(consumer=consumer))
    for first, last, (outcome, delay_ms, unseen, reason, revoked) in ranges:
        tags = {"first": first, "last": last}
        frame.settle.settled.add(
            tags=tags, outcome=outcome, delay_ms=delay_ms, unseen=unseen, reason=reason, was_revoked=revoked
        )
    return frame
