"""The frames and edge cases of claims, against a scripted router."""

import math
from collections.abc import Iterable
from typing import Any

import pytest
import segue
from scripted_router import HEADER, ScriptedRouter
from segue._core.calls import Call
from segue._core.consumers import Subscription
from segue._core.messages import Message
from segue._core.pool import Job, Pool
from segue._core.requests import Request
from segue.v1 import client_pb2 as pb
from segue.v1.shared_pb2 import REVOKE_REASON_CANCELLED as CANCELLED
from segue.v1.shared_pb2 import REVOKE_REASON_CLAIM_FAILED as CLAIM_FAILED
from segue.v1.shared_pb2 import REVOKE_REASON_TIMED_OUT as TIMED_OUT
from segue.v1.types_pb2 import OUTCOME_ACK, OUTCOME_EXTEND, OUTCOME_REJECT, OUTCOME_RELEASE, OUTCOME_REQUEUE

GRACE = 30


def tickets(ranges: Iterable[pb.Tickets]) -> list[tuple[int, int, int]]:
    return [(each.source, each.first, each.count) for each in ranges]


class Worker(ScriptedRouter):
    """A consumer that has taken `taken` of `count` deliveries, whose tickets from source 7 start at 101."""

    def __init__(self, count: int, taken: int | None = None, pool: Pool | None = None, grace: int = GRACE,
                 **limits: int) -> None:
        super().__init__(**limits)
        self.consumers = self.core.consumers
        self.subscription = Subscription(pb.Consume(queue="q", prefetch_is_default=bool(pool)), pool=pool)
        self.consumers.subscribe(self.subscription)
        (self.frame,) = self.read()
        self.grant(grace)
        self.subscription.admitted = count
        self.jobs = self.give(count, 1, 7, 101, taken) if count else []

    @property
    def claim(self) -> pb.Claim:
        return self.frame.request.consume.claim

    def give(self, count: int, tag: int, source: int, ticket: int, taken: int | None = None) -> list[Message]:
        batch = {"messages": {"headers": [{}], "sizes": [1] * count}, "keys": range(ticket, ticket + count)}
        self.send(bytes(count), deliver={"consumer": self.frame.request.consume.consumer, "first_tag": tag,
                                         "batch": batch, "source": source, "first_ticket": ticket})
        return [self.subscription.take() for _ in range(count if taken is None else taken)]

    def reconnect(self) -> None:
        """Opens the next session, 5 seconds later. Its only frame must be the Consume."""
        self.disconnect()
        self.accept()
        (self.frame,) = self.read()

    def grant(self, grace: int = GRACE) -> None:
        self.answer(self.frame, consume_ok={"claim_grace_ms": grace * 1000})

    def revoke(self, first: int, last: int, reason: int) -> None:
        self.send(revoked={"consumer": self.frame.request.consume.consumer, "reason": reason,
                           "tags": [{"first": first, "last": last}]})

    def settled(self) -> list[tuple[int, int, bool]]:
        """Returns the tag, outcome and `was_revoked` of each new settlement. Keeps the requests in `requests`."""
        frames = self.read()
        self.requests = [frame for frame in frames if frame.HasField("request")]
        settles = [frame.settle for frame in frames if frame.HasField("settle")]
        assert all(settle.consumer == self.frame.request.consume.consumer for settle in settles)
        return [(tag, each.outcome, each.was_revoked)
                for settle in settles for each in settle.settled for tag in range(each.tags.first, each.tags.last + 1)]

    def ended(self) -> list[bool]:
        return [job.session_ended for job in self.jobs]

    def confirmed_ack(self, job: Message) -> Request:
        self.consumers.confirmed_ack(job, request := Request(pb.ClientFrame(), session_only=True))
        return request

    def request(self, operation: dict[str, Any], **result: Any) -> None:
        self.core.requests.submit(Request(pb.ClientFrame(request=operation)))
        self.answer(self.read()[-1], **result)

    def has_left(self) -> bool:
        """Answers the requests. Returns True if the client has closed the session with `will_claim`."""
        session = self.core.session
        while True:
            self.core.poll(self.now)
            frames = [pb.ClientFrame.FromString(parts[0]) for parts in session.take_output(self.now)]
            if not self.core.session:
                return frames[-1].close.will_claim
            if not (requests := [frame for frame in frames if frame.HasField("request")]):
                return False
            for frame in requests:
                self.answer(frame)

    def ask_to_move(self) -> None:
        self.send(reconnect={"timeout_ms": 10_000, "consumers": [self.subscription.number]})


def test_each_acknowledging_consumer_announces_a_secret_of_its_own():
    router = ScriptedRouter()
    first, second, no_ack = router.subscribe(0), router.subscribe(0), router.subscribe(0, no_ack=True)
    assert len(first.consume.claim.secret) == 16 and first.consume.claim.secret != second.consume.claim.secret
    assert not no_ack.consume.HasField("claim")


def test_a_consumer_with_nothing_to_name_still_claims():
    worker = Worker(2, taken=0)
    before = worker.claim
    worker.reconnect()
    assert worker.claim == pb.Claim(secret=before.secret, attempt=before.attempt + 1)


