"""Runs the programs and commands of docs/how-to/manage-jobs.md."""

import contextlib
import os
import re
import subprocess
import sys

import pytest

from cluster import BIN, SOURCE, TIMEOUT, eventually
from python_checks import drain
from python_cluster import PATIENT, tcp_cluster
from test_recipes import Project

pytestmark = pytest.mark.slow

PAGE = (SOURCE / "docs/how-to/manage-jobs.md").read_text()
FILES = dict(re.findall(r"```python\n# (\S+)\n(.*?)```", PAGE, re.DOTALL))
COMMANDS = re.findall(r"^    (.*)", re.sub(r"```.*?```", "", PAGE, flags=re.DOTALL), re.MULTILINE)


@pytest.fixture(scope="module")
def cluster():
    with tcp_cluster(timeouts=PATIENT) as started:
        yield started


@pytest.fixture
def project(tmp_path, installed, cluster, connection):
    for queue in "videos", "reports":
        connection.delete_queue(queue)
    environment = {"PYTHONPATH": installed, "SEGUE_ROUTER": cluster.endpoint(), "PATH": f"{BIN}:{os.environ['PATH']}"}
    with contextlib.closing(Project(tmp_path, environment)) as created:
        for file, text in FILES.items():
            (tmp_path / file).write_text(text)
        yield created


def run(project, start):
    """Runs the page's commands that begin with `start`, and returns their output."""
    commands = [command.replace("python3", sys.executable).split() for command in COMMANDS if command.startswith(start)]
    assert commands
    return "".join(subprocess.check_output(command, cwd=project.directory, env=project.environment, text=True,
                                           timeout=TIMEOUT) for command in commands)


def start_worker(project, cluster, connection, file, queue):
    worker = project.start(sys.executable, file)
    eventually(lambda: re.search(rf"^{queue}\b", cluster.segue("queue", "list"), re.MULTILINE))
    eventually(lambda: connection.queue_status(queue).consumers == 1)
    return worker


def unfinished(connection, queue):
    status = connection.queue_status(queue)
    return status.ready + status.unacked + status.delayed


@pytest.mark.parametrize("command", ["python3 cancel.py", "segue queue purge videos"])
def test_a_cancelled_job_stops_and_does_not_return(project, cluster, connection, command):
    start_worker(project, cluster, connection, "render.py", "videos")
    run(project, "segue publish --queue videos")
    eventually(lambda: "frame 0" in project.read())
    output = run(project, command)
    assert "purge" in command or output == "0 delayed, 0 ready, 0 in backoff, 1 running\n"
    eventually(lambda: "stopped" in project.read() and unfinished(connection, "videos") == 0)
    assert project.read().count("frame 0") == 1


def test_a_failed_key_waits_for_its_repair(project, cluster, connection):
    start_worker(project, cluster, connection, "ledger.py", "ledger")
    run(project, "touch")
    run(project, "segue publish --queue ledger")
    eventually(lambda: project.read() == "booked other\n")
    eventually(lambda: re.search("The key 'ann' waits .* the account is frozen", run(project, "segue queue show")))
    for selection in "state", "error":
        listed = run(project, f"segue browse ledger --filter {selection}")
        assert "first" in listed and "the account is frozen" in listed and "second" not in listed
    run(project, "rm")
    run(project, "segue queue retry")
    eventually(lambda: project.read() == "booked other\nbooked first\nbooked second\n")


def test_a_job_that_runs_twice_has_one_result(project, cluster, connection):
    project.edit("invoice.py", r"(properties=once\))", r"\1\n    assert order.redelivered")
    start_worker(project, cluster, connection, "invoice.py", "sales")
    run(project, "segue publish --queue sales")
    eventually(lambda: "AssertionError" in project.read("errors") and unfinished(connection, "sales") == 0)
    assert drain(connection, "invoices") == [b"invoice for book"]


def test_a_recurring_job_keeps_one_series_through_retries(project, cluster, connection):
    project.edit("report.py", "3_600_000", "200")
    project.edit("report.py", r"(    print.*)", r"    assert tick.redelivered\n\1")
    start_worker(project, cluster, connection, "report.py", "reports")
    eventually(lambda: project.read().count("\n") >= 5)
    times = re.findall(r"report (\d+)\n", project.read())
    assert len(set(times)) == len(times) and all(int(time) % 200 == 0 for time in times)


def test_a_cancelled_tick_cannot_be_scheduled_again(project, cluster, connection):
    project.edit("report.py", "3_600_000", "10**13")  # the first tick is centuries away
    worker = start_worker(project, cluster, connection, "report.py", "reports")
    assert unfinished(connection, "reports") == 1
    worker.kill()
    eventually(lambda: connection.queue_status("reports").consumers == 0)
    run(project, "segue queue purge reports")
    start_worker(project, cluster, connection, "report.py", "reports")
    assert unfinished(connection, "reports") == 0
