"""Running jobs outlive the routers and nodes of a real cluster."""

import contextlib
import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
import segue

from cluster import TIMEOUT, Cluster, SingleProcess, eventually, running_cluster
from python_checks import drain, fails_with, fill
from python_cluster import PATIENT, Proxy, tcp_cluster
from serving import KINDS, Worker, is_empty, serving

pytestmark = pytest.mark.slow

both = pytest.mark.parametrize("kind", KINDS)
any_loss = pytest.mark.parametrize("loss", ["stop", "kill"])
# A stop that waited for a job, or a claim that waited for its grace period, would exceed every deadline of a test.
TIMEOUTS = PATIENT | {"shutdown": "10m", "claim_grace": "10m"}
JOBS = [b"a0", b"b0", b"c0", b"a1", b"b1", b"c1"]


@pytest.fixture
def grace() -> str:
    return TIMEOUTS["claim_grace"]


@pytest.fixture
def cluster(grace: str) -> Iterator[Cluster]:
    with tcp_cluster(routers=3, timeouts=TIMEOUTS | {"claim_grace": grace}) as started:
        yield started


@pytest.fixture
def connection(cluster: Cluster) -> Iterator[segue.Connection]:
    """A connection to r3, which stays up. The queue "jobs" has JOBS, whose keys are their first letters."""
    with segue.connect(cluster.endpoint("r3")) as opened:
        add_jobs(opened)
        yield opened


def add_jobs(connection: segue.Connection) -> None:
    connection.declare_queue("jobs", arguments={"x-strict-order": True})
    for body in JOBS:
        connection.publish_confirmed("jobs", body, properties=segue.Properties(group_id=chr(body[0])))


@contextlib.contextmanager
def long_jobs(
    kind: str, routers: str, step: Callable[[Worker, segue.Delivery], object] = lambda *_: None
) -> Iterator[tuple[Worker, threading.Event]]:
    """Serves "jobs", and waits until the first three have started. They repeat `step` until the event is set."""
    may_end = threading.Event()

    def handle(worker: Worker, job: segue.Delivery) -> None:
        while not may_end.wait(0.005):
            step(worker, job)

    with serving(kind, routers, "jobs", handle, 8) as worker:
        try:
            eventually(lambda: len(worker.started) == 3)
            yield worker, may_end
        finally:
            may_end.set()


def two_routers(cluster: Cluster) -> str:
    return f"{cluster.endpoint('r1')},{cluster.endpoint('r2')}"


def lose_router(cluster: Cluster, client: segue.Connection, loss: str) -> str:
    """Stops or kills the client's router, and returns its name once the client has noticed."""
    endpoint = eventually(lambda: client.router)
    name = next(name for name in ("r1", "r2") if cluster.endpoint(name) == endpoint)
    assert not getattr(cluster, loss)(name)
    eventually(lambda: client.router != endpoint)
    return name


def assert_each_job_ran_once(connection: segue.Connection, jobs: list[segue.Delivery]) -> None:
    eventually(lambda: is_empty(connection, "jobs"))
    assert sorted((job.body for job in jobs), key=lambda body: body[0]) == sorted(JOBS)
    assert not any(job.delivery_count for job in jobs)


@both
@any_loss
def test_served_jobs_outlast_two_routers_and_nobody_else_gets_their_keys(kind, loss, cluster, connection, caplog):
    with long_jobs(kind, two_routers(cluster)) as (worker, may_end), connection.consume("jobs") as rival:
        for _ in range(2):
            cluster.start(lose_router(cluster, worker.connection, loss))
            eventually(lambda: connection.queue_status("jobs") == segue.QueueStatus(3, 3, 0, 2))
        assert not rival.receive(0) and not any(job.revoked for job in worker.started)
        rival.close()
        may_end.set()
        assert_each_job_ran_once(connection, worker.started)
    assert "no effect" not in caplog.text


