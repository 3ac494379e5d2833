"""Publishes that nobody awaits are held while they cannot be stored, because a close would lose them unnoticed."""

import contextlib
import json
import re
import shlex
import signal
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

import amqp10_client
import stomp_client
from amqp_client import Closed, Connection, properties
from build_settings import SANITIZED
from cluster import BIN, eventually, running_cluster
from monitoring import Scrape
from processes import pause_process
from queue_helpers import bodies, pending, publish, status, take
from small_disks import STORAGE, disk_alarm, on_disks  # noqa: F401 (a fixture)
from tenant_checks import memory_mib

pytestmark = pytest.mark.slow

TIMEOUT = 1  # timeouts.shard_unavailable_timeout, in seconds
SETTINGS = {"timeouts": {"shard_unavailable_timeout": f"{TIMEOUT}s"}, "limits": {"max_unconfirmed": 20}}
BODIES = [b"%d" % number for number in range(100)]  # more than a connection's window


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=1, stomp=True, settings=SETTINGS) as cluster:
        yield cluster


def open_channel(cluster, vhost="/"):
    return Connection(cluster.address(listener="amqp"), vhost=vhost).channel()


def declare(channel, **arguments):
    return channel.declare(uuid.uuid4().hex[:12], **arguments).queue


def accepts(channel, queue, body=b""):
    """Requires a channel with confirms."""
    channel.publish(queue, body)
    return isinstance(channel.receive(), spec.Basic.Ack)


def send_all(channel, key, exchange=""):
    channel.connection.write(b"".join(channel.publish_frames(key, body, exchange) for body in BODIES))


def expect(channel, kind):
    assert isinstance(channel.connection.receive(0), kind)


def assert_stored_once(cluster, queue, expected=BODIES):
    channel = open_channel(cluster)
    eventually(lambda: channel.ready(queue) >= len(expected), 20)
    channel.consume(queue, no_ack=True)
    assert bodies([channel.receive() for _ in expected] + pending(channel, queue)) == expected
    channel.connection.close()


def has_blocked_connection(cluster):
    return any(connection["state"] == "blocked" for connection in cluster.get("connections"))


# ---- a full disk


def test_every_protocol_keeps_its_messages_for_as_long_as_a_disk_is_full(broker):
    plain, confirming = open_channel(broker), open_channel(broker)
    queues = [declare(plain) for _ in range(3)]
    confirming.call(spec.Confirm.Select())
    stomp = stomp_client.Client(broker.address(listener="stomp"))
    session = amqp10_client.Connection(broker.address(listener="amqp")).session()
    link = session.sender(f"/queues/{queues[2]}", snd_settle_mode=amqp10_client.SETTLED)
    link.wait(lambda: link.credit > 0)
    credit = link.credit

    with disk_alarm(broker):
        send_all(plain, queues[0])
        expect(plain, spec.Connection.Blocked)
        for body in BODIES:
            stomp.send("SEND", body, destination=f"/amq/queue/{queues[1]}")
        for body in BODIES[:credit]:
            link.publish(amqp10_client.message(body), settled=True)
        assert not accepts(confirming, queues[0])  # this publisher can be told
        time.sleep(2 * TIMEOUT)
        session.connection.session()  # a round trip, which would bring new credit
        assert link.credit == 0 and not link.closed
        assert [confirming.ready(queue) for queue in queues] == [0, 0, 0]

    expect(plain, spec.Connection.Unblocked)
    for body in BODIES[credit:]:
        link.publish(amqp10_client.message(body), settled=True)
    for queue in queues:
        assert_stored_once(broker, queue)
    stomp.disconnect()
    assert session.connection.close().error is None
    plain.connection.close()


def test_a_stop_that_drops_a_blocked_publish_is_logged_as_incomplete(make_cluster):
    cluster = make_cluster(nodes=1, settings={"storage": {"free_disk_limit": "16TiB"}})
    eventually(lambda: cluster.get("nodes/n1")["disk_free_alarm"])
    channel = open_channel(cluster)
    channel.publish(declare(channel), b"blocked")
    expect(channel, spec.Connection.Blocked)
    assert cluster.stop("r1") == 0
    assert re.findall(r"event=router_drained complete=(\w+)", cluster.log("r1")) == ["false"]


