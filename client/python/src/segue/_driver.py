"""The threads of a connection, and the way in which callers reach them and wait for them."""

import asyncio
import contextlib
import math
import multiprocessing.util
import os
import sys
import time
import typing
import weakref
from collections import deque
from collections.abc import Callable, Container
from contextvars import ContextVar
from functools import partial
from threading import get_ident

import zmq

from ._core.protocol import Protocol, log
from ._core.rejections import JobPublisher, Publisher, Wait
from ._core.session import Session
from ._core.signal import Signal
from ._errors import Error, ErrorCode
from ._hosts import Flag, TaskWaiter, ThreadWaiter, detect_host
from ._options import Options
from ._transport import Keys, Transport, resolve

T = typing.TypeVar("T")

_CLOSE_LINGER_MS = 200
_MAX_SLEEP = 3600.0
# How long a task or greenlet may keep calling without letting others run.
_TIME_SLICE = 0.001
# Limits the wait for callbacks, because the caller may hold a lock that one of them needs.
_EVENT_TIMEOUT = 2.0
# How long a program that ends without close() waits for its confirms.
_EXIT_TIMEOUT = 5.0


def _update_pid() -> int:
    global _pid
    _pid = os.getpid()
    return _pid


# A system call for each message would be too slow, so the process id is cached.
_pid = os.getpid()
os.register_at_fork(after_in_child=_update_pid)


def _run_callback(callback: Callable[[], object]) -> None:
    try:
        callback()
    except Exception:
        with contextlib.suppress(Exception):  # the log handler may be what fails
            log.exception("ignoring an exception in a callback or log handler")


def _await_confirms(core: Protocol) -> None:
    deadline = time.monotonic() + _EXIT_TIMEOUT
    with contextlib.suppress(KeyboardInterrupt):
        while len(core.publishes) and not core.error and time.monotonic() < deadline:
            time.sleep(0.005)
    wait = Wait(Publisher())
    core.publishes.rejections.waits.add(wait)
    if rejection := core.publishes.rejections.report(wait, closing=True):
        print(f"segue: warning: a message was rejected, and the program never checked: {rejection}", file=sys.stderr)
    if count := len(core.publishes):
        print(
            f"segue: warning: {count} unconfirmed message{'s' if count > 1 else ''} may be lost; call close() or use a "
            "`with` block, which wait for the confirms",
            file=sys.stderr,
        )


