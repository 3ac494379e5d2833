"""Runs the conversions of AMQP 1.0 messages on RabbitMQ, and compares those of random messages with Segue's."""

import contextlib
import random
import uuid

import pytest

import servers
from amqp10_client import Raw, Symbol, ULong, message
from amqp10_conversion_scenarios import (ALL_PROPERTIES, BODIES, NESTED_VALUES, SIMPLE_VALUES, LikeRabbitMq, Site,
                                         amqp10_map, typed)
from cluster import SOURCE, eventually, fetch, running_cluster
from ports import reserve_port

GUEST = ("guest", "guest")
MESSAGES = 200


@pytest.fixture(scope="module")
def addresses(tmp_path_factory):
    """Runs RabbitMQ, and yields the addresses of its listeners by name."""
    mqtt, api = reserve_port(), reserve_port()
    with servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path_factory.mktemp("rabbitmq"),
                          management_port=api, plugins=["rabbitmq_mqtt"],
                          settings=[f"mqtt.listeners.tcp.1 = 127.0.0.1:{mqtt}"]) as amqp:
        eventually(lambda: servers.is_listening(mqtt) and servers.is_listening(api))
        yield {name: f"127.0.0.1:{port}" for name, port in {"amqp": amqp, "mqtt": mqtt, "api": api}.items()}


@pytest.fixture
def site(addresses):
    vhost = uuid.uuid4().hex
    assert fetch(addresses["api"], "PUT", f"/api/vhosts/{vhost}", {}, login=GUEST).status == 201
    with contextlib.closing(Site(addresses["amqp"], addresses["mqtt"], vhost)) as made:
        yield made


class TestRabbitMq(LikeRabbitMq):
    pass


def random_message(rng):
    def some(entries):
        return dict(rng.sample(list(entries.items()), rng.randrange(len(entries) + 1)))

    ids = ["text", "i" * 300, ULong(2**64 - 1), b"\0", uuid.UUID(int=rng.getrandbits(128))]
    simple = amqp10_map(SIMPLE_VALUES) | {"symbol": Symbol("s"), "binary": b"text", "ulong": ULong(5)}
    annotations = {f"x-{name}": value for name, value in simple.items()} | amqp10_map(NESTED_VALUES)
    fields = ALL_PROPERTIES | {"message_id": rng.choice(ids), "correlation_id": rng.choice(ids),
                               "reply_to": rng.choice(["/queues/a%20b", "/exchanges/e", "name", "/queues/%"])}
    # RabbitMQ omits the delivery mode of a transient message.
    header = some({"priority": rng.choice([0, 4, 255]), "ttl": 600_000}) | {"durable": True}
    body = rng.choice(list(BODIES.values()))
    return message(Raw(body), header, some(annotations | {"x-basic-type": "t"}), some(simple), **some(fields))


def conversions(site, payload, adds_binary_id=False):
    """Returns what AMQP 0-9-1 receives for a message, and what AMQP 1.0 receives when that is published again."""
    site.send(payload, "/queues/first")
    old = site.get("first")
    site.channel.publish("q", old.body, encoded=old.encoded_properties)
    new = site.receive()
    fields = dict(new.properties.fields)
    binary_id = (old.properties.headers or {}).get("x-correlation-id")
    if adds_binary_id and isinstance(binary_id, bytes):  # a documented difference from RabbitMQ
        assert fields.pop("correlation_id") == binary_id
    return (old.encoded_properties, old.body, new.header,
            typed(new.annotations), typed(fields), typed(new.application_properties), new.bodies)


def test_random_messages_convert_alike(site, tmp_path):
    seed = random.randrange(2**32)
    print("seed", seed)
    rng = random.Random(seed)
    with running_cluster(tmp_path, nodes=1) as cluster:
        cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        with contextlib.closing(Site(cluster.address(listener="amqp"), None, "/")) as segue:
            for each in site, segue:
                each.channel.declare("first")
            for _ in range(MESSAGES):
                payload = random_message(rng)
                assert conversions(segue, payload, adds_binary_id=True) == conversions(site, payload)
