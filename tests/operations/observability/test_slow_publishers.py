"""The state of a publishing connection, and the reason why it is slowed down or blocked."""

import json
import re
import signal

import pika
import pytest
from pika import spec

from amqp_client import Connection, properties
from cluster import SOURCE, eventually
from monitoring import Scrape
from queue_helpers import status

pytestmark = pytest.mark.slow

METRIC = "segue_router_throttled_sessions"
RUNNING = ("running", None, None)
PAGE = (SOURCE / "docs/how-to/troubleshoot-a-queue.md").read_text()
DOCUMENTED = re.findall(r"^\| `(\w+)` \| `(\w+)` \|", PAGE, re.M)


def publisher(cluster, vhost="/"):
    """Returns a channel with confirms, whose connection has declared the queue "q"."""
    channel = Connection(cluster.address(listener="amqp"), vhost=vhost).channel()
    channel.call(spec.Confirm.Select())
    channel.declare("q")
    return channel


def described(cluster, channel):
    port = channel.connection.socket.getsockname()[1]
    return next(connection for connection in cluster.get("connections") if connection["peer_port"] == port)


def state(cluster, channel):
    connection = described(cluster, channel)
    return connection["state"], connection.get("throttle_reason"), connection.get("throttle_node")


def wait_for_state(cluster, channel, *expected, action=lambda: None):
    seen = []

    def probe():
        action()
        seen.append(state(cluster, channel))
        return seen[-1] == expected

    try:
        eventually(probe)
    except AssertionError:
        pytest.fail(f"expected {expected}, but saw {set(seen)}")


def accepts(channel, queue="q", body=b""):
    channel.publish(queue, body)
    return isinstance(channel.receive(), spec.Basic.Ack)


def counted(cluster):
    return {labels["reason"]: value for labels, value in Scrape(cluster, "r1").select(METRIC) if value}


def queue_on(cluster, channel, wanted):
    """Declares queues until the node of one satisfies `wanted`, and returns that queue's name and node."""
    for number in range(100):
        channel.declare(name := f"q{number}")
        if wanted(node := status(cluster, name)["node"]):
            return name, node
    pytest.fail("no queue is on such a node")


def set_free_disk_limit(cluster, limit, *nodes):
    cluster.config["storage"]["free_disk_limit"] = limit
    cluster.write_config()
    for node in nodes:
        cluster.processes[node].send_signal(signal.SIGHUP)


def test_the_table_lists_every_reason_in_the_order_of_precedence(cluster):
    schema = (SOURCE / "common/proto/segue/v1/shared.proto").read_text()
    numbers = {name.lower(): int(number) for name, number in re.findall(r"THROTTLE_(\w+) = ([1-9]\d*);", schema)}
    assert DOCUMENTED == [(name, "blocked" if numbers[name] >= numbers["shard_unavailable"] else "flow")
                          for name in sorted(numbers, key=numbers.get, reverse=True)]
    assert {labels["reason"] for labels, _ in Scrape(cluster, "r1").select(METRIC)} == set(numbers)


def test_an_ordinary_publisher_is_running(cluster):
    channel = pika.BlockingConnection(pika.URLParameters(f"amqp://{cluster.address(listener='amqp')}")).channel()
    channel.confirm_delivery()
    channel.queue_declare("q", durable=True)
    channel.basic_publish("", "q", b"the first publish may wait for the catalog")
    eventually(lambda: not counted(cluster))
    for _ in range(20):
        channel.basic_publish("", "q", b"body")
        connection, = cluster.get("connections")
        assert connection["state"] == "running" and "throttle_reason" not in connection
    assert [found["state"] for found in cluster.get("channels")] == ["running"]


