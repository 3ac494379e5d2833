"""The ways to wait in each kind of program: with threads, with asyncio and with gevent."""

import asyncio
import contextlib
import importlib
import math
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import zmq


class Flag:
    """A descriptor that is readable while the flag is set.

    It is closed with the last reference, so no thread can write to a descriptor that has been reused.
    """

    _descriptors: tuple[int, ...] = ()

    def __init__(self) -> None:
        self._descriptors = os.pipe()
        for descriptor in self._descriptors:
            os.set_blocking(descriptor, False)

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        for descriptor in self._descriptors:
            close(descriptor)

    def fileno(self) -> int:
        return self._descriptors[0]

    def set(self) -> None:
        try:
            os.write(self._descriptors[1], b"\0")
        except BlockingIOError:
            pass

    def clear(self) -> None:
        try:
            while len(os.read(self._descriptors[0], 256)) == 256:
                pass
        except BlockingIOError:
            pass


class ThreadWaiter:
    """Waits by blocking the calling thread or greenlet. A coroutine that awaits only this never suspends."""

    def __init__(self) -> None:
        # Unlike threading.Event, a bare lock has no state that an interrupt could leave locked for the waker.
        self._lock = threading.Lock()
        self._lock.acquire()

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # already woken
            self._lock.release()

    async def sleep(self, timeout: float) -> None:
        self._lock.acquire(timeout=timeout)

    @staticmethod
    async def pause() -> None:
        time.sleep(0)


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

    @staticmethod
    async def pause() -> None:
        await asyncio.sleep(0)


class Threads:
    """A program whose threads are those of the operating system."""

    is_cooperative = False

    def local(self) -> Any:
        """Returns storage for each thread, or for each greenlet if the program uses them."""
        return importlib.import_module("gevent.local").local() if "gevent" in sys.modules else threading.local()

    def in_scheduler(self) -> bool:
        """Returns True if the caller has interrupted the code that would have to wake it."""
        return False

    def poll(self, descriptor: int, sockets: "list[zmq.Socket[bytes]]", timeout: float) -> dict[object, int]:
        """Waits until the descriptor or a socket is readable, and returns those that are."""
        return dict(zmq.zmq_poll([(each, zmq.POLLIN) for each in (descriptor, *sockets)], math.ceil(timeout * 1000)))

    def run_blocking(self, function: Callable[[], None]) -> None:
        function()


class Greenlets(Threads):
    """A program in which gevent has replaced threads with greenlets. A call that blocks in C would stop them all."""

    is_cooperative = True

    def __init__(self) -> None:
        self._gevent = importlib.import_module("gevent")
        self._select = importlib.import_module("gevent.select")

    def in_scheduler(self) -> bool:
        return self._gevent.getcurrent() is self._gevent.get_hub()  # as in a signal handler

    def poll(self, descriptor: int, sockets: "list[zmq.Socket[bytes]]", timeout: float) -> dict[object, int]:
        # A socket's descriptor signals only changes, so the socket itself must be checked first.
        if ready := super().poll(descriptor, sockets, 0):
            self._gevent.sleep(0)
            return ready
        poller, pid = self._select.poll(), os.getpid()
        for each in (descriptor, *(socket.getsockopt(zmq.FD) for socket in sockets)):
            poller.register(each, self._select.POLLIN)
        poller.poll(max(math.ceil(timeout * 1000), 1))
        # In the child of a fork, checking a socket would consume a signal that is meant for the parent.
        return super().poll(descriptor, sockets, 0) if os.getpid() == pid else {}

    def run_blocking(self, function: Callable[[], None]) -> None:
        self._gevent.get_hub().threadpool.apply(function)


def detect_host() -> Threads:
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.already_patched:
        raise RuntimeError("the Segue client does not work with eventlet's monkey patching; use gevent or threads")
    gevent = sys.modules.get("gevent.monkey")
    return Greenlets() if gevent and gevent.is_module_patched("threading") else Threads()
