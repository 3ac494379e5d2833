"""Implements serve(). Each worker waits for a message only while it has no job, so the default prefetch follows what
the workers can start. Idle workers take turns at waiting, so that a message wakes only one of them.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING

from ._core.protocol import log
from ._delivery import Delivery

if TYPE_CHECKING:
    from . import _blocking, aio

_CHECK_INTERVAL = 0.1


def _must_wait(job: Delivery, running: set[Delivery]) -> bool:
    """Returns True while a job of an earlier session runs. The broker no longer reserves that job's group."""
    return bool(job._subscription and job._subscription.keeps_order) and any(
        other._message.session is not job._message.session for other in running.copy()
    )


@contextlib.contextmanager
def _settling(job: Delivery, running: set[Delivery]) -> Iterator[None]:
    """Settles a job by the way in which its handler ends, unless the handler has settled it."""
    try:
        yield
    except BaseException as error:
        if not job._settled:
            job.nack(reason=error)
        if not isinstance(error, Exception):
            raise
        log.exception("a job with the routing key %r has failed", job.routing_key)
    else:
        if not job._settled:
            job.ack()
    finally:
        running.discard(job)


def serve_with_threads(
    consumer: _blocking.Consumer, handler: Callable[[Delivery], object], concurrency: int, stop: threading.Event | None
) -> None:
    """Runs jobs until `stop` is set, the calling thread is interrupted, or the consumer ends."""
    errors: list[BaseException] = []
    ended: list[threading.Event] = []
    turn = threading.Lock()
    running: set[Delivery] = set()

    def receive() -> Delivery | None:
        with turn:
            while not (stop and stop.is_set()) and (job := consumer.receive()):
                while _must_wait(job, running):
                    time.sleep(_CHECK_INTERVAL)
                if consumer.closed or job.session_ended or (stop and stop.is_set()):
                    job.release()
                    continue
                running.add(job)
                return job
            return None

    def work(done: threading.Event) -> None:
        try:
            while job := receive():
                with _settling(job, running):
                    if inspect.isawaitable(handler(job)):
                        raise TypeError("the handler has returned an awaitable, which only segue.aio can run")
        except BaseException as error:
            errors.append(error)
        finally:
            done.set()

    try:
        for _ in range(concurrency):
            done = threading.Event()
            # A second interrupt must be able to end the program while a job hangs.
            threading.Thread(target=work, args=(done,), name="segue-worker", daemon=True).start()
            ended.append(done)
        # This polls, because a signal handler could deadlock if it set an event on which its own thread is waiting.
        while not (errors or (stop and stop.is_set()) or ended[0].wait(_CHECK_INTERVAL)):
            pass
    finally:
        consumer.close()
        for done in ended:
            done.wait()
    if errors:
        raise errors[0]


async def serve_with_tasks(
    consumer: aio.Consumer, handler: Callable[[Delivery], Awaitable[object]], concurrency: int
) -> None:
    """Runs jobs until the calling task is cancelled, or the consumer ends."""
    turn = asyncio.Lock()
    running: set[Delivery] = set()

    async def receive() -> Delivery | None:
        async with turn:
            async for job in consumer:
                while _must_wait(job, running):
                    await asyncio.sleep(_CHECK_INTERVAL)
                if consumer.closed or job.session_ended:
                    job.release()
                    continue
                running.add(job)
                return job
            return None

    async def work() -> None:
        while job := await receive():
            try:
                with _settling(job, running):
                    if inspect.isawaitable(result := handler(job)):
                        await result
            except asyncio.CancelledError:
                # The handler may only have awaited another task that was cancelled. The worker then continues.
                if (task := asyncio.current_task()) and task.cancelling():
                    raise
                log.exception("a job with the routing key %r was cancelled", job.routing_key)

    workers = [asyncio.create_task(work()) for _ in range(concurrency)]
    try:
        await asyncio.wait(workers, return_when=asyncio.FIRST_COMPLETED)
    finally:
        try:
            await consumer.close()
            await asyncio.wait(workers)
        finally:
            for worker in workers:
                worker.cancel()  # has an effect only after a second cancellation
    if errors := [error for worker in workers if not worker.cancelled() and (error := worker.exception())]:
        raise errors[0]
