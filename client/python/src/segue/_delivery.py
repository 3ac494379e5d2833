"""A received message and its settlement."""

import asyncio
import math

from ._core.consumers import Subscription
from ._core.messages import Message
from ._driver import Driver
from ._errors import Error, ErrorCode
from ._hosts import run_blocking
from ._values import Properties, RevokeReason, decode_properties, encode_reason
from .v1 import types_pb2

_MAX_DELAY = 3650 * 24 * 3600
_RETURNS = (types_pb2.OUTCOME_REQUEUE, types_pb2.OUTCOME_RELEASE)


class Delivery:
    """A message from a queue. Thread-safe.

    Settle it once, with ack(), nack(), reject() or release(). These methods never wait, so asyncio code calls them
    without `await`. During an outage, they take effect once the client has claimed the delivery. They do nothing with
    `no_ack`, or once `session_ended` is true. Settling twice raises PRECONDITION_FAILED.
    """

    def __init__(self, driver: Driver, message: Message, subscription: Subscription | None = None) -> None:
        self.body = message.body
        #: True if the message may have been delivered before.
        self.redelivered = message.redelivered
        #: The number of earlier deliveries that ended without an acknowledgement.
        self.delivery_count = message.delivery_count
        #: The message's offset if it comes from a stream, or else None.
        self.offset = message.offset
        self._driver = driver
        self._message = message
        self._subscription = subscription
        self._settled = False
        self._properties: Properties | None = None

    def __repr__(self) -> str:
        return f"<Delivery of {len(self.body)} bytes with routing key {self.routing_key!r}>"

    @property
    def exchange(self) -> str:
        return self._message.header.exchange

    @property
    def routing_key(self) -> str:
        return self._message.header.routing_key

    @property
    def properties(self) -> Properties:
        # In Python 3.11, cached_property takes a global lock, which the child of a fork could inherit locked.
        if not self._properties:
            self._properties = decode_properties(self._message.header.properties)
        return self._properties

    @property
    def session_ended(self) -> bool:
        """True once the connection is closed, or is lost and the client cannot claim the delivery in a new session.

        Settling then has no effect, and the message is requeued.
        """
        return self._message.session_ended or self._driver.is_inherited

    @property
    def revoked(self) -> bool:
        """True once the delivery has been taken away, so that its job can stop. It must still be settled."""
        return self.revoke_reason is not None

    @property
    def revoke_reason(self) -> RevokeReason | None:
        """The first reason for which the delivery was revoked, or None. Always None with `no_ack`."""
        if not self._message.tag:
            return None
        return self._message.revoke_reason or (RevokeReason.SESSION_ENDED if self.session_ended else None)

    def wait_revoked(self, timeout: float = math.inf) -> bool:
        """Blocks until the delivery is revoked, or for `timeout` seconds. Returns `revoked`."""
        if self._driver.uses_asyncio and asyncio._get_running_loop():
            raise Error(ErrorCode.NOT_ALLOWED, "wait_revoked() would block the event loop; await wait_revoked_async()")
        return run_blocking(self._wait_revoked(timeout, in_task=False))

    async def wait_revoked_async(self, timeout: float = math.inf) -> bool:
        """Does the same as wait_revoked() in an asyncio task."""
        return await self._wait_revoked(timeout, in_task=True)

    async def _wait_revoked(self, timeout: float, in_task: bool) -> bool:
        return bool(await self._driver.wait(self._driver.core.revoked, lambda: self.revoked, timeout, in_task))

    def ack(self) -> None:
        """Removes the message from its queue. See also Connection.ack_confirmed()."""
        self._settle(types_pb2.OUTCOME_ACK)

    def nack(self, delay: float = 0, *, reason: object = "") -> None:
        """Requeues the message as a failed delivery, after `delay` seconds or else the queue's retry backoff.

        If the message becomes a dead letter, that has the first 500 bytes of the last `reason`, as text.
        """
        if not 0 <= delay <= _MAX_DELAY:
            raise ValueError(f"the delay is {delay} seconds; it must be from 0 to ten years")
        self._settle(types_pb2.OUTCOME_REQUEUE, round(delay * 1000), reason)

    def reject(self, reason: object = "") -> None:
        """Dead-letters the message with `reason`, or discards it if the queue has no dead-letter exchange."""
        self._settle(types_pb2.OUTCOME_REJECT, 0, reason)

    def release(self) -> None:
        """Requeues the message without counting a failed delivery."""
        self._settle(types_pb2.OUTCOME_RELEASE)

    def extend(self) -> None:
        """Restarts the acknowledgement timeout (x-consumer-timeout). The message stays unsettled."""
        self._settle(types_pb2.OUTCOME_EXTEND)

    def _settle(self, outcome: int, delay_ms: int = 0, reason: object = None) -> None:
        self._check_unsettled()
        message, subscription, consumers = self._message, self._subscription, self._driver.core.consumers
        if message.tag and not message.session_ended:
            self._driver.post(consumers.settle, message, outcome, delay_ms, encode_reason(reason) if reason else b"")
            if subscription and subscription.rewinds and outcome in _RETURNS:
                try:
                    subscription.requeued.add(message)
                finally:
                    self._driver.post(consumers.rewind, subscription, message)
        # Set last, so that the application can repeat a call that was interrupted. The core ignores a duplicate.
        if outcome != types_pb2.OUTCOME_EXTEND:
            self._settled = True

    def _check_unsettled(self) -> None:
        self._driver.check_process()
        if self._settled:
            raise Error(ErrorCode.PRECONDITION_FAILED, "the delivery is already settled")
