"""The asyncio interface. The blocking interface runs these same coroutines, without an event loop."""

import contextlib
import dataclasses
import math
import time
from collections.abc import AsyncIterator
from typing import Self

from ._core.calls import REPLY_QUEUE, Call
from ._core.consumers import Subscription, unpack
from ._core.protocol import log
from ._core.publishes import Confirmation
from ._core.requests import Request
from ._delivery import Delivery
from ._driver import Driver, TaskWaiter
from ._errors import Error, ErrorCode
from ._options import Options, with_arguments_of
from ._values import DeclaredQueue, Properties, QueueStatus, Table, encode_header, encode_table
from .v1 import client_pb2 as pb
from .v1 import types_pb2

__all__ = ["Connection", "Consumer", "connect"]

# How long a `with` block that is left by an exception waits for confirms.
_ABORT_TIMEOUT = 2.0


def _to_bytes(body: bytes | str) -> bytes:
    if isinstance(body, str):
        return body.encode()
    # A mutable buffer is copied, because the message may be resent later.
    return body if type(body) is bytes else bytes(memoryview(body))


@with_arguments_of(Options)
async def connect(options: Options) -> "Connection":
    """Connects to a cluster. See Options for the arguments.

    Raises DISCONNECTED if no router answers in time, or the routers' error, such as ACCESS_REFUSED, if all refuse.
    """
    return await Connection._open(Driver(options, TaskWaiter))


