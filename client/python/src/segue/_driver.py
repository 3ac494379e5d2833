"""The I/O thread of a connection, and the way in which callers wait for it."""

import asyncio
import contextlib
import math
import multiprocessing.util
import socket
import sys
import threading
import time
import typing
from collections.abc import Callable

import zmq

from ._core.protocol import Protocol, log
from ._core.publishes import Publishes
from ._core.session import Session
from ._core.signal import Signal
from ._errors import Error, ErrorCode
from ._options import Options
from ._transport import Keys, Transport

T = typing.TypeVar("T")

_CLOSE_LINGER_MS = 200
_MAX_SLEEP = 3600.0


def _warn_of_unconfirmed(publishes: Publishes) -> None:
    if count := len(publishes):
        print(
            f"segue: warning: {count} unconfirmed message{'s' if count > 1 else ''} may be lost; call close() or use a "
            "`with` block, which wait for the confirms",
            file=sys.stderr,
        )


class ThreadWaiter:
    """Waits by blocking the calling thread. A coroutine that awaits only this never suspends."""

    def __init__(self) -> None:
        self._event = threading.Event()

    def wake(self) -> None:
        self._event.set()

    async def sleep(self, timeout: float) -> None:
        self._event.wait(timeout)


class TaskWaiter:
    """Waits by suspending the calling asyncio task."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._event = asyncio.Event()

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(self._event.set)

    async def sleep(self, timeout: float) -> None:
        timer = self._loop.call_later(timeout, self._event.set)
        try:
            await self._event.wait()
        finally:
            timer.cancel()


class Driver:
    """Runs a Protocol on its own thread, so that heartbeats do not depend on the application.

    Other threads hold `lock` while they use `core`, and call wake() after giving it something to send. The lock is
    never held while the router's socket is used.
    """

    def __init__(self, options: Options, waiter: type[ThreadWaiter] | type[TaskWaiter]) -> None:
        self.options = options
        self.core = Protocol(options)
        self.lock = threading.Lock()
        self.stopped = False
        self._on_stop = Signal()
        self._waiter = waiter
        self._keys = Keys(options)
        self._wake_reader, self._wake_writer = socket.socketpair()
        # Keeps wake() from writing to a descriptor that is being closed, and may be reused.
        self._wake_lock = threading.Lock()
        self._woken = False
        self._session: Session | None = None
        self._transport: Transport | None = None
        #: Runs at exit, or when the driver is collected. The I/O thread keeps the driver alive, and keeps sending, even
        #: if the application drops its connection. Unlike weakref.finalize, this also runs at the exit of a
        #: multiprocessing worker, and not in a forked copy.
        self.exit_warning = multiprocessing.util.Finalize(
            self, _warn_of_unconfirmed, (self.core.publishes,), exitpriority=0
        )
        threading.Thread(target=self._run, name="segue", daemon=True).start()

    def wake(self) -> None:
        if not self._woken:
            self._woken = True
            with self._wake_lock, contextlib.suppress(OSError):  # the thread may have stopped
                self._wake_writer.send(b"\0", socket.MSG_DONTWAIT)

    async def wait(self, signal: Signal, attempt: Callable[[], T | None], timeout: float | None) -> T | None:
        """Calls `attempt` under the lock whenever `signal` fires, and returns its first result that is true.

        Returns None after `timeout` seconds, by default Options.timeout. Raises Error if the connection ends.
        """
        deadline = time.monotonic() + (self.options.timeout if timeout is None else timeout)
        while True:
            with self.lock:
                if result := attempt():
                    return result
                if self.stopped and self.core.error:
                    raise self.core.error.copy()
                remaining = deadline - time.monotonic()
                if remaining <= 0:
                    return None
                waiter = self._waiter()
                signal.add(waiter.wake)
                self._on_stop.add(waiter.wake)
            try:
                await waiter.sleep(min(remaining, _MAX_SLEEP))
            finally:
                with self.lock:
                    signal.discard(waiter.wake)
                    self._on_stop.discard(waiter.wake)

    async def stop(self) -> None:
        with self.lock:
            self.core.close(Error(ErrorCode.CLOSED, "the connection is closed"))
        self.wake()
        await self.wait(Signal(), lambda: self.stopped, math.inf)

    def _run(self) -> None:
        context = None
        try:
            context = zmq.Context()
            while self._iterate(context):
                pass
            if self._transport:
                self._transport.close(_CLOSE_LINGER_MS if self._session and self._session.open else 0)
        except Exception as error:
            log.exception("the I/O thread failed")
            with self.lock:
                self.core.close(Error(ErrorCode.INTERNAL_ERROR, f"the client's I/O thread failed: {error!r}"))
        finally:
            if context:
                context.destroy(0)
            with self._wake_lock:
                self._wake_writer.close()
                self._wake_reader.close()
            with self.lock:
                self.stopped = True
                self._on_stop.fire()

    def _iterate(self, context: "zmq.Context[zmq.Socket[bytes]]") -> bool:
        """Sends, sleeps and receives once. Returns False when the connection has ended."""
        core = self.core
        with self.lock:
            self._woken = False
            now = time.monotonic()
            deadline = core.poll(now)
            session, ended = core.session, core.error is not None
            output = session.take_output(now) if session else []
        if session is not self._session:
            if self._transport:
                self._transport.close()
            self._session, self._transport = session, None
            if session:
                self._transport = Transport(context, session.endpoint, self._keys)
        transport = self._transport
        if transport:
            transport.send(output)
        if ended:
            return False

        sockets = [self._wake_reader.fileno(), *(transport.sockets if transport else [])]
        timeout = 0 if transport and transport.failure else max(deadline - time.monotonic(), 0)
        ready = dict(zmq.zmq_poll([(each, zmq.POLLIN) for each in sockets], math.ceil(timeout * 1000)))
        if sockets[0] in ready:
            self._wake_reader.recv(4096)
        if transport:
            messages = transport.receive(event_pending=sockets[-1] in ready)
            with self.lock:
                now = time.monotonic()
                for parts in messages:
                    core.receive(parts, now)
                if not messages and session and session.open:
                    # A large message on a slow link can take longer to arrive than the heartbeat timeout.
                    session.last_received = max(session.last_received, now - transport.silence())
                if transport.failure:
                    core.lose(Error(ErrorCode.DISCONNECTED, transport.failure), now)
        return True
