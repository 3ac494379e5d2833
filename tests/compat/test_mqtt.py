"""Runs the conversions between MQTT and AMQP on RabbitMQ, and migrates the sessions of its MQTT plugin."""

import functools
import uuid

import pytest

import servers
from cluster import SOURCE, eventually, fetch, running_cluster
from mqtt_client import Client
from mqtt_conversion_scenarios import LikeRabbitMq, Site
from mqtt_migration import BACKLOG, FILTERS, SESSIONS, check_moved_sessions
from ports import reserve_port

GUEST = ("guest", "guest")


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
    made = Site(addresses["amqp"], addresses["mqtt"], vhost)
    yield made
    made.close()


class TestRabbitMq(LikeRabbitMq):
    pass


def test_devices_resume_their_migrated_sessions(addresses, tmp_path):
    connect = functools.partial(Client, addresses["mqtt"], user="guest", password="guest")
    for name, options in SESSIONS.items():
        device = connect(name, clean_start=False, **options)
        for topic_filter, qos in FILTERS.items():
            device.subscribe(topic_filter, qos=qos)
        device.disconnect()
    clean = connect("clean")
    for qos in 0, 1:
        clean.subscribe(f"clean/{qos}", qos=qos)
    for number in range(BACKLOG):
        for topic in "low/a", "high/a":
            clean.publish(topic, b"%d" % number, qos=1)

    with running_cluster(tmp_path, nodes=1, mqtt=True) as cluster:
        command = "migrate", "--from", f"http://{addresses['api']}", "--vhost", "/"
        report = cluster.segue(*command, "--check")
        assert "retained messages" in report and "listener" not in report
        assert f"{4 * BACKLOG} messages moved" in cluster.segue(*command, "--yes")
        assert sorted(queue["name"] for queue in cluster.get("queues", login=GUEST)) == [
            "mqtt-subscription-newqos1", "mqtt-subscription-oldqos1"]
        check_moved_sessions(functools.partial(Client, cluster.address(listener="mqtt"), user="guest", password="guest"))
