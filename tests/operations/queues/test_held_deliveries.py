"""A delivery stays with its consumer while its node restarts or fails over, or while its router's link is broken.

All scenarios share one outage for each fault. A scenario is a generator that yields the Stage that it waits for. The
fixture `outage` runs it until it waits for OVER, and its test runs the rest.
"""

import contextlib
import enum
import os
import queue as queues
import threading
import uuid
from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import Any, NamedTuple

import paho.mqtt.client as paho
import pika
import pytest
import stomp
from pika import spec
from proton.utils import BlockingConnection

import amqp10_client
from amqp_client import Channel, Connection
from cluster import TIMEOUT, Cluster, eventually
from mqtt_routers import queue_of
from native_worker import STRICT, Worker, cancel, declare, send
from queue_helpers import bodies, interrupt, open_channel, pending, publish, status, take
from relays import Relay, cut, start_behind_relays

pytestmark = pytest.mark.slow


class Stage(enum.Enum):
    BEGUN = "as the outage begins"
    NOTICED = "during the outage"  # the holders' router has given up its link
    OVER = "after the outage"


Scenario = Generator[Stage, None, None]


class Client(NamedTuple):
    """A client of r2. `receive` returns the body of its next delivery, and `ack` acknowledges that delivery."""

    queue: str
    receive: Callable[[], bytes]
    ack: Callable[[], object]


def host_and_port(cluster: Cluster, listener: str) -> tuple[str, int]:
    host, port = cluster.address("r2", listener).rsplit(":", 1)
    return host, int(port)


@contextlib.contextmanager
def with_pika(cluster: Cluster, how: str) -> Iterator[Client]:
    queue, tags = declare(cluster, []), []
    with pika.BlockingConnection(pika.ConnectionParameters(*host_and_port(cluster, "amqp"))) as connection:
        channel = connection.channel()

        def receive() -> bytes:
            if how == "get":
                method, _, body = channel.basic_get(queue)
            else:
                method, _, body = next(channel.consume(queue, inactivity_timeout=TIMEOUT))
            if how == "cancelled":
                channel.cancel()
            tags.append(method.delivery_tag)
            return bytes(body)

        yield Client(queue, receive, lambda: channel.basic_ack(tags.pop()))


@contextlib.contextmanager
def with_proton(cluster: Cluster) -> Iterator[Client]:
    queue = declare(cluster, [])
    with contextlib.closing(BlockingConnection(cluster.address("r2", "amqp"), TIMEOUT, user="guest", password="guest",
                                               allow_insecure_mechs=True)) as connection:
        receiver = connection.create_receiver(f"/queues/{queue}")

        def ack() -> None:
            receiver.accept()
            connection.wait(lambda: connection.conn.transport.pending() == 0)

        yield Client(queue, lambda: bytes(receiver.receive().body), ack)


@contextlib.contextmanager
def with_stomp(cluster: Cluster) -> Iterator[Client]:
    queue, ids = declare(cluster, []), []
    frames: queues.Queue[Any] = queues.Queue()
    connection = stomp.Connection12([host_and_port(cluster, "stomp")], vhost="/")
    listener = stomp.ConnectionListener()
    listener.on_message = frames.put
    connection.set_listener("", listener)
    connection.connect("guest", "guest", wait=True)
    connection.subscribe(f"/amq/queue/{queue}", "1", ack="client-individual")

    def receive() -> bytes:
        frame = frames.get(timeout=TIMEOUT)
        ids.append(frame.headers["ack"])
        return str(frame.body).encode()

    try:
        yield Client(queue, receive, lambda: connection.ack(ids.pop()))
    finally:
        connection.transport.disconnect_socket()


@contextlib.contextmanager
def with_paho(cluster: Cluster) -> Iterator[Client]:
    """Holds each message in the callback, because paho acknowledges it when the callback returns."""
    name, finished = uuid.uuid4().hex[:12], threading.Semaphore(0)
    events: queues.Queue[bytes] = queues.Queue()
    client = paho.Client(name, clean_session=False)
    client.on_subscribe = lambda *_: events.put(b"subscribed")
    client.on_message = lambda *event: (events.put(event[2].payload), finished.acquire())
    client.connect(*host_and_port(cluster, "mqtt"))
    client.subscribe(name, qos=1)
    client.loop_start()
    try:
        assert events.get(timeout=TIMEOUT) == b"subscribed"
        yield Client(queue_of(name), lambda: events.get(timeout=TIMEOUT), finished.release)
    finally:
        finished.release(100)
        client.disconnect()


