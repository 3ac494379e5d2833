"""Only the job that crashes a worker is dead-lettered, and a failure can be looked up."""

import json
import time
import uuid

import pytest
from pika import spec

from cluster import eventually, running_cluster
from queue_helpers import FAULTS, bodies, cluster_for, interrupt, open_channel, pending, publish, status, take

pytestmark = pytest.mark.slow

JOBS = [b"%d" % number for number in range(40)]
POISON = JOBS[20]


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=2) as cluster:
        yield cluster


def declare(cluster, jobs, **arguments):
    """Returns a filled queue, whose dead letters go to its name with the suffix ".dead"."""
    queue, channel = uuid.uuid4().hex, open_channel(cluster)
    channel.declare(queue + ".dead", durable=True)
    channel.declare(queue, durable=True, arguments={
        "x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue + ".dead",
        **{"x-" + name.replace("_", "-"): value for name, value in arguments.items()}})
    channel.connection.close()
    publish(cluster, queue, jobs, lambda body: {"correlation_id": body.decode(), "message_id": "id-" + body.decode()})
    return queue


def work(cluster, queue, prefetch=0):
    channel = open_channel(cluster, prefetch)
    channel.consume(queue)
    return channel


def crash(cluster, queue, channel):
    channel.connection.disconnect()
    eventually(lambda: status(cluster, queue)["consumers"] == 0)


def fail(channel, job):
    channel.send(spec.Basic.Nack(job.method.delivery_tag, requeue=True))


def browse(cluster, queue, query=""):
    return cluster.get(f"queues/%2F/{queue}/messages?count=100&{query}")["items"]


def await_dead_letters(cluster, queue):
    return [item["payload"].encode() for item in eventually(lambda: browse(cluster, queue + ".dead"))]


@pytest.mark.parametrize("prefetch", [0, 10])
@pytest.mark.parametrize("arguments", [{}, {"delivery_limit": 3, "retry_delay": 50}, {"partitions": 4},
                                       {"message_groups": True, "key_source": "correlation-id"}], ids=str)
def test_a_crashing_job_takes_no_other_with_it(broker, prefetch, arguments):
    queue, done, crashes = declare(broker, JOBS, **arguments), set(), 0
    channel = work(broker, queue, prefetch)
    while len(done) < len(JOBS) - 1 or crashes <= arguments.get("delivery_limit", 1):
        job = channel.receive()
        if job.body == POISON:
            crash(broker, queue, channel)
            channel, crashes = work(broker, queue, prefetch), crashes + 1
        else:
            channel.ack(job.method.delivery_tag)
            done.add(job.body)
    assert await_dead_letters(broker, queue) == [POISON]
    channel.connection.close()


