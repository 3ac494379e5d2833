"""Plain values of the public interface, and their conversion to and from protobuf."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from functools import lru_cache
from operator import attrgetter
from traceback import format_exception_only
from typing import Any

from .v1 import types_pb2

#: Message headers or arguments. A value is None, a bool, int, float, str, bytes or datetime, a list or a Table.
Table = Mapping[str, Any]

# A router ends the session if a header is nested more than about 20 tables deep.
_YEAR_2000_MS = 946_684_800_000
_MAX_NESTING = 16
_MAX_REASON_BYTES = 500
_EPOCH = datetime.fromtimestamp(0, UTC)
_MILLISECOND = timedelta(milliseconds=1)
_SCALARS = {bool: "bool_value", int: "int_value", float: "double_value", str: "string_value", bytes: "bytes_value"}


@dataclass(frozen=True, kw_only=True)
class Properties:
    """A message's properties: those of AMQP, plus Segue's delays and groups. Empty or 0 means not set."""

    content_type: str = ""
    content_encoding: str = ""
    headers: Table = field(default_factory=dict)
    #: Informational only. Durability depends on the queue.
    delivery_mode: int = 0
    priority: int = 0
    correlation_id: str = ""
    reply_to: str = ""
    #: The time to live in milliseconds, as decimal digits.
    expiration: str = ""
    message_id: str = ""
    #: Unix time in milliseconds.
    timestamp_ms: int = 0
    type: str = ""
    user_id: str = ""
    app_id: str = ""
    #: Postpones delivery by this long, or until this Unix time in milliseconds.
    delay_ms: int = 0
    deliver_at_ms: int = 0
    group_id: str = ""
    #: Opaque. Lets AMQP 1.0 consumers see a forwarded message as its AMQP 1.0 publisher encoded it.
    amqp10_encoding: bytes = field(default=b"", repr=False)


_SCALAR_PROPERTIES = [each.name for each in fields(Properties) if each.name != "headers"]
_get_scalars = attrgetter(*_SCALAR_PROPERTIES)


@dataclass(frozen=True)
class DeclaredQueue:
    """The result of declaring a queue. `created` is False if the queue already existed."""

    name: str
    created: bool
    ready: int
    consumers: int


@dataclass(frozen=True)
class QueueStatus:
    """The numbers of a queue's messages in each state, and of its consumers."""

    ready: int
    unacked: int
    delayed: int
    consumers: int


@dataclass(frozen=True)
class CancelledJobs:
    """The numbers of messages that cancel_job() has cancelled, by their state. False if all are 0."""

    delayed: int = 0
    ready: int = 0
    in_backoff: int = 0
    running: int = 0

    def __bool__(self) -> bool:
        return bool(self.delayed or self.ready or self.in_backoff or self.running)


class RevokeReason(StrEnum):
    """Why a delivery no longer belongs to its consumer."""

    #: The consumer timeout has requeued the message.
    TIMED_OUT = "timed_out"
    #: A client or an operator has cancelled the job. It is never redelivered.
    CANCELLED = "cancelled"
    QUEUE_DELETED = "queue_deleted"
    #: The message has returned to its queue, because a node has ended the consumer or has lost the delivery.
    REQUEUED = "requeued"
    #: The connection was closed, or was lost and the client could not claim the delivery.
    SESSION_ENDED = "session_ended"


def encode_reason(reason: object) -> bytes:
    """Returns the start of a failure reason in UTF-8. An exception is described by its type and its text."""
    if isinstance(reason, BaseException):
        reason = "".join(format_exception_only(type(reason), reason)).strip()
    return str(reason).encode(errors="replace")[:_MAX_REASON_BYTES].decode(errors="ignore").encode()


def encode_table(table: Table | None, depth: int = 0) -> dict[str, types_pb2.FieldValue]:
    return {name: _encode_value(value, depth) for name, value in (table or {}).items()}


