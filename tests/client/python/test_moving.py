"""Both clients follow the routers: they move when one stops, and when `segue rebalance` asks them to."""

import collections
import contextlib
import itertools
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
import segue

import amqp_client
from cluster import TIMEOUT, eventually
from python_checks import fill
from python_cluster import PATIENT, Balancer, tcp_cluster
from test_scenarios import counts, start  # noqa: F401 (a fixture)

pytestmark = pytest.mark.slow


@pytest.fixture
def shutdown():
    return "60s"


@pytest.fixture
def grace():
    return "60s"


@pytest.fixture
def cluster(shutdown, grace):
    with tcp_cluster(routers=3, timeouts=PATIENT | {"shutdown": shutdown, "claim_grace": grace}) as started:
        yield started


@pytest.fixture
def connection(cluster):
    with segue.connect(cluster.endpoint("r3")) as opened:
        yield opened


def endpoints(cluster):
    return ",".join(cluster.endpoint(router) for router in ("r1", "r2", "r3"))


def sessions(cluster):
    return collections.Counter(one["node"] for one in cluster.get("connections", router="r3"))


def ask_to_move(cluster, stack):
    """Makes r1 busy with clients that must stay, and starts a rebalance."""
    for _ in range(8):
        stack.enter_context(segue.connect(cluster.endpoint())).consume_exchange("amq.fanout")
    return cluster.spawn("rebalance", "--apply")


@pytest.mark.parametrize("prefetch", ["5", "default"])
def test_a_client_moves_with_its_running_job(start, cluster, connection, prefetch):  # noqa: F811
    fill(connection, connection.declare_queue("jobs").name, 5)
    worker = start(endpoints(cluster)).do(f"consume jobs {prefetch}")
    assert worker("receive") == "0"
    assert cluster.stop("r1") == 0
    assert (worker("ended"), worker("confirm")) == ("no", "ok")
    assert worker("repeat 4 receive") == "1 2 3 4"
    assert counts(connection, "jobs") == (0, 4)


@pytest.mark.parametrize("grace", ["0s"])
@pytest.mark.parametrize("prefetch", ["5", "default"])
def test_a_stopping_router_waits_for_a_job_without_a_claim(start, cluster, connection, prefetch):  # noqa: F811
    for queue in "jobs", "results", "service":
        connection.declare_queue(queue)
    requests = connection.consume("service")
    fill(connection, "jobs", 5)
    worker = start(endpoints(cluster)).do(f"consume jobs {prefetch}")
    assert worker("receive") == "0"
    with segue.connect(endpoints(cluster), shuffle_routers=False):
        cluster.processes["r1"].send_signal(signal.SIGTERM)
        eventually(lambda: sessions(cluster)["r2"] == 1)  # an idle client moves at once
    eventually(lambda: counts(connection, "jobs") == (4, 1))
    assert worker("receive 0") == "TIMEOUT"

    # The job can still make a call and store its result.
    worker.send("call service question 60")
    connection.reply(requests.receive(TIMEOUT), b"answer")
    assert worker.answer() == "answer"
    assert cluster.processes["r1"].poll() is None
    worker.do("store results done", "publish results unconfirmed", "ack")
    assert cluster.processes.pop("r1").wait(TIMEOUT / 2) == 0
    assert worker("repeat 4 work") == "1 2 3 4"
    worker.do("wait")
    eventually(lambda: counts(connection, "jobs") == (0, 0))
    assert counts(connection, "results") == (2, 0)


def test_a_call_without_a_reply_does_not_block_other_work(cluster, connection):
    connection.declare_queue("service")
    with segue.connect(endpoints(cluster), shuffle_routers=False) as client, ThreadPoolExecutor() as pool:
        call = pool.submit(client.call, "service", b"question", timeout=TIMEOUT)
        request = connection.consume("service").receive(TIMEOUT)
        cluster.processes["r1"].send_signal(signal.SIGTERM)
        cluster.wait_for_log("r1", "router_stopping")
        for _ in range(2):
            client.publish_confirmed(connection.declare_queue("events").name, b"x")
        connection.reply(request, b"answer")
        assert call.result().body == b"answer"
        assert cluster.processes.pop("r1").wait(TIMEOUT / 2) == 0


def test_a_get_waits_for_the_next_router_and_a_deleted_queue_leaves_no_job(cluster, connection):
    for queue in "jobs", "gone":
        fill(connection, connection.declare_queue(queue).name, 2)
    with segue.connect(endpoints(cluster), shuffle_routers=False) as client, ThreadPoolExecutor() as pool:
        client.consume("gone", prefetch=2)
        eventually(lambda: counts(connection, "gone") == (0, 2))
        connection.delete_queue("gone")
        first = client.get("jobs")
        cluster.processes["r1"].send_signal(signal.SIGTERM)
        cluster.wait_for_log("r1", "router_stopping")
        client.queue_status("jobs")  # its reply follows the request to move
        second = pool.submit(client.get, "jobs")
        assert counts(client, "jobs") == (1, 1)
        first.ack()
        assert cluster.processes.pop("r1").wait(TIMEOUT / 2) == 0
        assert not second.result().redelivered


