"""One client cannot multiply the work or the memory of a process through its number of queues or partitions."""

import pytest
from pika import spec

from amqp_client import Closed, Message, method_frame, properties
from cluster import eventually
from queue_helpers import cluster_for, interrupt, open_channel, publish, set_policy, status, take
from tenant_checks import loop_cpu_ns

pytestmark = pytest.mark.slow

CONSUMERS = 600


def test_the_keys_of_many_queues_are_found_in_one_pass(make_cluster):
    cluster = make_cluster(nodes=1, settings={"shards": 1})
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    encoded = properties(headers={f"{number:x}": True for number in range(15000)})
    published = 0

    def cost(queues):
        nonlocal published
        exchange = f"to{queues}"
        channel.call(spec.Exchange.Declare(exchange=exchange, type="fanout"))
        for number in range(queues):
            queue = f"{exchange}-{number}"
            channel.declare(queue, durable=False, arguments={"x-fair": True, "x-key-source": f"header:{number:x}"})
            channel.call(spec.Queue.Bind(queue=queue, exchange=exchange))
        before = loop_cpu_ns(cluster, "n1")
        for published in range(published + 1, published + 5):
            channel.publish("", exchange=exchange, encoded=encoded)
            assert not channel.await_confirms([published])
        return loop_cpu_ns(cluster, "n1") - before

    # A scan for each queue would take 40 times as long.
    assert cost(400) < 8 * cost(10)


def subscribe_many(channel, queue):
    channel.connection.write(b"".join(
        method_frame(channel.number, spec.Basic.Consume(queue=queue, consumer_tag=f"c{number}", no_ack=True))
        for number in range(CONSUMERS)))
    for _ in range(CONSUMERS):
        channel.receive()


def check_other_queue_has_room(cluster):
    channel = open_channel(cluster)
    channel.declare("other", arguments={"x-partitions": 4})
    for _ in range(3):
        channel.consume("other")


@pytest.fixture(params=["router", "node"])
def short_of_memory(request, make_cluster):
    """A cluster whose router or node has room for fewer than CONSUMERS consumers of 64 partitions."""
    small = {"memory_limit": "96MiB"}
    limits = {"router": small} if request.param == "router" else {"settings": small, "router": {"memory_limit": "1GiB"}}
    return make_cluster(nodes=1, **limits), request.param


def test_a_resize_cancels_the_consumers_that_do_not_fit(short_of_memory):
    cluster, process = short_of_memory
    channel = open_channel(cluster)
    channel.declare("k", arguments={"x-key-source": "correlation-id"})
    subscribe_many(channel, "k")
    set_policy(cluster, "k", {"partitions": 64})
    cluster.wait_for_log("r1", f"consumer_shed.*the {process} .*has no memory for more consumers")
    eventually(lambda: 100 < status(cluster, "k")["consumers"] < CONSUMERS)
    check_other_queue_has_room(cluster)

    sent = {str(number).encode() for number in range(500)}
    publish(cluster, "k", sent, lambda body: {"correlation_id": body.decode()})
    received, cancelled = set(), set()
    while received != sent or len(cancelled) < CONSUMERS - status(cluster, "k")["consumers"]:
        answer = channel.receive()
        received.add(answer.body) if isinstance(answer, Message) else cancelled.add(answer.consumer_tag)
    assert cancelled and "c0" not in cancelled
    assert "session_shed" not in cluster.log("r1")


def test_a_partitioned_queue_refuses_the_consumers_that_do_not_fit(short_of_memory):
    cluster, process = short_of_memory
    channel = open_channel(cluster)
    channel.declare("k", arguments={"x-partitions": 64})
    if process == "router":
        with pytest.raises(Closed, match="506.*the router has no memory for more consumers"):
            subscribe_many(channel, "k")
    else:
        # The base queue accepts the consumer before a partition refuses it.
        subscribe_many(channel, "k")
        cluster.wait_for_log("r1", "consumer_shed.*the node .*has no memory for more consumers")
    check_other_queue_has_room(cluster)


@pytest.mark.parametrize("fault", ["restart", "move", "failover"])
def test_backoffs_that_take_several_steps_to_save_are_kept(make_cluster, fault):
    backoffs = 10_500
    cluster = cluster_for(fault, make_cluster)
    channel = open_channel(cluster)
    channel.declare("q", arguments={"x-retry-delay": 3_600_000})
    publish(cluster, "q", [b""] * (2 * backoffs))
    channel.consume("q")
    for message in take(channel, 2 * backoffs, ack=False):
        tag = message.method.delivery_tag
        channel.send(spec.Basic.Reject(tag, requeue=True) if tag % 2 else spec.Basic.Ack(tag))
    channel.close()
    # The confirm shows that the earlier requeues are committed.
    publish(cluster, "q", [b"new"])
    eventually(lambda: status(cluster, "q")["messages_delayed"] == backoffs)
    interrupt(cluster, "q", fault)
    assert status(cluster, "q")["messages_delayed"] == backoffs
    channel = open_channel(cluster)
    assert channel.get("q").body == b"new" and channel.get("q") is None
