"""Moves backlogs and streams from a real RabbitMQ, also while each of the three parties is killed."""

import contextlib
import signal
import threading
import time

import pytest
from pika import spec

import servers
from amqp_client import Closed, Connection, properties
from cluster import SOURCE, TIMEOUT, eventually, fetch, running_cluster
from ports import reserve_port
from processes import pause_process
from queue_helpers import open_channel, pending, take
from stream_scenarios import OFFSET, Stream, numbers_of

GUEST = ("guest", "guest")
QUEUES = {"classic": {}, "quorum": {"x-queue-type": "quorum"}}
BACKLOG = 100_000
WINDOW = 1000
# A classic queue buffers acknowledgements in memory, and delivers those messages again after a kill.
BUFFERED_ACKS = 4096


class Publisher(threading.Thread):
    """Publishes numbered messages to both queues, and records which were confirmed. Never sends one twice."""

    def __init__(self, address):
        super().__init__(daemon=True)
        self.address, self.confirmed, self.stopping = address, [], threading.Event()

    def run(self):
        sent = 0
        while not self.stopping.wait(0.1):
            with contextlib.suppress(OSError, EOFError, Closed):
                channel = Connection(self.address).channel()
                channel.call(spec.Confirm.Select())
                first = sent
                while not self.stopping.wait(0 if sent < BACKLOG else 0.05):
                    batch = range(sent, sent := sent + 100)
                    for number in batch:
                        channel.publish(f"key.{number}", b"%d" % number, "amq.topic",
                                        properties(delivery_mode=2, user_id="guest"))
                    if not channel.await_confirms(number - first + 1 for number in batch):
                        self.confirmed += batch


def fill_quorum_queue(address):
    """Publishes BACKLOG persistent messages of 1 KiB to the new queue `q`."""
    channel = Connection(address).channel()
    channel.declare("q", arguments=QUEUES["quorum"])
    channel.call(spec.Confirm.Select())
    batch = channel.publish_frames("q", b"x" * 1024, encoded=properties(delivery_mode=2)) * WINDOW
    for first in range(1, BACKLOG, WINDOW):
        channel.connection.write(batch)
        assert not channel.await_confirms(range(first, first + WINDOW))
    channel.connection.close()


def test_one_run_moves_the_whole_backlog_of_a_quorum_queue(rabbitmq, segue):
    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as address, segue() as cluster:
        fill_quorum_queue(address)
        report = cluster.segue("migrate", "--from", f"http://127.0.0.1:{management_port}", "--update", "--yes")
        assert f"{BACKLOG:,} messages moved, 0 counted as left" in report


def test_a_stream_is_copied_in_order_and_a_second_run_copies_only_new_messages(rabbitmq, segue):
    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as address, segue() as cluster:
        source = Stream(address, "s")
        # RabbitMQ skips an offset in each new segment, so a count of the copied messages is not an offset.
        source.declare({"x-stream-max-segment-size-bytes": 20_000})
        for first, end in (0, 5000), (5000, 6500), (6500, 6500):
            for start in range(first, end, 500):
                source.publish(range(start, start + 500), size=100)
            report = cluster.segue("migrate", "--from", f"http://127.0.0.1:{management_port}", "--update", "--yes")
            assert f" {end - first:,} messages moved" in " ".join(["", *report.split()])
            copy = open_channel(cluster, 1000)
            copy.consume("s", arguments={OFFSET: "first"})
            messages = take(copy, end)
            assert numbers_of(messages) == [one.properties.headers[OFFSET] for one in messages] == list(range(end))
            assert not pending(copy, "s")
        assert messages[0].properties.headers["x-segue-origin"].startswith("rabbitmq/rabbitmq-cluster-id-")
        originals = take(source.reader({OFFSET: "first"}), end)
        assert numbers_of(originals) == list(range(end))
        assert originals[-1].properties.headers[OFFSET] >= end


@pytest.mark.parametrize("settings", [{"auto_delete": True}, {"auto_delete": True, "durable": False},
                                      {"arguments": {"x-queue-type": "quorum", "x-single-active-consumer": True}}])
