import asyncio
import gc
import time
import weakref

import pytest
import segue
from cluster import TIMEOUT, eventually
from python_checks import drain, fails_with, fill


def test_both_interfaces_have_the_same_methods():
    for blocking, suspending in [(segue.Connection, segue.aio.Connection), (segue.Consumer, segue.aio.Consumer)]:
        assert {name for name in vars(blocking) if name[0] != "_"} == {n for n in vars(suspending) if n[0] != "_"}


def test_tasks_publish_and_consume_concurrently(cluster, name):
    async def consume(connection, count):
        bodies = []
        async with await connection.consume(name) as consumer:
            async for delivery in consumer:
                bodies.append(int(delivery.body))
                delivery.ack()
                if len(bodies) == count:
                    return bodies

    async def publish(connection, number):
        await connection.wait_for_confirm(await connection.publish(name, str(number)))

    async def main():
        async with await segue.aio.connect(cluster.endpoint(), max_in_flight_messages=100) as connection:
            await connection.declare_queue(name)
            received, *_ = await asyncio.gather(consume(connection, 500), *(publish(connection, n) for n in range(500)))
            assert sorted(received) == list(range(500))
            with fails_with("NOT_FOUND"):
                await connection.get("missing")

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_more_concurrent_requests_and_calls_than_the_router_allows_at_once(cluster, queue):
    async def serve(connection):
        async for request in await connection.consume(queue, no_ack=True):
            await connection.reply(request, request.body)

    async def main():
        async with await segue.aio.connect(cluster.endpoint()) as connection:
            await asyncio.gather(*(connection.queue_status(queue) for _ in range(2500)))
            server = asyncio.create_task(serve(connection))
            replies = await asyncio.gather(*(connection.call(queue, str(number)) for number in range(200)))
            assert [int(reply.body) for reply in replies] == list(range(200))
        await server

    asyncio.run(main())


@pytest.mark.parametrize("operation", ["get", "consume"])
def test_a_cancelled_task_keeps_no_message(cluster, connection, queue, operation):
    async def main():
        async with await segue.aio.connect(cluster.endpoint()) as cancelled:
            task = asyncio.create_task(getattr(cancelled, operation)(queue))
            await asyncio.sleep(0)  # runs the task until it waits
            if task.done():
                return False
            eventually(lambda: connection.queue_status(queue).unacked == 1)
            task.cancel()
            await asyncio.wait([task])
            eventually(lambda: connection.queue_status(queue) == segue.QueueStatus(1, 0, 0, 0))
            return True

    bodies = fill(connection, queue, 1)
    eventually(lambda: asyncio.run(main()))
    assert drain(connection, queue) == bodies


@pytest.mark.parametrize("operation", ["receive", "publish", "wait_for_confirms"])
def test_calls_that_need_not_wait_let_other_tasks_run(cluster, connection, queue, operation):
    async def count_turns(turns):
        while True:
            turns.append(await asyncio.sleep(0))

    async def main():
        async with await segue.aio.connect(cluster.endpoint()) as busy:
            consumer = await busy.consume(queue, prefetch=20)
            eventually(lambda: len(consumer._subscription.buffer) == 20)
            calls = {"receive": consumer.receive, "publish": lambda: busy.publish(queue, b"")}
            counter = asyncio.create_task(count_turns(turns := []))
            for _ in range(20):
                await calls.get(operation, busy.wait_for_confirms)()
                time.sleep(0.002)  # a job that does not yield
            counter.cancel()
            assert len(turns) >= 15

    fill(connection, queue, 20)
    asyncio.run(main())


def test_a_receive_that_is_cancelled_while_it_yields_loses_no_message(cluster, connection, queue):
    async def work(consumer, received):
        while True:
            received.append((await consumer.receive()).body)
            time.sleep(0.002)

    async def main():
        async with await segue.aio.connect(cluster.endpoint()) as worker:
            consumer, received = await worker.consume(queue, no_ack=True), []
            while len(received) < len(bodies):
                task = asyncio.create_task(work(consumer, received))
                await asyncio.sleep(0)
                task.cancel()
            assert received == bodies

    bodies = fill(connection, queue, 20)
    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


