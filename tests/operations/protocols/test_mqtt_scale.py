"""A router admits far more MQTT sessions than sessions of other protocols."""

import contextlib

import pika
import pytest

from mqtt_client import Client

pytestmark = pytest.mark.not_sanitized("measures how many sessions fit into a memory limit")

AMQP_SESSIONS = 512  # one per 128 KiB of the router's memory_limit


def test_devices_exceed_the_limit_of_amqp_and_leave_room_for_its_clients(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, router={"memory_limit": "64MiB"})
    cluster.wait_for_log("r1", f"event=sessions_limited_by_memory max_sessions={AMQP_SESSIONS} ")
    address = cluster.address(listener="mqtt")
    with contextlib.ExitStack() as stack:
        devices = [stack.enter_context(Client(address)) for _ in range(AMQP_SESSIONS + 100)]
        assert devices[-1].subscribe("commands", qos=1) == [1]
        with pika.BlockingConnection(pika.URLParameters(f"amqp://{cluster.address(listener='amqp')}")) as connection:
            connection.channel().basic_publish("amq.topic", "commands", b"restart")
            assert devices[-1].message().payload == b"restart"
        for device in devices:
            device.ping()
