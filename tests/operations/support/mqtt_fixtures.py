"""Fixtures that give each MQTT test an empty broker.

With SEGUE_TEST_MOSQUITTO=1 that broker is Mosquitto, which gives a second opinion on a test's expectations. Some tests
then fail, because Mosquitto departs from the specifications or makes other choices.
"""

import contextlib
import os
import uuid
from urllib.parse import quote

import pytest

from cluster import TIMEOUT, eventually, running_cluster
from mosquitto import running_mosquitto
from mqtt_client import V3, V5, Client

USES_MOSQUITTO = os.environ.get("SEGUE_TEST_MOSQUITTO") == "1"
only_segue = pytest.mark.skipif(USES_MOSQUITTO, reason="tests a feature or a choice of Segue")
both_versions = pytest.mark.parametrize("version", [V3, V5], ids=["3.1.1", "5"])

MALFORMED, PROTOCOL_ERROR, TAKEN_OVER = 0x81, 0x82, 0x8E


class Broker:
    """Opens connections to `address`, or to a new virtual host of `cluster`."""

    def __init__(self, cluster=None, address=None):
        self.cluster, self.address, self.clients = cluster, address or cluster.address(listener="mqtt"), []
        self.vhost = uuid.uuid4().hex[:12]
        self.login = {"user": f"{self.vhost}:guest", "password": "guest"}
        if cluster:
            cluster.api("PUT", f"vhosts/{self.vhost}", {})

    def connect(self, client_id=None, version=V5, **arguments):
        arguments = self.login | {"timeout": 3 if USES_MOSQUITTO else TIMEOUT} | arguments
        self.clients.append(Client(self.address, client_id, version, **arguments))
        return self.clients[-1]

    def resume(self, client_id, version=V5, **arguments):
        """Connects to a kept session, which is created unless it exists."""
        return self.connect(client_id, version, **{"clean_start": False, "session_expiry": 3600} | arguments)

    def subscriber(self, topic_filter, qos=1, version=V5, **options):
        client = self.connect(version=version)
        assert client.subscribe(topic_filter, qos=qos, **options) == [qos]
        return client

    def publish(self, topic, *payloads, qos=1, **arguments):
        """Publishes on a connection of its own, and returns once the broker has routed the messages."""
        with self.connect() as client:
            for payload in payloads or [b""]:
                answer = client.publish(topic, payload, qos, **arguments)
                assert not qos or answer.reason < 0x80, answer
            if not qos:
                client.drain()

    def queues(self):
        return {queue["name"]: queue for queue in self.cluster.get(f"queues/{self.vhost}")}

    def queue(self, name):
        return self.cluster.get(f"queues/{self.vhost}/{quote(name, safe='')}")

    def set_policy(self, pattern, definition, **options):
        self.cluster.api("PUT", f"policies/{self.vhost}/p", {"pattern": pattern, "definition": definition} | options)

    def wait_until_expired(self, client_id):
        eventually(lambda: f"mqtt-subscription-{client_id}qos1" not in self.queues())

    def close(self):
        for client in self.clients:
            client.abort()


@pytest.fixture(scope="module")
def shared_cluster():
    with contextlib.nullcontext() if USES_MOSQUITTO else running_cluster(mqtt=True) as cluster:
        yield cluster


@pytest.fixture
def broker(shared_cluster, tmp_path):
    with running_mosquitto(tmp_path) if USES_MOSQUITTO else contextlib.nullcontext() as address:
        with contextlib.closing(Broker(shared_cluster, address)) as opened:
            yield opened


def payloads(messages):
    return [message.payload.decode() for message in messages]


def topics(messages):
    return [message.topic for message in messages]
