"""Every queue and partition gets its turn under a shared prefetch limit, as pika sees it."""

import collections
import time

import pika
import pytest

from cluster import TIMEOUT, eventually
from queue_helpers import interrupt, publish, status

pytestmark = pytest.mark.slow

PARTITIONED = {"x-key-source": "correlation-id", "x-partitions": 8}


def pika_channel(cluster, prefetch=0, shared=False):
    host, port = cluster.address(listener="amqp").rsplit(":", 1)
    channel = pika.BlockingConnection(pika.ConnectionParameters(host, int(port), heartbeat=0)).channel()
    channel.basic_qos(prefetch_count=prefetch, global_qos=shared)
    return channel


def fill(cluster, channel, queue, count, arguments=None):
    """Declares a queue with a backlog. Each message has its own key."""
    channel.declare(queue, arguments=arguments or {})
    publish(cluster, queue, [b"%d" % number for number in range(count)], lambda body: {"correlation_id": body.decode()})


class Worker:
    """Collects the deliveries of several queues on one channel."""

    def __init__(self, cluster, queues, prefetch, shared=True):
        self.channel = pika_channel(cluster, prefetch, shared)
        self.held = collections.deque()
        for queue in queues:
            self.channel.basic_consume(queue, lambda _, method, __, body: self.held.append((method, body)))

    def await_held(self, count):
        deadline = time.monotonic() + TIMEOUT
        while len(self.held) < count:
            assert time.monotonic() < deadline, f"the worker has {len(self.held)} of {count} deliveries"
            self.channel.connection.process_data_events(0.1)

    def work(self, count, seconds=0):
        """Finishes jobs, and returns their bodies by queue."""
        done = collections.defaultdict(list)
        for _ in range(count):
            self.await_held(1)
            method, body = self.held.popleft()
            time.sleep(seconds)
            self.channel.basic_ack(method.delivery_tag)
            done[method.routing_key].append(body)
        return done


def partition_sizes(cluster, queue):
    return [partition["messages"] for partition in status(cluster, queue)["partitions"]]


def taken_from_partitions(cluster, queue, before, total):
    eventually(lambda: sum(before) - sum(partition_sizes(cluster, queue)) == total)
    return [then - now for then, now in zip(before, partition_sizes(cluster, queue)) if then]


def assert_fair(counts):
    share = sum(counts) / len(counts)
    assert all(share / 2 <= count <= 2 * share for count in counts), counts


@pytest.mark.parametrize("prefetch, seconds, jobs", [(1, 0, 240), (4, 0, 240), (100, 0, 360), (8, 0.11, 48)])
def test_queues_take_turns_and_each_delivery_counts_once(cluster, channel, prefetch, seconds, jobs):
    queues = [f"q{number}" for number in range(6)]
    for queue in queues:
        fill(cluster, channel, queue, jobs)
    worker = Worker(cluster, queues, prefetch)
    done = worker.work(jobs, seconds)
    assert_fair([len(done[queue]) for queue in queues])
    assert all(bodies == [b"%d" % number for number in range(len(bodies))] for bodies in done.values())
    worker.await_held(prefetch)
    expected = jobs + prefetch
    eventually(lambda: sum(status(cluster, queue)["message_stats"]["deliver_get"] for queue in queues) == expected)
    assert len(worker.held) == prefetch


@pytest.mark.parametrize("prefetch", [1, 5])
def test_a_partitioned_queue_gets_one_share_and_divides_it(cluster, channel, prefetch):
    fill(cluster, channel, "parts", 800, PARTITIONED)
    fill(cluster, channel, "plain", 300)
    before = partition_sizes(cluster, "parts")
    done = Worker(cluster, ["parts", "plain"], prefetch).work(300)
    assert_fair([len(done["parts"]), len(done["plain"])])
    assert_fair(taken_from_partitions(cluster, "parts", before, len(done["parts"])))


@pytest.mark.parametrize("prefetch, keys", [(1, 40), (10, 40), (0, 40), (1, 4)])
def test_workers_that_take_one_job_each_serve_all_partitions(cluster, channel, prefetch, keys):
    channel.declare("k", arguments=PARTITIONED)
    publish(cluster, "k", [b"%d" % (number % keys) for number in range(400)],
            lambda body: {"correlation_id": body.decode()})
    before = partition_sizes(cluster, "k")
    for _ in range(48):
        worker = Worker(cluster, ["k"], prefetch, shared=False)
        worker.work(1)
        worker.channel.connection.close()
    assert_fair(taken_from_partitions(cluster, "k", before, 48))


