"""Key sources, message groups, fairness, rate limits and pauses, through AMQP."""

import json
import time

import pytest
from pika import spec

from amqp_client import Closed, properties
from cluster import eventually
from queue_helpers import (FAULTS, bodies, cluster_for, interrupt, open_channel, pending, publish, refusal,
                           set_policy, status, take)

pytestmark = pytest.mark.slow

SOURCES = ["routing-key", "correlation-id", "header:tenant"]
BY_ID = {"x-key-source": "correlation-id"}
FAIR = BY_ID | {"x-fair": True}


def key_of(body):
    return body.split(b":")[0].decode()


def send(cluster, keys, numbers):
    """Publishes "KEY:NUMBER" to "k" for each number and key, and returns the bodies."""
    sent = [f"{key}:{number}".encode() for number in numbers for key in keys]
    publish(cluster, "k", sent, lambda body: {"correlation_id": key_of(body)})
    return sent


def by_key(sequence):
    return sorted(sequence, key=key_of)  # the sort is stable


def consumer(cluster, prefetch):
    channel = open_channel(cluster, prefetch)
    channel.consume("k")
    return channel


@pytest.mark.parametrize("source", SOURCES)
def test_a_policy_gives_each_key_to_one_consumer(cluster, channel, source):
    channel.declare("k")
    channel.call(spec.Queue.Bind(queue="k", exchange="amq.fanout"))
    set_policy(cluster, "k", {"key-source": source, "message-groups": True})
    first, second = consumer(cluster, 1), consumer(cluster, 1)
    for number, key in enumerate("aab"):
        value = dict.fromkeys(SOURCES, str(number)) | {source: key}
        channel.publish(value["routing-key"], f"{key}:{number}".encode(), "amq.fanout",
                        properties(correlation_id=value["correlation-id"], headers={"tenant": value["header:tenant"]}))
    assert (first.receive().body, second.receive().body) == (b"a:0", b"b:2")
    second.ack(1)
    assert not pending(second, "k")
    first.ack(1)
    eventually(lambda: b"a:1" in bodies(pending(first, "k") + pending(second, "k")))


def test_groups_can_be_switched_on_and_off_with_messages_in_flight(cluster, channel):
    channel.declare("k", arguments=BY_ID | {"x-queue-type": "quorum"})
    publish(cluster, "k", [b"high"], lambda _: {"priority": 9})
    sent = send(cluster, "ab", range(5))
    taker = consumer(cluster, 4)
    take(taker, 4, ack=False)
    taker.close()
    set_policy(cluster, "k", {"message-groups": True})
    taker = consumer(cluster, 4)
    take(taker, 4, ack=False)
    taker.close()
    set_policy(cluster, "k", {"message-groups": False})
    assert sorted(bodies(take(consumer(cluster, 4), 11))) == sorted(sent + [b"high"])


@pytest.mark.parametrize("groups", [False, True])
def test_a_noisy_key_does_not_delay_quiet_ones(cluster, channel, groups):
    channel.declare("k", arguments=FAIR | {"x-message-groups": groups})
    sent = send(cluster, ["noisy"], range(20_000)) + send(cluster, "abcde", range(2))
    assert len(cluster.segue("browse", "k", "--ndjson").splitlines()) == len(sent)
    taker = consumer(cluster, 1)
    received = bodies(take(taker, 20))
    assert set(sent[-10:]) <= set(received)
    pending(taker, "k")
    taker.close()
    eventually(lambda: status(cluster, "k")["messages_ready"] == len(sent) - 20)
    taker = consumer(cluster, 500)
    assert by_key(received + bodies(take(taker, len(sent) - 20))) == by_key(sent)
    eventually(lambda: status(cluster, "k")["messages"] == 0)


def test_get_serves_the_keys_in_turn_and_passes_over_busy_groups(cluster, channel):
    channel.declare("k", arguments=FAIR | {"x-message-groups": True})
    send(cluster, "a", range(3))
    send(cluster, "b", range(3))
    holder = open_channel(cluster)
    held = key_of(holder.get("k", no_ack=False).body)
    others = [channel.get("k") for _ in range(4)]
    assert others.pop() is None
    assert {key_of(message.body) for message in others} == set("ab") - {held}


