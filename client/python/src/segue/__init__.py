"""A client for the Segue message broker.

`segue.connect()` opens a blocking connection, and `segue.aio.connect()` opens one for asyncio.
"""

from . import aio
from ._blocking import Connection, Consumer, connect
from ._core.rejections import Confirmation
from ._delivery import Delivery
from ._errors import Error, ErrorCode
from ._options import ConnectionState, Options
from ._values import CancelledJobs, DeclaredQueue, Properties, QueueStatus, RevokeReason, Table

__all__ = [
    "CancelledJobs",
    "Confirmation",
    "Connection",
    "ConnectionState",
    "Consumer",
    "DeclaredQueue",
    "Delivery",
    "Error",
    "ErrorCode",
    "Options",
    "Properties",
    "QueueStatus",
    "RevokeReason",
    "Table",
    "aio",
    "connect",
]
