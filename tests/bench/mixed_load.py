"""Publishes to many queues in fixed proportions, and consumes them, over one native session."""

import heapq
import math
import multiprocessing
import time
from collections.abc import Iterator
from ctypes import c_int64
from multiprocessing.connection import Connection

import zmq

from native_session import ANSWER_SECONDS, MESSAGE_CREDIT, Session, protocol

BODY_BYTES = 256
BATCH = 100


def schedule(weights: dict[str, float]) -> Iterator[str]:
    """Yields the names forever, each at even intervals and in proportion to its weight."""
    due = [((index + 0.5) / len(weights) / weight, name) for index, (name, weight) in enumerate(weights.items())]
    heapq.heapify(due)
    while True:
        turn, name = due[0]
        yield name
        heapq.heapreplace(due, (turn + 1 / weights[name], name))


class MixedLoad:
    """Runs in its own process within a `with` block. `weights` are the relative rates of the durable queues.

    All queues wait while `window` messages are undelivered, so the slowest node sets the pace. Without a `rate`, the
    load therefore settles at the highest total at which every queue keeps up with its share.
    """

    def __init__(self, endpoint: str, weights: dict[str, float], window: int, rate: float = math.inf) -> None:
        context = multiprocessing.get_context("fork")
        self._delivered = context.RawValue(c_int64)
        receiver, sender = context.Pipe(duplex=False)
        self._process = context.Process(
            target=lambda: LoadSession(endpoint, self._delivered).run(weights, window, rate, sender), daemon=True)
        self._process.start()
        sender.close()
        self.shards: dict[str, int] = receiver.recv()

    def __enter__(self) -> "MixedLoad":
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()

    @property
    def delivered(self) -> int:
        assert self._process.is_alive(), "the load has failed"
        return self._delivered.value


class LoadSession(Session):
    """The client of a MixedLoad, which counts the messages that it receives in `delivered`."""

    def __init__(self, endpoint: str, delivered: c_int64) -> None:
        super().__init__(endpoint, "/", ("", ""))
        self._delivered = delivered
        self._settled_below = 1
        self._confirmed_ranges: dict[int, int] = {}

    def run(self, weights: dict[str, float], window: int, rate: float, shards: Connection) -> None:
        """Declares the queues, sends their shards to `shards`, and then publishes and consumes forever."""
        replies = self.request([protocol.Request(queue_declare={"name": name, "durable": True}) for name in weights])
        shards.send({reply.queue_declare_ok.name: reply.queue_declare_ok.shard for reply in replies})
        replies += self.request([protocol.Request(consume={"queue": name, "consumer": number})
                                 for number, name in enumerate(weights, 1)])
        assert not any(reply.HasField("error") for reply in replies), replies
        bodies = bytes(BATCH * BODY_BYTES)
        cost = BATCH * (BODY_BYTES + MESSAGE_CREDIT)
        publishes = {name: protocol.Publish(batch={"headers": [{"routing_key": name}], "sizes": [BODY_BYTES] * BATCH})
                     for name in weights}
        names = schedule(weights)
        due = heard = time.monotonic()
        while True:
            now = time.monotonic()
            due = max(due, now - 1)  # limits the burst after a pause
            while (due <= now and self._last_message - self._delivered.value < window
                   and self._used_credit + cost <= self._credit):
                publish = publishes[next(names)]
                publish.first_seq, publish.settled_below = self._last_message + 1, self._settled_below
                self._send(bodies, publish=publish)
                self._last_message += BATCH
                self._used_credit += cost
                due += BATCH / rate
            if self._socket.poll(5):
                heard = now
                self._read_all()
            assert now - heard < 2 * ANSWER_SECONDS, "the cluster has stopped answering"

    def _read_all(self) -> None:
        while True:
            try:
                frame = protocol.RouterFrame.FromString(self._socket.recv_multipart(zmq.NOBLOCK)[0])
            except zmq.Again:
                return
            match frame.WhichOneof("body"):
                case "deliver":
                    self._acknowledge(frame.deliver)
                case "confirm":
                    self._take_confirm(frame.confirm)
                case "credit":
                    self._credit = max(self._credit, frame.credit.granted_bytes)
                case "close" | "consumer_cancelled":
                    raise AssertionError(frame)

    def _acknowledge(self, deliver: protocol.Deliver) -> None:
        count = len(deliver.batch.messages.sizes)
        self._delivered.value += count - sum(deliver.batch.redelivered)
        tags = {"first": deliver.first_tag, "last": deliver.first_tag + count - 1}
        self._send(settle={"consumer": deliver.consumer, "settled": [{"tags": tags, "outcome": "OUTCOME_ACK"}]})

    def _take_confirm(self, confirm: protocol.Confirm) -> None:
        assert not confirm.rejected and not confirm.unroutable, confirm
        self._credit = max(self._credit, confirm.granted_bytes)
        self._confirmed_ranges.update((span.first, span.last) for span in confirm.confirmed)
        while self._settled_below in self._confirmed_ranges:
            self._settled_below = self._confirmed_ranges.pop(self._settled_below) + 1
