"""The ways to wait in each kind of program: with threads, with asyncio and with gevent."""

import asyncio
import contextlib
import importlib
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only by blocking, and returns its result."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise AssertionError("a coroutine suspended although its driver does not use asyncio")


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
    """Waits by blocking the calling thread. A coroutine that awaits only this never suspends."""

    def __init__(self) -> None:
        # Unlike threading.Event, a bare lock has no state that an interrupt could leave locked for the waker.
        self._lock = threading.Lock()
        self._lock.acquire()

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # already woken
            self._lock.release()

    def block(self, timeout: float) -> None:
        self._lock.acquire(timeout=timeout)

    async def sleep(self, timeout: float) -> None:
        self.block(timeout)

    @staticmethod
    async def pause() -> None:
        pass


class GreenletWaiter(ThreadWaiter):
    """Waits by switching to gevent's hub."""

    def __init__(self) -> None:
        self._loop = sys.modules["gevent"].get_hub().loop
        self._event = sys.modules["gevent.event"].Event()

    def wake(self) -> None:
        with contextlib.suppress(ValueError):  # the hub has been destroyed
            self._loop.run_callback_threadsafe(self._event.set)

    def block(self, timeout: float) -> None:
        self._event.wait(timeout)

    @staticmethod
    async def pause() -> None:
        sys.modules["gevent"].sleep(0)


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

    waiter = ThreadWaiter

    def local(self) -> Any:
        """Returns storage for each thread, or for each greenlet if the program uses them."""
        return importlib.import_module("gevent.local").local() if "gevent" in sys.modules else threading.local()

    def in_scheduler(self) -> bool:
        """Returns True if the caller has interrupted the code that would have to wake it."""
        return False

    def start_native(self, name: str, function: Callable[[], None]) -> None:
        """Starts a thread of the operating system."""
        threading.Thread(target=function, name=name, daemon=True).start()

    def start(self, name: str, function: Callable[[], None]) -> None:
        """Starts the kind of thread on which the application's code expects to run. Any thread may call this."""
        self.start_native(name, function)


class Greenlets(Threads):
    """A program in which gevent has replaced threads with greenlets."""

    waiter = GreenletWaiter

    def __init__(self) -> None:
        importlib.import_module("gevent.event")
        self._gevent = sys.modules["gevent"]
        self._loop = self._gevent.get_hub().loop

    def in_scheduler(self) -> bool:
        return self._gevent.getcurrent() is self._gevent.get_hub()  # as in a signal handler

    def start_native(self, name: str, function: Callable[[], None]) -> None:
        self._gevent.monkey.get_original("_thread", "start_new_thread")(function, ())

    def start(self, name: str, function: Callable[[], None]) -> None:
        self._loop.run_callback_threadsafe(self._gevent.spawn, function)


def detect_host() -> Threads:
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.already_patched:
        raise RuntimeError("the Segue client does not work with eventlet's monkey patching; use gevent or threads")
    gevent = sys.modules.get("gevent.monkey")
    return Greenlets() if gevent and gevent.is_module_patched("threading") else Threads()
