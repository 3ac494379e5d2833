"""Delivered messages, and their revocation."""

import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .._errors import Error, ErrorCode
from .._values import RevokeReason
from ..v1 import client_pb2 as pb
from ..v1 import shared_pb2, types_pb2
from .session import Session

if TYPE_CHECKING:
    from .claims import Claim

#: The header of a placeholder that marks where a subscriber to an exchange may have missed messages.
GAP = types_pb2.MessageHeader()

_REASONS: dict[int, RevokeReason] = {
    shared_pb2.REVOKE_REASON_TIMED_OUT: RevokeReason.TIMED_OUT,
    shared_pb2.REVOKE_REASON_CANCELLED: RevokeReason.CANCELLED,
    shared_pb2.REVOKE_REASON_QUEUE_DELETED: RevokeReason.QUEUE_DELETED,
}


@dataclass(slots=True, eq=False)
class Message:
    """A delivered message. `tag` is 0 if the message needs no settlement. A claim changes the first three."""

    session: Session
    consumer: int
    tag: int
    header: types_pb2.MessageHeader
    body: bytes
    redelivered: bool
    delivery_count: int
    offset: int | None
    #: See DeliveryBatch.keys.
    key: int = 0
    #: The claim of its consumer, and the values by which that names the delivery. See Deliver.first_ticket.
    claim: "Claim | None" = None
    source: int = 0
    ticket: int = 0
    #: The cost of all messages that its subscription has buffered before it.
    position: int = 0
    settled: bool = False
    #: The reason in the first Revoked frame that has named the message.
    revoke_reason: RevokeReason | None = None
    #: False once a revocation has freed the message's share of the prefetch limit.
    is_counted: bool = True

    @property
    def session_ended(self) -> bool:
        """Any thread. Stays False while a claim is pending or has succeeded."""
        session = self.session
        # A claim replaces the session before that ends, and may have done so since the line above.
        return session.ended and session is self.session

    @property
    def revoked(self) -> bool:
        """Any thread. Requires a message that needs a settlement."""
        return self.revoke_reason is not None or self.session_ended


def unpack(
    session: Session,
    consumer: int,
    tag: int,
    batch: types_pb2.DeliveryBatch,
    bodies: bytes,
    claim: "Claim | None" = None,
    source: int = 0,
    ticket: int = 0,
) -> list[Message]:
    """Splits a batch whose tags start at `tag`, or are all 0. Raises Error if the batch is malformed."""
    headers, sizes = list(batch.messages.headers), list(batch.messages.sizes)
    indexes = list(batch.messages.header_index) or [0] * len(sizes)
    flags = list(batch.redelivered) or [False] * len(sizes)
    counts = list(batch.delivery_count) or [0] * len(sizes)
    offsets: list[int | None] = [*batch.offsets] or [None] * len(sizes)
    keys = list(batch.keys) or [0] * len(sizes)
    consistent = 0 < len(sizes) == len(indexes) == len(flags) == len(counts) == len(offsets) == len(keys)
    if not consistent or sum(sizes) != len(bodies) or max(indexes) >= len(headers):
        raise Error(ErrorCode.FRAME_ERROR, "the router sent a malformed batch")
    starts = [0, *itertools.accumulate(sizes)]
    messages = [
        Message(
            session, consumer, tag and tag + i, headers[at], bodies[start:end], flag, count, offset, key, claim, source,
            ticket + i,
        )
        for i, (at, start, end, flag, count, offset, key) in enumerate(
            zip(indexes, starts, starts[1:], flags, counts, offsets, keys)
        )
    ]
    if tag:
        track(session, consumer, tag, messages)
    return messages


def track(session: Session, consumer: int, first_tag: int, messages: list[Message]) -> None:
    """Registers deliveries that need a settlement."""
    if messages:
        session.unsettled[consumer] += len(messages)
        session.revocable.setdefault(consumer, {}).update(enumerate(messages, first_tag))


def forget(message: Message) -> None:
    """Stops tracking a message that can no longer be revoked."""
    revocable = message.session.revocable
    if (messages := revocable.get(message.consumer)) and messages.pop(message.tag, None) and not messages:
        del revocable[message.consumer]


def find_revoked(session: Session, frame: pb.Revoked) -> list[Message]:
    """Returns the unsettled messages that a frame names."""
    held = session.revocable.get(frame.consumer, {})
    revoked: list[Message] = []
    for each in frame.tags:
        # A range may consist almost entirely of settled tags, so walk whichever is shorter.
        tags = range(each.first, each.last + 1)
        candidates = tags if each.last - each.first < len(held) else held
        revoked += [held[tag] for tag in candidates if tag in tags and tag in held]
    return list(dict.fromkeys(revoked))


def revoke(messages: list[Message], cause: int) -> None:
    """Flags messages with the reason of a Revoked frame."""
    reason = _REASONS.get(cause, RevokeReason.REQUEUED)
    for message in messages:
        message.revoke_reason = message.revoke_reason or reason
        if reason is not RevokeReason.CANCELLED:  # a cancelled delivery counts until it is settled or times out
            message.is_counted = False
            forget(message)
