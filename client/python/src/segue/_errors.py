"""The exception that reports failures of the broker and of the connection."""

from enum import IntEnum


class ErrorCode(IntEnum):
    """The codes in docs/reference/protocol.md. Codes from 800 originate in the client."""

    CONTENT_TOO_LARGE = 311
    NO_ROUTE = 312
    CONNECTION_FORCED = 320
    ACCESS_REFUSED = 403
    NOT_FOUND = 404
    RESOURCE_LOCKED = 405
    PRECONDITION_FAILED = 406
    FRAME_ERROR = 501
    RESOURCE_ERROR = 506
    NOT_ALLOWED = 530
    NOT_IMPLEMENTED = 540
    INTERNAL_ERROR = 541
    SHARD_UNAVAILABLE = 600
    QUEUE_FULL = 601
    NO_CREDIT = 602
    STALE_EPOCH = 603
    CATALOG_UNAVAILABLE = 604
    TIMEOUT = 605
    SHARD_BLOCKED = 606
    WINDOW_FULL = 800
    CLOSED = 801
    DISCONNECTED = 802


class Error(Exception):
    """A failed operation. Compare `code` with an ErrorCode; `text` is meant for people."""

    __module__ = "segue"  # tracebacks and failure reasons then show the public name

    def __init__(self, code: int, text: str) -> None:
        super().__init__(code, text)
        self.code = code
        self.text = text

    def __str__(self) -> str:
        name = next((known.name for known in ErrorCode if known == self.code), self.code)
        return f"{name}: {self.text}"

    def copy(self) -> "Error":
        """Returns an equal error without a traceback. Raising one object repeatedly would grow its traceback."""
        return Error(self.code, self.text)
