"""Fixtures that give each STOMP test an empty virtual host."""

import contextlib
import uuid
from urllib.parse import quote

import pytest
from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import eventually, fetch, running_cluster
from stomp_client import Client

GUEST = ("guest", "guest")


class Site:
    """A new virtual host of Segue or RabbitMQ. `addresses` has the listeners "stomp", "amqp" and "http"."""

    def __init__(self, addresses, is_segue=True):
        self.addresses, self.is_segue, self.vhost, self.clients = addresses, is_segue, uuid.uuid4().hex[:12], []
        self.api("PUT", "vhosts/{}", {})
        self.amqp = Connection(addresses["amqp"], vhost=self.vhost)
        self.channel = self.amqp.channel()
        self.channel.call(spec.Confirm.Select())

    def api(self, method, path, body=None):
        """Calls the HTTP API. "{}" in `path` stands for the virtual host."""
        response = fetch(self.addresses["http"], method, "/api/" + path.format(self.vhost), body, login=GUEST)
        assert response.status < 300, response
        return response

    def connect(self, version="1.2", **headers):
        self.clients.append(Client(self.addresses["stomp"], version, **{"host": self.vhost} | headers))
        return self.clients[-1]

    def subscriber(self, destination, version="1.2", **headers):
        client = self.connect(version)
        client.subscribe(destination, **headers)
        return client

    def send(self, destination, *bodies, **headers):
        """Sends messages with receipts, on a STOMP connection of its own."""
        with self.connect() as client:
            for body in bodies:
                client.publish(destination, body, **headers)

    def publish(self, key, body=b"", exchange="", **values):
        """Publishes a message with AMQP, and waits for its confirm."""
        self.channel.publish(key, body, exchange, properties(**values))
        assert isinstance(self.channel.receive(), spec.Basic.Ack)

    def get(self, queue):
        """Waits for a message, and takes it with AMQP."""
        if not self.is_segue:
            # RabbitMQ declares the queue of a SEND asynchronously, even after the receipt for a DISCONNECT.
            eventually(lambda: self.exists(queue))
        return eventually(lambda: self.channel.get(queue))

    def take(self, queue, count):
        """Returns the bodies of the next `count` messages, and asserts that no other is ready."""
        taken = [self.get(queue).body.decode() for _ in range(count)]
        assert self.channel.get(queue) is None
        return taken

    def exists(self, queue):
        try:
            self.amqp.channel().ready(queue)
        except Closed as closed:
            return closed.code != 404
        return True

    def queues(self):
        return {queue["name"]: queue for queue in self.api("GET", "queues/{}").json}

    def queue(self, name):
        return self.api("GET", "queues/{}/" + quote(name, safe="")).json

    def close(self):
        for client in self.clients:
            client.abort()
        self.amqp.disconnect()


def addresses_of(cluster, router="r1"):
    return {listener: cluster.address(router, listener) for listener in ("stomp", "amqp", "http")}


def add_guest(cluster):
    """Creates RabbitMQ's default user."""
    cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
    cluster.login = GUEST
    cluster.api("PUT", "permissions/%2F/guest", {"configure": ".*", "write": ".*", "read": ".*"})


@pytest.fixture(scope="module")
def shared_cluster():
    with running_cluster(stomp=True) as cluster:
        add_guest(cluster)
        yield cluster


@pytest.fixture
def site(shared_cluster):
    with contextlib.closing(Site(addresses_of(shared_cluster))) as opened:
        yield opened


def bodies(messages):
    return [message.body.decode() for message in messages]
