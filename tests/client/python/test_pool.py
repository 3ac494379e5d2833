"""Revocation and the state of serve(), against a scripted router."""

import pytest
from scripted_router import ScriptedRouter
from segue._core.consumers import Subscription
from segue._core.pool import Job, Pool
from segue._core.requests import Request
from segue.v1 import client_pb2 as pb
from segue.v1.shared_pb2 import REVOKE_REASON_CANCELLED as CANCELLED
from segue.v1.shared_pb2 import REVOKE_REASON_TIMED_OUT as TIMED_OUT
from segue.v1.types_pb2 import OUTCOME_ACK, OUTCOME_RELEASE, OUTCOME_REQUEUE


def revoke(router, subscription, first, last, reason=TIMED_OUT):
    router.send(revoked={"consumer": subscription.number, "tags": [{"first": first, "last": last}], "reason": reason})


def settlements(frames):
    """Returns the tag, outcome, delay and `was_revoked` of each settled delivery."""
    ranges = [each for frame in frames for each in frame.settle.settled]
    return [(tag, each.outcome, each.delay_ms, each.was_revoked)
            for each in ranges for tag in range(each.tags.first, each.tags.last + 1)]


class Workers:
    """Takes the steps of serve()'s workers, and answers the client's requests."""

    def __init__(self, concurrency, adapts=True):
        self.router, self.pool = ScriptedRouter(), Pool(concurrency)
        consume = pb.Consume(queue="q", is_worker_pool=True, prefetch_is_default=adapts)
        self.subscription = Subscription(consume, pool=self.pool)
        self.router.core.consumers.subscribe(self.subscription)
        self.sync()

    def sync(self):
        """Returns the new settlements."""
        settled = []
        while frames := self.router.read():
            settled += settlements(frames)
            for frame in frames:
                if frame.request.HasField("consume"):
                    self.limit = frame.request.consume.prefetch_count
                elif frame.request.HasField("qos"):
                    self.limit = "paused" if frame.request.qos.paused else frame.request.qos.prefetch_count
                if frame.HasField("request"):
                    self.router.answer(frame)
        return settled

    def start(self, tag, key=0):
        self.router.core.consumers.on_empty(self.subscription, self.subscription.version)
        self.sync()
        self.router.deliver(self.subscription, 1, tag, keys=[key])
        assert self.pool.start(job := Job(self.subscription.take()))
        return job

    def finish(self, job, failure=None):
        self.pool.end(job)
        self.router.core.jobs.finish(self.subscription, job, failure)
        return self.sync()


def test_a_revocation_flags_only_unsettled_deliveries_and_is_then_forgotten():
    router = ScriptedRouter()
    subscription, consumers = router.subscribe(4), router.core.consumers
    first, second, third, fourth = subscription.buffer
    consumers.settle(first, OUTCOME_ACK)
    revoke(router, subscription, 3, 2**64 - 1)
    revoke(router, subscription, 1, 1)
    revoke(router, subscription, 3, 3, CANCELLED)
    assert [each.revoke_reason for each in subscription.buffer] == [None, None, "timed_out", "timed_out"]
    consumers.settle(second, OUTCOME_ACK)
    consumers.settle(third, OUTCOME_ACK)
    consumers.confirmed_ack(fourth, Request(pb.ClientFrame(), session_only=True))
    assert [was_revoked for *_, was_revoked in settlements(router.read())] == [False, False, True, False]
    assert not router.core.session.revocable


def test_a_job_waits_only_for_its_own_confirms():
    workers = Workers(1)
    slow = workers.start(1)
    workers.router.publish(2, slow)
    assert workers.finish(slow) == []
    fast = workers.start(2)
    workers.router.publish(1, fast)
    assert workers.finish(fast) == []
    workers.router.confirm(2, 3)
    assert workers.sync() == [(2, OUTCOME_ACK, 0, False)]
    workers.router.send(confirm={"rejected": [{"seqs": {"first": 1, "last": 1}, "error": {"code": 601}}]})
    assert workers.sync() == [(1, OUTCOME_REQUEUE, 0, False)]
    assert not workers.pool.jobs


def test_a_revoked_job_does_not_wait_for_its_confirms():
    workers = Workers(2)
    for job in workers.start(1), workers.start(2):
        workers.router.publish(1, job)
        workers.finish(job)
    revoke(workers.router, workers.subscription, 1, 1, CANCELLED)
    assert workers.sync() == [(1, OUTCOME_RELEASE, 0, True)]
    workers.router.disconnect()
    assert not workers.pool.jobs
    workers.router.accept()
    workers.sync()
    workers.router.confirm(1, 2)
    assert workers.sync() == []


@pytest.mark.parametrize("failure", [None, b"an exception"])
def test_revoked_deliveries_are_released_whether_buffered_or_running(failure):
    workers = Workers(1)
    job = workers.start(1)
    workers.router.deliver(workers.subscription, 3, 2)
    revoke(workers.router, workers.subscription, 3, 3, CANCELLED)
    revoke(workers.router, workers.subscription, 1, 1, CANCELLED)
    assert workers.sync() == [(3, OUTCOME_RELEASE, 0, True)]
    assert [each.tag for each in workers.subscription.buffer] == [2, 4]
    assert workers.finish(job, failure) == [(1, OUTCOME_RELEASE, 0, True)]


def test_only_the_key_of_a_running_job_is_held_back():
    workers = Workers(3)
    job = workers.start(1, key=7)
    workers.router.disconnect()
    workers.router.accept()
    workers.sync()
    workers.router.deliver(workers.subscription, 1, 1, keys=[7])
    assert workers.sync() == [(1, OUTCOME_RELEASE, 500, False)]
    workers.start(2, key=8)
    assert workers.finish(job) == []
    workers.start(3, key=7)


def test_a_handler_that_settles_its_job_passes_the_key_on():
    workers = Workers(2)
    first = workers.start(1, key=7)
    workers.router.core.consumers.settle(first.message, OUTCOME_ACK)
    second = workers.start(2, key=7)
    workers.finish(first)
    assert workers.pool.is_key_busy(second.message)


@pytest.mark.parametrize("adapts", [True, False])
def test_jobs_that_the_broker_no_longer_counts_lower_the_limit(adapts):
    workers = Workers(2, adapts)
    first, _ = workers.start(1), workers.start(2)
    revoke(workers.router, workers.subscription, 1, 2, CANCELLED)
    assert (workers.sync(), workers.limit) == ([], 2)
    revoke(workers.router, workers.subscription, 1, 1)
    workers.router.deliver(workers.subscription, 1, 3)
    assert (workers.sync(), workers.limit) == ([(3, OUTCOME_RELEASE, 0, False)], 1)
    revoke(workers.router, workers.subscription, 2, 2)
    workers.router.deliver(workers.subscription, 1, 4)
    assert (workers.sync(), workers.limit) == ([(4, OUTCOME_RELEASE, 0, False)], "paused")
    workers.router.disconnect()
    workers.router.accept()
    assert (workers.sync(), workers.limit) == ([], "paused")
    assert (workers.finish(first), workers.limit) == ([], 1)
