"""The publishes, contexts and tasks of serve()'s jobs."""

import asyncio
import contextlib
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import segue

from cluster import TIMEOUT, eventually
from python_checks import drain, fails_with, fill
from serving import KINDS, is_empty, serving

both = pytest.mark.parametrize("kind", KINDS)
tenant = contextvars.ContextVar("tenant")


@pytest.fixture
def dead(connection, name):
    """Declares the queue `name`, and returns the queue to which its jobs go at their first failure."""
    dead = connection.declare_queue(name + ".dead").name
    target = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    connection.declare_queue(name, arguments={"x-delivery-limit": 0} | target)
    return dead


def failures(connection, name, dead, count):
    """Waits for all jobs, and returns the reason of each that has failed."""
    eventually(lambda: is_empty(connection, name) and connection.queue_status(dead).ready >= count)
    letters = iter(lambda: connection.get(dead, no_ack=True), None)
    return {letter.body: letter.properties.headers["x-death"][0]["error"] for letter in letters}


@both
def test_a_job_fails_if_its_result_is_refused(kind, cluster, connection, name, dead):
    results = connection.declare_queue(arguments={"x-max-length": 10, "x-overflow": "reject-publish"}).name
    bodies = fill(connection, name, 50)
    with serving(kind, cluster.endpoint(), name, lambda worker, job: worker.call("publish", results, job.body), 4):
        failed = failures(connection, name, dead, 40)
    assert all("QUEUE_FULL" in reason for reason in failed.values())
    assert sorted([*failed, *drain(connection, results)]) == sorted(bodies)


@both
def test_a_refusal_fails_only_the_job_that_has_not_received_it(kind, cluster, connection, name, dead):
    def handle(worker, job):
        if job.body == b"innocent":
            return worker.call("wait_for_confirms")
        if job.body == b"replies":
            return worker.call("reply", job, "the requester has left")
        confirmation = worker.call("publish", "missing", "x")
        if job.body == b"catches all":
            with fails_with("NO_ROUTE"):
                worker.call("wait_for_confirms")
        elif job.body.startswith(b"catches one"):
            if job.body.endswith(b"of two"):
                worker.call("publish", "missing", "y")
            with fails_with("NO_ROUTE"):
                worker.call("wait_for_confirm", confirmation)
        elif job.body == b"raises":
            raise ValueError("its own error")

    for body in "ignores", "innocent", "raises", "innocent", "catches all", "catches one", "catches one of two":
        connection.publish(name, body)
    connection.publish_confirmed(name, "replies", properties=segue.Properties(reply_to="amq.gen-gone"))
    with serving(kind, cluster.endpoint(), name, handle):
        failed = failures(connection, name, dead, 3)
    assert set(failed) == {b"ignores", b"raises", b"catches one of two"}
    assert "NO_ROUTE" in failed[b"ignores"] and "its own error" in failed[b"raises"]


@both
def test_close_reports_the_refusal_of_a_job_that_settled_itself(kind, cluster, connection, name, dead):
    def handle(worker, job):
        if job.body == b"0":
            worker.call("publish", "missing", "x")
            job.ack()
        else:
            worker.call("wait_for_confirms")

    fill(connection, name, 2)
    with fails_with("NO_ROUTE"), serving(kind, cluster.endpoint(), name, handle):
        assert failures(connection, name, dead, 0) == {}


@both
def test_another_thread_publishes_for_a_job_only_in_its_context(kind, cluster, connection, name, dead):
    def handle(worker, job):
        context = contextvars.copy_context() if job.body == b"0" else contextvars.Context()
        with ThreadPoolExecutor() as pool:
            pool.submit(context.run, worker.call, "publish", "missing", "x").result()

    fill(connection, name, 2)
    with fails_with("NO_ROUTE"), serving(kind, cluster.endpoint(), name, handle):
        assert set(failures(connection, name, dead, 1)) == {b"0"}


def test_the_handlers_thread_publishes_for_its_job_in_any_context(cluster, connection, name, dead):
    def handle(worker, job):
        contextvars.Context().run(worker.call, "publish", "missing", "x")

    fill(connection, name, 1)
    with serving("threads", cluster.endpoint(), name, handle):
        assert set(failures(connection, name, dead, 1)) == {b"0"}


@both
def test_a_job_whose_confirm_is_lost_runs_again(kind, proxy, connection, queue):
    results = connection.declare_queue().name

    def handle(worker, job):
        proxy.drop_replies = len(worker.started) == 1
        worker.call("publish", results, str(len(worker.started)))

    fill(connection, queue, 1)
    with serving(kind, proxy.endpoint, queue, handle):
        eventually(lambda: connection.queue_status(results).ready == 1)
        assert connection.queue_status(queue).unacked == 1
        proxy.disconnect()
        eventually(lambda: is_empty(connection, queue))
    assert drain(connection, results) == [b"1", b"2"]


@both
def test_a_stop_waits_for_the_acknowledgements(kind, cluster, connection, queue):
    results, may_finish = connection.declare_queue().name, threading.Event()

    def handle(worker, job):
        may_finish.wait(TIMEOUT)
        worker.last = worker.call("publish", results, job.body)

    fill(connection, queue, 1)
    with serving(kind, cluster.endpoint(), queue, handle) as worker:
        eventually(lambda: worker.started)
        worker.stop()
        eventually(lambda: not connection.queue_status(queue).consumers)
        may_finish.set()
        assert worker.has_returned.wait(TIMEOUT) and worker.last.done
    assert is_empty(connection, queue)


def test_each_job_on_a_thread_starts_with_the_callers_context(connection, queue):
    seen, stop = [], threading.Event()

    def handle(job):
        seen.append(tenant.get(None))
        tenant.set(job.body)
        if len(seen) == 3:
            stop.set()

    def main():
        tenant.set("caller")
        connection.serve(queue, handle, stop=stop)

    fill(connection, queue, 3)
    contextvars.Context().run(main)
    assert seen == ["caller"] * 3


def test_each_asyncio_job_has_its_own_task_and_context(cluster, connection, name, dead):
    seen, tasks = [], []

    async def main():
        async def handle(job):
            seen.append(tenant.get())
            tenant.set(job.body)
            tasks.append(asyncio.current_task())
            if job.body == b"0":
                asyncio.get_running_loop().call_soon(tasks[0].cancel)
                await asyncio.Event().wait()
            elif job.body == b"1":
                tasks.append(asyncio.create_task(own.publish("missing", "x")))

        tenant.set("caller")
        async with await segue.aio.connect(cluster.endpoint()) as own:
            server = asyncio.create_task(own.serve(name, handle))
            failed = await asyncio.to_thread(failures, connection, name, dead, 2)
            server.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await server
        return failed

    fill(connection, name, 3)
    failed = asyncio.run(main())
    assert set(failed) == {b"0", b"1"} and "CancelledError" in failed[b"0"]
    assert seen == ["caller"] * 3 and len(set(tasks)) == 4


def test_a_second_cancellation_cancels_the_running_jobs(cluster, connection, queue):
    async def main():
        started, cancelled = asyncio.Event(), asyncio.Event()

        async def handle(job):
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        async with await segue.aio.connect(cluster.endpoint()) as own:
            server = asyncio.create_task(own.serve(queue, handle))
            await started.wait()
            server.cancel()
            while (await own.queue_status(queue)).consumers:
                pass
            assert not cancelled.is_set()
            server.cancel()
            await cancelled.wait()

    fill(connection, queue, 1)
    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