CLIENTS: dict[str, Callable[[Cluster], contextlib.AbstractContextManager[Client]]] = {
    "pika": partial(with_pika, how="consumer"), "get": partial(with_pika, how="get"),
    "cancelled consumer": partial(with_pika, how="cancelled"), "proton": with_proton, "stomp.py": with_stomp,
    "paho": with_paho}


def holder_of(cluster: Cluster, queue: str, prefetch: int = 0) -> Channel:
    channel = Connection(cluster.address("r2", "amqp")).channel()
    channel.call(spec.Basic.Qos(prefetch_count=prefetch))
    channel.consume(queue)
    return channel


def rival_for(cluster: Cluster, queue: str) -> Channel:
    """Returns a consumer on r1 whose priority gives it every message that the queue can deliver."""
    channel = open_channel(cluster)
    channel.consume(queue, arguments={"x-priority": 1})
    return channel


def assert_has_nothing(cluster: Cluster, queue: str, rival: Channel) -> None:
    """Asserts that the queue delivers again, and that a new message is the first one that the rival gets."""
    send(cluster, queue, b"marker")
    assert bodies(take(rival, 1) + pending(rival, queue)) == [b"marker"]


def wait_until_empty(cluster: Cluster, queue: str) -> None:
    eventually(lambda: status(cluster, queue).get("messages") == 0)


def an_ack_counts(cluster: Cluster, kind: str, when: Stage) -> Scenario:
    with CLIENTS[kind](cluster) as client:
        send(cluster, client.queue, b"held")
        assert client.receive() == b"held"
        rival = None if kind == "paho" else rival_for(cluster, client.queue)  # a session's queue has one consumer
        if when != Stage.OVER:
            yield when
            client.ack()
        yield Stage.OVER
        if rival:
            assert_has_nothing(cluster, client.queue, rival)
            rival.connection.close()
        if when == Stage.OVER:
            eventually(lambda: status(cluster, client.queue).get("messages_unacknowledged") == 1)
            client.ack()
        send(cluster, client.queue, b"next")
        assert client.receive() == b"next"
        client.ack()
        wait_until_empty(cluster, client.queue)


