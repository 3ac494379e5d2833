"""Steps that the tests of keyed queues and of streams share."""

import subprocess

from pika import spec

from amqp_client import Connection, Message, properties
from cluster import TIMEOUT, eventually


def open_channel(cluster, prefetch=0):
    channel = Connection(cluster.address(listener="amqp")).channel()
    channel.call(spec.Basic.Qos(prefetch_count=prefetch))
    return channel


def publish(cluster, queue, bodies, properties_of=lambda body: {}):
    """Publishes with confirms. `properties_of` returns the properties for a body."""
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    frames = [channel.publish_frames(queue, body, encoded=properties(**properties_of(body))) for body in bodies]
    for first in range(0, len(frames), 500):
        batch = frames[first:first + 500]
        channel.connection.write(b"".join(batch))
        assert not channel.await_confirms(range(first + 1, first + len(batch) + 1))
    channel.connection.close()


def take(channel, count, ack=True):
    """Returns the next `count` deliveries."""
    messages = []
    for _ in range(count):
        messages.append(channel.receive())
        if ack:
            channel.ack(messages[-1].method.delivery_tag)
    return messages


def pending(channel, queue):
    """Returns the deliveries that the queue has sent so far. The reply to a declare arrives after them."""
    messages = []
    for _ in range(2):
        channel.send(spec.Queue.Declare(queue=queue, passive=True))
        while isinstance(answer := channel.receive(), Message):
            messages.append(answer)
    return messages


def bodies(messages):
    return [message.body for message in messages]


def refusal(cluster, *arguments):
    """Returns the error of a `segue` command that must fail."""
    process = cluster.spawn(*arguments, stderr=subprocess.PIPE)
    _, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 1
    return errors


def status(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}?allow_down=true")


def set_policy(cluster, queue, definition):
    cluster.api("PUT", "policies/%2F/p", {"pattern": f"^{queue}$", "definition": definition})
    eventually(lambda: status(cluster, queue).get("effective_policy_definition") == definition)


def interrupt(cluster, queue, fault):
    """Moves the queue's shard, or stops or kills its node. A replicated cluster then fails over."""
    before = status(cluster, queue)
    if fault == "move":
        cluster.segue("shard", "move", before["shard"], "n1" if before["node"] == "n2" else "n2", "--wait")
        return
    cluster.stop(before["node"]) if fault == "restart" else cluster.kill(before["node"])
    if fault == "failover":
        eventually(lambda: status(cluster, queue)["node"] != before["node"])
    else:
        cluster.start(before["node"])
    eventually(lambda: status(cluster, queue)["state"] == "running")


def cluster_for(fault, make_cluster, **options):
    if fault != "failover":
        return make_cluster(**options)
    cluster = make_cluster(nodes=3, replicas=3, settings={"shards": 4}, **options)
    cluster.wait_until_in_sync()
    return cluster


FAULTS = ["move", "restart", "kill", "failover"]


def declare_on_each_shard(cluster):
    """Returns a dict with a new queue for each shard."""
    channel, queues, number = open_channel(cluster), {}, 0
    while len(queues) < cluster.config["shards"]:
        channel.declare(queue := f"q{(number := number + 1)}")
        queues.setdefault(status(cluster, queue)["shard"], queue)
    return queues