@pytest.mark.parametrize("wrap", [asyncio.gather, asyncio.create_task, lambda call: asyncio.wait_for(call, TIMEOUT)],
                         ids=["gather", "create_task", "wait_for"])
def test_a_message_belongs_to_the_task_that_called_publish(cluster, wrap):
    async def child(connection):
        with fails_with("NO_ROUTE"):
            await connection.wait_for_confirms()
        await connection.wait_for_confirms()

    async def main():
        async with await segue.aio.connect(cluster.endpoint()) as connection:
            await wrap(connection.publish("missing", b"", mandatory=True))
            await asyncio.create_task(child(connection))
            with fails_with("NO_ROUTE"):
                await wrap(connection.wait_for_confirms())
            with fails_with("NO_ROUTE"):
                await wrap(connection.publish_confirmed("missing", b""))

    asyncio.run(main())


def test_an_unseen_rejection_outlives_its_task_without_keeping_it_alive(cluster):
    async def publish(connection):
        await connection.publish("missing", b"", mandatory=True)

    async def main():
        connection = await segue.aio.connect(cluster.endpoint())
        task = weakref.ref(asyncio.create_task(publish(connection)))
        while task():
            await asyncio.sleep(0)
            gc.collect()
        with fails_with("NO_ROUTE"):
            await connection.close()

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_publishing_survives_a_reconnect(proxy, connection, queue):
    async def main():
        async with await segue.aio.connect(proxy.endpoint) as publisher:
            for number in range(5000):
                await publisher.publish(queue, str(number))
                if number == 2500:
                    proxy.disconnect()

    asyncio.run(main())
    assert proxy.connections > 1
    assert drain(connection, queue) == [b"%d" % number for number in range(5000)]


def test_on_gap_may_suspend_be_cancelled_and_raise(proxy):
    async def main():
        started, calls = asyncio.Event(), []

        async def on_gap():
            calls.append("started")
            if not started.is_set():
                started.set()
                await asyncio.Event().wait()
            raise LookupError

        async with await segue.aio.connect(proxy.endpoint) as connection:
            consumer = await connection.consume_exchange("amq.fanout", on_gap=on_gap)
            proxy.disconnect()
            receive = asyncio.create_task(consumer.receive())
            await asyncio.wait_for(started.wait(), TIMEOUT)
            receive.cancel()
            await asyncio.wait([receive])
            with pytest.raises(LookupError):
                await consumer.receive(TIMEOUT)
            assert len(calls) == 2 and not consumer.closed
        assert consumer.closed

    asyncio.run(main())


def test_a_callback_that_cannot_be_awaited_is_refused():
    async def on_state(state, error):
        pass

    with pytest.raises(TypeError, match="on_state .* plain function"):
        segue.connect(on_state=on_state)


def test_a_cancelled_serve_finishes_its_jobs_and_releases_the_rest(cluster, connection, queue):
    async def main():
        started, finished, may_finish = [], [], asyncio.Event()

        async def handle(job):
            started.append(job.body)
            if job.body == b"0" and not job.redelivered:
                raise asyncio.CancelledError  # as from an inner task
            await may_finish.wait()
            finished.append(job.body)

        async with await segue.aio.connect(cluster.endpoint()) as own:
            server = asyncio.create_task(own.serve(queue, handle, concurrency=3))
            while len(started) < 4:
                await asyncio.sleep(0.01)
            server.cancel()
            while (await own.queue_status(queue)).consumers:
                pass
            assert not server.done()
            may_finish.set()
            with pytest.raises(asyncio.CancelledError):
                await server
        return finished

    fill(connection, queue, 10)
    assert len(asyncio.run(asyncio.wait_for(main(), TIMEOUT))) == 3
    status = connection.queue_status(queue)
    assert (status.ready + status.delayed, status.unacked) == (7, 0)
