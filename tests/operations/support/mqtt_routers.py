"""Connects MQTT clients to the routers of a Cluster, which may be recovering from a fault."""

import contextlib
import uuid

import pytest

from cluster import eventually
from monitoring import Scrape
from mqtt_client import Client, Closed


@pytest.fixture
def name():
    """A client id and topic that no other test uses."""
    return uuid.uuid4().hex[:12]


def connect(cluster, client_id=None, router="r1", **arguments):
    """Connects, and retries while the broker is unavailable."""
    def attempt():
        with contextlib.suppress(Closed):
            return Client(cluster.address(router, "mqtt"), client_id, **arguments)

    return eventually(attempt)


def keep(cluster, client_id, router="r1", **arguments):
    return connect(cluster, client_id, router, clean_start=False, session_expiry=3600, **arguments)


def resume(cluster, client_id, router="r1", **arguments):
    client = keep(cluster, client_id, router, **arguments)
    assert client.connack.session_present
    return client


def queue_of(client_id):
    return f"mqtt-subscription-{client_id}qos1"


def send(cluster, topic, *bodies, qos=1, router="r1", **arguments):
    with connect(cluster, router=router) as client:
        for body in bodies:
            assert client.publish(topic, body, qos, **arguments).reason < 0x80


def retained(cluster, topic_filter, router="r1", **login):
    """Returns the retained values that a new subscriber receives, by topic."""
    with connect(cluster, router=router, **login) as reader:
        reader.subscribe(topic_filter, qos=1)
        return {message.topic: message.payload.decode() for message in reader.drain() if message.retain}


def connection_count(cluster, *routers):
    """Returns the number of MQTT connections that have logged in, and have not finished closing."""
    return Scrape(cluster, *routers)("segue_router_mqtt_connections")
