"""Runs the script behind `./dev demo`."""

import contextlib
import os
import random
import runpy
import signal
import subprocess
from pathlib import Path

import pytest

from cluster import BIN, SOURCE

pytestmark = pytest.mark.slow

SCRIPT = SOURCE / "scripts/demo.py"


def processes_using(directory):
    commands = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            commands.append(path.read_text(errors="replace"))
    return [command for command in commands if str(directory) in command]


@pytest.fixture
def start(tmp_path):
    """Returns a function that starts the demo on a binary file, with its temporary files in `tmp_path`."""
    file = tmp_path / "input"
    file.write_bytes(random.Random(1).randbytes(100_000))
    with contextlib.ExitStack() as stack:

        def start_demo(path=file):
            demo = stack.enter_context(subprocess.Popen(
                [SCRIPT, path], env=os.environ | {"TMPDIR": str(tmp_path)}, stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT, text=True, start_new_session=True))
            stack.callback(demo.terminate)
            return demo

        yield start_demo
    assert not processes_using(tmp_path)


def read_line(demo, text):
    """Skips to the first line of output that contains `text`, and returns that line."""
    return next(line for line in demo.stdout if text in line)


def finish(demo, code):
    output = demo.stdout.read()
    assert demo.wait() == code, output
    return output


def test_a_file_survives_kills_and_resizing(start, tmp_path):
    output = finish(start(), 0)
    for step in ("has 8 partitions", "kill -9 n1", "kill -9 r1", "which is moving", "n5 16, n6 16", "node remove",
                 "has 2 partitions", ": 4 segments, ", ": 1 segment, ", "40 of 40 messages left", "\nOK: "):
        assert step in output
    assert os.listdir(tmp_path) == ["input"]


def test_a_lost_message_fails_the_verification(start, tmp_path):
    demo = start()
    router = read_line(demo, " are up at ").split()[-1]
    read_line(demo, "messages are flowing")
    subprocess.run([BIN / "segue", "consume", "whole", "--count=1", "--router", router, "--timeout=1m"], check=True,
                   capture_output=True)
    output = finish(demo, 1)
    assert "was confirmed but is lost" in output and "OK" not in output
    assert list(tmp_path.glob("*/logs/n1.log"))


@pytest.mark.parametrize("deliveries, problem", [
    ([(0, b"a", False), (2, b"c", False), (0, b"a", True)], None),
    ([(0, b"a", False), (2, b"x", False)], "message 2 differs from the file"),
    ([(2, b"c", False), (0, b"a", False)], "message 0 arrived twice or out of order"),
    ([(0, b"a", False), (2, b"c", False), (2, b"c", False)], "message 2 arrived twice or out of order"),
    ([(0, b"a", False), (1, b"b", False), (2, b"c", False)], "message 1 does not belong in this queue"),
])
def test_the_ledger_accepts_only_flagged_repeats(deliveries, problem):
    ledger = runpy.run_path(str(SCRIPT))["Ledger"]([b"a", b"b", b"c"], step=2)
    for delivery in deliveries:
        ledger.add(*delivery)
    assert ledger.problems(confirmed=3) == ([problem] if problem else [])


def test_the_ledger_of_a_keyed_queue_checks_the_order_per_key():
    ledger = runpy.run_path(str(SCRIPT))["Ledger"]([b"a"], keys=2)
    for number in 3, 0, 2, 1:
        ledger.add(number, b"a", False)
    assert ledger.problems(confirmed=4) == ["message 1 arrived twice or out of order"]


@pytest.mark.parametrize("moment", [" are up at ", "kill -9 r1"])
def test_ctrl_c_leaves_nothing_behind(start, tmp_path, moment):
    demo = start()
    read_line(demo, moment)
    os.killpg(demo.pid, signal.SIGINT)
    assert "Traceback" not in finish(demo, 130)
    assert os.listdir(tmp_path) == ["input"]


@pytest.mark.parametrize("path, problem", [("/dev/null", "is empty"), ("/dev/zero", "larger than 256 MiB"),
                                           ("/", "is a directory"), ("/proc/missing", "no such file")])
def test_an_unusable_file_is_reported(start, path, problem):
    assert problem in finish(start(path), 74)