class Driver:
    """Runs a Protocol on its own I/O thread, which shares no lock with the application's code.

    Callers change the protocol's state through post(). An interrupt therefore cannot leave that state half changed, and
    signal handlers and finalizers can call in at any point. Log handlers and callbacks run on an event thread, because
    they may wait for a lock whose holder waits for the I/O thread. Under gevent, only the I/O thread is a real one.
    """

    def __init__(self, options: Options, uses_asyncio: bool) -> None:
        options.read_password()  # a wrong path fails at once
        self._host = detect_host()
        self._waiter: type[ThreadWaiter] | type[TaskWaiter] = TaskWaiter if uses_asyncio else self._host.waiter
        self.uses_asyncio = uses_asyncio
        self.options = options
        self.core = Protocol(options)
        self.stopped = False
        #: From this time on, a call that need not wait calls pause().
        self.pause_at = math.inf if self._waiter is ThreadWaiter else 0.0
        #: The job of this connection's serve() to which a context belongs.
        self.context_job: ContextVar[JobPublisher | None] = ContextVar("segue_job", default=None)
        #: False until serve() is called, so that other programs do not look for a job in each publish.
        self.has_served = False
        self._pid = _update_pid()
        self._on_stop = Signal()
        self._keys = Keys(options)
        self._commands: deque[tuple[Callable[..., object], tuple[object, ...]]] = deque()
        self._has_events = Signal()
        self._events_ended = False
        self._wakeup: Flag | None = Flag()
        # The I/O thread's iteration, and the last one in which it was woken.
        self._iteration, self._woken_in = 0, -1
        self._local = self._host.local()
        self._tasks: weakref.WeakKeyDictionary[object, Publisher] = weakref.WeakKeyDictionary()
        self._last_task: tuple[int, asyncio.AbstractEventLoop, Callable[[], object], Publisher] | None = None
        self._preparing: set[str] = set()
        self._session: Session | None = None
        self._transport: Transport | None = None
        self._read_at = 0.0
        #: Runs at exit, or when the driver is collected. The I/O thread keeps the driver alive, and keeps sending, even
        #: if the application drops its connection. Unlike weakref.finalize, this also runs at the exit of a
        #: multiprocessing worker, and not in a forked copy.
        self.exit_warning = multiprocessing.util.Finalize(self, _await_confirms, (self.core,), exitpriority=0)
        self._host.start("segue-events", self._run_events)
        self._host.start_native("segue", self._run)

    # Any thread

    @property
    def is_inherited(self) -> bool:
        # Servers such as uWSGI fork without running the hook, so this does not rely on it.
        return _update_pid() != self._pid

    def check_process(self) -> None:
        if _pid != self._pid:
            text = "this connection was inherited through fork(); open a new connection in the child, after the fork"
            raise Error(ErrorCode.NOT_ALLOWED, text)

    def check_may_wait(self) -> None:
        _update_pid()
        self.check_process()
        if getattr(self._local, "is_own_thread", False) or self._host.in_scheduler():
            text = "this call would wait, which a callback or log handler must not; make it from another thread"
            raise Error(ErrorCode.NOT_ALLOWED, text)

    def set_thread_job(self, job: JobPublisher | None) -> None:
        self._local.job = job

    def caller(self) -> Publisher:
        """Returns the record of the running job to which the calling thread or context belongs, or else its own."""
        if self.has_served:
            job: JobPublisher | None = getattr(self._local, "job", None) or self.context_job.get()
            if job and job.is_running:
                return job
        return self._own_record()

    def _own_record(self) -> Publisher:
        """Returns the record of the calling task, or else of the calling greenlet or thread."""
        # In Python 3.11, finding the running loop takes a system call, so the last task is tried first.
        if last := self._last_task:
            thread, last_loop, last_task, publisher = last
            if thread == get_ident() and (task := last_task()) and asyncio.current_task(last_loop) is task:
                return publisher
        if (loop := asyncio._get_running_loop()) and (task := asyncio.current_task(loop)):
            publisher = self._tasks.get(task) or self._tasks.setdefault(task, Publisher())
            self._last_task = (get_ident(), loop, weakref.ref(task), publisher)
            return publisher
        try:
            publisher = self._local.publisher
        except AttributeError:
            publisher = self._local.publisher = Publisher()
        return publisher

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Makes the I/O thread call a function, after those posted earlier, unless the connection has ended."""
        if not self.stopped:
            self._commands.append((function, arguments))
            self.wake()

    def wake(self) -> None:
        iteration = self._iteration
        if self._woken_in != iteration and (wakeup := self._wakeup) and not self.is_inherited:
            wakeup.set()
            self._woken_in = iteration  # set last, so that an interrupt cannot suppress later calls

    async def pause(self) -> None:
        """Lets other tasks or greenlets run."""
        caller = self._own_record()
        # A new task has only just got its turn. Tasks that publish one message each thus keep their order.
        if caller.has_run and not self._host.in_scheduler():
            await self._waiter.pause()
        caller.has_run = True
        self.pause_at = time.monotonic() + _TIME_SLICE

    async def wait(
        self, signal: Signal, attempt: Callable[[], T | None], timeout: float | None, in_task: bool | None = None
    ) -> T | None:
        """Calls `attempt` whenever `signal` fires, and returns its first result that is true.

        Returns None after `timeout` seconds, by default Options.timeout. Raises Error if the connection ends.
        `in_task` chooses between suspending and blocking, which by default follows the kind of the connection.
        """
        make_waiter = self._waiter if in_task is None else TaskWaiter if in_task else self._host.waiter
        now = time.monotonic()
        deadline = now + (self.options.timeout if timeout is None else timeout)
        if now >= self.pause_at and make_waiter is self._waiter:
            await self.pause()
        while True:
            self.check_process()
            waiter = make_waiter()
            wake = waiter.wake
            try:
                signal.add(wake)
                self._on_stop.add(wake)
                stopped = self.stopped
                if result := attempt():
                    return result
                if stopped and self.core.error:
                    raise self.core.error.copy()
                remaining = deadline - time.monotonic()
                if remaining <= 0:
                    return None
                self.check_may_wait()
                if self._commands or self.core.publishes.has_new:
                    self.wake()  # an earlier call may have been interrupted before it did this
                await waiter.sleep(min(remaining, _MAX_SLEEP))
            finally:
                signal.discard(wake)
                self._on_stop.discard(wake)

    async def evaluate(self, function: Callable[[], T], timeout: float) -> T | None:
        """Calls a function on the I/O thread. Returns its result, or None after `timeout` seconds."""
        done = Signal()
        results: list[T] = []
        self.post(lambda: results.append(function()))
        self.post(done.fire)
        return results[0] if await self.wait(done, lambda: bool(results), timeout) else None

    async def flush_events(self) -> None:
        """Waits briefly until the callbacks and log handlers have been given the events so far."""
        waiter = self._waiter()
        self.core.events.append(waiter.wake)
        self._has_events.fire()
        if not self._events_ended:
            await waiter.sleep(_EVENT_TIMEOUT)

    async def stop(self) -> None:
        self.post(self.core.close, Error(ErrorCode.CLOSED, "the connection is closed"))
        await self.wait(Signal(), lambda: self.stopped, math.inf)
        await self.flush_events()

    # The event thread

    def _run_events(self) -> None:
        self._local.is_own_thread = True
        events = self.core.events
        # Unlike a thread, a greenlet lives on in the child of a fork.
        while _pid == self._pid and (events or not self._events_ended):
            if events:
                try:
                    _run_callback(events.popleft())
                except BaseException:  # such as SystemExit, which ends this thread
                    self._host.start("segue-events", self._run_events)
                    raise
                continue
            waiter = self._host.waiter()
            self._has_events.add(waiter.wake)
            if self.stopped:
                self._events_ended = True
            elif not events:
                waiter.block(_MAX_SLEEP)
            self._has_events.discard(waiter.wake)

    # A thread for each connection attempt

    def _prepare(self, endpoint: str) -> None:
        """Does the part of a connection attempt that may block."""
        step = "the name lookup"
        try:
            addresses = resolve(endpoint)
            step = "the token function" if self.options.token else "reading the password file"
            token = self.options.token() if self.options.token else self.options.read_password()
            if self.options.token and not isinstance(token, str):
                raise TypeError(f"it returned {type(token).__name__} instead of str")
            proceed = partial(self.core.start, addresses, token)
        except BaseException as error:  # includes gevent.Timeout
            proceed = partial(self.core.lose, Error(ErrorCode.DISCONNECTED, f"{step} failed: {error!r}"))
        self.post(self._on_prepared, endpoint, proceed)

    # The I/O thread

    def _on_prepared(self, endpoint: str, proceed: Callable[[float], None]) -> None:
        self._preparing.remove(endpoint)
        session = self.core.session
        if session and session.endpoint == endpoint and not session.address and not self.core.error:
            proceed(time.monotonic())

    def _run(self) -> None:
        self._local.is_own_thread = True
        core, context = self.core, None
        try:
            context = zmq.Context()
            while self._iterate(context):
                pass
            if self._transport:
                self._transport.close(_CLOSE_LINGER_MS if core.open_session else 0)
        except Exception as error:
            core.events.append(partial(log.error, "the I/O thread failed", exc_info=error))
            with contextlib.suppress(Exception):
                core.close(Error(ErrorCode.INTERNAL_ERROR, f"the client's I/O thread failed: {error!r}"))
        finally:
            if context:
                context.destroy(0)
            self.stopped, self._wakeup = True, None
            self._commands.clear()
            self._on_stop.fire()
            self._has_events.fire()
            for subscription in core.consumers.subscriptions():
                if subscription.on_ready:
                    subscription.on_ready()

    def _iterate(self, context: "zmq.Context[zmq.Socket[bytes]]") -> bool:
        """Sends, sleeps and receives once. Returns False when the connection has ended."""
        core, commands = self.core, self._commands
        self._iteration += 1
        core.consumers.now = time.monotonic()
        for _ in range(len(commands)):
            function, arguments = commands.popleft()
            function(*arguments)
        now = time.monotonic()
        deadline = core.poll(now, self._read_at)
        self._follow_session(context)
        session, transport, wakeup = core.session, self._transport, self._wakeup
        if session and transport:
            transport.send(session.take_output(now))
        if core.error:
            return False
        if core.events:
            self._has_events.fire()

        assert wakeup
        descriptors = [wakeup.fileno(), *(transport.descriptors if transport else [])]
        timeout = 0 if transport and (transport.failure or transport.has_input()) else deadline - time.monotonic()
        # The poll's result may be seconds old when this thread gets the GIL back, so take the time before it.
        self._read_at = time.monotonic()
        polled = zmq.zmq_poll([(each, zmq.POLLIN) for each in descriptors], math.ceil(max(timeout, 0) * 1000))
        ready: Container[object] = dict(polled)
        if descriptors[0] in ready:
            wakeup.clear()
        if session and transport:
            self._receive(session, transport, ready)
        return True

    def _follow_session(self, context: "zmq.Context[zmq.Socket[bytes]]") -> None:
        session = self.core.session
        if session is not self._session:
            if self._transport and self._session and self._session.has_left:
                self._transport.send(self._session.take_output(time.monotonic()))
                self._transport.close(_CLOSE_LINGER_MS)
            elif self._transport:
                self._transport.close()
            self._session, self._transport = session, None
            # An attempt takes over the preparation of an earlier one that still hangs, so threads do not pile up.
            if session and session.endpoint not in self._preparing:
                self._preparing.add(session.endpoint)
                try:
                    self._host.start("segue-connect", partial(self._prepare, session.endpoint))
                except RuntimeError:  # no thread can be started, as in an atexit function of Python 3.12
                    self._prepare(session.endpoint)
        if session and session.address and not self._transport:
            try:
                self._keys.read()
            except (OSError, ValueError) as error:  # the file may be in the middle of a rotation
                self.core.events.append(partial(log.warning, "keeping the previous keys: %s", error))
            self._transport = Transport(context, session.address, self._keys, self.options.heartbeat)

    def _receive(self, session: Session, transport: Transport, readable: Container[object]) -> None:
        messages = transport.receive(readable)
        now = time.monotonic()
        for parts in messages:
            self.core.receive(parts, now)
        if not messages and session.open:
            silent_beats = (now - session.last_received) * 1000 / session.limits.heartbeat_ms
            if silent_beats >= 0.5:
                # A large message on a slow link can take longer to arrive than the heartbeat timeout.
                session.last_received = max(session.last_received, transport.last_progress(now, silent_beats >= 1.5))
        if transport.failure:
            self.core.lose(Error(ErrorCode.DISCONNECTED, transport.failure), now)
