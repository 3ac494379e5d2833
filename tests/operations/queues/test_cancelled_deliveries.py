"""However the delivery of a cancelled job ends, the job is counted once, never returns, and frees its key."""

import json
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from pika import spec

from amqp_client import Channel
from cluster import Cluster, eventually, running_cluster
from monitoring import wait_for
from queue_helpers import bodies, cluster_for, interrupt, open_channel, pending, publish, status, take

pytestmark = pytest.mark.slow

ORDERED = {"x-key-source": "correlation-id", "x-strict-order": True}
KINDS = {"limit 0": ORDERED | {"x-delivery-limit": 0}, "backoff": ORDERED | {"x-retry-delay": 600_000},
         "fair": ORDERED | {"x-fair": True}, "last value": {"x-key-source": "correlation-id", "x-last-value": True}}
ENDS: dict[str, Callable[[Channel], object]] = {
    "ack": lambda worker: worker.ack(1),
    "reject": lambda worker: worker.send(spec.Basic.Reject(1, requeue=False)),
    "requeue": lambda worker: worker.send(spec.Basic.Nack(1, requeue=True)),
    "close": lambda worker: worker.close(),
    "crash": lambda worker: worker.connection.disconnect(),
}


@pytest.fixture(scope="module")
def broker() -> Iterator[Cluster]:
    with running_cluster(nodes=2) as cluster:
        yield cluster


def send(cluster: Cluster, queue: str, *jobs: bytes) -> None:
    publish(cluster, queue, jobs, lambda body: {"correlation_id": body[:1].decode(), "message_id": body.decode()})


def cancel_first_job(cluster: Cluster, arguments: dict[str, object], durable: bool = True) -> tuple[str, Channel]:
    """Returns a queue, and a worker that holds the cancelled job "a1". The job "a2" is ready."""
    queue, worker = uuid.uuid4().hex, open_channel(cluster)
    worker.declare(queue, durable=durable, arguments=arguments | {"x-dead-letter-exchange": "amq.fanout"})
    send(cluster, queue, b"a1")
    worker.call(spec.Basic.Consume(queue=queue, consumer_tag="worker"))
    worker.receive()
    worker.call(spec.Basic.Cancel("worker"))
    cluster.segue("queue", "purge", queue, "--filter", "message-id=a1", "--running")
    send(cluster, queue, b"a2")
    return queue, worker


def discards(cluster: Cluster, queue: str) -> dict[str, tuple[int, int]]:
    counts = json.loads(cluster.segue("queue", "show", queue, "--json")).get("discards", {})
    return {reason: (count["dropped"], count["dead_lettered"]) for reason, count in counts.items()}


def assert_only_next_job_is_left(cluster: Cluster, queue: str) -> None:
    other = open_channel(cluster)
    other.consume(queue)
    assert bodies(take(other, 1) + pending(other, queue)) == [b"a2"]
    eventually(lambda: status(cluster, queue)["messages"] + status(cluster, queue)["messages_delayed"] == 0)
    other.connection.close()


@pytest.mark.parametrize("end", ENDS)
@pytest.mark.parametrize("kind, durable", [*((kind, True) for kind in KINDS), ("backoff", False)])
def test_the_end_of_a_cancelled_delivery_has_no_other_effect(broker: Cluster, kind: str, durable: bool,
                                                             end: str) -> None:
    queue, worker = cancel_first_job(broker, KINDS[kind], durable)
    assert kind == "last value" or worker.get(queue) is None
    ENDS[end](worker)
    assert_only_next_job_is_left(broker, queue)
    assert discards(broker, queue) == {"purged": (1, 0)}
    worker.connection.disconnect()


@pytest.mark.parametrize("durable", [True, False])
def test_a_job_stays_cancelled_through_a_move(broker: Cluster, durable: bool) -> None:
    queue, worker = cancel_first_job(broker, KINDS["limit 0"], durable)
    interrupt(broker, queue, "move")
    assert worker.get(queue) is None
    ENDS["reject"](worker)
    assert_only_next_job_is_left(broker, queue)
    assert discards(broker, queue) == {}
    worker.connection.close()


@pytest.mark.parametrize("fault", ["restart", "kill", "failover"])
def test_a_job_stays_cancelled_through_a_fault(make_cluster: Any, fault: str) -> None:
    cluster = cluster_for(fault, make_cluster)
    queue, worker = cancel_first_job(cluster, ORDERED)
    interrupt(cluster, queue, fault)
    worker.connection.disconnect()
    assert_only_next_job_is_left(cluster, queue)


def test_a_cancelled_job_keeps_its_key_through_a_resize(broker: Cluster) -> None:
    queue, worker = cancel_first_job(broker, ORDERED)
    broker.segue("queue", "purge", queue)
    broker.api("PUT", f"policies/%2F/{queue}", {"pattern": queue, "definition": {"partitions": 2}})
    eventually(lambda: len(status(broker, queue).get("partitions", [])) == 3)
    send(broker, queue, b"a2", b"b1")
    assert eventually(lambda: worker.get(queue)).body == b"b1"
    assert worker.get(queue) is None
    ENDS["requeue"](worker)
    assert_only_next_job_is_left(broker, queue)
    eventually(lambda: len(status(broker, queue)["partitions"]) == 2)
    worker.connection.close()


def test_deleting_the_queue_does_not_count_a_cancelled_job_again(make_cluster: Any) -> None:
    cluster = make_cluster(nodes=1)
    queue, _ = cancel_first_job(cluster, ORDERED)
    cluster.api("DELETE", f"queues/%2F/{queue}")
    for reason in "purged", "queue_deleted":
        wait_for(cluster, "segue_node_discarded_messages_total", 1, "n1", reason=reason)