@any_loss
@pytest.mark.parametrize("options", [{}, {"prefetch": 6}, {"exclusive": True}], ids=str)
def test_a_plain_consumer_keeps_what_it_has_taken(loss, options, cluster, connection):
    with segue.connect(two_routers(cluster)) as client:
        consumer = client.consume("jobs", **options)
        jobs = [consumer.receive(TIMEOUT) for _ in range(2)]
        lose_router(cluster, client, loss)
        jobs[0].extend()
        client.ack_confirmed(jobs[0])
        assert not jobs[1].session_ended
        jobs[1].ack()
        for _ in JOBS[2:]:
            jobs.append(consumer.receive(TIMEOUT))
            jobs[-1].ack()
        assert_each_job_ran_once(connection, jobs)


@both
@any_loss
def test_jobs_that_end_during_an_outage_are_acknowledged_after_it(kind, loss, cluster, connection):
    with long_jobs(kind, cluster.endpoint()) as (worker, may_end):
        lose_router(cluster, worker.connection, loss)
        may_end.set()
        eventually(lambda: all(job._settled for job in worker.started))
        cluster.start("r1")
        assert_each_job_ran_once(connection, worker.started)


def test_closing_warns_if_it_cannot_wait_for_the_settlements(cluster, connection, caplog):
    with segue.connect(cluster.endpoint()) as client:
        job = client.consume("jobs").receive(TIMEOUT)
        lose_router(cluster, client, "kill")
        job.ack()
        with contextlib.suppress(segue.Error):
            client.close(1)
    assert "will be redelivered" in caplog.text


def test_closing_during_an_outage_waits_until_the_settlements_are_sent(cluster, connection):
    with segue.connect(cluster.endpoint()) as client, ThreadPoolExecutor() as pool:
        consumer = client.consume("jobs")
        job = consumer.receive(TIMEOUT)
        lose_router(cluster, client, "kill")
        job.ack()
        closed = pool.submit(client.close, TIMEOUT)
        eventually(lambda: consumer.closed)
        cluster.start("r1")
        closed.result()
    eventually(lambda: connection.queue_status("jobs") == segue.QueueStatus(5, 0, 0, 0))


def test_an_acknowledgement_that_dies_with_its_router_still_counts(cluster, connection):
    with segue.connect(two_routers(cluster), shuffle_routers=False) as client:
        consumer = client.consume("jobs")
        job = consumer.receive(TIMEOUT)
        cluster.pause("r1")
        job.ack()
        eventually(lambda: job._message.settled)
        cluster.kill("r1")
        assert consumer.receive(TIMEOUT).body != job.body
        consumer.close()
    eventually(lambda: connection.queue_status("jobs") == segue.QueueStatus(5, 0, 0, 0))


@both
@any_loss
def test_a_draining_serve_keeps_its_jobs(kind, loss, cluster, connection):
    with long_jobs(kind, two_routers(cluster)) as (worker, may_end):
        worker.stop()
        eventually(lambda: connection.queue_status("jobs").consumers == 0)
        lose_router(cluster, worker.connection, loss)
        assert not worker.has_returned.is_set() and not any(job.revoked for job in worker.started)
    eventually(lambda: connection.queue_status("jobs") == segue.QueueStatus(3, 0, 0, 0))
    assert sorted(drain(connection, "jobs")) == JOBS[3:] and len(worker.started) == 3


@both
@any_loss
def test_a_job_publishes_across_the_move(kind, loss, cluster, connection):
    published: list[bytes] = []

    def publish(worker: Worker, job: segue.Delivery) -> None:
        worker.call("publish", "results", job.body)
        published.append(job.body)

    connection.declare_queue("results")
    with long_jobs(kind, two_routers(cluster), publish) as (worker, may_end):
        lose_router(cluster, worker.connection, loss)
        before = len(published)
        eventually(lambda: connection.queue_status("results").ready > before)
        may_end.set()
        assert_each_job_ran_once(connection, worker.started)
    assert sorted(drain(connection, "results")) == sorted(published)


@both
def test_a_handler_that_returns_midway_after_a_failed_claim_acknowledges_nothing(kind, cluster, connection):
    may_end, abandoned, completed = threading.Event(), [], []

    def handle(_: Worker, job: segue.Delivery) -> None:
        while not may_end.wait(0.01):
            if job.session_ended:
                return abandoned.append(job.body)
        completed.append(job.body)

    with Proxy(cluster.endpoint()) as proxy, serving(kind, proxy.endpoint, "jobs", handle) as worker:
        eventually(lambda: worker.started)
        proxy.disconnect()  # the router sees that, and requeues the job
        eventually(lambda: abandoned)
        assert worker.started[0].revoke_reason == "session_ended"
        may_end.set()
        eventually(lambda: is_empty(connection, "jobs"))
    assert (abandoned, sorted(completed)) == ([b"a0"], sorted(JOBS))


