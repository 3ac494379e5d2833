"""`segue migrate` and `segue definitions import` with the queues of RabbitMQ's MQTT plugin."""

import json
import signal

import pytest
from pika import spec

from amqp_client import properties
from cluster import TIMEOUT, eventually
from mqtt_client import Client
from mqtt_migration import BACKLOG, FILTERS, SESSIONS, check_moved_sessions
from ports import reserve_port
from two_brokers import LOGIN, api_url, length, make_broker, migrate, open_channel, source  # noqa: F401

pytestmark = pytest.mark.slow

QUEUES = [f"mqtt-subscription-{name}qos{qos}" for name in SESSIONS for qos in (0, 1)]


@pytest.fixture
def target(make_broker):
    return make_broker(mqtt_listen=f"127.0.0.1:{reserve_port()}")


def connect_to(cluster):
    address = cluster.address(listener="mqtt")
    return lambda *arguments, **options: Client(address, *arguments, user=LOGIN[0], password=LOGIN[1], **options)


def add_sessions(source):
    """Declares the queues and bindings that RabbitMQ 4.2 has for SESSIONS, and fills them. Returns the channel."""
    channel = open_channel(source)
    channel.call(spec.Confirm.Select())
    for name, options in SESSIONS.items():
        for topic_filter, qos in FILTERS.items():
            queue, key = f"mqtt-subscription-{name}qos{qos}", topic_filter.replace("/", ".").replace("+", "*")
            channel.declare(queue, arguments={"x-expires": options.get("session_expiry", 86_400) * 1000})
            arguments = {"x-binding-key": key, "x-mqtt-subscription-opts": {
                "no-local": False, "qos": qos, "retain-as-published": False, "retain-handling": 0}}
            channel.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key=key,
                                         arguments=arguments if name == "new" else {}))
    for number in range(BACKLOG):
        for key in "low.a", "high.a":
            channel.publish(key, b"%d" % number, "amq.topic", properties(delivery_mode=2))
    assert not channel.await_confirms(range(1, 2 * BACKLOG + 1))
    return channel


def mqtt_queues(cluster):
    return {one["name"]: one["arguments"].get("x-expires") for one in cluster.get("queues") if "mqtt-" in one["name"]}


def test_devices_resume_their_sessions_and_connected_ones_are_skipped(source, target):
    channel = add_sessions(source)
    channel.declare("mqtt-will-new")
    channel.declare("mqtt-subscription-cleanqos1", exclusive=True)
    channel.declare("mqtt-subscription-onlineqos0")
    channel.consume("mqtt-subscription-onlineqos0")
    report = target.segue(*migrate(source), code=1)
    assert f"{4 * BACKLOG} messages moved" in report and "skipped: has 1 consumer at the source" in report
    assert "retained messages and delayed wills are not moved" in report and "no such listener" not in report
    assert mqtt_queues(target) == {"mqtt-subscription-oldqos1": 86_400_000, "mqtt-subscription-newqos1": 3_600_000}
    check_moved_sessions(connect_to(target))


def test_the_check_names_sessions_that_would_expire_sooner(source, target):
    add_sessions(source)
    check = ("migrate", "--from", api_url(source), "--check")
    assert "max_session_expiry" not in target.segue(*check)
    open_channel(source).declare("mqtt-subscription-foreverqos1")
    assert "mqtt.max_session_expiry" in target.segue(*check)


def test_a_length_limit_applies_to_both_queues_together(source, target):
    add_sessions(source)
    source.api("PUT", "policies/%2F/limit", {"pattern": "^mqtt-", "definition": {"max-length": BACKLOG + 5}})
    target.segue(*migrate(source), code=1)
    assert [length(source, queue) for queue in QUEUES if queue.endswith("1")] == [0, 0]
    for name in SESSIONS:
        moved = length(target, f"mqtt-subscription-{name}qos1")
        assert moved + length(source, f"mqtt-subscription-{name}qos0") == 2 * BACKLOG


def test_sessions_neither_follow_nor_go_back(source, make_broker):
    add_sessions(source)
    target = make_broker()
    report = json.loads(target.segue("migrate", "--from", api_url(source), "--check", "--json"))
    assert {"MQTT", "listener 'mqtt'"} <= {note["object"] for note in report["differences"]}

    open_channel(source).declare("other")
    following = target.spawn(*migrate(source, "--follow"))
    eventually(lambda: len(target.get("queues")) > 1)
    following.send_signal(signal.SIGINT)
    assert following.wait(TIMEOUT) == 1
    report = source.segue("migrate", "--to", api_url(target), "--yes", code=1)
    assert "MQTT sessions: cannot move to RabbitMQ" in report
    assert not mqtt_queues(target) and [length(source, queue) for queue in QUEUES] == [BACKLOG] * 4


def test_an_import_merges_the_queues_and_can_be_repeated(source, target):
    add_sessions(source)
    document = json.dumps({key: source.get("definitions")[key] for key in ("queues", "bindings")})
    target.segue("definitions", "import", stdin=document)
    target.segue("definitions", "diff", stdin=document)
    assert sorted(mqtt_queues(target)) == ["mqtt-subscription-newqos1", "mqtt-subscription-oldqos1"]
    channel = open_channel(target)
    for number in range(BACKLOG):
        for key in "low.a", "high.a":
            channel.publish(key, b"%d" % number, "amq.topic", properties(delivery_mode=2))
    check_moved_sessions(connect_to(target))
