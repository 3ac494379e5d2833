"""A failing job keeps its key in order, and stops no other key."""

import pytest
from pika import spec

from cluster import eventually
from queue_helpers import (FAULTS, bodies, cluster_for, interrupt, open_channel, pending, publish, set_policy, status,
                           take)

pytestmark = pytest.mark.slow

ORDERED = {"x-key-source": "correlation-id", "x-message-groups": True, "x-retry-delay": 600_000}


def by_first_letter(body):
    return {"correlation_id": body[:1].decode()}


def fail_first_job(cluster, **arguments):
    """Declares the queue "k", and returns a consuming channel that has put the job "a1" into its backoff."""
    channel = open_channel(cluster)
    channel.declare("k", durable=True, arguments=ORDERED | arguments)
    publish(cluster, "k", [b"a1", b"a2"], by_first_letter)
    channel.consume("k")
    first, = take(channel, 1, ack=False)
    assert bodies([first, *pending(channel, "k")]) == [b"a1"]
    channel.send(spec.Basic.Nack(first.method.delivery_tag, requeue=True))
    eventually(lambda: status(cluster, "k")["messages_unacknowledged"] == 0)
    return channel


@pytest.mark.parametrize("fault", [*FAULTS, "resize"])
def test_a_key_waits_for_its_backoff_through_a_fault(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    channel = fail_first_job(cluster)
    # This confirm follows the record of the backoff in the log.
    publish(cluster, "k", [b"a3"], by_first_letter)
    if fault == "resize":
        cluster.segue("queue", "declare", "k", "--update", *(f"-a{name}={str(value).lower()}" for name, value in
                                                             (ORDERED | {"x-partitions": 2}).items()))
    else:
        interrupt(cluster, "k", fault)
    publish(cluster, "k", [b"a4", b"b1", b"b2"], by_first_letter)
    assert bodies(take(channel, 2) + pending(channel, "k")) == [b"b1", b"b2"]


@pytest.mark.parametrize("ttl, fault", [("queue", None), ("own", None), *(("own", fault) for fault in FAULTS)])
def test_a_job_that_expires_during_its_backoff_frees_its_key(make_cluster, ttl, fault):
    cluster = cluster_for(fault, make_cluster, wall_clock=True)
    channel = open_channel(cluster)
    channel.declare("dead", durable=True)
    channel.declare("k", durable=True,
                    arguments=ORDERED | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    if ttl == "queue":
        set_policy(cluster, "k", {"message-ttl": 300_000})
    own = {"expiration": "300000"} if ttl == "own" else {}
    publish(cluster, "k", [b"a1"], lambda body: by_first_letter(body) | own)
    channel.send(spec.Basic.Nack(channel.get("k", no_ack=False).method.delivery_tag, requeue=True))
    eventually(lambda: status(cluster, "k")["messages_delayed"] == 1)
    if ttl == "queue":
        set_policy(cluster, "k", {"message-ttl": 3_600_000})
    publish(cluster, "k", [b"a2"], by_first_letter)
    if fault:
        interrupt(cluster, "k", fault)
    assert channel.get("k") is None
    cluster.shift_wall_clock(300)
    letter = eventually(lambda: channel.get("dead"))
    assert (letter.body, letter.properties.headers["x-first-death-reason"]) == (b"a1", "expired")
    assert eventually(lambda: channel.get("k")).body == b"a2"


def test_a_long_backlog_behind_a_backoff_stops_no_other_key(make_cluster):
    cluster = make_cluster(nodes=1, production_defaults=True)
    channel = fail_first_job(cluster)
    publish(cluster, "k", [b"a" * 100] * 200_000 + [b"b1"], by_first_letter)
    assert bodies(take(channel, 1)) == [b"b1"]

    publish(cluster, "k", [b"a"] * 60_000, by_first_letter)
    eventually(lambda: "other keys wait too. The key 'a' has" in cluster.get("queues/%2F/k/diagnosis")["text"])
