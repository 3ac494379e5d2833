"""A source and a target for migrations. Segue stands in for RabbitMQ here; tests/compat uses the real one."""

import functools
import subprocess

import pytest
from pika import spec

from amqp_client import Connection
from cluster import BIN
from ports import reserve_port

LOGIN = ("admin", "p@ss")


def amqp_url(cluster, listener="amqp"):
    return f"{listener}://admin:p%40ss@{cluster.address(listener=listener)}/%2F"


def api_url(cluster):
    return f"http://admin:p%40ss@{cluster.address()}"


def open_channel(cluster, **options):
    return Connection(cluster.address(listener="amqp"), login=LOGIN, **options).channel()


def fill(cluster, queue, bodies, **options):
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    for body in bodies:
        channel.publish(queue, body, **options)
    assert not channel.await_confirms(range(1, len(bodies) + 1))
    channel.connection.close()


def numbered(count):
    return [b"%d" % number for number in range(count)]


def drain(cluster, queue, **options):
    channel = open_channel(cluster, **options)
    count = channel.ready(queue)
    channel.consume(queue, no_ack=True)
    return [channel.receive() for _ in range(count)]


def bodies_in(cluster, queue):
    return [message.body for message in drain(cluster, queue)]


def length(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}", login=LOGIN)["messages"]


@functools.cache
def password_hash():
    return subprocess.check_output([BIN / "segue", "user", "hash"], input=LOGIN[1], text=True).strip()


@pytest.fixture
def make_broker(make_cluster):
    """Returns a function that starts a cluster with an administrator and the queue "q"."""

    def make(settings=None, nodes=1, host=None, **router):
        router["amqp_listen"] = f"127.0.0.1:{reserve_port()}"  # stays the same after a restart
        made = make_cluster(nodes=nodes, host=host, router=router, settings=settings)
        made.api("PUT", "users/admin", {"password_hash": password_hash(), "tags": "administrator,impersonator"})
        made.login = LOGIN
        made.api("PUT", "queues/%2F/q", {"durable": True})
        return made

    return make


@pytest.fixture
def source(make_broker):
    return make_broker()


@pytest.fixture
def target(make_broker):
    return make_broker()


def migrate(source, *options):
    return "migrate", "--from", api_url(source), "--yes", *options
