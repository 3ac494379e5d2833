"""The default prefetch, against a scripted router."""

import math

import pytest
from scripted_router import ScriptedRouter
from segue._core.requests import Request
from segue._core.window import Window
from segue.v1 import client_pb2 as pb
from segue.v1.types_pb2 import OUTCOME_ACK, OUTCOME_EXTEND, OUTCOME_RELEASE


def work(window, job_seconds, start, end):
    """Settles one job after another. Returns the sizes that the window has had."""
    sizes = []
    for number in range(round((end - start) / job_seconds)):
        now = start + number * job_seconds
        while window.deadline <= now:
            window.advance(1, window.deadline)
        window.on_settled(now)
        sizes.append(window.size)
    return sizes


@pytest.mark.parametrize("job_seconds, low, high", [(5, 1, 1), (0.3, 3, 4), (0.01, 80, 101), (0.001, 500, 500)])
def test_the_window_holds_about_a_second_of_work(job_seconds, low, high):
    window = Window()
    work(window, job_seconds, 0, 10)
    assert all(low <= size <= high for size in work(window, job_seconds, 10, 20))


def test_the_window_grows_in_few_steps_and_follows_jobs_that_turn_slow():
    window = Window()
    assert len(set(work(window, 0.001, 0, 2))) < 30
    assert work(window, 0.1, 2, 5)[-1] <= 11


def test_an_idle_window_returns_to_one_and_needs_no_timer():
    window = Window()
    window.on_round_trip(0.25)
    work(window, 0.001, 0, 1)
    window.on_empty(0, 1)
    while window.size > 1:
        window.advance(0, now := window.deadline)
    assert now == pytest.approx(2.499)
    for now in range(3, 100):
        window.on_empty(0, now)
    assert (window.size, window.deadline) == (1, math.inf)


def test_an_application_that_holds_its_whole_window_gets_one_more_up_to_the_limit():
    window = Window()
    for held in range(1, 600):
        window.on_empty(held, held)
        window.advance(held, held + 0.9)
        assert window.size == min(held + 1, 500)


class Worker:
    """A consumer whose window has grown to 9, and that holds one delivery and has eight buffered."""

    def __init__(self, **batch):
        self.router = router = ScriptedRouter()
        self.consumers = router.core.consumers
        self.subscription = router.subscribe(9, Window())
        for _ in range(9):
            self.consumers.settle(self.subscription.take(), OUTCOME_ACK)
        router.answer(self.qos(9, shrinks=False))
        router.deliver(self.subscription, 9, first_tag=10, **batch)
        self.held = self.subscription.take()
        router.read()

    def qos(self, size, shrinks):
        (frame,) = [frame for frame in self.router.read() if frame.HasField("request")]
        assert (frame.request.qos.prefetch_count, frame.request.qos.reports_backlog) == (size, shrinks)
        return frame

    def settled(self):
        ranges = [each for frame in self.router.read() for each in frame.settle.settled]
        return [(each.tags.first, each.tags.last, each.outcome, each.unseen) for each in ranges]


@pytest.mark.parametrize("is_stream", [False, True])
def test_a_shrink_releases_the_newest_messages_after_its_reply(is_stream):
    worker = Worker(offsets=range(9) if is_stream else [])
    worker.router.now += 0.9
    worker.router.read()
    worker.consumers.settle(worker.held, OUTCOME_EXTEND)
    worker.router.now += 0.1
    shrink = worker.qos(1, shrinks=True)
    assert len(worker.subscription.buffer) == 8
    worker.router.answer(shrink)
    assert worker.settled() == ([] if is_stream else [(11, 18, OUTCOME_RELEASE, True)])
    assert len(worker.subscription.buffer) == (8 if is_stream else 0)


def test_one_qos_is_in_flight_and_a_failed_one_is_repeated():
    worker = Worker()
    worker.router.now += 1
    shrink = worker.qos(1, shrinks=True)
    worker.consumers.settle(worker.held, OUTCOME_ACK)
    worker.consumers.settle(worker.subscription.take(), OUTCOME_ACK)
    assert worker.settled() == [(10, 11, OUTCOME_ACK, False)]
    worker.router.answer(shrink, 605)
    assert worker.router.read() == []
    worker.router.now += 0.5
    worker.qos(2, shrinks=True)


def test_an_explicit_prefetch_ends_the_adaptation():
    worker = Worker()
    worker.router.now += 1
    shrink = worker.qos(1, shrinks=True)
    request = Request(pb.ClientFrame(request={"qos": {"prefetch_count": 50}}))
    worker.consumers.set_prefetch(worker.subscription, request)
    worker.router.answer(shrink)
    worker.router.answer(worker.qos(50, shrinks=False))
    worker.router.now += 2
    assert (worker.router.read(), len(worker.subscription.buffer)) == ([], 8)


def test_each_session_starts_with_one_message():
    worker = Worker()
    worker.router.disconnect()
    worker.router.accept()
    (frame,) = worker.router.read()
    assert (frame.request.consume.prefetch_count, worker.subscription.held) == (1, 0)


def test_an_empty_buffer_that_has_since_had_a_delivery_does_not_enlarge_the_window():
    router = ScriptedRouter()
    subscription = router.subscribe(0, Window())
    version = subscription.version
    router.deliver(subscription, 1)
    subscription.take()
    router.core.consumers.on_empty(subscription, version)
    assert subscription.window.size == 1
    router.core.consumers.on_empty(subscription, subscription.version)
    assert subscription.window.size == 2


def test_a_worker_that_drains_its_buffer_every_few_seconds_gets_a_larger_window():
    router = ScriptedRouter(heartbeat_ms=600_000)
    subscription, tag = router.subscribe(0, Window()), 1
    for _ in range(10):
        router.deliver(subscription, subscription.limit - len(subscription.buffer), tag)
        tag += len(subscription.buffer)
        for _ in range(3):
            router.now += 1
            for frame in router.read():
                if frame.HasField("request"):
                    router.answer(frame)
        while message := subscription.take():
            router.core.consumers.settle(message, OUTCOME_ACK)
    assert subscription.limit >= 16


def test_a_stream_resumes_after_the_last_message_that_was_handed_out():
    router = ScriptedRouter()
    subscription = router.subscribe(0)
    router.deliver(subscription, 3, offsets=[5, 6, 7])
    assert subscription.take().offset == 5
    # The application can run, and discard the buffer, while the I/O thread is ending the session.
    router.core.session.ended = True
    assert subscription.take() is None
    router.disconnect()
    router.accept()
    assert router.read()[0].request.consume.arguments["x-stream-offset"].int_value == 6
