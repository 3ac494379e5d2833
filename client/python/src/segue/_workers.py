"""Implements serve(). Each worker waits for a message only while it has no job, so the default prefetch follows what
the workers can start. Idle workers take turns at waiting, so that a message wakes only one of them.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import math
import threading
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from ._core.pool import Job
from ._core.protocol import log
from ._delivery import Delivery
from ._errors import Error
from ._hosts import run_blocking
from ._values import encode_reason

if TYPE_CHECKING:
    from . import aio

_CHECK_INTERVAL = 0.1


class _Server:
    """The steps that threads and tasks have in common."""

    def __init__(self, consumer: aio.Consumer, stop: threading.Event | None = None) -> None:
        assert consumer._subscription.pool
        self._consumer = consumer
        self._stop = stop
        self._driver = consumer._driver
        self._subscription = consumer._subscription
        self._pool = consumer._subscription.pool
        self._context = contextvars.copy_context()
        self._driver.has_served = True

    @property
    def is_stopping(self) -> bool:
        return self._consumer.closed or bool(self._stop and self._stop.is_set())

    async def next_job(self) -> tuple[Delivery, Job] | None:
        """Waits for a job that may run, and which then needs finish(). Returns None after a stop."""
        while not self.is_stopping and (delivery := await self._consumer.receive()):
            job = Job(delivery._message)
            if self._pool.start(job) and not self.is_stopping:
                return delivery, job
            self._pool.end(job)
            self._driver.post(self._driver.core.jobs.decline, self._subscription, job)
        return None

    def new_context(self, job: Job) -> contextvars.Context:
        context = self._context.copy()
        context.run(self._driver.context_job.set, job)
        return context

    def finish(self, delivery: Delivery, job: Job, error: BaseException | None = None) -> None:
        """Has the I/O thread settle a job by the way in which its handler has ended."""
        self._pool.end(job)
        failure = None if error is None else encode_reason(error)
        self._driver.post(self._driver.core.jobs.finish, self._subscription, job, failure)
        delivery._settled = True
        if isinstance(error, Exception):
            log.error("a job with the routing key %r has failed", delivery.routing_key, exc_info=error)

    async def wait_for_settlements(self) -> None:
        with contextlib.suppress(Error):  # the connection has ended, so the broker requeues the jobs
            if not await self._driver.wait(self._pool.emptied, lambda: not self._pool.jobs, None):
                log.warning("serve() ends with %d jobs whose publishes are still unconfirmed", len(self._pool.jobs))


def serve_with_threads(
    consumer: aio.Consumer, handler: Callable[[Delivery], object], concurrency: int, stop: threading.Event | None
) -> None:
    """Runs jobs until `stop` is set, the calling thread is interrupted, or the consumer ends."""
    server = _Server(consumer, stop)
    errors: list[BaseException] = []
    ended: list[threading.Event] = []
    turn = threading.Lock()

    def run(delivery: Delivery, job: Job) -> None:
        consumer._driver.set_thread_job(job)
        try:
            if inspect.isawaitable(handler(delivery)):
                raise TypeError("the handler has returned an awaitable, which only segue.aio can run")
        except BaseException as error:
            server.finish(delivery, job, error)
            if not isinstance(error, Exception):
                raise
        else:
            server.finish(delivery, job)
        finally:
            consumer._driver.set_thread_job(None)

    def work(done: threading.Event) -> None:
        try:
            while True:
                with turn:
                    if not (taken := run_blocking(server.next_job())):
                        return
                delivery, job = taken
                server.new_context(job).run(run, delivery, job)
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
        run_blocking(consumer.close())
        for done in ended:
            done.wait()
        run_blocking(server.wait_for_settlements())
    if errors:
        raise errors[0]


def _is_cancelling() -> bool:
    task = asyncio.current_task()
    return bool(task and task.cancelling())


async def serve_with_tasks(
    consumer: aio.Consumer, handler: Callable[[Delivery], Awaitable[object]], concurrency: int, cancel_revoked: bool
) -> None:
    """Runs jobs until the calling task is cancelled, or the consumer ends."""
    server, driver = _Server(consumer), consumer._driver
    turn = asyncio.Lock()
    # The tasks of the running jobs, except those that were cancelled for a revocation.
    tasks: dict[Delivery, asyncio.Task[None]] = {}

    async def call_handler(delivery: Delivery) -> None:
        if inspect.isawaitable(result := handler(delivery)):
            await result

    async def run(delivery: Delivery, job: Job) -> None:
        context = server.new_context(job)
        tasks[delivery] = asyncio.create_task(call_handler(delivery), context=context)
        try:
            await tasks[delivery]
        except BaseException as error:
            context.run(server.finish, delivery, job, error)  # log filters may read the job's variables
            if isinstance(error, asyncio.CancelledError) and not _is_cancelling():
                if delivery in tasks:
                    log.exception("a job with the routing key %r was cancelled", delivery.routing_key)
            elif not isinstance(error, Exception):
                raise
        else:
            server.finish(delivery, job)
        finally:
            tasks.pop(delivery, None)

    async def work() -> None:
        while True:
            async with turn:
                if not (taken := await server.next_job()):
                    return
            await run(*taken)

    async def cancel_revoked_jobs() -> None:
        def find() -> list[Delivery]:
            return [delivery for delivery in tasks if delivery._message.revoked and not delivery._settled]

        with contextlib.suppress(Error):  # the connection has ended
            while revoked := await driver.wait(driver.core.revoked, find, math.inf):
                for delivery in revoked:
                    tasks.pop(delivery).cancel()

    workers = [asyncio.create_task(work()) for _ in range(concurrency)]
    watchers = [asyncio.create_task(cancel_revoked_jobs())] if cancel_revoked else []
    try:
        await asyncio.wait(workers, return_when=asyncio.FIRST_COMPLETED)
    finally:
        try:
            await consumer.close()
            await asyncio.wait(workers)
            await server.wait_for_settlements()
        finally:
            for task in workers + watchers:
                task.cancel()  # affects a worker only after a second cancellation
    if errors := [error for worker in workers if not worker.cancelled() and (error := worker.exception())]:
        raise errors[0]
