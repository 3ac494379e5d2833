"""The asyncio interface. The blocking interface runs these same coroutines, without an event loop."""

import asyncio
import contextlib
import dataclasses
import inspect
import itertools
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from typing import Any, Self

from ._core.calls import REPLY_QUEUE, Call
from ._core.consumers import Subscription
from ._core.messages import GAP, Message, unpack
from ._core.pool import Pool
from ._core.protocol import log
from ._core.rejections import Confirmation, Publisher, Wait
from ._core.requests import Request
from ._core.window import MAX_WINDOW
from ._delivery import Delivery
from ._driver import Driver
from ._errors import Error, ErrorCode
from ._hosts import Flag
from ._options import Options, with_arguments_of
from ._values import (
    CancelledJobs,
    DeclaredQueue,
    Properties,
    QueueStatus,
    Table,
    encode_header,
    encode_reply_id,
    encode_table,
)
from ._workers import serve_with_tasks
from .v1 import client_pb2 as pb

__all__ = ["Connection", "Consumer", "connect"]

# How long a `with` block that is left by an exception waits for confirms.
_ABORT_TIMEOUT = 2.0
# A queue with such a name belongs to a requester, which may have left.
_REPLY_PREFIXES = ("amq.gen-", "amq.rabbitmq.reply-to.")

Body = bytes | bytearray | memoryview | str


def _to_bytes(body: Body) -> bytes:
    if isinstance(body, str):
        return body.encode()
    # A mutable buffer is copied, because the message may be resent later.
    return body if type(body) is bytes else bytes(memoryview(body))


def _publish_header(exchange: str, routing_key: str, mandatory: bool | None, properties: Properties | None) -> bytes:
    if mandatory is None:
        mandatory = not (exchange or routing_key.startswith(_REPLY_PREFIXES))
    return encode_header(exchange, routing_key, mandatory, properties)


@with_arguments_of(Options)
async def connect(options: Options) -> "Connection":
    """Connects to a cluster. See Options for the arguments.

    Raises DISCONNECTED if no router answers in time, or the routers' error, such as ACCESS_REFUSED, if all refuse.
    """
    return await Connection._open(Driver(options, uses_asyncio=True))


