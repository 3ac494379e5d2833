"""Runs the recipes of docs/how-to/use-clients-in-services.md, and common mistakes, inside real hosts."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import segue

from cluster import BIN, SOURCE, TIMEOUT, eventually, fetch
from python_checks import drain
from python_cluster import PATIENT, tcp_cluster

pytestmark = pytest.mark.slow

PAGE = (SOURCE / "docs/how-to/use-clients-in-services.md").read_text()
FILES = dict(re.findall(r"```\w+\n# (\S+)\n(.*?)```", PAGE, re.DOTALL))
UVICORN, PRELOAD, GEVENT = re.findall(r"^    ((?:uvicorn|gunicorn) .*)", PAGE, re.MULTILINE)
SERVERS = {"uvicorn": UVICORN, "preload": PRELOAD, "gevent": GEVENT, "gevent_preload": GEVENT + " --preload"}
HOSTS = [*SERVERS, "processes", "threads"]
ORDERS = [b"%d" % number for number in range(200)]
LIMIT = 50

# Prints the orders that it reports as stored.
FILES["pool.py"] = f"""
import multiprocessing.pool, sys
import segue

def connect():
    global broker
    broker = segue.connect()

def order(body):
    try:
        broker.publish_confirmed("orders", body)
    except segue.Error as error:
        print(error, file=sys.stderr)
        return ""
    return body

if sys.argv[1] == "processes":
    pool = multiprocessing.get_context("fork").Pool(4, initializer=connect)
else:
    connect()
    pool = multiprocessing.pool.ThreadPool(16)
print(*pool.map(order, map(str, range({len(ORDERS)})), chunksize=1))
pool.close()
pool.join()
"""


class Project:
    """A directory with the page's files, and the programs that run in it."""

    def __init__(self, directory, environment):
        self.directory, self.environment = directory, environment
        self.processes = []
        for file, text in FILES.items():
            (directory / file).write_text(text)

    def edit(self, file, pattern, replacement):
        text, count = re.subn(pattern, replacement, (self.directory / file).read_text())
        assert count == 1
        (self.directory / file).write_text(text)

    def start(self, *command, **options):
        with open(self.directory / "output", "w") as output, open(self.directory / "errors", "w") as errors:
            self.processes.append(subprocess.Popen(command, cwd=self.directory, env=self.environment, stdout=output,
                                                   stderr=errors, start_new_session=True, **options))
        return self.processes[-1]

    def read(self, file="output"):
        return (self.directory / file).read_text()

    def place_orders(self, host):
        """Sends all orders through a host. Returns those that it reports as stored, and its error messages."""
        if host not in SERVERS:
            assert self.start(sys.executable, "pool.py", host).wait(TIMEOUT) == 0
            return self.read().encode().split(), self.read("errors").splitlines()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            address, fd = "%s:%d" % listener.getsockname(), listener.fileno()
            listen = f"--fd {fd}" if host == "uvicorn" else f"--bind fd://{fd}"
            server = self.start(sys.executable, "-m", *f"{SERVERS[host]} {listen}".split(), pass_fds=[fd])
        with ThreadPoolExecutor(16) as pool:
            responses = list(pool.map(lambda order: fetch(address, "POST", "/orders", order), ORDERS))
        server.terminate()
        assert server.wait(TIMEOUT) in (0, -signal.SIGTERM)  # newer versions of uvicorn raise the signal again
        return ([order for order, response in zip(ORDERS, responses) if response.status == 200],
                [response.body.decode() for response in responses if response.status != 200])

    def close(self):
        for process in self.processes:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            print(self.read(), self.read("errors"))


@pytest.fixture(scope="module")
def cluster():
    with tcp_cluster(timeouts=PATIENT) as started:
        yield started


@pytest.fixture
def project(tmp_path, installed, cluster, connection):
    for queue in "orders", "jobs":
        connection.delete_queue(queue)
    environment = {"PYTHONPATH": installed, "SEGUE_ROUTER": cluster.endpoint(), "PATH": f"{BIN}:{os.environ['PATH']}"}
    with contextlib.closing(Project(tmp_path, environment)) as created:
        yield created


@pytest.fixture
def short_queue(project, connection):
    """Makes the queue reject most orders."""
    connection.declare_queue("orders", arguments={"x-max-length": LIMIT, "x-overflow": "reject-publish"})
    for file in "web.py", "gunicorn.conf.py":
        project.edit(file, r".*declare_queue.*\n", "")


@pytest.mark.parametrize("host", HOSTS)
def test_a_host_that_follows_the_recipe_stores_every_order(project, connection, host):
    if host not in SERVERS:
        connection.declare_queue("orders")
    assert project.place_orders(host) == (ORDERS, [])
    assert sorted(drain(connection, "orders"), key=int) == ORDERS


