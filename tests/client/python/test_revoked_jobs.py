"""Revoked deliveries and cancel_job(), against a real broker."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import segue

from cluster import TIMEOUT, eventually
from python_checks import fails_with, fill
from segue.v1 import client_pb2 as pb
from serving import KINDS, is_empty, serving

both = pytest.mark.parametrize("kind", KINDS)


def submit(connection, queue, message_id, key="", **properties):
    properties = segue.Properties(message_id=message_id, group_id=key, **properties)
    connection.publish_confirmed(queue, message_id, properties=properties)


def bodies(worker):
    return [job.body.decode() for job in worker.started]


@pytest.mark.parametrize("source", ["get", "consumer", "closed consumer"])
@pytest.mark.parametrize("reason", ["timed_out", "cancelled", "queue_deleted"])
def test_a_holder_learns_of_a_revocation(source, reason, cluster, connection, name, caplog):
    times_out = {"x-consumer-timeout": 300, "x-retry-delay": 60_000}
    connection.declare_queue(name, arguments=times_out if reason == "timed_out" else {})
    submit(connection, name, "job")
    with segue.connect(cluster.endpoint()) as own:
        consumer = None if source == "get" else own.consume(name, prefetch=1)
        job = consumer.receive(TIMEOUT) if consumer else own.get(name)
        if source == "closed consumer":
            consumer.close()
        if reason != "timed_out":
            assert (job.wait_revoked(0.01), job.revoked, job.revoke_reason) == (False, False, None)
        if reason == "cancelled":
            assert connection.cancel_job(name, "job") == segue.CancelledJobs(running=1)
        elif reason == "queue_deleted":
            connection.delete_queue(name)
        assert job.wait_revoked(TIMEOUT) and job.revoked and not job.session_ended
        job.extend()
        job.ack()
    assert job.revoke_reason == reason
    assert "no effect" not in caplog.text


def test_a_confirmed_ack_reports_that_the_delivery_has_timed_out(connection, name):
    connection.declare_queue(name, arguments={"x-consumer-timeout": 100})
    submit(connection, name, "job")
    assert (job := connection.get(name)).wait_revoked(TIMEOUT)
    with fails_with("PRECONDITION_FAILED"):
        connection.ack_confirmed(job)


@pytest.mark.parametrize("end", ["loss", "close"])
def test_the_end_of_a_session_revokes_its_deliveries(end, proxy, connection, queue):
    fill(connection, queue, 2)
    with segue.connect(proxy.endpoint) as own, ThreadPoolExecutor() as pool:
        job, removed = own.get(queue), own.get(queue, no_ack=True)
        waiting = pool.submit(job.wait_revoked, TIMEOUT)
        proxy.disconnect() if end == "loss" else own.close()
        assert waiting.result() and job.revoke_reason == segue.RevokeReason.SESSION_ENDED
        assert not removed.revoked


@both
def test_a_lost_session_holds_back_only_the_key_of_the_running_job(kind, proxy, connection, name):
    connection.declare_queue(name, arguments={"x-strict-order": True})
    may_finish = threading.Event()
    submit(connection, name, "long", "a")
    with serving(kind, proxy.endpoint, name, lambda _, job: job.body != b"long" or may_finish.wait(TIMEOUT), 2) as pool:
        eventually(lambda: pool.started)
        proxy.disconnect()
        assert pool.started[0].wait_revoked(TIMEOUT)
        for message_id, key in ("next", "a"), ("other", "b"), ("last", "b"):
            submit(connection, name, message_id, key)
        eventually(lambda: "last" in bodies(pool))
        may_finish.set()
        eventually(lambda: is_empty(connection, name))
    assert bodies(pool) == ["long", "other", "last", "long", "next"]
    assert pool.started[3].delivery_count <= 1


@pytest.mark.slow
@both
@pytest.mark.parametrize("concurrency, arguments", [(1, {}), (2, {"x-strict-order": True})], ids=["worker", "key"])
def test_a_redelivery_waits_uncounted_for_a_job_that_timed_out(kind, concurrency, arguments, cluster, connection, name):
    connection.declare_queue(name, arguments={"x-consumer-timeout": 1000, "x-retry-delay": 10} | arguments)
    # A delivery of this queue serves as a clock that takes three times as long.
    clock = connection.declare_queue(arguments={"x-consumer-timeout": 3000}).name
    fill(connection, clock, 1)
    runs = []

    def handle(worker, job):
        if len(worker.started) == 1:
            job.wait_revoked(TIMEOUT)
            connection.get(clock).wait_revoked(TIMEOUT)
        runs.append((job.revoke_reason, job.delivery_count))

    submit(connection, name, "job", "a")
    with serving(kind, cluster.endpoint(), name, handle, concurrency):
        eventually(lambda: len(runs) >= 2 and is_empty(connection, name))
    # The first run counts once. A stalled process may add one more timeout.
    assert runs[0][0] == "timed_out" and runs[1][1] - runs[0][1] in (1, 2)


@both
def test_the_key_of_a_cancelled_job_waits_for_its_handler(kind, cluster, connection, name):
    connection.declare_queue(name, arguments={"x-strict-order": True})
    events = []

    def handle(worker, job):
        if job.body == b"first":
            job.wait_revoked(TIMEOUT)
        events.append((job.body, job.revoke_reason))

    submit(connection, name, "first", "a")
    submit(connection, name, "second", "a")
    with serving(kind, cluster.endpoint(), name, handle, 2) as worker:
        eventually(lambda: worker.started)
        assert connection.cancel_job(name, "first").running == 1
        eventually(lambda: len(events) == 2 and is_empty(connection, name))
    assert events == [(b"first", "cancelled"), (b"second", None)]


@pytest.mark.parametrize("cancel_revoked", [False, True])
def test_a_revoked_task_is_cancelled_only_on_request(cancel_revoked, cluster, connection, queue, caplog):
    async def main():
        events = asyncio.Queue()

        async def handle(job):
            with fails_with("NOT_ALLOWED"):
                job.wait_revoked(0)
            events.put_nowait(job.body)
            try:
                if job.body == b"first":
                    await (asyncio.Event().wait() if cancel_revoked else job.wait_revoked_async())
                    await asyncio.sleep(0.05)
                events.put_nowait("returned")
            except asyncio.CancelledError:
                events.put_nowait("cancelled")
                raise

        async with await segue.aio.connect(cluster.endpoint()) as own:
            server = asyncio.create_task(own.serve(queue, handle, cancel_revoked=cancel_revoked))
            assert await events.get() == b"first"
            assert await own.cancel_job(queue, b"first")
            rest = [await events.get() for _ in range(3)]
            server.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await server
        return rest

    submit(connection, queue, "first")
    submit(connection, queue, "second")
    rest = asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert rest == ["cancelled" if cancel_revoked else "returned", b"second", "returned"]
    assert is_empty(connection, queue) and not caplog.text


def test_cancel_job_reports_the_state_of_each_match(connection, queue):
    for _ in range(3):
        submit(connection, queue, "job")
    submit(connection, queue, "job", delay_ms=600_000)
    connection.get(queue).nack(600)
    running = connection.get(queue)
    fill(connection, queue, 5000)
    submit(connection, queue, "job")
    assert connection.cancel_job(queue, "job") == segue.CancelledJobs(delayed=1, ready=2, in_backoff=1, running=1)
    running.ack()
    assert not connection.cancel_job(queue, "job")
    assert connection.queue_status(queue).ready == 5000
    with fails_with("NOT_FOUND"):
        connection.cancel_job("missing", "job")
    with pytest.raises(ValueError, match="empty"):
        connection.cancel_job(queue, "")
    with pytest.raises(TypeError, match="not int"):
        connection.cancel_job(queue, 7)


def test_an_unfinished_scan_raises(connection, monkeypatch):
    async def answer(request):
        if request.cancel_job.cursor == b"next":
            raise segue.Error(segue.ErrorCode.DISCONNECTED, "test")
        return pb.Reply(cancel_job_ok={"cursor": b"next"})

    monkeypatch.setattr(connection._inner, "_request", answer)
    with fails_with("DISCONNECTED"):
        connection.cancel_job("q", "job")
