"""AMQP 1.0 links while routers and nodes fail."""

import fcntl
import termios

import pytest

from amqp10_client import ACCEPTED, SETTLED, Connection, Described, Symbol, message
from amqp10_fixtures import (bodies, declare, open_session, publish, round_trip, take,  # noqa: F401 (a fixture)
                             wait_for_counts)
from cluster import eventually, running_cluster
from cluster_helpers import heal
from queue_helpers import FAULTS, interrupt, status
from small_disks import on_disks  # noqa: F401 (a fixture)

pytestmark = [pytest.mark.slow, pytest.mark.separate_processes]

OFFSET_SPEC = Symbol("rabbitmq:stream-offset-spec")


@pytest.fixture(scope="module")
def single_copies():
    with running_cluster(routers=2) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def three_replicas():
    with running_cluster(nodes=3, replicas=3, settings={"shards": 4}) as cluster:
        yield cluster


@pytest.fixture
def broker(single_copies):
    heal(single_copies)
    return single_copies


@pytest.fixture
def cluster(request, fault):
    """A cluster that `fault` can hit."""
    running = request.getfixturevalue("three_replicas" if fault == "failover" else "single_copies")
    heal(running)
    return running


def declare_on(cluster, node):
    return eventually(lambda: status(cluster, queue := declare(cluster))["node"] == node and queue)


@pytest.mark.parametrize("fault", FAULTS)
def test_links_survive_and_keep_their_credit(cluster, open_session, fault):
    queue, session = declare(cluster), open_session(cluster)
    sender, receiver = session.sender(f"/queues/{queue}"), session.receiver(f"/queues/{queue}")
    publish(session, queue, range(3))
    held = take(receiver, 3, None)
    receiver.flow(4)
    round_trip(receiver)
    idle = session.receiver(f"/queues/{queue}")

    interrupt(cluster, queue, fault)

    numbers = [sender.publish(message(body)) for body in range(3, 20)]
    assert [sender.outcome(number) for number in numbers] == [ACCEPTED] * 17
    deliveries = [receiver.receive() for _ in range(4)]
    expected = list(range(3, 20))
    for delivery in held + deliveries:
        receiver.settle(delivery)
    wait_for_counts(cluster, queue, len(expected) - 4)
    round_trip(receiver)
    assert not receiver.deliveries and not idle.deliveries
    deliveries += take(idle, 5) + receiver.drain(100)
    assert bodies(deliveries) == expected
    assert not any(one.header.delivery_count for one in deliveries)


@pytest.mark.parametrize("fault", ["move", "kill", "failover"])
def test_a_stream_receiver_has_no_gap_and_no_repeat(cluster, open_session, fault):
    queue, session = declare(cluster, {"x-queue-type": "stream"}), open_session(cluster, window=5)
    publish(session, queue, range(30))
    receiver = session.receiver(f"/queues/{queue}", credit=20, filter={OFFSET_SPEC: Described(OFFSET_SPEC, "first")})
    deliveries = [receiver.receive() for _ in range(5)]  # the router holds the others
    interrupt(cluster, queue, fault)
    publish(session, queue, range(30, 40))
    session.flow(incoming_window=1000)
    deliveries += [receiver.receive() for _ in range(15)]
    for delivery in deliveries:
        receiver.settle(delivery)
    assert bodies(deliveries + receiver.drain(100)) == list(range(40))


def test_a_presettled_receiver_with_a_closed_window_gets_no_message_twice(broker, open_session):
    queue, session = declare(broker), open_session(broker, window=1)
    publish(session, queue, range(10))
    receiver = session.receiver(f"/queues/{queue}", credit=100, snd_settle_mode=SETTLED)
    receiver.receive()
    wait_for_counts(broker, queue, 9)
    interrupt(broker, queue, "restart")
    publish(session, queue, ["last"])
    session.flow(incoming_window=1000)
    assert list(iter(lambda: receiver.receive().body, "last")) == list(range(1, 10))


@pytest.mark.parametrize("fault", ["kill", "failover"])
def test_publishes_in_flight_are_accepted_once_and_outlive_the_node_and_the_router(cluster, open_session, fault):
    queue = declare(cluster)
    sender = open_session(cluster).sender(f"/queues/{queue}")
    numbers = [sender.publish(message(body)) for body in range(100)]
    interrupt(cluster, queue, fault)
    numbers += [sender.publish(message(body)) for body in range(100, 200)]
    assert [sender.outcome(number) for number in numbers] == [ACCEPTED] * 200
    for process in list(cluster.processes):
        cluster.kill(process)
    heal(cluster)
    assert bodies(open_session(cluster).receiver(f"/queues/{queue}").drain(300)) == list(range(200))


def test_a_queue_that_does_not_answer_stalls_only_its_own_link(broker, open_session):
    slow, fast, session = declare_on(broker, "n2"), declare_on(broker, "n1"), open_session(broker)
    stalled, receiver = session.sender(f"/queues/{slow}"), session.receiver(f"/queues/{fast}")
    draining = session.receiver(f"/queues/{slow}")
    stalled.wait(lambda: stalled.credit > 0)
    broker.pause("n2")
    draining.flow(1, drain=True)
    numbers = []
    while stalled.credit > 0:
        numbers += [stalled.publish(message(b"x")) for _ in range(stalled.credit)]
        session.connection.session()  # any further credit arrives before the answer
    publish(session, fast, range(500))
    assert bodies(take(receiver, 500)) == list(range(500))
    wait_for_counts(broker, fast, 0)
    assert stalled.credit == 0 and not session.outcomes
    broker.resume("n2")
    assert all(stalled.outcome(number) == ACCEPTED for number in numbers)
    assert stalled.send(message("more")) == ACCEPTED
    draining.wait(lambda: draining.credit == 0)


