"""Backlogs that fill real disks. Each node gets a small tmpfs, which needs permission to mount."""

import subprocess

import pika
import pytest
from pika import spec

from build_settings import SANITIZED
from cluster import eventually
from cluster_helpers import outcome
from queue_helpers import open_channel
from small_disks import on_disks  # noqa: F401 (a fixture)
from tenant_checks import memory_mib

pytestmark = pytest.mark.slow  # needs root

BODY = bytes(256 << 10)


def confirming_channel(cluster):
    url = f"amqp://guest:guest@{cluster.address(listener='amqp')}/?heartbeat=0"
    channel = pika.BlockingConnection(pika.URLParameters(url)).channel()
    channel.confirm_delivery()
    return channel


def fill(channel, queue):
    """Publishes until a disk is full, and returns the number of confirmed messages."""
    # Only a queue's own consumers get that far. Other publishers are stopped earlier.
    consumer = channel.connection.channel()
    consumer.basic_qos(prefetch_count=1)
    consumer.basic_consume(queue, lambda *_: None)
    for confirmed in range(1000):
        try:
            channel.basic_publish("", queue, BODY)
        except pika.exceptions.NackError:
            channel.connection.process_data_events()
            consumer.close()
            return confirmed
    pytest.fail("the disks did not fill")


def wait_for_advice(cluster, advice):
    """Waits until `segue status` fails and gives `advice`, and returns its output."""
    return eventually(lambda: (result := outcome(cluster, "status"))[0] == 1 and advice in result[1] and result[1])


def test_a_full_replica_returns_when_the_backlog_is_consumed(on_disks):
    cluster = on_disks(110, 110, 80, replicas=3)
    cluster.wait_until_in_sync()
    channel = confirming_channel(cluster)
    channel.queue_declare("q", durable=True)
    confirmed = fill(channel, "q")
    wait_for_advice(cluster, "n3 is blocking publishes")
    cluster.restart("n3", wait=False)

    for _ in range(confirmed - 10):
        method, _, _ = eventually(lambda: (got := channel.basic_get("q"))[0] and got)
        channel.basic_ack(method.delivery_tag)
    eventually(lambda: outcome(cluster, "status")[0] == 0)

    cluster.kill("n1")
    channel = confirming_channel(cluster)
    channel.basic_publish("", "q", b"last")
    bodies = []
    while b"last" not in bodies:
        bodies.append(eventually(lambda: channel.basic_get("q", auto_ack=True)[2]))
    assert bodies.count(BODY) >= 10


def test_the_advice_fits_what_fills_the_disk(on_disks):
    cluster = on_disks(90)
    channel = confirming_channel(cluster)
    for arguments, advice in (({}, "consume messages"), ({"x-queue-type": "stream"}, "lower their retention")):
        channel.queue_declare("q", durable=True, arguments=arguments)
        fill(channel, "q")
        wait_for_advice(cluster, advice)
        channel.queue_delete("q")
        eventually(lambda: outcome(cluster, "status")[0] == 0)

    subprocess.run(["dd", "if=/dev/zero", f"of={cluster.data_dir('n1') / 'other'}", "bs=1M"], capture_output=True)
    assert "consume" not in wait_for_advice(cluster, "remove other files")


@pytest.mark.skipif(SANITIZED, reason="a sanitizer needs more memory")
def test_a_replay_on_a_full_disk_stays_within_the_memory_limit(on_disks):
    cluster = on_disks(400, settings={"memory_limit": "96MiB", "storage": {"free_disk_limit": "16MiB"}})
    channel = open_channel(cluster)
    for number in range(300):
        channel.declare(f"q{number}")
        channel.call(spec.Queue.Bind(queue=f"q{number}", exchange="amq.fanout"))
    channel.call(spec.Confirm.Select())
    for _ in range(5000):
        channel.publish("", bytes(100), "amq.fanout")
    assert not channel.await_confirms(range(1, 5001))
    cluster.kill("n1")
    with open(cluster.data_dir("n1") / "filler", "w") as filler:
        subprocess.run(["cat", "/dev/zero"], stdout=filler, stderr=subprocess.DEVNULL)
    cluster.start("n1")
    eventually(lambda: cluster.get("queues/%2F/q299?allow_down=true").get("messages") == 5000)
    assert memory_mib(cluster.processes["n1"], "VmHWM") < 96
