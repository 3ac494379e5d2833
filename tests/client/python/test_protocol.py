"""Tests the core against a scripted router, for cases that a real one cannot be made to produce on demand."""

import re
from pathlib import Path

import pytest
import segue
from segue._core.consumers import Subscription
from segue._core.protocol import Protocol
from segue._core.requests import REPEATABLE_OPERATIONS, is_repeatable
from segue._values import encode_header
from segue.v1 import client_pb2 as pb
from segue.v1 import types_pb2

HEADER = encode_header("", "q", False, None)


class ScriptedRouter:
    def __init__(self, **limits):
        self.core = Protocol(segue.Options("router:1"))
        self.now = 0
        self.limits = dict(
            heartbeat_ms=10_000, max_frame_bytes=1 << 20, max_message_bytes=1 << 19, publish_credit=1 << 20
        ) | {"max_unconfirmed": 1000, **limits}
        self.accept()

    def accept(self):
        self.now += 5
        self.core.poll(self.now)
        self.core.start([self.core.session.endpoint], None, self.now)
        (hello,) = self.read()
        self.hello, self.epoch, self.sequence = hello.hello, hello.link.epoch, 0
        self.send(hello_ok=self.limits)

    def read(self):
        self.core.poll(self.now)
        return [pb.ClientFrame.FromString(parts[0]) for parts in self.core.session.take_output(self.now)]

    def send(self, *bodies, **body):
        self.sequence += 1
        frame = pb.RouterFrame(link={"epoch": self.epoch, "sequence": self.sequence}, **body)
        self.core.receive([frame.SerializeToString(), *bodies], self.now)

    def publish(self, count):
        """Adds messages that cost 100 each."""
        return [self.core.publishes.add(HEADER, bytes(36), None) for _ in range(count)]

    def batches(self):
        return [(frame.publish.first_seq, len(frame.publish.batch.sizes)) for frame in self.read()]

    def confirm(self, first, last, **fields):
        self.send(confirm={"confirmed": [{"first": first, "last": last}], **fields})

    def disconnect(self):
        self.core.lose(segue.Error(segue.ErrorCode.DISCONNECTED, "test"), self.now)

    def subscribe(self, count, **options):
        """Returns a subscription to which `count` messages have been delivered."""
        subscription = Subscription(pb.Consume(queue="q", **options))
        self.core.consumers.subscribe(subscription)
        (frame,) = self.read()
        self.send(reply={"request_id": frame.request.request_id})
        batch = {"messages": {"headers": [{}], "sizes": [1] * count}}
        self.send(bytes(count), deliver={"consumer": frame.request.consume.consumer, "first_tag": 1, "batch": batch})
        return subscription


def test_waiting_messages_share_a_batch_and_a_header():
    router = ScriptedRouter()
    router.publish(1)
    assert router.batches() == [(1, 1)]
    router.publish(50)
    (frame,) = router.read()
    batch = frame.publish.batch
    assert (len(batch.sizes), len(batch.headers), len(batch.header_index)) == (50, 1, 0)


def test_credit_limits_sending():
    router = ScriptedRouter(publish_credit=250)
    router.publish(6)
    assert router.batches() == [(1, 2)]
    router.confirm(1, 1, granted_bytes=350)
    assert router.batches() == [(3, 1)]
    router.send(credit={"granted_bytes": 500})
    assert router.batches() == [(4, 2)]


def test_one_message_may_cross_the_window():
    router = ScriptedRouter(publish_window=250)
    router.publish(6)
    assert router.batches() == [(1, 3)]
    router.send(credit={"window_bytes": 50})
    router.confirm(1, 2)
    assert router.batches() == []
    router.confirm(3, 3)
    assert router.batches() == [(4, 1)]


def test_only_unconfirmed_messages_are_resent_after_lost_frames():
    router = ScriptedRouter()
    confirmations = router.publish(6)
    router.read()
    router.confirm(1, 1)
    router.confirm(3, 4)
    router.send(reply={"catalog_index": 7})
    router.sequence += 1
    router.confirm(5, 5)
    router.accept()
    assert router.hello.catalog_index == 7
    resent = [frame.publish for frame in router.read()]
    assert [(each.first_seq, len(each.batch.sizes), each.settled_below) for each in resent] == [(2, 1, 2), (5, 2, 2)]
    router.send(confirm={"rejected": [{"seqs": {"first": 2, "last": 2}, "error": {"code": 404}}]})
    assert "may have been stored" in confirmations[1].error.text


def test_confirms_for_unsent_messages_and_other_sessions_are_ignored():
    router = ScriptedRouter(max_unconfirmed=2)
    confirmations = router.publish(4)
    router.read()
    router.confirm(2, 2**63)
    router.epoch ^= 2
    router.confirm(1, 1)
    assert [each.done for each in confirmations] == [False, True, False, False]


def test_heartbeats():
    router = ScriptedRouter()
    router.now += 5
    assert [frame.WhichOneof("body") for frame in router.read()] == ["heartbeat"]
    router.core.poll(router.now + 14.9)
    assert router.core.session
    router.core.poll(router.now + 15)
    assert not router.core.session


def test_settlements_are_merged_and_keep_their_order():
    router = ScriptedRouter()
    subscription, consumers = router.subscribe(3), router.core.consumers
    messages = [subscription.take() for _ in range(3)]
    consumers.settle(messages[0], types_pb2.OUTCOME_EXTEND)
    consumers.settle(messages[0], types_pb2.OUTCOME_ACK)
    consumers.settle(messages[1], types_pb2.OUTCOME_ACK)
    consumers.settle(messages[2], types_pb2.OUTCOME_REQUEUE, 250)
    ranges = router.read()[0].settle.settled
    settled = [(each.tags.first, each.tags.last, each.outcome, each.delay_ms) for each in ranges]
    assert settled == [(1, 1, 5, 0), (1, 2, 1, 0), (3, 3, 3, 250)]


@pytest.mark.parametrize("no_ack", [False, True])
def test_a_reconnect_keeps_only_the_buffered_messages_that_are_not_redelivered(no_ack):
    router = ScriptedRouter()
    subscription = router.subscribe(2, no_ack=no_ack)
    router.disconnect()
    assert len(subscription.buffer) == (2 if no_ack else 0)


def test_resubscribing_is_retried_while_the_node_is_down():
    router = ScriptedRouter()
    subscription = router.subscribe(1)
    router.disconnect()
    router.accept()
    for error in ({"code": 600}, {"code": 604}, None):
        router.now += 1
        (frame,) = router.read()
        router.send(reply={"request_id": frame.request.request_id, "error": error})
    assert subscription.active


def test_a_malformed_frame_ends_the_connection():
    router = ScriptedRouter()
    router.core.receive([b"\xff\xff"], router.now)
    assert router.core.error.code == segue.ErrorCode.FRAME_ERROR


def test_only_requests_that_the_brokers_table_allows_are_repeated():
    table = (Path(__file__).resolve().parents[3] / "common/proto_helpers/request_properties.cc").read_text()
    safe_rows = re.findall(r"((?: *case Request::k\w+:.*\n)+) *return Row\{kSafe,", table)
    safe = set(re.findall(r"Request::k(\w+)", "".join(safe_rows)))
    assert {name.title().replace("_", "") for name in REPEATABLE_OPERATIONS} <= safe
    assert "QueueDelete" not in safe
    # The table's row for this request has a condition.
    assert is_repeatable(pb.Request(queue_declare=pb.QueueDeclare(name="q")))
    assert not is_repeatable(pb.Request(queue_declare=pb.QueueDeclare()))