@pytest.mark.parametrize("host", ["uvicorn", "gevent"])
def test_the_recipe_reports_exactly_the_stored_orders(project, connection, short_queue, host):
    reported, errors = project.place_orders(host)
    assert sorted(drain(connection, "orders"), key=int) == reported
    assert all("QUEUE_FULL" in error for error in errors)


@pytest.mark.parametrize("host", ["uvicorn", "preload", "gevent", "threads"])
def test_waiting_for_all_confirms_reports_no_rejected_order_as_stored(project, connection, short_queue, host):
    for file in "web.py", "shop.py", "pool.py":
        project.edit(file, r"(.*)publish_confirmed(.*)", r"\1publish\2\n\1wait_for_confirms()")
    reported, errors = project.place_orders(host)
    assert reported and set(reported) <= set(drain(connection, "orders"))
    assert all("QUEUE_FULL" in error for error in errors)


@pytest.mark.parametrize("host", ["preload", "gevent_preload", "processes"])
def test_a_connection_from_before_the_fork_fails_every_order(project, connection, host):
    connection.declare_queue("orders")
    (project.directory / "gunicorn.conf.py").unlink()
    project.edit("shop.py", r"(app = .*)", r"\1\napp.broker = segue.connect()")
    project.edit("pool.py", r"(pool = .*), initializer=connect", r"connect(); \1")
    for file in "shop.py", "pool.py":
        project.edit(file, "publish_confirmed", "publish")
    reported, errors = project.place_orders(host)
    assert reported == drain(connection, "orders") == []
    assert errors and all("NOT_ALLOWED" in error and "fork" in error for error in errors)


def start_worker(project, cluster, *jobs):
    worker = project.start(sys.executable, "worker.py")
    eventually(lambda: "jobs" in cluster.segue("queue", "list"))
    for job in jobs:
        cluster.segue(*re.search(r"^    segue (publish .*) \d+$", PAGE, re.MULTILINE)[1].split(), job)
    eventually(lambda: "step 0" in project.read())
    return worker


def unfinished_jobs(connection):
    status = connection.queue_status("jobs")
    return status.ready + status.unacked


def test_the_worker_finishes_its_job_on_sigterm(project, cluster, connection):
    worker = start_worker(project, cluster, *[2] * 6)
    worker.terminate()
    assert worker.wait(TIMEOUT) == 0
    started = project.read().count("0")
    assert project.read().count("step") == 2 * started
    assert unfinished_jobs(connection) == 6 - started


def test_the_worker_extends_a_job_that_outlasts_the_timeout(project, cluster, connection):
    project.edit("worker.py", "60_000", "2_000")
    start_worker(project, cluster, 3)
    eventually(lambda: unfinished_jobs(connection) == 0)


@pytest.mark.parametrize("flag", ["revoked", "session_ended"])
def test_the_worker_abandons_a_job_whose_session_has_ended(project, cluster, proxy, flag):
    project.edit("worker.py", "job.revoked", f"job.{flag}")
    project.environment["SEGUE_ROUTER"] = proxy.endpoint
    start_worker(project, cluster, 1000)
    proxy.disconnect()
    eventually(lambda: "abandoned" in project.read() and project.read().count("step 0") == 2)


def test_ordered_jobs_wait_only_for_their_own_failures(project, cluster):
    project.edit("fulfil.py", '"x-retry-delay": 1000', '"x-retry-delay": 100')
    worker = project.start(sys.executable, "fulfil.py")
    eventually(lambda: re.search(r"^paid-orders", cluster.segue("queue", "list"), re.MULTILINE))
    for command in re.findall(r"^    segue (publish --queue paid-orders .*)", PAGE, re.MULTILINE):
        cluster.segue(*command.split())
    eventually(lambda: project.read().count("fulfilled") == 2)
    assert project.read("errors").count("ValueError: the order is malformed") == 5
    eventually(lambda: "delivery_limit: ValueError: the order is malformed" in cluster.segue("browse", "failed-orders"))
    worker.terminate()
    assert worker.wait(TIMEOUT) == 0


def test_the_throw_away_broker_for_pytest(project):
    assert project.start(sys.executable, "-m", "pytest", "test_orders.py").wait(TIMEOUT) == 0


def test_the_throw_away_broker_for_googletest(project):
    """test.cmake builds the program from the page."""
    assert project.start(BIN / "segue_recipe_test").wait(TIMEOUT) == 0
    assert "[  PASSED  ] 1 test" in project.read()