class Connection:
    """A connection that reconnects, resends and resubscribes automatically. Tasks and threads may share it.

    Failures raise Error. A `timeout` is in seconds, and defaults to Options.timeout. After TIMEOUT or DISCONNECTED, an
    operation may or may not have taken effect.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._core = driver.core
        self._closing = False
        self._call_ids = itertools.count(1)

    @classmethod
    async def _open(cls, driver: Driver) -> Self:
        core = driver.core
        try:
            if not await driver.wait(core.opened, lambda: core.open_session, driver.options.connect_timeout):
                raise Error(ErrorCode.DISCONNECTED, f"cannot connect to any router: {core.routers.describe_errors()}")
            if driver.options.on_state:
                await driver.flush_events()
        except BaseException:
            await driver.stop()
            raise
        return cls(driver)

    @property
    def router(self) -> str | None:
        """The endpoint of the current router, or None while there is no session."""
        session = self._core.open_session
        return session.endpoint if session and not self._core.error and not self._driver.is_inherited else None

    # A method that needs to know its caller is a plain function that returns a coroutine, because asyncio.wait_for()
    # and asyncio.gather() run that coroutine in another task.

    def close(self, timeout: float | None = None) -> Coroutine[Any, Any, None]:
        """Waits for outstanding confirms, closes the consumers, sends their settlements and disconnects.

        Settlements that were made during an outage wait for the reconnect, within `timeout` and the grace period.
        After disconnecting, raises TIMEOUT if messages are unconfirmed, or a rejection that nobody has seen. Closing
        again has no effect, and neither has closing in the child of a fork.
        """
        return self._close(self._driver.caller(), timeout)

    async def _close(self, caller: Publisher, timeout: float | None) -> None:
        driver = self._driver
        deadline = self._deadline(timeout)
        if driver.is_inherited or self._closing:
            return
        driver.check_may_wait()
        was_closing, self._closing = self._closing, True
        if was_closing:
            return
        try:
            try:
                self._core.publishes.seal()
                await self._wait_for_confirms(caller, timeout, closing=True)
            except Error:
                driver.exit_warning.cancel()  # the error informs the application
                raise
            finally:
                with contextlib.suppress(Error):  # the broker requeues whatever stays unsettled
                    await self._close_consumers(deadline)
        finally:
            await driver.stop()

    async def _close_consumers(self, deadline: float) -> None:
        driver, consumers = self._driver, self._core.consumers
        while subscriptions := await driver.evaluate(consumers.cancel_all, deadline - time.monotonic()):
            for subscription in subscriptions:
                if not await driver.wait(subscription.changed, lambda: subscription.ended, deadline - time.monotonic()):
                    if subscription.claim and subscription.claim.has_settlements:
                        log.warning("closing without a router; messages settled meanwhile will be redelivered")
                    return
        if flush := await driver.evaluate(consumers.flush, deadline - time.monotonic()):
            await self._answer(flush, deadline - time.monotonic())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exception_type: object, *_: object) -> None:
        if exception_type is None:
            return await self.close()
        try:
            await self.close(_ABORT_TIMEOUT)
        except Error as error:
            log.warning("while closing the connection: %s", error)

    # Topology

    async def declare_queue(
        self,
        name: str = "",
        *,
        durable: bool = True,
        exclusive: bool = False,
        auto_delete: bool = False,
        arguments: Table | None = None,
        passive: bool = False,
        update: bool = False,
    ) -> DeclaredQueue:
        """Creates a queue unless it exists. The broker generates a name if `name` is empty.

        Raises PRECONDITION_FAILED if the queue exists with other settings, unless `update` can change them. `passive`
        only checks that the queue exists. An `exclusive` queue is deleted with the session, so also by a reconnect.
        """
        declare = pb.QueueDeclare(
            name=name,
            durable=durable,
            exclusive=exclusive,
            auto_delete=auto_delete,
            arguments=encode_table(arguments),
            passive=passive,
            update=update,
        )
        queue = (await self._request(pb.Request(queue_declare=declare))).queue_declare_ok
        return DeclaredQueue(queue.name, queue.created, queue.ready, queue.consumers)

    async def delete_queue(self, name: str, *, if_unused: bool = False, if_empty: bool = False) -> int | None:
        """Deletes a queue if it exists. Returns the number of its ready messages, or None if its node is down."""
        delete = pb.QueueDelete(name=name, if_unused=if_unused, if_empty=if_empty)
        deleted = (await self._request(pb.Request(queue_delete=delete))).queue_delete_ok
        return None if deleted.messages_unknown else deleted.messages

    async def purge_queue(self, name: str) -> int:
        """Removes a queue's ready messages, and returns their number."""
        return (await self._request(pb.Request(queue_purge=pb.QueuePurge(name=name)))).queue_purge_ok.messages

    async def cancel_job(self, queue: str, message_id: str | bytes) -> CancelledJobs:
        """Durably cancels all messages of a queue that have this id, and returns their numbers by state.

        A running job is revoked, and is not redelivered. The call scans the queue, and Options.timeout applies to each
        step. After an Error, some matches may be cancelled already; call it again for the rest.
        """
        if not isinstance(message_id, (str, bytes)):
            raise TypeError(f"message_id must be str or bytes, not {type(message_id).__name__}; pass str(id)")
        if not message_id:
            raise ValueError("message_id is empty; specify the id with which the job was published")
        cancel, total = pb.CancelJob(queue=queue, message_id=_to_bytes(message_id)), CancelledJobs()
        while True:
            page = (await self._request(pb.Request(cancel_job=cancel))).cancel_job_ok
            total = CancelledJobs(
                total.delayed + page.delayed,
                total.ready + page.ready,
                total.in_backoff + page.in_backoff,
                total.running + page.running,
            )
            if not page.cursor:
                return total
            cancel.cursor = page.cursor

    async def pause_queue(self, name: str, paused: bool = True) -> None:
        """Stops or restarts a queue's deliveries. Publishing continues."""
        await self._request(pb.Request(queue_declare=pb.QueueDeclare(name=name, paused=paused)))

    async def queue_status(self, name: str) -> QueueStatus:
        """Returns a queue's counts. Raises SHARD_UNAVAILABLE if its node is down."""
        reply = await self._request(pb.Request(queue_status=pb.QueueStatus(name=name)))
        queue = reply.queue_status_ok.queue
        if not queue.available:
            raise Error(ErrorCode.SHARD_UNAVAILABLE, f"node {queue.node} of queue '{name}' is unavailable")
        return QueueStatus(queue.ready, queue.unacked, queue.delayed, queue.consumers)

    async def declare_exchange(
        self,
        name: str,
        type: str = "direct",
        *,
        durable: bool = True,
        auto_delete: bool = False,
        internal: bool = False,
        arguments: Table | None = None,
        passive: bool = False,
    ) -> None:
        """Creates an exchange unless it exists. The types are direct, fanout, topic, headers and x-consistent-hash."""
        declare = pb.ExchangeDeclare(
            name=name,
            type=type,
            durable=durable,
            auto_delete=auto_delete,
            internal=internal,
            arguments=encode_table(arguments),
            passive=passive,
        )
        await self._request(pb.Request(exchange_declare=declare))

    async def delete_exchange(self, name: str, *, if_unused: bool = False) -> None:
        """Deletes an exchange and its bindings, if it exists."""
        await self._request(pb.Request(exchange_delete=pb.ExchangeDelete(name=name, if_unused=if_unused)))

    async def bind(
        self, exchange: str, queue: str = "", key: str = "", *, to_exchange: str = "", arguments: Table | None = None
    ) -> None:
        """Routes the messages of `exchange` that match `key` or `arguments` to `queue`, or to `to_exchange`."""
        table = encode_table(arguments)
        bind = pb.Bind(exchange=exchange, queue=queue, to_exchange=to_exchange, routing_key=key, arguments=table)
        await self._request(pb.Request(bind=bind))

    async def unbind(
        self, exchange: str, queue: str = "", key: str = "", *, to_exchange: str = "", arguments: Table | None = None
    ) -> None:
        """Removes the binding that bind() created with the same arguments, if it exists."""
        table = encode_table(arguments)
        unbind = pb.Unbind(exchange=exchange, queue=queue, to_exchange=to_exchange, routing_key=key, arguments=table)
        await self._request(pb.Request(unbind=unbind))

    # Publishing

    def publish(
        self,
        routing_key: str,
        body: Body,
        *,
        exchange: str = "",
        properties: Properties | None = None,
        mandatory: bool | None = None,
        timeout: float | None = None,
    ) -> Coroutine[Any, Any, Confirmation]:
        """Queues a message for sending, and returns without waiting for its confirm. A str is encoded as UTF-8.

        The default exchange routes to the queue named `routing_key`. A message that matches no queue is confirmed and
        discarded, unless it is `mandatory`; it then fails with NO_ROUTE. That is the default for the default exchange,
        except for a reply address. Waits while too many messages are unconfirmed, and after `timeout` raises
        WINDOW_FULL without publishing.
        """
        header = _publish_header(exchange, routing_key, mandatory, properties)
        return self._publish(header, _to_bytes(body), self._driver.caller(), timeout)

    async def _publish(self, header: bytes, body: bytes, caller: Publisher, timeout: float | None) -> Confirmation:
        driver = self._driver
        if time.monotonic() >= driver.pause_at:
            await driver.pause()
        self._check_open()
        added = self._core.publishes.add(header, body, caller) or await self._add_later(header, body, caller, timeout)
        driver.wake()
        return added

    async def _add_later(self, header: bytes, body: bytes, caller: Publisher, timeout: float | None) -> Confirmation:
        def add() -> Confirmation | None:
            self._check_open()
            return self._core.publishes.add(header, body, caller)

        if added := await self._driver.wait(self._core.publishes.changed, add, timeout):
            return added
        raise self._timeout("too many messages are unconfirmed, so this one was not published", ErrorCode.WINDOW_FULL)

    def publish_confirmed(
        self,
        routing_key: str,
        body: Body,
        *,
        exchange: str = "",
        properties: Properties | None = None,
        mandatory: bool | None = None,
        timeout: float | None = None,
    ) -> Coroutine[Any, Any, None]:
        """Publishes a message, and waits until it is confirmed. Raises the reason if it is rejected.

        A missing queue raises NO_ROUTE; see publish(). After TIMEOUT, the client keeps trying to send the message.
        """
        header = _publish_header(exchange, routing_key, mandatory, properties)
        return self._publish_confirmed(header, _to_bytes(body), self._driver.caller(), timeout)

    async def _publish_confirmed(self, header: bytes, body: bytes, caller: Publisher, timeout: float | None) -> None:
        deadline = self._deadline(timeout)
        self._driver.check_may_wait()
        confirmation = await self._publish(header, body, caller, timeout)
        await self._wait_for_confirm(confirmation, caller, deadline - time.monotonic())

    def wait_for_confirms(self, timeout: float | None = None) -> Coroutine[Any, Any, None]:
        """Waits until every message published so far, by any thread or task, is confirmed or rejected.

        Raises the first rejection of the caller's own messages that has not been raised to it yet. Otherwise raises a
        rejection that nobody has seen, unless its publisher is waiting too. A job of serve() counts as one caller, and
        never gets the rejection of another job. After TIMEOUT, the client keeps trying to send the messages.
        """
        return self._wait_for_confirms(self._driver.caller(), timeout)

    async def _wait_for_confirms(self, caller: Publisher, timeout: float | None, closing: bool = False) -> None:
        publishes, wait = self._core.publishes, Wait(caller)
        last = publishes.last_seq
        try:
            publishes.rejections.waits.add(wait)
            if not await self._driver.wait(publishes.changed, lambda: publishes.settled_below > last, timeout):
                raise self._timeout(f"unconfirmed messages, which may or may not have been enqueued: {len(publishes)}")
            if rejection := publishes.rejections.report(wait, closing):
                raise rejection.copy()
        finally:
            publishes.rejections.waits.discard(wait)

    def wait_for_confirm(self, confirmation: Confirmation, timeout: float | None = None) -> Coroutine[Any, Any, None]:
        """Waits until one message is confirmed. Raises the reason if it is rejected."""
        return self._wait_for_confirm(confirmation, self._driver.caller(), timeout)

    async def _wait_for_confirm(self, message: Confirmation, caller: Publisher, timeout: float | None) -> None:
        publishes, wait = self._core.publishes, Wait(caller, message)
        try:
            publishes.rejections.waits.add(wait)
            if not await self._driver.wait(publishes.watch(message), lambda: message.done, timeout):
                raise self._timeout(f"message {message.seq} is unconfirmed, and may or may not have been enqueued")
            if message.error:
                publishes.rejections.report_one(message, caller)
                raise message.error.copy()
        finally:
            publishes.rejections.waits.discard(wait)

    # Consuming

    async def consume(
        self,
        queue: str,
        *,
        prefetch: int | None = None,
        prefetch_bytes: int = 0,
        no_ack: bool = False,
        exclusive: bool = False,
        priority: int = 0,
        arguments: Table | None = None,
        tag: str = "",
    ) -> "Consumer":
        """Subscribes to a queue.

        `prefetch` and `prefetch_bytes` limit the unsettled deliveries; 0 means unlimited. The default prefetch adapts
        to about one second of the consumer's work, from 1 to 500 messages, and is unlimited if the queue has a tight
        length limit or TTL. With the default, a requeued message also comes before the rest of its message group. With
        `no_ack`, the broker removes each message when it sends it, so a crash, a lost connection or closing the
        consumer loses messages.

        The argument "x-stream-offset" selects the start in a stream. With "x-stream-automatic-offset-tracking", the
        stream stores the position under `tag`.
        """
        consume = pb.Consume(
            queue=queue,
            prefetch_count=prefetch or 0,
            prefetch_bytes=prefetch_bytes,
            no_ack=no_ack,
            exclusive=exclusive,
            priority=priority,
            arguments=encode_table(arguments),
            tag=tag,
            prefetch_is_default=prefetch is None and not no_ack,
        )
        return await self._subscribe(Consumer(self, Subscription(consume)))

    async def serve(
        self,
        queue: str,
        handler: Callable[[Delivery], Awaitable[object]],
        *,
        concurrency: int = 1,
        tag: str = "",
        cancel_revoked: bool = False,
    ) -> None:
        """Awaits `handler` for each message of a queue, in up to `concurrency` tasks, until this call is cancelled.

        Acknowledges a message once the handler has returned, and its publishes on this connection are confirmed. If it
        raises, or has not seen the rejection of such a publish, requeues the message with the error's text, after the
        queue's retry backoff or else 1 to 60 seconds. The handler may also settle the message itself. Never starts a
        revoked delivery, acknowledges a revoked job, or runs two jobs of one message group at once.

        Each job has a task of its own, with a copy of the caller's context. A publish belongs to the job if it is made
        in that context or a copy of it, before the handler ends. Cancelling the task fails only that job. With
        `cancel_revoked`, the task is cancelled when its delivery is revoked.

        A cancellation releases the prefetched messages and waits for the running jobs. A second one cancels those too.
        Raises Error if the subscription or the connection fails.
        """
        consumer = await self._subscribe_pool(queue, handler, concurrency, tag)
        await serve_with_tasks(consumer, handler, concurrency, cancel_revoked)

    async def _subscribe_pool(self, queue: str, handler: object, concurrency: int, tag: str) -> "Consumer":
        if not callable(handler) or inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("the handler must be a function that does its work when it is called, and does not yield")
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}; it must be 1 or more")
        consume = pb.Consume(queue=queue, tag=tag, is_worker_pool=True, prefetch_is_default=concurrency <= MAX_WINDOW)
        return await self._subscribe(Consumer(self, Subscription(consume, pool=Pool(concurrency))))

    async def consume_exchange(
        self,
        exchange: str,
        keys: str | Sequence[str] = "#",
        *,
        arguments: Table | None = None,
        queue_arguments: Table | None = None,
        on_gap: Callable[[], object] | None = None,
    ) -> "Consumer":
        """Subscribes to the messages of an exchange that match `keys` or `arguments`, like a ZeroMQ SUB socket.

        Each session gets a temporary queue with `queue_arguments`, and its deliveries need no acknowledgement. Messages
        are missed during a reconnect. receive() then calls `on_gap`, between the messages from before and after, and
        passes on its exception. With asyncio, it may be a coroutine function. Without `on_gap`, a warning is logged.

        The default key suits topic and fanout exchanges. Raises NOT_FOUND if the exchange does not exist. If it is
        missing after a reconnect, the client keeps trying.
        """
        keys, table = [keys] if isinstance(keys, str) else keys, encode_table(arguments)
        if not keys:
            raise ValueError("keys is empty; specify at least one binding key")
        subscription = Subscription(
            pb.Consume(no_ack=True, cancel_on_restart=True),
            declare=pb.QueueDeclare(exclusive=True, arguments=encode_table(queue_arguments)),
            bindings=[pb.Bind(exchange=exchange, routing_key=key, arguments=table) for key in keys],
        )
        return await self._subscribe(Consumer(self, subscription, on_gap))

    async def _subscribe(self, consumer: "Consumer") -> "Consumer":
        self._check_open()
        self._driver.check_may_wait()
        try:
            self._driver.post(self._core.consumers.subscribe, consumer._subscription)
            await self._until_active(consumer._subscription)
        except BaseException:
            consumer._cancel()
            raise
        return consumer

    async def _until_active(self, subscription: Subscription) -> None:
        if not await self._driver.wait(subscription.changed, lambda: subscription.active or subscription.ended, None):
            source = subscription.bindings[0].exchange if subscription.bindings else subscription.consume.queue
            raise self._timeout(f"the subscription to '{source}' was not accepted in time")
        if subscription.error:
            raise subscription.error.copy()

    async def get(self, queue: str, *, no_ack: bool = False) -> Delivery | None:
        """Fetches one message. Returns None if the queue has no ready message."""
        core, messages = self._core, []

        def on_done(request: Request) -> None:
            result = request.reply.get_ok
            if result.found and core.session:
                messages.extend(unpack(core.session, result.consumer, result.tag, result.batch, request.bodies))
            release_if_abandoned(request)

        def release_if_abandoned(request: Request) -> None:
            if request.abandoned:
                core.consumers.release_unseen(messages)

        frame = pb.ClientFrame(request=pb.Request(get=pb.Get(queue=queue, no_ack=no_ack)))
        request = Request(frame, on_done=on_done)
        try:
            await self._perform(request, core.requests.submit)
            return Delivery(self._driver, messages[0]) if messages else None
        except BaseException:
            self._driver.post(core.requests.abandon, request)
            self._driver.post(release_if_abandoned, request)
            raise

    async def ack_confirmed(self, delivery: Delivery, timeout: float | None = None) -> None:
        """Acknowledges a delivery, and waits until that is durable. The message is then never redelivered.

        During an outage, also waits for the delivery's claim. Raises DISCONNECTED if the client abandons that.
        """
        self._check_open()
        delivery._check_unsettled()
        if not delivery._message.tag:
            return delivery.ack()
        self._driver.check_may_wait()
        request = Request(pb.ClientFrame(), session_only=True)
        # Unlike other requests, this one is still sent after a timeout, or the message would stay unsettled.
        delivery._driver.post(delivery._driver.core.consumers.confirmed_ack, delivery._message, request)
        delivery._settled = True
        await self._answer(request, timeout)

    # Request and reply

    async def call(
        self,
        routing_key: str,
        body: Body,
        *,
        exchange: str = "",
        properties: Properties | None = None,
        timeout: float | None = None,
    ) -> Delivery:
        """Publishes a request and returns the reply, which needs no acknowledgement.

        Sets the properties `reply_to` and `correlation_id`. Raises NO_ROUTE if the request matches no queue, and
        DISCONNECTED if the session ends before the reply. After that or TIMEOUT, the request may still be processed.
        During an outage, the request is deferred until the client has reconnected.
        """
        driver, calls = self._driver, self._core.calls
        self._check_open()
        driver.check_may_wait()
        call_id = str(next(self._call_ids))
        properties = dataclasses.replace(properties or Properties(), reply_to=REPLY_QUEUE, correlation_id=call_id)
        call = Call(call_id, encode_header(exchange, routing_key, True, properties), _to_bytes(body))
        try:
            driver.post(calls.start, call)
            await driver.wait(call.changed, call.is_done, timeout)
        finally:
            if not call.reply:
                driver.post(calls.forget, call)
        if call.reply:
            return Delivery(driver, call.reply)
        if error := call.error:
            raise error.copy()
        raise self._timeout(f"no reply from '{routing_key}' arrived in time")

    def reply(
        self, request: Delivery, body: Body, properties: Properties | None = None
    ) -> Coroutine[Any, Any, Confirmation]:
        """Publishes the reply to a request, even if the requester has left. Does not settle the request."""
        if not request.properties.reply_to:
            raise ValueError("the message has no reply_to property, so it cannot be answered")
        properties = dataclasses.replace(properties or Properties(), correlation_id=request.properties.correlation_id)
        header = encode_header("", request.properties.reply_to, False, properties)
        header += encode_reply_id(request._message.header.properties)
        return self._publish(header, _to_bytes(body), self._driver.caller(), None)

    # Helpers

    async def _request(self, operation: pb.Request) -> pb.Reply:
        return await self._perform(Request(pb.ClientFrame(request=operation)), self._core.requests.submit)

    async def _perform(self, request: Request, submit: Callable[[Request], object]) -> pb.Reply:
        self._check_open()
        self._driver.check_may_wait()
        try:
            self._driver.post(submit, request)
            return await self._answer(request, None)
        except BaseException:
            self._driver.post(self._core.requests.abandon, request)
            raise

    async def _answer(self, request: Request, timeout: float | None) -> pb.Reply:
        if not await self._driver.wait(request.changed, lambda: request.done, timeout):
            raise self._timeout("the router did not answer in time; the operation may or may not have taken effect")
        if request.error:
            raise request.error
        return request.reply

    def _check_open(self) -> None:
        self._driver.check_process()
        if self._core.error:
            raise self._core.error.copy()
        if self._closing:
            raise Error(ErrorCode.CLOSED, "the connection is closed")

    def _deadline(self, timeout: float | None) -> float:
        return time.monotonic() + (self._driver.options.timeout if timeout is None else timeout)

    def _timeout(self, text: str, code: int = ErrorCode.TIMEOUT) -> Error:
        if not self._core.open_session:
            text += f" (not connected: {self._core.routers.describe_errors()})"
        return Error(code, text)


