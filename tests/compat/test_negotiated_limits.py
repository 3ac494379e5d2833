"""Tries the values on both sides of each negotiated limit. Segue must accept whatever RabbitMQ accepts.

The scenarios of AMQP 1.0 do the same for that protocol.
"""

import struct
from functools import partial

import pytest
from pika import spec

import amqp_client
import mqtt_client
import servers
import stomp_fixtures
from amqp_client import BODY, HEADER, NO_PROPERTIES, frame, method_frame, properties
from cluster import SOURCE, eventually, running_cluster
from ports import reserve_port

FRAME_MAX = 8192
PUBLISH = spec.Basic.Publish(routing_key="nowhere")


def tune(addresses, **tuning):
    amqp_client.Connection(addresses["amqp"], **tuning).channel()


def open_channels(addresses, count, first=1):
    connection = amqp_client.Connection(addresses["amqp"], channel_max=10)
    connection.last_channel = first - 1
    for _ in range(count):
        connection.channel()


def send_frames(addresses, data):
    channel = amqp_client.Connection(addresses["amqp"], frame_max=FRAME_MAX).channel()
    channel.connection.write(data)
    channel.call(spec.Basic.Qos(0, 1))


def content(body=b"", encoded=NO_PROPERTIES):
    header = frame(HEADER, 1, struct.pack(">HHQ", 60, 0, len(body)) + encoded)
    return method_frame(1, PUBLISH) + header + (frame(BODY, 1, body) if body else b"")


def header_frame(size):
    """Returns a publish whose header frame has a payload of `size` bytes."""
    padding = size - 12 - len(properties(headers={"padding": ""}))
    return content(encoded=properties(headers={"padding": "x" * padding}))


def method_of_size(size):
    def declare(padding):
        return method_frame(1, spec.Exchange.Declare(exchange="amq.direct", type="direct", passive=True, nowait=True,
                                                     arguments={"padding": "x" * padding}))

    return declare(size + 8 - len(declare(0)))


def mqtt(addresses):
    return mqtt_client.Client(addresses["mqtt"], user="guest", password="guest")


def use_alias(addresses, excess):
    with mqtt(addresses) as client:
        client.publish("a", qos=1, topic_alias=client.connack.properties["topic_alias_maximum"] + excess)


def send_packet(addresses, excess):
    with mqtt(addresses) as client:
        size = client.connack.properties["maximum_packet_size"] + excess
        overhead = len(mqtt_client.publish_packet(client.version, "a", bytes(size), qos=1)) - size
        client.publish("a", bytes(size - overhead), qos=1)


def exceed_receive_maximum(addresses, excess):
    with mqtt(addresses) as client:
        count = min(client.connack.properties.get("receive_maximum", 65535) + excess, 65535)
        client.send(b"".join(mqtt_client.publish_packet(client.version, "a", qos=1, packet_id=number + 1)
                             for number in range(count)))
        for _ in range(count):
            client.receive(mqtt_client.PUBACK)


FRAME_SIZES = FRAME_MAX - 8, FRAME_MAX - 7, FRAME_MAX, FRAME_MAX + 1
CASES = {
    **{f"tune {name} to {value}": partial(tune, **{name: value}) for name, values in {
        "channel_max": [0, 2047, 2048], "frame_max": [0, 4095, 4096, 8191, 8192, 131072, 131073],
        "heartbeat": [61, 65535]}.items() for value in values},
    **{f"{count} of 10 channels": partial(open_channels, count=count) for count in (10, 11)},
    **{f"channel number {number}": partial(open_channels, count=1, first=number) for number in (11, 65535)},
    **{f"body frame of {size}": partial(send_frames, data=content(bytes(size))) for size in FRAME_SIZES},
    **{f"header frame of {size}": partial(send_frames, data=header_frame(size)) for size in FRAME_SIZES},
    **{f"method frame of {size}": partial(send_frames, data=method_of_size(size)) for size in FRAME_SIZES},
    **{f"{action.__name__} with {excess} too many": partial(action, excess=excess)
       for action in (use_alias, send_packet, exceed_receive_maximum) for excess in (0, 1)},
}


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    """Yields the addresses of RabbitMQ's listeners, and those of Segue's."""
    port = reserve_port()
    with (servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path_factory.mktemp("rabbitmq"),
                           plugins=["rabbitmq_mqtt"], settings=[f"mqtt.listeners.tcp.1 = 127.0.0.1:{port}"]) as amqp,
          running_cluster(tmp_path_factory.mktemp("segue"), mqtt=True, production_defaults=True) as cluster):
        eventually(lambda: servers.is_listening(port))
        stomp_fixtures.add_guest(cluster)
        yield ({"amqp": f"127.0.0.1:{amqp}", "mqtt": f"127.0.0.1:{port}"},
               {name: cluster.address(listener=name) for name in ("amqp", "mqtt")})


def accepts(action, addresses):
    try:
        action(addresses)
    except (amqp_client.Closed, mqtt_client.Closed, EOFError, ConnectionError):
        return False
    return True


def test_segue_accepts_what_rabbitmq_accepts(brokers):
    outcomes = {case: tuple(accepts(action, each) for each in brokers) for case, action in CASES.items()}
    for case, (rabbitmq, segue) in outcomes.items():
        print(f"{case}: RabbitMQ {rabbitmq}, Segue {segue}")
    assert outcomes["10 of 10 channels"] == (True, True) and outcomes["11 of 10 channels"] == (False, False)
    # RabbitMQ does not count a packet's fixed header, although MQTT does.
    assert [case for case, outcome in outcomes.items() if outcome == (True, False)] == ["send_packet with 1 too many"]