@pytest.mark.parametrize("fault", ["move", "failover"])
def test_a_fault_between_two_crashes_dead_letters_no_other_job(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    queue, done = declare(cluster, JOBS), set()
    take(channel := work(cluster, queue), len(JOBS), ack=False)
    crash(cluster, queue, channel)
    interrupt(cluster, queue, fault)
    channel, crashes = work(cluster, queue), 1
    while len(done) < len(JOBS) - 1 or any(item["payload"].encode() == POISON for item in browse(cluster, queue)):
        job = channel.receive()
        if job.body == POISON:
            crash(cluster, queue, channel)
            eventually(lambda: all(item["state"] != "unsettled" for item in browse(cluster, queue)))
            channel, crashes = work(cluster, queue), crashes + 1
        else:
            channel.ack(job.method.delivery_tag)
            done.add(job.body)
    assert await_dead_letters(cluster, queue) == [POISON] and crashes <= 3


@pytest.mark.parametrize("fault", [None, *FAULTS])
def test_a_shared_crash_uses_up_no_attempt(make_cluster, fault):
    cluster = cluster_for(fault, make_cluster)
    queue = declare(cluster, JOBS[:2], queue_type="quorum")
    take(channel := work(cluster, queue), 2, ack=False)
    crash(cluster, queue, channel)
    # This confirm follows the record of the crash in the log.
    publish(cluster, queue, JOBS[2:3])
    if fault:
        interrupt(cluster, queue, fault)
    channel, attempts = work(cluster, queue, prefetch=1), []
    while (job := channel.receive()).body != JOBS[2]:
        attempts.append((job.body, job.properties.headers["x-delivery-count"]))
        fail(channel, job)
    assert attempts == [(body, count) for body in JOBS[:2] for count in (1, 2)]


def test_a_shared_crash_does_not_lengthen_the_backoff(broker):
    # The first backoff takes 100 ms, the second 10 seconds, and the third 1,000 seconds.
    queue = declare(broker, JOBS[:2], delivery_limit=10, retry_delay=100, retry_factor=100)
    for _ in range(3):
        take(channel := work(broker, queue), 2, ack=False)
        crash(broker, queue, channel)
    channel = work(broker, queue)
    for job in take(channel, 2, ack=False):
        fail(channel, job)
    assert sorted(bodies(take(channel, 2))) == JOBS[:2]
    channel.connection.close()


@pytest.mark.parametrize("held, is_short", [(3, True), (1, False)])
def test_a_long_backoff_is_short_after_a_shared_crash(broker, held, is_short):
    queue = declare(broker, JOBS[:held], delivery_limit=5, retry_delay=86_400_000)
    channel = work(broker, queue)
    take(channel, held, ack=False)
    crash(broker, queue, channel)
    eventually(lambda: [item["state"] for item in browse(broker, queue)] == ["backoff"] * held)
    assert {item["next_attempt_ms"] / 1000 < time.time() + 3600 for item in browse(broker, queue)} == {is_short}


@pytest.mark.parametrize("crashes_first", [True, False])
def test_a_job_that_is_alone_reaches_the_limit_by_crashing_and_failing_in_turn(broker, crashes_first):
    queue = declare(broker, JOBS[:1], delivery_limit=3)
    channel = work(broker, queue)
    for crashes in [crashes_first, not crashes_first] * 2:
        job = channel.receive()
        if crashes:
            crash(broker, queue, channel)
            channel = work(broker, queue)
        else:
            fail(channel, job)
    assert await_dead_letters(broker, queue) == JOBS[:1]
    channel.connection.close()


def test_a_suspect_gets_its_last_attempt_alone_until_a_batch_worker_has_waited(broker):
    queue = declare(broker, JOBS)
    take(channel := work(broker, queue), len(JOBS), ack=False)
    crash(broker, queue, channel)
    channel = work(broker, queue)
    assert bodies(take(channel, 1, ack=False)) == JOBS[:1]
    eventually(lambda: status(broker, queue)["messages_unacknowledged"] == 1)
    assert bodies(take(channel, len(JOBS) - 1, ack=False)) == JOBS[1:]
    channel.connection.close()


def test_a_job_that_crashes_after_its_trial_is_found_too(broker):
    queue = declare(broker, JOBS[:4])
    for _ in range(2):
        take(channel := work(broker, queue), 4, ack=False)
        crash(broker, queue, channel)
    channel = work(broker, queue)
    assert bodies(take(channel, 3)) == JOBS[3:0:-1]
    assert channel.receive().body == JOBS[0]
    crash(broker, queue, channel)
    assert await_dead_letters(broker, queue) == JOBS[:1]


def test_a_long_job_is_not_blamed_for_the_first_crash_of_another(broker):
    queue = declare(broker, JOBS[:1])
    take(channel := work(broker, queue), 1, ack=False)
    crash(broker, queue, channel)
    take(channel := work(broker, queue), 1, ack=False)
    publish(broker, queue, [POISON])
    assert channel.receive().body == POISON
    crash(broker, queue, channel)
    eventually(lambda: [item["delivery_count"] for item in browse(broker, queue)] == [2, 1])


def test_an_orderly_close_spares_the_oldest_of_several_jobs(broker):
    queue = declare(broker, JOBS[:3])
    for count in 1, 2:
        take(channel := work(broker, queue), 3, ack=False)
        channel.connection.close()
        eventually(lambda count=count: [item["delivery_count"] for item in browse(broker, queue)] == [count, 0, 0])


def test_scheduled_tasks_survive_a_job_that_crashes_beside_them(broker):
    queue = declare(broker, [*JOBS[:3], POISON])
    while any(item["payload"].encode() == POISON for item in browse(broker, queue)):
        channel = work(broker, queue)
        while channel.receive().body != POISON:
            pass
        crash(broker, queue, channel)
        eventually(lambda: all(item["state"] != "unsettled" for item in browse(broker, queue)))
    assert await_dead_letters(broker, queue) == [POISON]


def test_browsing_shows_each_state_and_delivery_count(broker):
    queue = declare(broker, JOBS[:3], retry_delay=600_000)
    channel = work(broker, queue, prefetch=1)
    fail(channel, channel.receive())
    channel.receive()
    expected = [("backoff", 1), ("unsettled", 0), ("ready", 0)]
    assert [(item["state"], item["delivery_count"]) for item in browse(broker, queue)] == expected
    lines = map(json.loads, broker.segue("browse", queue, "--ndjson").splitlines())
    assert [(line["state"], line["delivery_count"]) for line in lines] == expected
    assert "backoff  delivery count 1" in broker.segue("browse", queue)
    channel.connection.close()


@pytest.mark.parametrize("fault", [None, "move"])
def test_the_diagnosis_names_the_oldest_delivery_even_from_a_get(broker, fault):
    queue = declare(broker, JOBS[:2], key_source="correlation-id")
    getter = open_channel(broker)
    getter.get(queue, no_ack=False)
    worker = work(broker, queue)
    assert bodies(take(worker, 1, ack=False) + pending(worker, queue)) == JOBS[1:2]
    if fault:
        interrupt(broker, queue, fault)

    def diagnosis():
        return broker.get(f"queues/%2F/{queue}/diagnosis")["text"]

    eventually(lambda: "with the key '0' and the id 'id-0', was fetched by" in diagnosis())
    getter.ack(1)
    eventually(lambda: "with the key '1' and the id 'id-1', went to the consumer" in diagnosis())
    assert " on connection " in diagnosis()
    getter.connection.close()
    worker.connection.close()
