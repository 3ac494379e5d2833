"""Ctrl-C at each step of the start of `segue migrate`. No broker fails here, so the command must never report that."""

import contextlib
import itertools
import os
import queue
import select
import signal
import socket
import socketserver
import subprocess
import threading

import pytest

from cluster import TIMEOUT
from two_brokers import fill, make_broker, source, target  # noqa: F401

pytestmark = pytest.mark.slow


@contextlib.contextmanager
def relay(address, on_connection):
    """Yields an address that forwards to `address`. Each connection waits until on_connection() has returned."""
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            on_connection()
            with socket.create_connection(address.rsplit(":", 1)) as far, contextlib.suppress(ConnectionError):
                other = {self.request: far, far: self.request}
                while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                    other[ready].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield "127.0.0.1:%d" % server.server_address[1]
        finally:
            server.shutdown()


def run_interrupted(rabbitmq, segue, direction, options, step):
    """Interrupts a run while it waits for its connection number `step` to RabbitMQ, or before main() if that is 0.

    Each request to the management API has its own connection. The first AMQP connection is interrupted in any case,
    because it ends the start. Returns the exit code, the errors, and whether the run came that far.
    """
    started, numbers, first, reached_amqp = queue.Queue(), itertools.count(1), threading.Lock(), threading.Event()

    def interrupt():
        if step > 0 and first.acquire(blocking=False):  # a second signal would end the command at once
            started.get(timeout=TIMEOUT).send_signal(signal.SIGINT)

    def on_api():
        if next(numbers) == step:
            interrupt()

    def on_amqp():
        if step > 0 and not first.locked():
            reached_amqp.set()
        interrupt()

    def leave_signal_pending():
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
        os.kill(os.getpid(), signal.SIGINT)

    with relay(rabbitmq.address(), on_api) as api, relay(rabbitmq.address(listener="amqp"), on_amqp) as amqp:
        process = segue.spawn("migrate", direction, f"http://admin:p%40ss@{api}", "--rabbitmq-amqp", f"amqp://{amqp}",
                              "--yes", *options, stderr=subprocess.PIPE,
                              preexec_fn=None if step else leave_signal_pending)
        started.put(process)
        errors = process.communicate(timeout=TIMEOUT)[1]
    return process.returncode, errors, reached_amqp.is_set()


@pytest.mark.parametrize("options, code", [(["--follow"], 1), ([], 130)], ids=["follow", "last_step"])
@pytest.mark.parametrize("direction", ["--from", "--to"])
def test_an_interrupt_during_the_start_is_no_failure_of_a_broker(source, target, direction, options, code):
    fill(source, "q", [b"1"])
    rabbitmq, segue = (source, target) if direction == "--from" else (target, source)
    for step in itertools.count():
        exit_code, errors, is_last = run_interrupted(rabbitmq, segue, direction, options, step)
        assert exit_code == code and "did not answer" not in errors, f"step {step}: {errors}"
        if is_last:
            break
    assert step > 2