@pytest.mark.separate_processes
def test_a_held_message_is_stored_once_in_the_queues_of_a_full_node_and_of_another(make_cluster):
    cluster = make_cluster(settings=SETTINGS)
    channel, queues = open_channel(cluster), {}
    while len(queues) < 2:
        name = declare(channel)
        queues[status(cluster, name)["node"]] = name
    queues["both"] = declare(channel, arguments={"x-partitions": 4, "x-key-source": "routing-key"})
    for queue in queues.values():
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
    with disk_alarm(cluster, "n2"):
        send_all(channel, "key", "amq.fanout")
        expect(channel, spec.Connection.Blocked)
        eventually(lambda: status(cluster, queues["n1"])["messages"])
    for queue in queues.values():
        assert_stored_once(cluster, queue)


@pytest.mark.separate_processes
def test_a_publisher_also_waits_for_the_disk_of_a_required_follower(make_cluster):
    cluster = make_cluster(replicas=2, settings=SETTINGS | {"shards": 2, "replication": {"min_in_sync": 2}})
    queue = declare(channel := open_channel(cluster))
    with disk_alarm(cluster, "n1" if status(cluster, queue)["node"] == "n2" else "n2"):
        sent = []

        def publish_one():
            sent.append(b"%d" % len(sent))
            channel.publish(queue, sent[-1])
            return has_blocked_connection(cluster)

        eventually(publish_one)
        time.sleep(2 * TIMEOUT)
    assert_stored_once(cluster, queue, sent)
    channel.connection.close()


def test_consumers_free_a_real_disk_for_a_blocked_publisher(on_disks):  # noqa: F811
    cluster = on_disks(60, settings={"timeouts": SETTINGS["timeouts"]})
    publisher, consumer, count = open_channel(cluster), open_channel(cluster), 160
    queue = declare(publisher)
    publisher.get(queue)  # only a queue's own consumers can fill the whole disk
    with ThreadPoolExecutor(1) as pool:
        sent = pool.submit(lambda: [publisher.publish(queue, bytes([number]) * (512 << 10)) for number in range(count)])
        eventually(lambda: cluster.get("nodes/n1")["disk_free_alarm"])
        consumer.call(spec.Basic.Qos(prefetch_count=10))
        consumer.consume(queue)
        assert [take(consumer, 1)[0].body[0] for _ in range(count)] == list(range(count))
        sent.result()
    assert publisher.ready(queue) == 0


@pytest.mark.separate_processes
def test_consumers_free_a_real_disk_after_a_burst_that_is_larger_than_the_disk(on_disks):  # noqa: F811
    cluster = on_disks(40, settings={"storage": STORAGE | {"free_disk_limit": "4MiB"}})
    *publishers, consumer = [open_channel(cluster) for _ in range(5)]
    queue, count = declare(consumer), 24
    for publisher in publishers:
        publisher.get(queue)  # only a queue's own consumers can fill the whole disk
    publish(cluster, queue, [b"first"])
    with ThreadPoolExecutor(len(publishers)) as pool:
        # The node receives the burst at once, before it has measured the free space again.
        pause_process(cluster.processes["n1"])
        sent = pool.map(lambda one: [one.publish(queue, bytes(512 << 10)) for _ in range(count)], publishers)
        eventually(lambda: Scrape(cluster, "r1")("segue_router_unconfirmed_messages") >= 30)
        cluster.processes["n1"].send_signal(signal.SIGCONT)
        eventually(lambda: cluster.get("nodes/n1")["disk_free_alarm"])
        consumer.call(spec.Basic.Qos(prefetch_count=10))
        consumer.consume(queue)
        take(consumer, 1 + count * len(publishers))
        list(sent)
    assert consumer.ready(queue) == 0


def test_a_blocked_connection_acknowledges_until_its_window_is_full_and_is_then_closed(broker):
    worker, other = open_channel(broker), open_channel(broker)
    jobs, results = declare(worker), declare(worker)
    worker.consume(jobs)
    for body in b"done", b"stuck":
        other.publish(jobs, body)
    done, _ = worker.receive(), worker.receive()
    with disk_alarm(broker):
        worker.publish(results, b"held")
        expect(worker, spec.Connection.Blocked)
        worker.ack(done.method.delivery_tag)
        eventually(lambda: status(broker, jobs)["messages"] == 1, 20)

        started = time.monotonic()
        send_all(worker, results)
        with pytest.raises(Closed, match="channel 0: 506 .*separate connections"):
            worker.receive()
        assert time.monotonic() - started >= TIMEOUT
        assert eventually(lambda: other.get(jobs)).body == b"stuck"
        worker.connection.disconnect()
        time.sleep(2 * TIMEOUT)
    # The result of the acknowledged job has outlasted its connection.
    assert eventually(lambda: other.get(results), 20).body == b"held"