def scattered_deliveries_stay(cluster: Cluster, **arguments: object) -> Scenario:
    queue, jobs = declare(cluster, [], **arguments), [b"%d" % number for number in range(24)]
    publish(cluster, queue, jobs, lambda body: {"correlation_id": f"key{int(body) % 7}", "priority": int(body) % 4})
    holder = holder_of(cluster, queue)
    tags = [job.method.delivery_tag for job in take(holder, len(jobs), ack=False)]
    rival = rival_for(cluster, queue)
    for first, stage in enumerate(Stage):
        yield stage
        if stage == Stage.OVER:
            assert_has_nothing(cluster, queue, rival)
            eventually(lambda: status(cluster, queue).get("messages") == len(jobs) // len(Stage))
        for tag in tags[first::len(Stage)]:
            holder.ack(tag)
    wait_until_empty(cluster, queue)
    assert not pending(holder, queue) and not pending(rival, queue)


def unsent_messages_return_in_order(cluster: Cluster) -> Scenario:
    queue, later = declare(cluster, [b"held"]), [b"%d" % number for number in range(10)]
    holder, publisher = holder_of(cluster, queue, prefetch=5), open_channel(cluster)
    holder.receive()
    publisher.call(spec.Confirm.Select())
    yield Stage.BEGUN
    for body in later:
        publisher.publish(queue, body)  # a node whose link is cut sends four of these in vain
    yield Stage.OVER
    assert not publisher.await_confirms(range(1, len(later) + 1))
    assert bodies(take(holder, len(later))) == later
    holder.ack(1)
    wait_until_empty(cluster, queue)


def messages_that_wait_in_the_router_arrive_once(cluster: Cluster) -> Scenario:
    jobs = [b"%d" % number for number in range(10)]
    queue = declare(cluster, jobs)
    session = amqp10_client.Connection(cluster.address("r2", "amqp")).session(incoming_window=2)
    receiver = session.receiver(f"/queues/{queue}", credit=100)
    deliveries = [receiver.receive() for _ in range(2)]
    yield Stage.OVER
    send(cluster, queue, b"last")
    session.flow(incoming_window=1000)
    deliveries += [receiver.receive() for _ in range(9)]
    assert bodies(deliveries) == [*jobs, b"last"]
    for delivery in deliveries:
        receiver.settle(delivery)
    wait_until_empty(cluster, queue)


def a_limit_spares_the_delivery(cluster: Cluster, reason: str, **limit: object) -> Scenario:
    dead = declare(cluster, [])
    queue = declare(cluster, [], dead_letter_exchange="", dead_letter_routing_key=dead, **limit)
    holder = holder_of(cluster, queue, prefetch=1)
    send(cluster, queue, b"held")
    holder.receive()
    send(cluster, queue, b"victim", *[b"ready"] * (reason == "maxlen"))
    eventually(lambda: holder.ready(dead) == 1)  # the limit has caught up with a later message than the held one
    yield Stage.OVER
    holder.send(spec.Basic.Reject(1, requeue=False))
    letters = [(letter.body, letter.properties.headers["x-first-death-reason"])
               for letter in take(rival_for(cluster, dead), 2)]
    assert letters == [(b"victim", reason), (b"held", "rejected")]


def a_long_job_without_a_confirm_stays(cluster: Cluster) -> Scenario:
    queue, body = declare(cluster, []), os.urandom(32 << 10)
    holder = holder_of(cluster, queue)
    holder.publish(queue, body)
    holder.receive()
    rival = rival_for(cluster, queue)
    for node in cluster.config["nodes"]:
        wal = cluster.data_dir(node["id"]) / "wal"
        eventually(lambda: any(body[:64] in file.read_bytes() for file in wal.iterdir()))
    yield Stage.OVER
    assert_has_nothing(cluster, queue, rival)
    eventually(lambda: status(cluster, queue).get("messages") == 1)
    holder.ack(1)
    wait_until_empty(cluster, queue)


def a_job_keeps_its_key(cluster: Cluster, is_cancelled: bool) -> Scenario:
    queue = declare(cluster, [b"a1", b"a2"], **STRICT)
    holder = holder_of(cluster, queue)
    holder.receive()
    rival = rival_for(cluster, queue)
    if is_cancelled:
        cancel(cluster, queue)
    yield Stage.OVER
    assert_has_nothing(cluster, queue, rival)
    assert not pending(holder, queue)
    holder.ack(1)
    assert bodies(take(rival, 1)) == [b"a2"]
    wait_until_empty(cluster, queue)


def the_ack_of_a_worker_that_leaves_counts(cluster: Cluster) -> Scenario:
    queue = declare(cluster, [b"done", b"unfinished"])
    holder = holder_of(cluster, queue)
    take(holder, 2, ack=False)
    rival = rival_for(cluster, queue)
    yield Stage.NOTICED
    holder.ack(1)
    holder.connection.close()
    yield Stage.OVER
    assert bodies(take(rival, 1)) == [b"unfinished"]
    wait_until_empty(cluster, queue)


def a_native_job_is_extended_and_not_revoked(cluster: Cluster) -> Scenario:
    queue = declare(cluster, consumer_timeout=600_000)
    with contextlib.closing(Worker(cluster, queue, "r2")) as worker:
        worker.next("deliver")
        yield Stage.NOTICED
        during = worker.settle(1, "OUTCOME_EXTEND")
        yield Stage.OVER
        assert [during, worker.settle(1, "OUTCOME_EXTEND"), worker.settle(1)] == [0, 0, 0]
        wait_until_empty(cluster, queue)
        assert not worker.unread["revoked"] and not worker.unread["deliver"]


SCENARIOS: dict[str, Callable[[Cluster], Scenario]] = {
    # A cancelled consumer ends with its last ack, so the router cannot repeat one that an unnoticed outage has lost.
    **{f"{kind} acks {when.value}": partial(an_ack_counts, kind=kind, when=when) for kind in CLIENTS for when in Stage
       if (kind, when) != ("cancelled consumer", Stage.BEGUN)},
    "plain queue": scattered_deliveries_stay,
    "priorities": partial(scattered_deliveries_stay, max_priority=3),
    "partitions": partial(scattered_deliveries_stay, key_source="correlation-id", partitions=4),
    "fair groups": partial(scattered_deliveries_stay, key_source="correlation-id", message_groups=True, fair=True),
    "unsent messages": unsent_messages_return_in_order,
    "closed window": messages_that_wait_in_the_router_arrive_once,
    "ttl": partial(a_limit_spares_the_delivery, reason="expired", message_ttl=0),
    "length limit": partial(a_limit_spares_the_delivery, reason="maxlen", max_length=1),
    "no confirm": a_long_job_without_a_confirm_stays,
    "strict order": partial(a_job_keeps_its_key, is_cancelled=False),
    "cancelled job": partial(a_job_keeps_its_key, is_cancelled=True),
    "worker leaves": the_ack_of_a_worker_that_leaves_counts,
    "extend": a_native_job_is_extended_and_not_revoked,
}


def stages(cluster: Cluster, fault: str, relays: list[Relay]) -> Scenario:
    """Lets the fault hit n1, which leads all shards. Yields each stage that the outage reaches."""
    assert {shard["node"] for shard in cluster.shards()} == {"n1"}
    with cut(*relays):
        if fault != "link":
            cluster.stop("n1") if fault == "restart" else cluster.kill("n1")
        yield Stage.BEGUN
        cluster.wait_for_log("r2", "event=link_down node=n1 up_before=true")
        if fault == "link":
            cluster.wait_for_log("n1", "event=peer_down kind=router peer=r2")
        yield Stage.NOTICED
    if fault in ("kill", "restart"):
        cluster.start("n1")
    cluster.wait_until_ready()


@pytest.fixture(scope="module", params=["kill", "restart", "failover", "link"])
def outage(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Scenario]]:
    """Returns the selected scenarios, which all wait for OVER."""
    fault = request.param
    selected = {item.callspec.params["name"] for item in request.session.items
                if isinstance(item, pytest.Function) and "outage" in item.fixturenames}
    size = {"nodes": 3, "replicas": 3} if fault == "failover" else {"nodes": 1}
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(contextlib.closing(Cluster(
            tmp_path_factory.mktemp(fault) / "cluster", routers=2, mqtt=True, stomp=True, **size,
            settings={"shards": 3, "timeouts": {"reconnect_max": "200ms"}})))
        relays = start_behind_relays(cluster, {"r2": ["n1"]} if fault == "link" else {})
        if cluster.etcd:
            cluster.wait_until_in_sync()
            for shard in range(3):
                cluster.segue("shard", "move", shard, "n1", "--wait")
            cluster.wait_for_shards(lambda shard: shard["node"] == "n1")
        scenarios = {name: stack.enter_context(contextlib.closing(start(cluster)))
                     for name, start in SCENARIOS.items() if name in selected}
        awaited = {name: next(scenario) for name, scenario in scenarios.items()}
        for stage in stages(cluster, fault, relays):
            awaited |= {name: next(scenarios[name]) for name in scenarios if awaited[name] == stage}
        yield scenarios


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_delivery_outlives_the_outage(outage: dict[str, Scenario], name: str) -> None:
    assert next(outage[name], None) is None