def test_other_protocols_do_not_wait_for_a_native_job(start, cluster, connection):  # noqa: F811
    fill(connection, connection.declare_queue("jobs").name, 1)
    assert start(endpoints(cluster))("get jobs") == "0"
    other = amqp_client.Connection(cluster.address(listener="amqp"))
    cluster.processes["r1"].send_signal(signal.SIGTERM)
    eventually(lambda: sessions(cluster)["r1"] <= 1)
    with pytest.raises(amqp_client.Closed, match="320"):
        other.channel()
    assert counts(connection, "jobs") == (0, 1)
    assert cluster.stop("r1") == 0  # a second signal ends the wait


@pytest.mark.parametrize("shutdown", ["1s"])
@pytest.mark.parametrize("arguments, grace", [({}, "0s"), ({"x-queue-type": "stream"}, "60s")], ids=["queue", "stream"])
def test_a_client_that_is_still_busy_stays_and_resumes(start, cluster, connection, arguments):  # noqa: F811
    connection.declare_queue("jobs", arguments=arguments)
    worker = start(endpoints(cluster)).do("consume jobs 3")
    fill(connection, "jobs", 6)
    assert worker("receive") == "0"
    with contextlib.ExitStack() as stack:
        assert ask_to_move(cluster, stack).wait(TIMEOUT) == 0
        assert worker("repeat 5 work") == "1 2 3 4 5"
        assert worker("events") == "connected" and sessions(cluster)["r1"] == 9


def test_a_publisher_moves_without_losing_or_repeating_a_message(start, cluster, connection):  # noqa: F811
    for queue in "events", "other":
        connection.declare_queue(queue)
    publisher, sent = start(endpoints(cluster)), 0
    # A lone busy client stays where it is, so add one that is as busy and cannot move.
    with segue.connect(cluster.endpoint()) as staying:
        staying.consume_exchange("amq.fanout")

        def publish():
            nonlocal sent
            sent += len(publisher("repeat 500 publish events x").split())
            fill(staying, "other", 500)

        eventually(lambda: publish() or "Run `segue rebalance --apply` to move" in cluster.segue("status"))
        rebalance = cluster.spawn("rebalance", "--apply")
        while rebalance.poll() is None:
            publish()
    publisher.do("wait")
    assert publisher("events") == "connected connecting! connected" and counts(connection, "events") == (sent, 0)


@pytest.mark.parametrize("balancer", [False, True], ids=["list", "one-address"])
def test_rebalance_spreads_the_clients_that_can_move(cluster, connection, balancer):
    connection.declare_queue("jobs")
    connection.declare_queue("single", arguments={"x-single-active-consumer": True})
    connection.declare_queue("own")
    with contextlib.ExitStack() as stack:
        targets = itertools.chain(["r1"] * 44, ["r2"] * 16, itertools.cycle(["r1", "r2", "r3"]))
        front = stack.enter_context(Balancer(lambda: cluster.endpoint(next(targets))))
        for number in range(60):
            order = ["r1", *(["r2", "r3"] if number % 2 else ["r3", "r2"])] if number < 44 else ["r2", "r1", "r3"]
            routers = front.endpoint if balancer else [cluster.endpoint(router) for router in order]
            stack.enter_context(segue.connect(routers, shuffle_routers=False)).consume("jobs")
        states = []
        for queue, options in ("single", {}), ("own", {"exclusive": True}):
            pinned = segue.connect(endpoints(cluster), shuffle_routers=False, on_state=lambda *_: states.append(_))
            stack.enter_context(pinned).consume(queue, **options)
        assert "The clients are uneven" in cluster.segue("status")
        cluster.segue("rebalance", "--dry-run")
        assert sessions(cluster)["r1"] >= 46

        cluster.segue("rebalance", "--apply")
        assert max(sessions(cluster).values()) <= 1.3 * 20 and len(states) == 2
        assert "The clients are uneven" not in cluster.segue("status")


def test_rebalance_spreads_busy_clients_although_the_counts_are_even(cluster, connection):
    queue = connection.declare_queue("jobs").name
    with contextlib.ExitStack() as stack:
        busy = [stack.enter_context(segue.connect(endpoints(cluster), shuffle_routers=False)) for _ in range(3)]
        for router in "r2", "r2", "r3":
            stack.enter_context(segue.connect(cluster.endpoint(router)))

        def is_uneven(clients):
            for client in clients:
                fill(client, queue, 2000)
            return "Run `segue rebalance --apply` to move" in cluster.segue("status")

        assert not is_uneven(busy[:1])  # One busy client would overload any other router too.
        eventually(lambda: is_uneven(busy))
        cluster.segue("rebalance", "--apply")
        assert sessions(cluster)["r1"] < 3