def test_a_method_that_waits_on_another_channel_does_not_count_as_a_deadlock(broker):
    consumer, other = open_channel(broker), open_channel(broker)
    publisher, jobs, results = consumer.connection.channel(), declare(consumer), declare(consumer)
    consumer.consume(jobs)
    other.publish(jobs, b"slow")
    consumer.receive()
    with disk_alarm(broker):
        publisher.publish(results, b"held")
        publisher.send(spec.Queue.Declare(queue=results, passive=True))
        expect(consumer, spec.Connection.Blocked)
        time.sleep(2 * TIMEOUT)
    expect(consumer, spec.Connection.Unblocked)
    assert publisher.receive().message_count == 1
    consumer.connection.close()


def test_a_blocked_connection_whose_client_has_gone_takes_no_session(make_cluster):
    broker = make_cluster(nodes=1, settings=SETTINGS)
    channels = few, many, flood = [open_channel(broker) for _ in range(3)]
    queue = declare(few)
    with disk_alarm(broker):
        few.publish(queue)
        send_all(many, queue)  # so that the router no longer reads this socket
        flood.connection.socket.settimeout(0.5)
        with contextlib.suppress(TimeoutError):  # the end of this stream cannot even reach the router
            for _ in range(10_000):
                flood.publish(queue, bytes(10_000))
        for channel in channels:
            expect(channel, spec.Connection.Blocked)
        ports = {channel.connection.socket.getsockname()[1] for channel in channels}
        assert ports <= {connection["peer_port"] for connection in broker.get("connections")}
        assert "client has left" not in broker.segue("connection", "list")
        for channel in channels:
            channel.connection.disconnect()
        eventually(lambda: Scrape(broker, "r1")("segue_router_sessions") == 0, 20)
        assert ports == {one["peer_port"] for one in broker.get("connections") if one.get("client_has_left")}
        assert broker.segue("connection", "list").count("client has left") == 3
    eventually(lambda: ports.isdisjoint(connection["peer_port"] for connection in broker.get("connections")), 20)
    assert open_channel(broker).ready(queue) > 1 + len(BODIES)
    assert "event=blocked_publishes_dropped" not in broker.log("r1")


def test_blocked_connections_leave_half_of_the_sessions_to_others(make_cluster):
    cluster = make_cluster(nodes=1, settings={"limits": {"max_sessions": 10, "max_sessions_per_user": 10}})
    channels = [open_channel(cluster) for _ in range(7)]
    queue = declare(channels[0])
    with disk_alarm(cluster):
        for channel in channels:
            channel.publish(queue, b"held")
            expect(channel, spec.Connection.Blocked)
        for channel in channels[5:]:
            with pytest.raises(Closed, match="channel 0: 506 .*too many publishers"):
                channel.receive()
    for channel in channels[:5]:
        expect(channel, spec.Connection.Unblocked)
    assert_stored_once(cluster, queue, [b"held"] * 5)


@pytest.mark.separate_processes
@pytest.mark.skipif(SANITIZED, reason="a sanitizer needs more memory")
@pytest.mark.parametrize("size", [100_000, 1_000_000])
def test_blocked_connections_leave_memory_to_others(make_cluster, size):
    def flood(channel):
        channel.connection.socket.settimeout(1)
        with contextlib.suppress(OSError):
            for _ in range(1000):
                channel.publish(queue, bytes(size))

    cluster = make_cluster(nodes=1, settings={"memory_limit": "256MiB"})
    reader, channels = open_channel(cluster), [open_channel(cluster) for _ in range(80)]
    queue, backlog = declare(reader), declare(reader)
    publish(cluster, backlog, [bytes(500_000)] * 20)
    before = memory_mib(cluster.processes["r1"], "VmHWM")
    with disk_alarm(cluster), ThreadPoolExecutor(len(channels)) as pool:
        list(pool.map(flood, channels))
        reader.consume(backlog)
        take(reader, 20)
        assert has_blocked_connection(cluster)
        assert memory_mib(cluster.processes["r1"], "VmHWM") - before < 128
        assert sum(connection["state"] == "blocked" for connection in cluster.get("connections")) == len(channels)


