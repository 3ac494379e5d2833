"""The broker reports the deliveries that it takes away, and a consumer timeout outlasts a shard move."""

import contextlib

import pytest

import amqp10_client
import stomp_client
from cluster import eventually, running_cluster
from native_session import protocol
from native_worker import STRICT, Worker, cancel, declare
from queue_helpers import interrupt, open_channel, publish, set_policy, status

pytestmark = pytest.mark.slow

LAYOUTS = pytest.mark.parametrize("partitions", [{}, {"partitions": 4}], ids=["whole", "partitioned"])


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=2, stomp=True) as cluster:
        yield cluster


@pytest.fixture
def work(broker):
    with contextlib.ExitStack() as workers:
        yield lambda queue, **terms: workers.enter_context(contextlib.closing(Worker(broker, queue, **terms)))


@contextlib.contextmanager
def short_timeout(cluster, queue):
    set_policy(cluster, queue, {"consumer-timeout": 200})
    yield
    set_policy(cluster, queue, {"consumer-timeout": 600_000})


@LAYOUTS
def test_a_timeout_revokes_the_delivery(broker, work, partitions):
    worker = work(declare(broker, consumer_timeout=200, retry_delay=600_000, **partitions))
    assert worker.revoked() == ("TIMED_OUT", [1])
    assert worker.settle(1, "OUTCOME_EXTEND") == 406
    assert worker.settle(1, "OUTCOME_RELEASE", was_revoked=True) == 0


@LAYOUTS
def test_deleting_the_queue_revokes_the_deliveries_of_a_cancelled_consumer(broker, work, partitions):
    queue = declare(broker, **partitions)
    worker = work(queue)
    worker.next("deliver")
    worker.request([protocol.Request(cancel={"consumer": 1})])
    broker.api("DELETE", f"queues/%2F/{queue}")
    assert worker.revoked() == ("QUEUE_DELETED", [1])


@LAYOUTS
def test_a_cancelled_job_blocks_its_key_until_it_is_settled(broker, work, partitions):
    queue = declare(broker, [b"a1", b"a2"], **STRICT, **partitions)
    worker = work(queue)
    worker.next("deliver")
    cancel(broker, queue)
    assert worker.revoked() == ("CANCELLED", [1])
    publish(broker, queue, [b"b1"], lambda body: {"correlation_id": "b"})
    assert worker.next("deliver").batch.messages.headers[0].properties.correlation_id == "b"
    assert worker.settle(1, "OUTCOME_REQUEUE") == 0
    assert worker.next("deliver").batch.messages.headers[0].properties.message_id == "a2"


def test_a_cancelled_job_can_be_acknowledged_after_a_move_and_its_timeout(broker, work):
    queue = declare(broker, [b"a1", b"a2"], **STRICT)
    worker = work(queue)
    worker.next("deliver")
    cancel(broker, queue)
    interrupt(broker, queue, "move")
    with short_timeout(broker, queue):
        assert worker.next("deliver").batch.messages.headers[0].properties.message_id == "a2"
    assert worker.settle(1) == 0
    assert worker.settle(1) == 406


def amqp091(cluster, queue):
    """Returns functions that receive a job, acknowledge one, and disconnect. So do the next two."""
    channel = open_channel(cluster)
    channel.consume(queue)
    return channel.receive, lambda job: channel.ack(job.method.delivery_tag), channel.connection.disconnect


def amqp10(cluster, queue):
    connection = amqp10_client.Connection(cluster.address(listener="amqp"))
    link = connection.session().receiver(f"/queues/{queue}", credit=10)
    return link.receive, link.settle, connection.disconnect


def stomp(cluster, queue):
    client = stomp_client.Client(cluster.address(listener="stomp"))
    client.subscribe(f"/amq/queue/{queue}", ack="client-individual")
    return client.message, client.ack, client.abort


@pytest.mark.parametrize("connect", [amqp091, amqp10, stomp])
def test_the_timeout_and_the_late_ack_of_a_cancelled_job_are_no_error(broker, connect):
    queue = declare(broker)
    receive, ack, disconnect = connect(broker, queue)
    job = receive()
    cancel(broker, queue)
    assert status(broker, queue)["messages_unacknowledged"] == 1
    with short_timeout(broker, queue):
        eventually(lambda: status(broker, queue)["messages_unacknowledged"] == 0)
    ack(job)
    publish(broker, queue, [b"next"])
    assert receive().body == b"next"
    disconnect()


def test_a_release_with_a_delay_pauses_the_key_and_does_not_count(broker, work):
    queue = declare(broker, [b"a1", b"a2"], delivery_limit=0, **STRICT)
    worker = work(queue, is_worker_pool=True)
    first = worker.next("deliver").batch
    assert worker.settle(1, "OUTCOME_RELEASE", delay_ms=600_000) == 0
    publish(broker, queue, [b"b1"], lambda body: {"correlation_id": "b"})
    other = worker.next("deliver").batch
    assert other.messages.headers[0].properties.correlation_id == "b"
    broker.segue("queue", "retry", queue)
    again = worker.next("deliver").batch
    assert again.messages.headers[0].properties.message_id == "a1" and not again.delivery_count
    assert len(first.keys) == 1 and first.keys == again.keys != other.keys


def test_the_diagnosis_names_a_job_that_goes_on_after_its_timeout(broker, work):
    queue = declare(broker, consumer_timeout=3000, **STRICT)
    worker = work(queue, is_worker_pool=True)
    worker.next("deliver")
    worker.revoked()

    def postpone_and_diagnose():
        worker.settle(worker.next("deliver").first_tag, "OUTCOME_RELEASE", delay_ms=500)
        return "the id 'a1' has reached the consumer timeout" in broker.segue("queue", "show", queue)
    eventually(postpone_and_diagnose)


@pytest.mark.parametrize("is_worker_pool", [False, True])
def test_only_a_plain_consumer_takes_the_burst_of_a_short_queue(broker, work, is_worker_pool):
    worker = work(declare(broker, max_length=10), prefetch_count=1, prefetch_is_default=True,
                  is_worker_pool=is_worker_pool)
    assert worker.consume_ok.prefetch_is_unlimited != is_worker_pool


def test_repeated_moves_do_not_postpone_a_timeout(broker, work):
    queue = declare(broker, consumer_timeout=5000)
    worker = work(queue)
    worker.next("deliver")
    worker.settle(1, "OUTCOME_EXTEND")

    def has_timed_out():
        interrupt(broker, queue, "move")
        worker.request([protocol.Request(queue_status={"name": queue})])
        return worker.unread["deliver"]
    eventually(has_timed_out)
    assert worker.revoked() == ("TIMED_OUT", [1])
