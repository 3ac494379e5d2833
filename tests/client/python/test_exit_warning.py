"""A program that exits with unconfirmed messages waits for them, and then warns."""

import json
import subprocess
import sys

import pytest
from cluster import TIMEOUT

# Ignores the confirms, so that the count does not depend on timing.
PRELUDE = """
import asyncio, contextlib, gc, multiprocessing, os, segue
from segue._core.publishes import Publishes

segue._driver._EXIT_TIMEOUT = 0.1

Publishes.on_confirm = lambda *_: None

def publish():
    connection = segue.connect()
    for _ in range(500):
        connection.publish("nowhere", b"")
    return connection

async def publish_async():
    connection = await segue.aio.connect()
    for _ in range(500):
        await connection.publish("nowhere", b"")
    return connection

async def cancel_close():
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for((await publish_async()).close(), 0.01)
"""


@pytest.fixture
def errors_of(installed, cluster):
    def run(program):
        environment = {"PYTHONPATH": installed, "SEGUE_ROUTER": cluster.endpoint()}
        done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, timeout=TIMEOUT)
        assert done.returncode == 0, done.stderr
        return done.stderr.decode()

    return run


@pytest.mark.parametrize("program", [
    pytest.param("connection = publish()", id="blocking"),
    pytest.param("connection = asyncio.run(publish_async())", id="asyncio"),
    pytest.param("publish(); gc.collect()", id="collected"),
    pytest.param("asyncio.run(cancel_close())", id="cancelled close"),
    pytest.param("multiprocessing.get_context('fork').Process(target=publish).start()", id="worker process"),
    pytest.param("connection = publish(); os.fork() and os.wait()", id="only the parent of a fork"),
])
def test_unconfirmed_messages_are_counted_once(errors_of, program):
    assert errors_of(PRELUDE + program).count("segue: warning: 500 unconfirmed messages") == 1


def test_no_warning_if_close_has_raised_an_error(errors_of):
    assert errors_of(PRELUDE + "with contextlib.suppress(segue.Error): publish().close(0)") == ""


def test_no_warning_once_everything_is_confirmed(errors_of):
    assert errors_of("import segue; c = segue.connect(); c.publish('amq.gen-gone', b''); c.wait_for_confirms()") == ""


def test_an_exit_prints_a_rejection_that_nobody_has_seen(errors_of):
    assert "queue 'nowhere' does not exist" in errors_of("import segue; segue.connect().publish('nowhere', b'')")


@pytest.mark.parametrize("start", ["publish()", "multiprocessing.get_context('fork').Process(target=publish).start()"])
def test_an_exit_waits_for_the_confirms(errors_of, cluster, start):
    cluster.segue("queue", "declare", queue := f"exit{len(start)}")
    assert errors_of(f"""
import multiprocessing, segue
def publish():
    connection = segue.connect()
    for _ in range(900):
        connection.publish("{queue}", b"order")
{start}""") == ""
    assert json.loads(cluster.segue("queue", "show", queue, "--json"))["messages"] == 900