def _encode_value(value: object, depth: int) -> types_pb2.FieldValue:
    if depth > _MAX_NESTING:
        raise ValueError(f"a header or argument is nested more than {_MAX_NESTING} levels deep")
    encoded = types_pb2.FieldValue()
    if kind := next((kind for scalar, kind in _SCALARS.items() if isinstance(value, scalar)), None):
        setattr(encoded, kind, value)
    elif isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError(f"the time {value} has no zone; add tzinfo=UTC, or call astimezone() for a local time")
        encoded.timestamp_ms = (value.astimezone(UTC) - _EPOCH) // _MILLISECOND
    elif isinstance(value, Mapping):
        encoded.table_value.CopyFrom(types_pb2.FieldTable(fields=encode_table(value, depth + 1)))
    elif isinstance(value, list | tuple):
        encoded.array_value.CopyFrom(types_pb2.FieldArray(values=[_encode_value(item, depth + 1) for item in value]))
    elif value is not None:
        raise TypeError(f"a header or argument cannot have type {type(value).__name__}; convert it to str or bytes")
    return encoded


def _decode_value(value: types_pb2.FieldValue) -> object:
    match value.WhichOneof("kind"):
        case None:
            return None
        case "timestamp_ms":
            try:
                return _EPOCH + value.timestamp_ms * _MILLISECOND
            except OverflowError:
                return value.timestamp_ms  # outside the years 1 to 9999
        case "table_value":
            return {name: _decode_value(item) for name, item in value.table_value.fields.items()}
        case "array_value":
            return [_decode_value(item) for item in value.array_value.values]
        case scalar:
            return getattr(value, str(scalar))


def decode_properties(encoded: types_pb2.Properties) -> Properties:
    values = {key.name: value for key, value in encoded.ListFields() if key.name in _SCALAR_PROPERTIES}
    values["headers"] = {name: _decode_value(value) for name, value in encoded.headers.items()}
    return Properties(**values)


def encode_header(exchange: str, routing_key: str, mandatory: bool, properties: Properties | None) -> bytes:
    """Returns a serialized MessageHeader. Equal headers give equal bytes, so a batch can share them."""
    address = _encode_address(exchange, routing_key, mandatory)
    if properties is None:
        return address
    # Concatenating serialized protobuf messages merges them. Headers are mutable, so they cannot be cached.
    scalars = _get_scalars(properties)
    if properties.headers:
        return address + _encode_properties(scalars, properties.headers)
    return address + _encode_cached(scalars)


def encode_reply_id(request: types_pb2.Properties) -> bytes:
    """Returns what a reply's serialized header needs for a correlation id that is not text.

    Such an id is in `amqp_encoding` if it comes from AMQP 0-9-1, and otherwise in a header.
    """
    if request.correlation_id:
        return b""
    reply = types_pb2.Properties(amqp_encoding=_only_correlation_id(request.amqp_encoding))
    if "x-correlation-id" in request.headers:
        reply.headers["x-correlation-id"].CopyFrom(request.headers["x-correlation-id"])
    return types_pb2.MessageHeader(properties=reply).SerializeToString()


def _only_correlation_id(properties: bytes) -> bytes:
    """Returns an AMQP 0-9-1 property list that has only the correlation id of the given one, or else nothing."""
    if not properties or not properties[0] & 0x04:
        return b""
    start = end = 2
    # The flag of each property up to the correlation id, and the size of its length field.
    for flag, width in ((0x80, 1), (0x40, 1), (0x20, 4), (0x10, 0), (0x08, 0), (0x04, 1)):
        if properties[0] & flag:
            start, end = end, end + (width + int.from_bytes(properties[end : end + width]) if width else 1)
    return b"\x04\x00" + properties[start:end]


def _encode_properties(scalars: tuple[Any, ...], headers: Table | None = None) -> bytes:
    values = {name: value for name, value in zip(_SCALAR_PROPERTIES, scalars) if value}
    encoded = types_pb2.Properties(headers=encode_table(headers), **values)
    if 0 < encoded.deliver_at_ms < _YEAR_2000_MS:
        raise ValueError(f"deliver_at_ms {encoded.deliver_at_ms} is before the year 2000; use milliseconds, not seconds")
    return types_pb2.MessageHeader(properties=encoded).SerializeToString(deterministic=True)


_encode_cached = lru_cache(maxsize=1024)(_encode_properties)


@lru_cache(maxsize=1024)
def _encode_address(exchange: str, routing_key: str, mandatory: bool) -> bytes:
    return types_pb2.MessageHeader(exchange=exchange, routing_key=routing_key, mandatory=mandatory).SerializeToString()