class Consumer:
    """A subscription, which resumes after a reconnect. Iterating yields deliveries until it is closed."""

    def __init__(self, connection: Connection, subscription: Subscription, on_gap: Callable[[], object] | None = None):
        self._connection = connection
        self._driver = connection._driver
        self._subscription = subscription
        self._on_gap = on_gap
        self._ready: Flag | None = None
        self._empty_version = -1  # the last version of the buffer that the window knows was found empty

    @property
    def closed(self) -> bool:
        """True once the consumer or its connection has been closed. receive() then returns None at once."""
        return self._subscription.stopped

    async def receive(self, timeout: float = math.inf) -> Delivery | None:
        """Returns the next delivery, or None after `timeout` seconds or once the consumer is closed.

        Raises Error if the broker ends the subscription, for example NOT_FOUND if the queue is deleted.
        """
        driver, now = self._driver, time.monotonic()
        driver.check_process()
        if now >= driver.pause_at:
            await driver.pause()
        while True:
            message: Message | bool | None = self._take()
            if not message:
                message = await driver.wait(self._subscription.changed, self._take, now + timeout - time.monotonic())
            if not isinstance(message, Message):
                return None
            if message.header is not GAP:
                return Delivery(driver, message, self._subscription)
            await self._report_gap(message)

    async def _report_gap(self, gap: Message) -> None:
        if not self._on_gap:
            exchange = self._subscription.bindings[0].exchange
            log.warning("the subscriber to exchange '%s' has resubscribed, and may have missed messages", exchange)
        elif inspect.isawaitable(result := self._on_gap()):
            if not self._driver.uses_asyncio:
                raise TypeError("on_gap is a coroutine function, which only segue.aio can run; pass a plain function")
            try:
                await result
            except asyncio.CancelledError:
                self._subscription.buffer.appendleft(gap)  # the next receive() starts on_gap again
                raise

    def _take(self) -> Message | bool:
        """Returns a message, or True if the consumer is closed, or False if the caller has to wait."""
        subscription, driver = self._subscription, self._driver
        if subscription.stopped:
            return True
        # Both are read first, because the I/O thread changes them after the buffer.
        version, error = subscription.version, subscription.error
        if message := subscription.take():
            if subscription.unreported_tag and subscription.has_room():
                driver.post(driver.core.consumers.report_received, subscription)
            return message
        if error:
            raise error.copy()
        if subscription.window and version != self._empty_version:
            driver.post(driver.core.consumers.on_empty, subscription, version)
            self._empty_version = version
        if self._ready:
            try:
                self._ready.clear()
            finally:
                if subscription.is_ready or driver.stopped:
                    self._ready.set()
        return False

    def fileno(self) -> int:
        """Returns a descriptor for poll(), zmq.Poller or an event loop. Do not read or close it.

        It becomes readable when receive() would not wait, and stays so until receive(0) has found nothing. Once the
        consumer is `closed`, it is always readable.
        """
        self._driver.check_process()
        if not self._ready:
            flag, subscription = Flag(), self._subscription
            if not self._ready:  # another thread may have come first
                self._ready, subscription.on_ready = flag, flag.set
                if subscription.is_ready or self._driver.stopped or (subscription.window and subscription.held):
                    flag.set()
        return self._ready.fileno()

    async def set_prefetch(self, prefetch: int, prefetch_bytes: int = 0) -> None:
        """Changes the limits on unsettled deliveries. The prefetch then no longer adapts."""
        subscription, consumers = self._subscription, self._driver.core.consumers
        qos = pb.Qos(prefetch_count=prefetch, prefetch_bytes=prefetch_bytes)
        request = Request(pb.ClientFrame(request=pb.Request(qos=qos)), session_only=True)
        await self._connection._until_active(subscription)
        await self._connection._perform(request, lambda _: consumers.set_prefetch(subscription, request))

    async def close(self, timeout: float | None = None) -> None:
        """Unsubscribes, and releases the prefetched messages. Deliveries already received can still be settled."""
        self._cancel()
        # If the router does not answer, the subscription still ends with its reply or with the session.
        with contextlib.suppress(Error):
            await self._driver.wait(self._subscription.changed, lambda: self._subscription.ended, timeout)

    def _cancel(self) -> None:
        if not self._driver.is_inherited:
            self._driver.post(self._driver.core.consumers.cancel, self._subscription)
            self._subscription.stopped = True

    async def __aiter__(self) -> AsyncIterator[Delivery]:
        while delivery := await self.receive():
            yield delivery

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
