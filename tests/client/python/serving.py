"""Runs serve() in the background, with threads or with asyncio."""

import asyncio
import contextlib
import queue
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import segue
from cluster import TIMEOUT

KINDS = ["threads", "asyncio"]


class Worker:
    """A connection with a running serve(). Its handlers are plain functions, also with asyncio."""

    connection: Any
    #: Starts to stop serve().
    stop: Callable[[], object]

    def __init__(self) -> None:
        self.loop: asyncio.AbstractEventLoop | None = None
        self.has_returned = threading.Event()
        #: The deliveries whose handlers have been called.
        self.started: list[segue.Delivery] = []

    def call(self, method: str, *arguments: Any, **options: Any) -> Any:
        """Calls a method of the connection in the caller's context, and waits for the result."""
        result = getattr(self.connection, method)(*arguments, **options)
        return asyncio.run_coroutine_threadsafe(result, self.loop).result() if self.loop else result


@contextlib.contextmanager
def serving(
    kind: str, endpoint: str, name: str, handler: Callable[[Worker, segue.Delivery], object], concurrency: int = 1
) -> Iterator[Worker]:
    """Serves a queue. Then stops, closes the connection, and passes on the errors of both."""
    worker = Worker()
    connected: queue.Queue[None] = queue.Queue()

    def handle(job: segue.Delivery) -> None:
        worker.started.append(job)
        handler(worker, job)

    def with_threads() -> None:
        stop = threading.Event()
        with segue.connect(endpoint) as worker.connection:
            worker.stop = stop.set
            connected.put(None)
            worker.connection.serve(name, handle, concurrency=concurrency, stop=stop)
            worker.has_returned.set()

    async def with_asyncio() -> None:
        loop = worker.loop = asyncio.get_running_loop()
        async with await segue.aio.connect(endpoint) as worker.connection:
            server = asyncio.create_task(
                worker.connection.serve(name, lambda job: asyncio.to_thread(handle, job), concurrency=concurrency))
            worker.stop = lambda: server.cancelling() or loop.call_soon_threadsafe(server.cancel)
            connected.put(None)
            with contextlib.suppress(asyncio.CancelledError):
                await server
            worker.has_returned.set()

    with ThreadPoolExecutor() as pool:
        running = pool.submit(with_threads if kind == "threads" else lambda: asyncio.run(with_asyncio()))
        connected.get(timeout=TIMEOUT)
        try:
            yield worker
        finally:
            with contextlib.suppress(RuntimeError):  # the event loop has ended
                worker.stop()
        running.result(TIMEOUT)


def is_empty(connection: segue.Connection, name: str) -> bool:
    status = connection.queue_status(name)
    return status.ready + status.unacked + status.delayed == 0