def test_a_claim_names_what_the_application_holds_and_has_acknowledged():
    worker = Worker(9, taken=7)
    for index, outcome in (0, OUTCOME_ACK), (1, OUTCOME_ACK), (3, OUTCOME_REJECT):
        worker.consumers.settle(worker.jobs[index], outcome)
    worker.revoke(6, 6, CANCELLED)
    worker.revoke(7, 7, TIMED_OUT)
    worker.reconnect()
    assert (tickets(worker.claim.running), tickets(worker.claim.acked)) == ([(7, 103, 1), (7, 105, 2)], [(7, 101, 2)])
    assert not worker.subscription.buffer
    worker.grant()
    assert (worker.ended()[4:], [job.revoked for job in worker.jobs[4:]]) == ([False, False, True], [False, True, True])
    for job in worker.jobs:
        worker.consumers.settle(job, OUTCOME_ACK)
    assert worker.settled() == [(1, OUTCOME_ACK, False), (2, OUTCOME_ACK, False), (3, OUTCOME_ACK, True)]
    assert not (worker.core.session.unsettled or worker.core.session.revocable)


def test_settlements_of_an_outage_follow_the_claim_in_order():
    worker = Worker(3)
    worker.disconnect()
    for index, outcome in (1, OUTCOME_EXTEND), (1, OUTCOME_EXTEND), (0, OUTCOME_REJECT), (0, OUTCOME_ACK):
        worker.consumers.settle(worker.jobs[index], outcome)
    confirmed = worker.confirmed_ack(worker.jobs[2])
    worker.reconnect()
    assert (tickets(worker.claim.running), worker.settled()) == ([(7, 101, 3)], [])
    worker.grant()
    assert worker.settled() == [(2, OUTCOME_EXTEND, False), (1, OUTCOME_REJECT, False), (3, OUTCOME_ACK, False)]
    assert not confirmed.done
    worker.send(settle_ok={"confirm_id": confirmed.id})
    assert confirmed.done and not confirmed.error


def test_a_requeue_during_an_outage_stays_ahead_of_the_next_deliveries():
    worker = Worker(1)
    worker.disconnect()
    worker.consumers.settle(worker.jobs[0], OUTCOME_REQUEUE)
    worker.subscription.requeued.add(worker.jobs[0])
    worker.consumers.rewind(worker.subscription, worker.jobs[0])
    worker.reconnect()
    worker.grant()
    assert worker.give(1, 2, 8, 1) == [None]
    assert worker.settled() == [(1, OUTCOME_REQUEUE, False)]
    worker.answer(*worker.requests)
    assert (worker.settled(), worker.subscription.requeued) == ([(2, OUTCOME_RELEASE, False)], set())


def test_tickets_outlast_several_losses_and_temporary_refusals():
    worker = Worker(2)
    worker.reconnect()
    worker.reconnect()
    worker.answer(worker.frame, 600)
    worker.now += 1
    (worker.frame,) = worker.read()
    worker.grant()
    worker.jobs += worker.give(1, 3, 8, 103)
    worker.reconnect()
    assert (tickets(worker.claim.running), worker.claim.attempt) == ([(7, 101, 2), (8, 103, 1)], 5)
    assert not any(worker.ended())


def test_a_failed_claim_ends_only_its_deliveries_and_is_never_repeated():
    worker = Worker(2)
    worker.reconnect()
    worker.grant()
    worker.revoke(1, 1, CLAIM_FAILED)
    assert (worker.ended(), worker.jobs[0].revoke_reason) == ([True, False], None)
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    assert worker.settled() == [(1, OUTCOME_RELEASE, True)]
    worker.reconnect()
    assert (tickets(worker.claim.running), tickets(worker.claim.acked)) == ([(7, 102, 1)], [])


@pytest.mark.parametrize("end", ["ignored", "refused", "expired", "closed"])
def test_a_claim_that_does_not_succeed_ends_the_session_of_its_deliveries(end: str):
    worker, woken = Worker(2), []
    worker.reconnect()
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    confirmed = worker.confirmed_ack(worker.jobs[1])
    worker.core.revoked.add(lambda: woken.append(worker.ended()))
    if end == "ignored":
        worker.grant(0)
    elif end == "refused":
        worker.answer(worker.frame, 404)
    elif end == "expired":
        worker.now += GRACE - 5
        worker.send(heartbeat={})
    else:
        worker.core.close(segue.Error(segue.ErrorCode.CLOSED, "test"))
    assert (worker.settled(), woken) == ([], [[True, True]])
    assert confirmed.error.code == segue.ErrorCode.DISCONNECTED


def test_without_a_grace_period_deliveries_end_with_their_session():
    worker = Worker(1, grace=0)
    worker.disconnect()
    assert worker.ended() == [True]


def test_the_grace_period_counts_from_the_last_frame_and_a_failed_attempt_does_not_restart_it():
    worker = Worker(1)
    deadline = worker.now + GRACE
    worker.now += 15
    worker.reconnect()
    worker.disconnect()
    assert worker.core.poll(deadline - 0.1) == deadline and worker.ended() == [False]
    worker.core.poll(deadline)
    assert worker.ended() == [True]