def test_a_drain_ends_while_the_node_is_down_and_the_link_resumes(broker, open_session):
    queue, session = declare_on(broker, "n2"), open_session(broker)
    receiver = session.receiver(f"/queues/{queue}")
    publish(session, queue, ["kept"])
    broker.kill("n2")
    assert receiver.drain(5) == []
    receiver.flow(1)
    broker.start("n2")
    assert receiver.receive().body == "kept"


def test_a_publish_that_times_out_is_rejected_and_a_presettled_one_waits(make_cluster, open_session):
    cluster = make_cluster(settings={"timeouts": {"shard_unavailable_timeout": "1s"}})
    queue, session = declare_on(cluster, "n2"), open_session(cluster)
    sender, hasty = session.sender(f"/queues/{queue}"), session.sender(f"/queues/{queue}", snd_settle_mode=SETTLED)
    cluster.kill("n2")
    hasty.publish(message("waits"), settled=True)
    outcome = sender.send(message("refused"))
    assert outcome.kind == "rejected" and outcome.error.info == {"queue": queue, "reason": "unavailable"}
    cluster.start("n2")
    eventually(lambda: sender.send(message("stored")) == ACCEPTED)
    assert bodies(take(session.receiver(f"/queues/{queue}"), 2)) == ["waits", "stored"] and not hasty.closed


def test_a_full_disk_rejects_messages_and_can_be_emptied_on_the_same_session(on_disks, open_session):  # noqa: F811
    cluster = on_disks(60, settings={"timeouts": {"shard_unavailable_timeout": "2s"}})
    queue, session = declare(cluster), open_session(cluster)
    sender, accepted = session.sender(f"/queues/{queue}"), 0
    while (outcome := sender.send(message([accepted, bytes(512 << 10)]))) == ACCEPTED:
        accepted += 1
    assert outcome.kind == "rejected" and accepted > 2
    assert [one.body[0] for one in take(session.receiver(f"/queues/{queue}"), accepted)] == list(range(accepted))
    eventually(lambda: sender.send(message("fits")) == ACCEPTED)


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_the_deliveries_of_a_router_that_ends_return_without_a_failure(broker, open_session, how):
    queue, session = declare(broker), open_session(broker, "r2")
    publish(session, queue, range(5))
    receiver = session.receiver(f"/queues/{queue}")
    take(receiver, 2, None)
    if how == "stop":
        assert broker.stop("r2") == 0
        closed = receiver.await_end()
        assert (closed.scope, closed.condition) == ("connection", "amqp:connection:forced")
    else:
        broker.kill("r2")
    wait_for_counts(broker, queue, 5)
    deliveries = take(open_session(broker).receiver(f"/queues/{queue}"), 5)
    assert [(one.body, one.header.delivery_count or 0) for one in deliveries] == [(body, 0) for body in range(5)]


def test_a_router_that_stops_reports_the_outcomes_of_the_messages_that_it_has_taken(broker, open_session):
    queue, session = declare_on(broker, "n2"), open_session(broker, "r2")
    sender = session.sender(f"/queues/{queue}")
    broker.pause("n2")
    numbers = [sender.publish(message(body)) for body in range(10)]
    late = Connection(broker.address("r2", "amqp"), open_now=False)
    open_session(broker, "r2")  # connections are accepted in order, so `late` has now left the listen backlog
    session.connection.session()  # the router has now read the messages
    broker.processes["r2"].terminate()
    broker.wait_for_log("r2", "event=router_stopping")
    # A client would take a failed SASL outcome for a wrong password, and stop reconnecting.
    late.open()
    assert late.await_end().condition == "amqp:connection:forced"
    broker.resume("n2")
    assert [sender.outcome(number) for number in numbers] == [ACCEPTED] * 10
    assert sender.await_end().condition == "amqp:connection:forced"
    assert broker.processes.pop("r2").wait() == 0


@pytest.mark.parametrize("end", ["link", "session", "connection", "socket"])
def test_presettled_messages_are_stored_although_the_publisher_leaves_at_once(broker, open_session, end):
    queue = declare(broker)
    sender = open_session(broker).sender(f"/queues/{queue}", snd_settle_mode=SETTLED)
    for body in range(50):
        sender.publish(message(body), settled=True)
    # A socket with unread input is reset when it closes, and the kernel then drops its unsent output.
    eventually(lambda: fcntl.ioctl(sender.connection.socket, termios.TIOCOUTQ, bytes(4)) == bytes(4))
    {"link": sender.close, "session": sender.session.close, "connection": sender.connection.close,
     "socket": sender.connection.disconnect}[end]()
    assert bodies(take(open_session(broker).receiver(f"/queues/{queue}"), 50)) == list(range(50))