def test_an_idle_worker_gets_what_busy_workers_return_and_only_that_counts(cluster, channel):
    fill(cluster, channel, "long", 3)
    channel.declare("k", arguments=PARTITIONED | {"x-delivery-limit": 0})
    busy = [Worker(cluster, ["long", "k"], 1) for _ in range(3)]
    for worker in busy:
        worker.await_held(1)
    fill(cluster, channel, "k", 40, PARTITIONED | {"x-delivery-limit": 0})
    eventually(lambda: status(cluster, "k")["messages_ready"] == 40)
    assert status(cluster, "k")["message_stats"]["deliver_get"] == 0
    idle = Worker(cluster, ["k"], 40)
    idle.await_held(40)
    assert not any(method.redelivered for method, _ in idle.held)
    eventually(lambda: status(cluster, "k")["message_stats"]["deliver_get"] == 40)


@pytest.mark.parametrize("arguments, expiration", [({}, "0"), ({"x-max-length": 5}, None)], ids=["ttl", "length"])
@pytest.mark.parametrize("sources", ["queues", "partitions"])
def test_a_burst_that_fits_the_prefetch_limit_is_not_discarded(cluster, channel, arguments, expiration, sources):
    shared = sources == "queues"
    others = [f"other{number}" for number in range(7)] if shared else []
    channel.declare("k", arguments=arguments | ({} if shared else PARTITIONED))
    for queue in others:
        channel.declare(queue)
    worker = Worker(cluster, others + ["k"], 100, shared)
    if not shared:
        # A new consumer tries the partitions in turn. This delivery shows that it has reached the key's partition.
        publish(cluster, "k", [b"first"], lambda _: {"correlation_id": "key"})
        worker.work(1)
    publish(cluster, "k", [b"burst"] * 60, lambda _: {"correlation_id": "key", "expiration": expiration})
    worker.await_held(60)


def test_a_message_with_a_ttl_of_0_passes_from_a_busy_worker_to_an_idle_one(cluster, channel):
    fill(cluster, channel, "long", 5)
    channel.declare("k", arguments={"x-message-ttl": 0})
    busy = [Worker(cluster, ["k", "long"], 1) for _ in range(5)]
    for worker in busy:
        worker.await_held(1)
    idle = Worker(cluster, ["k"], 0, shared=False)
    publish(cluster, "k", [b""] * 10)
    idle.await_held(10)


def test_a_returned_message_does_not_use_up_the_rate_limit(cluster, channel):
    fill(cluster, channel, "long", 80)
    channel.declare("slow", arguments={"x-max-delivery-rate": 1})
    busy = [Worker(cluster, ["slow", "long"], 1) for _ in range(80)]
    for worker in busy:
        worker.await_held(1)
    idle = Worker(cluster, ["slow"], 1)
    channel.publish("slow")
    idle.await_held(1)  # times out if each busy worker takes a second of the limit


def test_running_consumers_join_a_limit_that_changes(cluster, channel):
    for queue in "ab":
        fill(cluster, channel, queue, 200)
    worker = Worker(cluster, "ab", 3, shared=False)
    worker.await_held(6)
    worker.channel.basic_qos(prefetch_count=2, global_qos=True)
    assert_fair([len(bodies) for bodies in worker.work(100).values()])
    eventually(lambda: sum(status(cluster, queue)["messages_unacknowledged"] for queue in "ab") == 2)
    worker.channel.basic_qos(prefetch_count=0, global_qos=True)
    worker.await_held(6)


def test_a_channel_does_not_inherit_the_limit_of_its_predecessor(cluster, channel):
    fill(cluster, channel, "k", 5)
    worker = Worker(cluster, ["k"], 1)
    worker.channel.close()
    worker.channel = worker.channel.connection.channel(worker.channel.channel_number)
    worker.channel.basic_consume("k", lambda _, method, __, body: worker.held.append((method, body)))
    worker.await_held(5)


@pytest.mark.parametrize("fault", ["move", "kill"])
def test_the_turns_continue_after_a_fault(cluster, channel, fault):
    for queue in "abc":
        fill(cluster, channel, queue, 150)
    worker = Worker(cluster, "abc", 2)
    worker.work(30)
    interrupt(cluster, "a", fault)
    done = worker.work(240)
    assert_fair([len(done[queue]) for queue in "abc"])