class Connection:
    """A connection that reconnects, resends and resubscribes automatically. Tasks and threads may share it.

    Failures raise Error. A `timeout` is in seconds, and defaults to Options.timeout. After TIMEOUT or DISCONNECTED, an
    operation may or may not have taken effect.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._core = driver.core
        self._closing = False

    @classmethod
    async def _open(cls, driver: Driver) -> Self:
        core = driver.core
        try:
            if not await driver.wait(core.opened, lambda: core.open_session, driver.options.connect_timeout):
                raise Error(ErrorCode.DISCONNECTED, f"cannot connect to any router: {core.routers.describe_errors()}")
        except BaseException:
            await driver.stop()
            raise
        return cls(driver)

    @property
    def router(self) -> str | None:
        """The endpoint of the current router, or None while there is no session."""
        with self._driver.lock:
            session = self._core.open_session
            return session.endpoint if session and not self._core.error else None

    async def close(self, timeout: float | None = None) -> None:
        """Waits for outstanding confirms, closes the consumers, sends their settlements and disconnects.

        Raises the error of wait_for_confirms(), after disconnecting. Closing again has no effect.
        """
        driver = self._driver
        deadline = self._deadline(timeout)
        with driver.lock:
            if self._closing:
                return
            self._closing = True
        try:
            try:
                await self.wait_for_confirms(timeout)
            except Error:
                driver.exit_warning.cancel()  # the error informs the application
                raise
            finally:
                with contextlib.suppress(Error):  # the broker requeues whatever stays unsettled
                    await self._close_consumers(deadline)
        finally:
            await driver.stop()

    async def _close_consumers(self, deadline: float) -> None:
        with self._driver.lock:
            consumers = [Consumer(self, subscription) for subscription in self._core.consumers.subscriptions()]
        for consumer in consumers:
            consumer._cancel()
        for consumer in consumers:
            await consumer.close(deadline - time.monotonic())
        with self._driver.lock:
            flush = self._core.consumers.flush()
        if flush:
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

    async def publish(
        self,
        routing_key: str,
        body: bytes | str,
        *,
        exchange: str = "",
        properties: Properties | None = None,
        mandatory: bool = False,
        timeout: float | None = None,
    ) -> Confirmation:
        """Queues a message for sending, and returns without waiting for its confirm. A str is encoded as UTF-8.

        The default exchange routes to the queue named `routing_key`. A message that matches no queue is confirmed and
        discarded, unless it is `mandatory`; it then fails with NO_ROUTE. Waits while too many messages are
        unconfirmed, and after `timeout` raises WINDOW_FULL without publishing.
        """
        body = _to_bytes(body)
        header = encode_header(exchange, routing_key, mandatory, properties)
        driver = self._driver
        with driver.lock:
            confirmation = self._add(header, body)
        if not confirmation:
            confirmation = await self._add_when_possible(header, body, timeout)
        driver.wake()
        return confirmation

    def _add(self, header: bytes, body: bytes) -> Confirmation | None:
        self._check_open()
        return self._core.publishes.add(header, body)

    async def _add_when_possible(self, header: bytes, body: bytes, timeout: float | None) -> Confirmation:
        if added := await self._driver.wait(self._core.publishes.changed, lambda: self._add(header, body), timeout):
            return added
        raise self._timeout("too many messages are unconfirmed, so this one was not published", ErrorCode.WINDOW_FULL)

    async def wait_for_confirms(self, timeout: float | None = None) -> None:
        """Waits until every message published so far is confirmed or rejected.

        Raises the first rejection since the previous call, unless wait_for_confirm() has already raised it. After
        TIMEOUT, the client keeps trying to send the messages.
        """
        publishes = self._core.publishes
        end = publishes.next_seq
        if not await self._driver.wait(publishes.changed, lambda: publishes.settled_below >= end, timeout):
            raise self._timeout(f"unconfirmed messages, which may or may not have been enqueued: {len(publishes)}")
        with self._driver.lock:
            if rejection := publishes.take_rejection():
                raise rejection

    async def wait_for_confirm(self, confirmation: Confirmation, timeout: float | None = None) -> None:
        """Waits until one message is confirmed. Raises the reason if it is rejected."""
        with self._driver.lock:
            changed = self._core.publishes.watch(confirmation)
        try:
            if not await self._driver.wait(changed, lambda: confirmation.done, timeout):
                raise self._timeout(f"message {confirmation.seq} is unconfirmed, and may or may not have been enqueued")
        except BaseException:
            with self._driver.lock:
                self._core.publishes.unwatch(confirmation)
            raise
        if confirmation.error:
            raise confirmation.error.copy()

    # Consuming

    async def consume(
        self,
        queue: str,
        *,
        prefetch: int = 500,
        prefetch_bytes: int = 0,
        no_ack: bool = False,
        exclusive: bool = False,
        priority: int = 0,
        arguments: Table | None = None,
        tag: str = "",
    ) -> "Consumer":
        """Subscribes to a queue.

        `prefetch` and `prefetch_bytes` limit the unsettled deliveries; 0 means unlimited. With `no_ack`, the broker
        removes each message when it sends it, so a crash, a lost connection or closing the consumer loses messages.

        The argument "x-stream-offset" selects the start in a stream. With "x-stream-automatic-offset-tracking", the
        stream stores the position under `tag`.
        """
        consume = pb.Consume(
            queue=queue,
            prefetch_count=prefetch,
            prefetch_bytes=prefetch_bytes,
            no_ack=no_ack,
            exclusive=exclusive,
            priority=priority,
            arguments=encode_table(arguments),
            tag=tag,
        )
        with self._driver.lock:
            self._check_open()
            subscription = self._core.consumers.subscribe(consume)
        try:
            await self._until_active(subscription, None)
        except BaseException:
            Consumer(self, subscription)._cancel()
            raise
        return Consumer(self, subscription)

    async def _until_active(self, subscription: Subscription, timeout: float | None) -> None:
        self._driver.wake()
        if not await self._driver.wait(
            subscription.changed, lambda: subscription.active or subscription.ended, timeout
        ):
            raise self._timeout(f"the subscription to '{subscription.consume.queue}' was not accepted in time")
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
            if request.abandoned and messages:
                core.consumers.settle(messages.pop(), types_pb2.OUTCOME_RELEASE)

        frame = pb.ClientFrame(request=pb.Request(get=pb.Get(queue=queue, no_ack=no_ack)))
        request = self._submit(Request(frame, on_done=on_done))
        try:
            await self._answer(request, None)
        except BaseException:
            with self._driver.lock:
                release_if_abandoned(request)
            self._driver.wake()
            raise
        return Delivery(self._driver, messages[0]) if messages else None

    async def ack_confirmed(self, delivery: Delivery, timeout: float | None = None) -> None:
        """Acknowledges a delivery, and waits until that is durable. The message is then never redelivered."""
        with self._driver.lock:
            self._check_open()
            delivery._mark(settled=True)
            if not delivery._message.tag:
                return
            request = self._core.consumers.confirmed_ack(delivery._message)
        # Unlike other requests, this one is still sent after a timeout, or the message would stay unsettled.
        await self._wait_for_answer(request, timeout)

    # Request and reply

    async def call(
        self,
        routing_key: str,
        body: bytes | str,
        *,
        exchange: str = "",
        properties: Properties | None = None,
        timeout: float | None = None,
    ) -> Delivery:
        """Publishes a request and returns the reply, which needs no acknowledgement.

        Sets the properties `reply_to` and `correlation_id`. Raises NO_ROUTE if the request matches no queue, and
        DISCONNECTED if the session ends before the reply. After that or TIMEOUT, the request may still be processed.
        """
        driver, calls = self._driver, self._core.calls
        deadline = self._deadline(timeout)
        with driver.lock:
            self._check_open()
            replies, call_id = calls.reply_subscription(), calls.next_id()
        properties = dataclasses.replace(properties or Properties(), reply_to=REPLY_QUEUE, correlation_id=call_id)
        header = encode_header(exchange, routing_key, True, properties)
        data = _to_bytes(body)

        def start() -> Call | None:
            if not replies.active:
                raise Error(ErrorCode.DISCONNECTED, "the connection was lost before the request was sent")
            if confirmation := self._add(header, data):
                calls.pending[call_id] = Call(confirmation, self._core.publishes.watch(confirmation))
            return calls.pending.get(call_id)

        await self._until_active(replies, timeout)
        call = await driver.wait(self._core.publishes.changed, start, deadline - time.monotonic())
        if not call:
            raise self._timeout("too many messages are unconfirmed, so the request was not sent", ErrorCode.WINDOW_FULL)
        driver.wake()
        try:
            await driver.wait(call.changed, call.is_done, deadline - time.monotonic())
        finally:
            with driver.lock:
                calls.pending.pop(call_id, None)
        if call.reply:
            return Delivery(driver, call.reply)
        raise call.error or self._timeout(f"no reply from '{routing_key}' arrived in time")

    async def reply(self, request: Delivery, body: bytes | str, properties: Properties | None = None) -> Confirmation:
        """Publishes the reply to a request. Does not settle the request."""
        if not request.properties.reply_to:
            raise ValueError("the message has no reply_to property, so it cannot be answered")
        properties = dataclasses.replace(properties or Properties(), correlation_id=request.properties.correlation_id)
        return await self.publish(request.properties.reply_to, body, properties=properties)

    # Helpers

    async def _request(self, operation: pb.Request) -> pb.Reply:
        return await self._answer(self._submit(Request(pb.ClientFrame(request=operation))), None)

    def _submit(self, request: Request) -> Request:
        with self._driver.lock:
            self._check_open()
            return self._core.requests.submit(request)

    async def _answer(self, request: Request, timeout: float | None) -> pb.Reply:
        try:
            return await self._wait_for_answer(request, timeout)
        except BaseException:
            with self._driver.lock:
                self._core.requests.abandon(request)
            raise

    async def _wait_for_answer(self, request: Request, timeout: float | None) -> pb.Reply:
        self._driver.wake()
        if not await self._driver.wait(request.changed, lambda: request.done, timeout):
            raise self._timeout("the router did not answer in time; the operation may or may not have taken effect")
        if request.error:
            raise request.error
        return request.reply

    def _check_open(self) -> None:
        if self._core.error:
            raise self._core.error.copy()
        if self._closing:
            raise Error(ErrorCode.CLOSED, "the connection is closed")

    def _deadline(self, timeout: float | None) -> float:
        return time.monotonic() + (self._driver.options.timeout if timeout is None else timeout)

    def _timeout(self, text: str, code: int = ErrorCode.TIMEOUT) -> Error:
        with self._driver.lock:
            if not self._core.open_session:
                text += f" (not connected: {self._core.routers.describe_errors()})"
        return Error(code, text)


class Consumer:
    """A subscription, which resumes after a reconnect. Iterating yields deliveries until it is closed."""

    def __init__(self, connection: Connection, subscription: Subscription) -> None:
        self._connection = connection
        self._driver = connection._driver
        self._subscription = subscription

    async def receive(self, timeout: float = math.inf) -> Delivery | None:
        """Returns the next delivery, or None after `timeout` seconds or once the consumer is closed.

        Raises Error if the broker ends the subscription, for example NOT_FOUND if the queue is deleted.
        """
        subscription, consumers = self._subscription, self._driver.core.consumers

        def take() -> Delivery | bool:
            if subscription.closing:
                return True
            if message := consumers.take(subscription):
                return Delivery(self._driver, message)
            if subscription.error:
                raise subscription.error.copy()
            return False

        result = await self._driver.wait(subscription.changed, take, timeout)
        if consumers.has_output:
            self._driver.wake()
        return result if isinstance(result, Delivery) else None

    async def set_prefetch(self, prefetch: int, prefetch_bytes: int = 0) -> None:
        """Changes the limits on unsettled deliveries."""
        subscription, connection = self._subscription, self._connection
        await connection._until_active(subscription, None)
        with self._driver.lock:
            subscription.consume.prefetch_count, subscription.consume.prefetch_bytes = prefetch, prefetch_bytes
            if not subscription.number:
                return  # the limits apply when the consumer resumes
            qos = pb.Qos(consumer=subscription.number, prefetch_count=prefetch, prefetch_bytes=prefetch_bytes)
            request = Request(pb.ClientFrame(request=pb.Request(qos=qos)), session_only=True)
            self._driver.core.requests.submit(request)
        await connection._answer(request, None)

    async def close(self, timeout: float | None = None) -> None:
        """Unsubscribes, and releases the prefetched messages. Deliveries already received can still be settled."""
        self._cancel()
        # If the router does not answer, the subscription still ends with its reply or with the session.
        with contextlib.suppress(Error):
            await self._driver.wait(self._subscription.changed, lambda: self._subscription.ended, timeout)

    def _cancel(self) -> None:
        with self._driver.lock:
            self._driver.core.consumers.cancel(self._subscription)
        self._driver.wake()

    async def __aiter__(self) -> AsyncIterator[Delivery]:
        while delivery := await self.receive():
            yield delivery

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