# ---- a virtual host over its limit


def full_vhost(cluster, vhost="v"):
    """Fills a new virtual host through its queue "full". Returns a channel with confirms, and one without."""
    cluster.api("PUT", f"vhosts/{vhost}", {"limits": {"max-bytes": 100_000}})
    filler = open_channel(cluster, vhost)
    for queue in "full", "q":
        filler.declare(queue)
    filler.call(spec.Confirm.Select())
    eventually(lambda: not accepts(filler, "full", bytes(60_000)))
    return filler, open_channel(cluster, vhost)


def test_a_full_virtual_host_blocks_a_publisher_until_there_is_space(make_cluster):
    filler, channel = full_vhost(make_cluster(nodes=1, settings={"limits": SETTINGS["limits"]}))
    send_all(channel, "q")
    expect(channel, spec.Connection.Blocked)
    filler.call(spec.Queue.Purge(queue="full"))
    expect(channel, spec.Connection.Unblocked)
    assert channel.ready("q") == len(BODIES)
    assert [channel.get("q").body for _ in BODIES] == BODIES


def test_a_publisher_outlasts_the_timeout_in_a_full_virtual_host_but_gives_up_its_deliveries(broker):
    filler, channel = full_vhost(broker, "tight")
    stomp, worker = stomp_client.Client(broker.address(listener="stomp"), host="tight"), open_channel(broker, "tight")
    stomp.send("SEND", b"stomp", destination="/amq/queue/full")
    send_all(channel, "q")
    expect(channel, spec.Connection.Blocked)
    worker.consume("full")
    worker.receive()
    send_all(worker, "full")
    with pytest.raises(Closed, match="channel 0: 506 .*separate connections"):  # after the timeout
        while True:
            worker.receive()
    assert "because virtual host 'tight' is full" in broker.segue("status")
    eventually(lambda: (message := filler.get("full")) and message.body == b"stomp")
    expect(channel, spec.Connection.Unblocked)
    assert channel.ready("q") == len(BODIES)
    stomp.disconnect()


# ---- a node that is down


def declare_on(cluster, channel, node, **options):
    """Declares a queue on the node, and binds it to amq.fanout."""
    queue = eventually(lambda: status(cluster, name := declare(channel, **options))["node"] == node and name)
    channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
    return queue


def await_timeout(channel, queue):
    """Returns once a publish that is newer than all others has been rejected."""
    channel.call(spec.Confirm.Select())
    channel.publish(queue)
    assert channel.await_confirms([1]) == {1}


@pytest.mark.separate_processes
def test_every_protocol_keeps_its_messages_for_as_long_as_the_only_node_is_down(make_cluster):
    cluster = make_cluster(nodes=1, stomp=True, settings=SETTINGS)
    direct, routed, confirming = (open_channel(cluster) for _ in range(3))
    queues = [declare(direct) for _ in range(4)]
    routed.call(spec.Queue.Bind(queue=queues[1], exchange="amq.fanout"))
    stomp = stomp_client.Client(cluster.address(listener="stomp"))
    session = amqp10_client.Connection(cluster.address(listener="amqp")).session()
    link = session.sender(f"/queues/{queues[3]}", snd_settle_mode=amqp10_client.SETTLED)
    link.wait(lambda: link.credit > 0)
    cluster.kill("n1")
    cluster.wait_for_log("r1", "event=node_down")
    send_all(direct, queues[0])
    send_all(routed, "", "amq.fanout")  # these wait for the catalog
    for body in BODIES:
        stomp.send("SEND", body, destination=f"/amq/queue/{queues[2]}")
    link.publish(amqp10_client.message(BODIES[0]), settled=True)
    await_timeout(confirming, queues[0])
    assert "Publishes wait on 4 connections, because node n1 is down" in cluster.segue("status", code=1)
    cluster.start("n1")
    for queue in queues[:3]:
        assert_stored_once(cluster, queue)
    assert_stored_once(cluster, queues[3], BODIES[:1])
    for channel in direct, routed:
        expect(channel, spec.Connection.Blocked)
        expect(channel, spec.Connection.Unblocked)