def test_a_router_that_stays_away_loses_its_deliveries(make_cluster: Any) -> None:
    cluster = make_cluster(start=False, nodes=1, routers=2)
    relays = start_behind_relays(cluster, {"r2": ["n1"]})
    queue = declare(cluster, [b"a1", b"b1", b"c1"])
    holder = holder_of(cluster, queue, prefetch=2)
    take(holder, 2, ack=False)
    with contextlib.closing(Worker(cluster, queue, "r2")) as worker:
        worker.next("deliver")
        rival = rival_for(cluster, queue)
        with cut(*relays):
            again = take(rival, 3, ack=False)
            holder.ack(1)
        assert sorted(bodies(again)) == [b"a1", b"b1", b"c1"] and all(one.method.redelivered for one in again)
        assert worker.revoked() == ("REQUEUED", [1])
        holder.ack(2)
        worker.settle(1, was_revoked=True)
    eventually(lambda: status(cluster, queue)["consumers"] == 2)
    assert not pending(holder, queue)  # the node has now seen both late acks
    rival.connection.close()
    assert sorted(bodies(take(holder, 3))) == [b"a1", b"b1", b"c1"]


def test_a_crash_revokes_the_deliveries_of_a_transient_queue(make_cluster: Any) -> None:
    cluster = make_cluster(nodes=1)
    queue = declare(cluster, durable=False)
    with contextlib.closing(Worker(cluster, queue)) as worker:
        worker.next("deliver")
        interrupt(cluster, queue, "kill")
        assert worker.revoked() == ("REQUEUED", [1])
        send(cluster, queue, b"b1")  # has the position of the lost message
        assert worker.next("deliver").first_tag == 2
        worker.settle(1, was_revoked=True)
        assert status(cluster, queue)["messages_unacknowledged"] == 1 and worker.settle(2) == 0
