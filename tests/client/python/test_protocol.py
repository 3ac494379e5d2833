"""Tests the core against a scripted router, for cases that a real one cannot be made to produce on demand."""

import re
from pathlib import Path

import pytest
import segue
from scripted_router import HEADER, ScriptedRouter
from segue._core.calls import Call
from segue._core.consumers import Subscription
from segue._core.messages import GAP
from segue._core.requests import REPEATABLE_OPERATIONS, is_repeatable
from segue._core.routers import Routers
from segue.v1 import client_pb2 as pb
from segue.v1 import types_pb2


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


@pytest.mark.parametrize("login, gives_up", [({"password": "p"}, True), ({"password_file": "f"}, False),
                                             ({"token": str}, False)])
def test_only_a_fixed_password_is_given_up_after_two_minutes_of_refusals(login, gives_up):
    router = ScriptedRouter(segue.Options("router:1", **login))

    def refuse_for(seconds):
        router.disconnect()
        for _ in range(seconds // 5 + 1):
            assert not router.core.error
            router.now += 5
            router.core.poll(router.now)
            router.core.lose(segue.Error(segue.ErrorCode.ACCESS_REFUSED, "test"), router.now)

    refuse_for(115)
    router.accept()
    refuse_for(120)
    assert bool(router.core.error) == gives_up


def test_heartbeats():
    router = ScriptedRouter()
    router.now += 5
    assert [frame.WhichOneof("body") for frame in router.read()] == ["heartbeat"]
    router.core.poll(router.now + 14.9)
    assert router.core.session
    router.core.poll(router.now + 15)
    assert not router.core.session


def test_silence_counts_only_until_the_socket_was_last_read():
    router = ScriptedRouter()
    router.core.poll(router.now + 300, read_at=router.now + 1)
    assert router.core.session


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


def test_an_exclusive_consumer_retries_while_its_old_session_may_exist():
    router = ScriptedRouter()
    subscription = router.subscribe(0, exclusive=True)
    router.disconnect()
    lost = router.now
    router.accept()
    for elapsed, ended in (6, False), (59, False), (60, True):
        router.now = lost + elapsed
        router.send(heartbeat={})
        router.answer(router.read()[0], 403)
        assert subscription.ended == ended


def test_a_subscriber_to_an_exchange_retries_marks_one_gap_and_deletes_its_queues():
    def attempt(queue, bind_error=None):
        router.now += 1
        router.answer(router.read()[-1], queue_declare_ok={"name": queue})
        (bind,) = router.read()
        assert bind.request.bind.queue == queue
        router.answer(bind, bind_error)
        (last,) = router.read()
        assert (last.request.queue_delete.name if bind_error else last.request.consume.queue) == queue
        router.answer(last)

    router = ScriptedRouter()
    subscription = Subscription(pb.Consume(no_ack=True), declare=pb.QueueDeclare(), bindings=[pb.Bind(exchange="e")])
    router.core.consumers.subscribe(subscription)
    attempt("first")
    router.deliver(subscription, 1)
    router.disconnect()
    router.accept()
    attempt("second", bind_error=404)
    attempt("third")
    restarted = {"cause": {"reason": types_pb2.ErrorCause.QUEUE_RESTARTED}}
    router.send(consumer_cancelled={"consumer": subscription.number, "reason": restarted})
    attempt("fourth")
    router.deliver(subscription, 1)
    assert [message.header is GAP for message in subscription.buffer] == [False, True, False]
    router.core.consumers.cancel(subscription)
    router.answer(router.read()[-1])
    (delete,) = router.read()
    assert (delete.request.queue_delete.name, subscription.ended) == ("fourth", False)
    router.answer(delete)
    assert subscription.ended


def test_a_call_waits_for_the_reply_consumer_unless_it_is_forgotten():
    router = ScriptedRouter()
    router.disconnect()
    kept, forgotten = Call("1", HEADER, b"kept"), Call("2", HEADER, b"forgotten")
    router.core.calls.start(kept)
    router.core.calls.start(forgotten)
    router.core.calls.forget(forgotten)
    router.accept()
    (consume,) = router.read()
    router.answer(consume)
    assert router.batches() == [(1, 1)]
    router.disconnect()
    assert (kept.error.code, forgotten.confirmation) == (segue.ErrorCode.DISCONNECTED, None)


def test_every_address_is_tried_in_a_stable_order_before_a_refusal_is_final():
    def one_round(routers):
        tried = []
        for code in 802, 403, 802:
            assert not routers.all_refused()
            tried.append(routers.choose(["a", "b", "c"]))
            routers.failed(segue.Error(code, ""), uptime=0, now=0)
        assert routers.all_refused()
        routers.errors.clear()
        return tuple(tried)

    assert one_round(Routers(["name"], shuffle=False)) == ("a", "b", "c")
    assert len({one_round(Routers(["name"], shuffle=True)) for _ in range(200)}) == 6
    routers = Routers(["name"], shuffle=True)
    assert len({one_round(routers) for _ in range(10)}) == 1


def test_blocking_is_reported_until_the_last_shard_or_the_session_ends_it():
    reasons = []
    router = ScriptedRouter(segue.Options("router:1", on_blocked=reasons.append))
    router.send(blocked={"shards": [1, 2], "reason": "disk"})
    router.send(unblocked={"shards": [1]})
    router.send(blocked={"shards": [3], "reason": "disk"})
    router.send(unblocked={"shards": [2, 3]})
    router.send(blocked={"reason": "memory"})
    router.disconnect()
    assert reasons == []  # the core runs no foreign code
    for event in router.core.events:
        event()
    assert reasons == ["disk", None, "memory", None]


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