def test_a_shovel_chooses_a_method_that_keeps_the_source_queue(rabbitmq, segue, settings):
    with rabbitmq() as address, segue() as cluster:
        source = Connection(address).channel()
        source.declare("q", **settings)
        source.publish("q")
        eventually(lambda: source.ready("q") == 1)
        Connection(cluster.address(listener="amqp")).channel().declare("q")
        report = cluster.segue("shovel", "--from", f"amqp://{address}/%2F", "--queue", "q", "--once",
                               "--to", f"amqp://{cluster.address(listener='amqp')}/%2F")
        assert "1 message moved" in report
        assert source.ready("q") == 0


@pytest.mark.parametrize("victim", ["rabbitmq", "migrate", "segue"])
def test_a_kill_loses_nothing_and_duplicates_at_most_one_window(tmp_path, victim):
    port, management_port, segue_port = (reserve_port() for _ in range(3))
    address, api = f"127.0.0.1:{port}", f"127.0.0.1:{management_port}"

    def rabbitmq():
        return servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path, port=port,
                                management_port=management_port, stop_signal=signal.SIGKILL)

    with contextlib.ExitStack() as source, running_cluster(
            tmp_path, nodes=1, router={"amqp_listen": f"127.0.0.1:{segue_port}"}, production_defaults=True) as cluster:
        source.enter_context(rabbitmq())
        channel = Connection(address).channel()
        for queue, arguments in QUEUES.items():
            channel.declare(queue, arguments=arguments)
            channel.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key="#"))
        assert fetch(api, "PUT", "/api/users/app", {"password": "app", "tags": "monitoring"}, login=GUEST).status == 201
        publisher = Publisher(address)
        publisher.start()
        while len(publisher.confirmed) < BACKLOG:
            time.sleep(0.1)
        report = cluster.segue("migrate", "--from", f"http://{api}", "--check")
        assert "queue 'quorum': is a quorum queue, and will have a single copy" in report
        publisher.stopping.set()
        publisher.join()

        command = "migrate", "--from", f"http://{api}", "--yes", "--rate", 20_000
        migration = cluster.spawn(*command)
        cluster.login = GUEST
        moved = eventually(lambda: sum(queue["messages"] for queue in cluster.get("queues")))
        assert moved < BACKLOG, "the kill must interrupt the backlog"
        if victim == "rabbitmq":
            source.close()
            # The migration reconnects as soon as it resumes, often before the quorum queue has recovered.
            pause_process(migration)
            source.enter_context(rabbitmq())
            migration.send_signal(signal.SIGCONT)
        elif victim == "migrate":
            migration.kill()
            migration = cluster.spawn(*command)
        else:
            for name in "r1", "n1":
                cluster.kill(name)
            cluster.start_all()
        if migration.wait(3 * TIMEOUT) != 0:
            # RabbitMQ may have counted a queue as empty while it recovered. The exit code says so.
            assert victim == "rabbitmq"
            cluster.segue(*command)
        channel = Connection(address).channel()
        assert not any(map(channel.ready, QUEUES))

        assert cluster.get("whoami", login=("app", "app"))["tags"] == ["monitoring"]
        for queue in QUEUES:
            target = Connection(cluster.address(listener="amqp")).channel()
            count = target.ready(queue)
            target.consume(queue, no_ack=True)
            messages = [target.receive() for _ in range(count)]
            assert all((one.method.exchange, one.method.routing_key, one.properties.user_id)
                       == ("amq.topic", f"key.{int(one.body)}", "guest") for one in messages)
            first_copies = list(dict.fromkeys(int(one.body) for one in messages))
            print(f"{queue}: {len(first_copies)} messages, {count - len(first_copies)} duplicates")
            assert set(first_copies) >= set(publisher.confirmed)
            assert first_copies == sorted(first_copies)
            forgotten = BUFFERED_ACKS if (victim, queue) == ("rabbitmq", "classic") else 0
            assert count - len(first_copies) <= WINDOW + forgotten


def test_acknowledgements_after_a_refused_message_are_not_lost(rabbitmq, segue):
    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as address, segue() as cluster:
        channel = Connection(address).channel()
        channel.declare("q", arguments=QUEUES["quorum"])
        channel.publish("q", encoded=properties(headers={"h": "x" * 131_020}))
        for _ in range(500):
            channel.publish("q")
        eventually(lambda: channel.ready("q") == 501)
        report = cluster.segue("migrate", "--from", f"http://127.0.0.1:{management_port}", "--update", "--yes", code=1)
        assert "500 messages moved" in report
        assert eventually(lambda: channel.ready("q")) == 1