def test_a_claim_that_succeeds_too_late_releases_its_deliveries():
    worker = Worker(2)
    worker.reconnect()
    worker.now += GRACE
    worker.send(heartbeat={})
    worker.read()
    worker.grant()
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    assert (worker.settled(), worker.ended()) == ([(1, OUTCOME_RELEASE, True), (2, OUTCOME_RELEASE, True)], [True] * 2)


@pytest.mark.parametrize("is_heard", [True, False])
def test_an_acknowledgement_is_forgotten_once_its_router_has_outlived_it(is_heard: bool):
    worker = Worker(2)
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    worker.now += 10
    worker.send(heartbeat={}) if is_heard else worker.read()
    worker.consumers.settle(worker.jobs[1], OUTCOME_ACK)
    worker.reconnect()
    assert tickets(worker.claim.acked) == [(7, 101, 1), (7, 102, 1)][is_heard:]


def test_a_claim_fits_into_the_smallest_frame():
    worker = Worker(0, max_frame_bytes=64 << 10)
    jobs = worker.give(10_000, 1, 2**64 - 1, 2**63)
    for job in jobs[::2]:
        worker.consumers.settle(job, OUTCOME_ACK)
    worker.reconnect()
    assert [job.session_ended for job in jobs[1::2]] == [False] * 1024 + [True] * 3976
    assert (len(worker.claim.running), worker.claim.acked[-1].first) == (1024, jobs[-2].ticket)


@pytest.mark.parametrize("closes", ["before", "during the cancel", "during the outage", "during the claim"])
def test_a_closed_consumer_claims_and_cancels(closes: str):
    worker = Worker(2, taken=1)
    if closes == "during the claim":
        worker.reconnect()
    elif closes == "during the outage":
        worker.disconnect()
    worker.consumers.cancel(worker.subscription)
    if closes == "before":
        worker.answer(worker.read()[-1])
    elif closes == "during the claim":
        worker.answer(worker.frame, 600)
    for _ in range(2):
        worker.reconnect()
        assert worker.subscription.ended and not worker.subscription.error
        assert worker.frame.request.consume.paused and tickets(worker.claim.running) == [(7, 101, 1)]
        worker.grant()
        (cancel,) = worker.read()
        assert cancel.request.cancel.consumer == worker.frame.request.consume.consumer
        worker.answer(cancel)
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    assert worker.settled() == [(1, OUTCOME_ACK, False)]
    worker.disconnect()
    assert not worker.consumers.subscriptions()


def test_a_closing_connection_waits_only_for_settlements_and_only_for_the_grace_period():
    worker = Worker(1)
    worker.disconnect()
    assert worker.consumers.cancel_all() == []
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    (awaited,) = worker.consumers.cancel_all()
    assert worker.consumers.expire_claims(worker.now + GRACE) == math.inf
    assert awaited.ended and not worker.consumers.subscriptions()


@pytest.mark.parametrize("succeeds", [True, False])
def test_the_jobs_of_a_pool_keep_their_workers_and_keys(succeeds: bool):
    worker = Worker(2, pool=(pool := Pool(2)))
    jobs = [Job(message) for message in worker.jobs]
    assert all(map(pool.start, jobs))
    worker.reconnect()
    worker.grant()
    if not succeeds:
        worker.revoke(1, 2, CLAIM_FAILED)
    worker.settled()
    assert [frame.request.qos.paused for frame in worker.requests] == ([] if succeeds else [True])
    assert (worker.subscription.held, pool.orphans) == ((2, 0) if succeeds else (0, 2))
    assert pool.is_key_busy(worker.jobs[0])
    pool.end(jobs[0])
    worker.core.jobs.finish(worker.subscription, jobs[0])
    assert worker.settled() == ([(1, OUTCOME_ACK, False)] if succeeds else [])


def test_a_move_waits_for_confirms_but_not_for_jobs():
    worker = Worker(2, taken=1)
    worker.publish(1)
    worker.read()
    worker.ask_to_move()
    assert not worker.has_left()
    worker.confirm(1, 1)
    assert worker.has_left() and worker.ended() == [False]


def test_a_move_waits_for_a_job_without_a_claim():
    worker = Worker(1, grace=0)
    worker.ask_to_move()
    assert not worker.has_left()
    worker.consumers.settle(worker.jobs[0], OUTCOME_ACK)
    assert worker.has_left()


def test_a_move_waits_for_jobs_while_the_session_has_a_temporary_queue():
    worker = Worker(1)
    worker.request({"queue_declare": {"exclusive": True}}, queue_declare_ok={"name": "own"})
    worker.ask_to_move()
    assert not worker.has_left()
    worker.request({"queue_delete": {"name": "own"}}, queue_delete_ok={})
    assert worker.has_left()


def test_a_job_that_has_an_open_call_keeps_using_its_session():
    worker = Worker(1)
    worker.core.calls.start(Call("1", HEADER, b""))
    worker.answer(worker.read()[-1])
    worker.read()
    worker.ask_to_move()
    assert not worker.has_left()
    worker.publish(1)
    assert worker.batches() == [(2, 1)]