def test_a_node_that_is_down_is_named_everywhere(make_cluster):
    cluster = make_cluster(settings={"limits": {"max_unconfirmed": 10}})
    channel, bystander = publisher(cluster), publisher(cluster)
    channel.connection.channel()
    queue, _ = queue_on(cluster, channel, lambda node: node == "n2")
    elsewhere, _ = queue_on(cluster, channel, lambda node: node == "n1")
    cluster.stop("n2")
    channel.connection.write(channel.publish_frames(queue) * 30)  # also reaches max_unconfirmed
    wait_for_state(cluster, channel, "blocked", "shard_unavailable", "n2")

    assert accepts(bystander, elsewhere) and state(cluster, bystander) == RUNNING
    assert counted(cluster) == {"shard_unavailable": 1}
    name = described(cluster, channel)["name"]
    assert [found["state"] for found in cluster.get(f"connections/{name}/channels")] == ["flow", "running"]
    assert "blocked (shard_unavailable on n2)" in cluster.segue("connection", "show", name)
    assert cluster.segue("connection", "list").count("blocked (shard_unavailable on n2)") == 1
    assert json.loads(cluster.segue("connection", "show", name, "--json"))["throttle_reason"] == "shard_unavailable"

    cluster.start("n2")
    assert not channel.await_confirms(range(1, 31))
    wait_for_state(cluster, channel, *RUNNING)
    assert not counted(cluster)


def test_the_disk_alarm_of_one_partitions_node(cluster):
    channel = publisher(cluster)
    channel.declare("k", arguments={"x-partitions": 4, "x-key-source": "routing-key"})
    channel.call(spec.Queue.Bind(queue="k", exchange="amq.fanout"))

    def publish_keys():
        for key in range(32):
            channel.publish(str(key), exchange="amq.fanout")

    set_free_disk_limit(cluster, "16TiB", "n2")
    wait_for_state(cluster, channel, "blocked", "disk_alarm", "n2", action=publish_keys)
    set_free_disk_limit(cluster, "0", "n2")
    wait_for_state(cluster, channel, *RUNNING, action=publish_keys)


def test_a_tenants_quota_blocks_only_that_tenant(cluster):
    cluster.api("PUT", "vhosts/v", {"limits": {"max-bytes": 100_000}})
    tenant, neighbor = publisher(cluster, "v"), publisher(cluster)
    wait_for_state(cluster, tenant, "blocked", "vhost_quota", None, action=lambda: accepts(tenant, body=bytes(50_000)))
    assert accepts(neighbor) and state(cluster, neighbor) == RUNNING
    tenant.call(spec.Queue.Purge(queue="q"))
    wait_for_state(cluster, tenant, *RUNNING, action=lambda: accepts(tenant))


def test_a_slow_disk_fills_the_window(make_cluster):
    cluster = make_cluster(nodes=1, slow_disks=True, settings={"limits": {"max_unconfirmed": 10}})
    channel = publisher(cluster)
    cluster.delay_syncs("n1", 0.3)
    channel.connection.write(channel.publish_frames("q", encoded=properties(delivery_mode=2)) * 2000)
    wait_for_state(cluster, channel, "flow", "unconfirmed_limit", None)
    cluster.delay_syncs("n1", 0)
    assert not channel.await_confirms(range(1, 2001))
    wait_for_state(cluster, channel, *RUNNING)


def test_a_replicas_alarm_names_the_replica(make_cluster):
    cluster = make_cluster(nodes=2, replicas=2, settings={"shards": 2, "replication": {"min_in_sync": 2}})
    channel = publisher(cluster)
    follower = "n1" if status(cluster, "q")["node"] == "n2" else "n2"
    set_free_disk_limit(cluster, "16TiB", follower)
    wait_for_state(cluster, channel, "blocked", "disk_alarm", follower, action=lambda: channel.publish("q"))
    set_free_disk_limit(cluster, "0", follower)
    wait_for_state(cluster, channel, *RUNNING, action=lambda: channel.publish("q"))


def test_a_failover_ends_the_reason(replicated):
    channel = publisher(replicated)
    leader = status(replicated, "q")["node"]
    replicated.etcd.pause()  # delays the failover
    replicated.kill(leader)
    channel.publish("q")
    wait_for_state(replicated, channel, "blocked", "shard_unavailable", leader)
    replicated.etcd.resume()
    assert not channel.await_confirms([1])
    wait_for_state(replicated, channel, *RUNNING)