@pytest.mark.separate_processes
def test_status_names_the_commands_that_end_the_wait_for_a_catalog_leader_that_is_gone(make_cluster):
    def command_in_status(pattern):
        def find():
            return re.search(f"`({pattern}[^`]*)`", cluster.segue("status", code=1))
        return shlex.split(eventually(find)[1])

    cluster = make_cluster(routers=2, settings=SETTINGS)
    bystander, local = open_channel(cluster), open_channel(cluster)
    remote = Connection(cluster.address("r2", "amqp")).channel()
    lost, alive = (declare_on(cluster, local, node) for node in ("n1", "n2"))
    cluster.wipe("n1")
    for channel in local, remote:
        send_all(channel, lost)
    await_timeout(open_channel(cluster), lost)
    cause = {"reason": "shard_unavailable", "node": "n1", "vhost": "", "connections": 1}
    eventually(lambda: json.loads(cluster.segue("status", "--json", code=1))["blocked_connections"]
               == [cause | {"router": router} for router in ("r1", "r2")])

    assert cluster.segue(*command_in_status("segue connection")[1:]).count("closed") == 2
    for channel in local, remote:
        with pytest.raises(Closed, match="channel 0: 320"):
            channel.receive()
    cluster.wait_for_log("r2", "event=blocked_publishes_dropped .*operator")
    assert "Publishes wait" not in cluster.segue("status", code=1)
    bystander.publish(alive, b"served")
    assert bystander.get(alive).body == b"served"

    # An empty replacement ends the wait without dropping the waiting messages.
    send_all(bystander, lost)
    program, *arguments = command_in_status("segue-node")
    subprocess.run([BIN / program, *arguments], cwd=cluster.directory, check=True)
    cluster.start("n1")
    assert_stored_once(cluster, lost)


@pytest.mark.separate_processes
@pytest.mark.parametrize("has_lasting_queue", [False, True])
def test_only_the_copies_for_temporary_queues_on_a_dead_node_time_out(make_cluster, has_lasting_queue):
    # With two shards, the lasting queue shares its batches with the temporary ones.
    cluster = make_cluster(routers=2, settings={"shards": 2, "timeouts": SETTINGS["timeouts"]}
                           | ({} if has_lasting_queue else {"limits": SETTINGS["limits"]}))
    # The second router places its exclusive queues on the second node.
    owner, publisher = Connection(cluster.address("r2", "amqp")).channel(), open_channel(cluster)
    alive = declare_on(cluster, owner, "n1")
    for options in {"exclusive": True}, {"auto_delete": True}, {"durable": False}:
        declare_on(cluster, owner, "n2", **options)
    lasting = has_lasting_queue and declare_on(cluster, owner, "n2")
    cluster.kill("n2")
    cluster.wait_for_log("r1", "event=node_down")
    send_all(publisher, "", "amq.fanout")
    expect(publisher, spec.Connection.Blocked)
    assert_stored_once(cluster, alive)
    eventually(lambda: Scrape(cluster, "r1")("segue_router_dropped_copies_total", reason="node_down") == 300)
    cluster.wait_for_log("r1", "event=temporary_copies_dropped .*n2")
    if lasting:
        assert has_blocked_connection(cluster)
        cluster.start("n2")
        assert_stored_once(cluster, lasting)
    expect(publisher, spec.Connection.Unblocked)
    publisher.connection.close()


# ---- basic.get


@pytest.mark.parametrize("arguments", [{}, {"x-partitions": 4}], ids=["ordinary", "partitioned"])
def test_a_get_finds_the_publish_of_another_channel_of_its_connection(broker, arguments):
    sender = open_channel(broker)
    receiver, queue = sender.connection.channel(), declare(sender, arguments=arguments)
    for body in BODIES[:50]:
        sender.publish(queue, body, encoded=properties(delivery_mode=2))
        assert (message := receiver.get(queue)) and message.body == body


def test_a_get_waits_only_for_its_own_connection_and_queue_and_only_for_a_second(broker):
    def seconds_until_empty(channel, name):
        started = time.monotonic()
        assert channel.get(name) is None
        return time.monotonic() - started

    sender, stranger = open_channel(broker), open_channel(broker)
    receiver, queue, other = sender.connection.channel(), declare(sender), declare(sender)
    with disk_alarm(broker):
        sender.publish(queue, b"held")
        expect(sender, spec.Connection.Blocked)
        assert 0.9 <= seconds_until_empty(receiver, queue) < 10
        for channel, name in (receiver, other), (stranger, queue):
            eventually(lambda: seconds_until_empty(channel, name) < 0.9, 10)
    assert eventually(lambda: receiver.get(queue)).body == b"held"