@pytest.mark.parametrize("grace", ["1s", "0s"])
def test_a_job_returns_to_its_queue_after_the_grace_period(cluster, connection):
    with segue.connect(cluster.endpoint()) as client:
        consumer = client.consume("jobs", prefetch=1)
        job = consumer.receive(TIMEOUT)
        cluster.kill("r1")
        assert job.wait_revoked(TIMEOUT) and job.session_ended
        with fails_with("DISCONNECTED"):
            client.ack_confirmed(job)
        eventually(lambda: connection.queue_status("jobs").ready == 6)
        cluster.start("r1")
        again = consumer.receive(TIMEOUT)
        assert (again.body, again.redelivered, job.session_ended) == (job.body, True, True)


def test_a_job_outlasts_a_failover_and_is_still_extended():
    with running_cluster(nodes=3, replicas=3) as own, segue.connect(own.endpoint()) as client:
        client.declare_queue("jobs", arguments={"x-consumer-timeout": 5000})
        fill(client, "jobs", 2)
        consumer = client.consume("jobs", prefetch=2)
        job, neglected = consumer.receive(TIMEOUT), consumer.receive(TIMEOUT)
        client.publish_confirmed("jobs", "later")  # the log then has the deliveries too
        own.kill(json.loads(own.segue("queue", "show", "jobs", "--json"))["node"])
        eventually(lambda: job.extend() or neglected.wait_revoked(0.1))
        assert (job.revoked, neglected.revoke_reason) == (False, "timed_out")
        client.ack_confirmed(job)
        assert {consumer.receive(TIMEOUT).body for _ in range(2)} == {b"1", b"later"}


@contextlib.contextmanager
def lone_router(processes: type[Cluster], **timeouts: str) -> Iterator[tuple[Cluster, segue.Connection]]:
    with (
        tcp_cluster(kind=processes, timeouts=TIMEOUTS | timeouts) as cluster,
        segue.connect(cluster.endpoint()) as client,
    ):
        add_jobs(client)
        yield cluster, client


def test_jobs_outlast_orderly_restarts_of_their_node_while_their_router_is_dead():
    with lone_router(Cluster) as (cluster, client), long_jobs(KINDS[0], cluster.endpoint()) as (worker, may_end):
        for _ in range(2):
            cluster.kill("r1")
            assert not cluster.stop("n1")
            restart_and_await_claim(cluster, client, worker)
        may_end.set()
        assert_each_job_ran_once(client, worker.started)


def test_jobs_outlast_a_restart_of_a_single_process():
    # The router waits this long for the jobs, and then the node may take as long for its checkpoints.
    with (
        lone_router(SingleProcess, shutdown="5s") as (cluster, client),
        long_jobs(KINDS[0], cluster.endpoint()) as (worker, may_end),
    ):
        assert not cluster.stop("r1")
        restart_and_await_claim(cluster, client, worker)
        may_end.set()
        assert_each_job_ran_once(client, worker.started)


def restart_and_await_claim(cluster: Cluster, client: segue.Connection, worker: Worker) -> None:
    eventually(lambda: not worker.connection.router and not client.router)
    cluster.start_all()
    eventually(lambda: client.queue_status("jobs") == segue.QueueStatus(3, 3, 0, 1))
    assert not any(job.revoked for job in worker.started)


def test_the_only_router_waits_for_running_jobs_because_its_stop_may_outlast_a_claim():
    with (
        lone_router(SingleProcess) as (cluster, client),
        long_jobs(KINDS[0], cluster.endpoint()) as (worker, may_end),
        ThreadPoolExecutor() as pool,
    ):
        stopped = pool.submit(cluster.stop)
        eventually(lambda: not client.router)
        worker.connection.queue_status("jobs")
        assert not stopped.done()
        may_end.set()
        assert not stopped.result()
        worker.connection.close()
        cluster.start()
        assert client.queue_status("jobs") == segue.QueueStatus(3, 0, 0, 0)
