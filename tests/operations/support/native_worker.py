"""A native consumer that speaks in single frames, and queues of jobs for it."""

import collections
import time
import uuid
from collections.abc import Sequence
from typing import Any

from cluster import TIMEOUT, Cluster
from native_session import Session, protocol
from queue_helpers import open_channel, publish

STRICT = {"key_source": "correlation-id", "strict_order": True}


class Worker(Session):
    """A consumer with the number 1, whose frames the test reads by their kind. `terms` are fields of its Consume."""

    def __init__(self, cluster: Cluster, queue: str, router: str = "r1", login: tuple[str, str] | None = None,
                 **terms: object) -> None:
        self.unread: dict[str, collections.deque[Any]] = collections.defaultdict(collections.deque)
        super().__init__(cluster.endpoint(router), "/", login or cluster.login or ("", ""), accepts_reconnect=True)
        [reply] = self.request([protocol.Request(consume={"queue": queue, "consumer": 1, **terms})])
        self.consume_ok, self.refusal = reply.consume_ok, reply.error

    def _receive(self, deadline: float) -> Any:
        frame = super()._receive(deadline)
        kind = frame.WhichOneof("body")
        self.unread[kind].append(getattr(frame, kind))
        return frame

    def next(self, kind: str) -> Any:
        deadline = time.monotonic() + TIMEOUT
        while not self.unread[kind]:
            self._receive(deadline)
        return self.unread[kind].popleft()

    def revoked(self) -> tuple[str, list[int]]:
        """Returns the reason and the tags of the next report."""
        report = self.next("revoked")
        reason = report.DESCRIPTOR.fields_by_name["reason"].enum_type.values_by_number[report.reason].name
        tags = [tag for tags in report.tags for tag in range(tags.first, tags.last + 1)]
        return reason.removeprefix("REVOKE_REASON_"), tags

    def settle(self, tag: int, outcome: str = "OUTCOME_ACK", **options: object) -> int:
        """Returns the error code of a confirmed settle, or 0."""
        settled = {"tags": {"first": tag, "last": tag}, "outcome": outcome, **options}
        self._send(settle=protocol.Settle(consumer=1, settled=[settled], confirm_id=1))
        return int(self.next("settle_ok").error.code)

    def leave(self, **fields: object) -> None:
        """Sends Close, and does not wait for an answer."""
        self._send(close=fields)


def send(cluster: Cluster, queue: str, *jobs: bytes) -> None:
    """Publishes with confirms. A job's body is its message id, and starts with its key."""
    publish(cluster, queue, jobs, lambda body: {"correlation_id": body[:1].decode(), "message_id": body.decode()})


def declare(cluster: Cluster, jobs: Sequence[bytes] = (b"a1",), durable: bool = True, **arguments: object) -> str:
    """Returns a new queue with these jobs."""
    queue, channel = uuid.uuid4().hex, open_channel(cluster)
    channel.declare(queue, durable=durable,
                    arguments={"x-" + name.replace("_", "-"): value for name, value in arguments.items()})
    channel.connection.close()
    send(cluster, queue, *jobs)
    return queue


def cancel(cluster: Cluster, queue: str) -> None:
    cluster.segue("queue", "purge", queue, "--filter", "message-id=a1", "--running")
