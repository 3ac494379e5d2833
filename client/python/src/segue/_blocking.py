"""The blocking interface: the coroutines of segue.aio, run to completion on the calling thread."""

import functools
import inspect
import threading
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from . import aio
from ._delivery import Delivery
from ._driver import Driver
from ._hosts import run_blocking
from ._options import Options, with_arguments_of
from ._workers import serve_with_threads

P = ParamSpec("P")
T = TypeVar("T")


def _blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    """Returns a method with the arguments and documentation of `method` that blocks instead of suspending."""

    @functools.wraps(method)
    def wrapper(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_blocking(method(self._inner, *args, **kwargs))

    return wrapper


class Consumer:
    """A subscription, which resumes after a reconnect. Iterating yields deliveries until it is closed. Thread-safe."""

    def __init__(self, inner: aio.Consumer) -> None:
        self._inner = inner

    receive = _blocking(aio.Consumer.receive)
    set_prefetch = _blocking(aio.Consumer.set_prefetch)
    close = _blocking(aio.Consumer.close)

    def fileno(self) -> int:
        return self._inner.fileno()

    fileno.__doc__ = aio.Consumer.fileno.__doc__

    @property
    def closed(self) -> bool:
        """True once the consumer or its connection has been closed. receive() then returns None at once."""
        return self._inner.closed

    def __iter__(self) -> Iterator[Delivery]:
        return iter(self.receive, None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        run_blocking(self._inner.close())


def _blocking_consumer(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, aio.Consumer]]
) -> Callable[Concatenate[Any, P], Consumer]:
    @functools.wraps(method)
    def wrapper(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Consumer:
        return Consumer(run_blocking(method(self._inner, *args, **kwargs)))

    return wrapper


class Connection:
    """A connection that reconnects, resends and resubscribes automatically. Thread-safe.

    Failures raise Error. A `timeout` is in seconds, and defaults to Options.timeout. After TIMEOUT or DISCONNECTED, an
    operation may or may not have taken effect.
    """

    def __init__(self, inner: aio.Connection) -> None:
        self._inner = inner

    declare_queue = _blocking(aio.Connection.declare_queue)
    delete_queue = _blocking(aio.Connection.delete_queue)
    pause_queue = _blocking(aio.Connection.pause_queue)
    purge_queue = _blocking(aio.Connection.purge_queue)
    cancel_job = _blocking(aio.Connection.cancel_job)
    queue_status = _blocking(aio.Connection.queue_status)
    declare_exchange = _blocking(aio.Connection.declare_exchange)
    delete_exchange = _blocking(aio.Connection.delete_exchange)
    bind = _blocking(aio.Connection.bind)
    unbind = _blocking(aio.Connection.unbind)
    publish = _blocking(aio.Connection.publish)
    publish_confirmed = _blocking(aio.Connection.publish_confirmed)
    wait_for_confirms = _blocking(aio.Connection.wait_for_confirms)
    wait_for_confirm = _blocking(aio.Connection.wait_for_confirm)
    consume = _blocking_consumer(aio.Connection.consume)
    consume_exchange = _blocking_consumer(aio.Connection.consume_exchange)
    get = _blocking(aio.Connection.get)
    ack_confirmed = _blocking(aio.Connection.ack_confirmed)
    call = _blocking(aio.Connection.call)
    reply = _blocking(aio.Connection.reply)
    close = _blocking(aio.Connection.close)

    def serve(
        self,
        queue: str,
        handler: Callable[[Delivery], object],
        *,
        concurrency: int = 1,
        stop: threading.Event | None = None,
        tag: str = "",
    ) -> None:
        """Calls `handler` for each message of a queue, on `concurrency` threads, until `stop` is set.

        Acknowledges a message once the handler has returned, and its publishes on this connection are confirmed. If it
        raises, or has not seen the rejection of such a publish, requeues the message with the error's text, after the
        queue's retry backoff or else 1 to 60 seconds. The handler may also settle the message itself. Never starts a
        revoked delivery, acknowledges a revoked job, or runs two jobs of one message group at once.

        Each job runs in a copy of the caller's context. A publish belongs to the job if it is made in the handler's
        thread, or in that context or a copy of it, before the handler ends.

        A stop releases the prefetched messages and waits for the running jobs. So does KeyboardInterrupt or SystemExit,
        which is then raised again. Raises Error if the subscription or the connection fails.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is a coroutine function, which only segue.aio can run")
        consumer = run_blocking(self._inner._subscribe_pool(queue, handler, concurrency, tag))
        serve_with_threads(consumer, handler, concurrency, stop)

    @property
    def router(self) -> str | None:
        """The endpoint of the current router, or None while there is no session."""
        return self._inner.router

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        run_blocking(self._inner.__aexit__(*exception))


@with_arguments_of(Options)
def connect(options: Options) -> Connection:
    """Connects to a cluster. See Options for the arguments.

    Raises DISCONNECTED if no router answers in time, or the routers' error, such as ACCESS_REFUSED, if all refuse.
    """
    return Connection(run_blocking(aio.Connection._open(Driver(options, uses_asyncio=False))))