def test_a_length_limit_drops_from_the_noisy_key(cluster, channel):
    channel.declare("k", arguments=FAIR | {"x-max-length": 10})
    quiet = send(cluster, "ab", range(1))
    noisy = send(cluster, ["noisy"], range(100))
    eventually(lambda: channel.ready("k") == 10)
    assert by_key(bodies(take(consumer(cluster, 10), 10))) == quiet + noisy[-8:]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("changes", [[True, False], [False, True, False]])
def test_each_key_stays_in_order_while_fairness_changes(make_cluster, fault, changes):
    cluster = cluster_for(fault, make_cluster)
    open_channel(cluster).declare("k", arguments=BY_ID)
    sent = []
    for step, fair in enumerate(changes):
        set_policy(cluster, "k", {"fair": fair})
        sent += send(cluster, "abcdefgh", range(step * 50, step * 50 + 50))
    interrupt(cluster, "k", fault)
    sent += send(cluster, "abcdefgh", range(900, 950))
    assert by_key(bodies(take(consumer(cluster, 7), len(sent)))) == by_key(sent)


def test_the_groups_of_a_fair_queue_stay_with_their_consumers_during_a_move(cluster, channel):
    channel.declare("k", arguments=FAIR | {"x-message-groups": True})
    send(cluster, "ab", range(3))
    holder = consumer(cluster, 1)
    held = key_of(holder.receive().body)
    interrupt(cluster, "k", "move")
    other = consumer(cluster, 9)
    assert held not in map(key_of, bodies(take(other, 3) + pending(other, "k")))
    holder.close()
    assert bodies(take(other, 3)) == [f"{held}:{number}".encode() for number in range(3)]


def test_the_rate_limit_holds_for_all_consumers_together(cluster, channel):
    channel.declare("k", arguments={"x-max-delivery-rate": 100})
    send(cluster, "a", range(120))
    start = time.monotonic()
    for _ in range(3):
        channel.consume("k", no_ack=True)
        channel = channel.connection.channel()
    received = 0
    while received < 120:
        received = eventually(lambda: status(cluster, "k")["message_stats"]["deliver_get"])
        assert received <= 100 * (time.monotonic() - start) + 16
        time.sleep(0.05)


def test_a_pause_survives_restarts_updates_and_declares(cluster, channel):
    channel.declare("k")
    taker = consumer(cluster, 9)
    cluster.segue("queue", "pause", "k")
    sent = send(cluster, "a", range(3))
    cluster.segue("queue", "declare", "k")
    cluster.segue("queue", "declare", "k", "--update", "-a", "x-max-length=9")
    interrupt(cluster, "k", "kill")
    assert json.loads(cluster.segue("queue", "show", "k", "--json"))["paused"]
    assert channel.get("k") is None and not pending(taker, "k")
    cluster.api("DELETE", "queues/%2F/k/paused", status=204)
    assert bodies(take(taker, 3)) == sent
    cluster.api("PUT", "queues/%2F/missing/paused", status=404)
    set_policy(cluster, "k", {"paused": True})
    assert "a policy pauses it" in refusal(cluster, "queue", "resume", "k")


def test_contradictions_are_refused_and_policies_skip_them(cluster, channel, connect):
    with pytest.raises(Closed, match="406.*x-fair"):
        connect().channel().declare("k", arguments={"x-fair": True, "x-max-priority": 3})
    assert "header:NAME" in refusal(cluster, "queue", "declare", "k", "-a", "x-key-source=tenant")
    channel.declare("k", arguments={"x-max-priority": 3})
    set_policy(cluster, "k", {"fair": True, "message-groups": True})
    settings = json.loads(cluster.segue("queue", "show", "k", "--json"))["effective"]
    assert [setting["name"] for setting in settings] == ["x-max-priority"]
