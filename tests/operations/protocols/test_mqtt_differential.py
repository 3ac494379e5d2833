"""Random steps of several MQTT clients, whose results on Segue and on Mosquitto must be equal.

The functions under "Permitted differences" remove each difference that the specifications allow, or in which Mosquitto
departs from them. SEGUE_MQTT_SEED=N repeats one run, and SEGUE_SOAK=1 adds many long ones.
"""

import collections
import contextlib
import os
import random
import socket
import time
from dataclasses import replace

import pytest

from cluster import TIMEOUT
from mosquitto import running_mosquitto
from mqtt_client import PUBLISH, PUBREL, V3, V5, Will, frame, publish_packet, subscribe_packet, unsubscribe_packet
from mqtt_fixtures import Broker, broker, shared_cluster  # noqa: F401

pytestmark = pytest.mark.slow

SOAK = os.environ.get("SEGUE_SOAK") == "1"
SEEDS = [int(seed)] if (seed := os.environ.get("SEGUE_MQTT_SEED")) else range(40 if SOAK else 3)
STEPS = 500 if SOAK else 150

CLIENT_IDS = ["c1", "c2", "c3", "c4"]
LEVELS = ["a", "a", "b", "a.b", "", "*"]
MARKER = "$marker"
SHARED_TOPIC = "jobs/for/one/member"  # too deep for the filters of the other subscriptions


# Permitted differences

def merge_copies(messages):
    """Mosquitto sends a copy for each matching subscription, and Segue one for all. MQTT-3.3.4-2 permits both."""
    merged = []
    for message in messages:
        if merged and merged[-1].payload == message.payload and merged[-1].topic == message.topic != SHARED_TOPIC:
            last = merged.pop()
            ids = last.properties.get("subscription_ids", []) + message.properties.get("subscription_ids", [])
            message = replace(last, qos=max(last.qos, message.qos), retain=last.retain or message.retain,
                              properties=last.properties | {"subscription_ids": ids})
        merged.append(message)
    return merged


def comparable_message(message, is_resumed, resubscribed):
    """Omits the packet id and the topic alias, which a server chooses (MQTT-2.2.1-4, section 3.3.2.3.4)."""
    if message.dup or (is_resumed and message.payload in resubscribed):
        # Mosquitto repeats its copies for the subscriptions of that time. Segue follows the current ones, and sets no
        # DUP if they change the QoS. mqtt.md lists this deviation from MQTT-4.4.0-1.
        return message.topic, message.payload, "repeated"
    if is_resumed and message.payload.startswith(b"will"):
        # Segue may have passed it to the connection that was closing, and then sets DUP. mqtt.md lists this deviation.
        return message.topic, message.payload, "repeated"
    properties = {name: value for name, value in message.properties.items() if name != "topic_alias"}
    properties["subscription_ids"] = sorted(properties.get("subscription_ids", []))  # they have no order
    properties["message_expiry"] = "message_expiry" in properties  # it counts down (MQTT-3.3.2-6)
    return message.topic, message.payload, message.qos, message.retain, sorted(properties.items())


def without_orphans(messages, unsubscribed):
    """Segue does not repeat a message of an ended subscription if only the binding key of another one matches it.

    mqtt.md lists this deviation from MQTT-3.10.4-3. test_mqtt_sessions.py checks that the others are repeated.
    """
    return [message for message in messages if message.payload not in unsubscribed]


def comparable_order(messages, are_retained):
    """Neither retained messages nor those of different shared subscriptions have an order (section 4.6)."""
    unordered = [message for message in messages if are_retained or message[0] == SHARED_TOPIC]
    return [message for message in messages if message not in unordered] + sorted(unordered, key=repr)


def comparable_publish_reason(reason):
    """A server may report "no matching subscribers" in place of success (section 3.4.2.1)."""
    return 0 if reason == 0x10 else reason


def comparable_end(client):
    """Waits for the close. Mosquitto often omits the DISCONNECT before it, whose codes test_mqtt_packets.py checks."""
    reason = client.wait_closed()
    return "closed" if reason is None or reason >= 0x80 else reason


def prepare_takeover(old):
    """Mosquitto drops the will of a connection whose session is taken over, against MQTT-3.1.4-3. So end it first."""
    old.socket.shutdown(socket.SHUT_WR)
    return comparable_end(old)


def invalid_packets(version):
    """Returns only packets that Mosquitto refuses too. It ignores most reserved flags, against MQTT-2.1.3-1."""
    return [b"\0\0", publish_packet(version, "a", qos=3), publish_packet(version, "a/+"), frame(PUBLISH),
            publish_packet(version, b"\xff"), publish_packet(version, "a", qos=1, packet_id=0),
            subscribe_packet(version, 1, []), subscribe_packet(version, 1, [("a", 3)]),
            unsubscribe_packet(version, 1, []), frame(PUBREL, b"\0\1", flags=0)]


# The steps avoid these further differences:
# - Mosquitto forwards a QoS 2 message at PUBREL, and Segue at PUBLISH (section 4.3.3). A step has the whole exchange.
# - A server chooses the member of a shared subscription (section 4.8.2), so each one has a single member.
# - Segue grants a shared subscription at most QoS 1 (MQTT-3.8.4-7), so none asks for more.
# - Mosquitto sends retained messages to a shared subscription, against section 4.8.2, so SHARED_TOPIC has none.
# - Mosquitto drops the will after a second CONNECT, against MQTT-3.1.2-8, so no client sends one.
# - Mosquitto ignores No Local for retained messages, against MQTT-3.8.3-3, so such a subscription asks for none.
# - Mosquitto keeps No Local and Retain As Published of a replaced subscription, against MQTT-3.8.4-3, so a client
#   always uses the same ones with a filter.


class World:
    """The clients of one broker. Each step returns the broker's direct answer."""

    def __init__(self, server, is_mosquitto):
        self.server, self.is_mosquitto = server, is_mosquitto
        self.clients = {"observer": server.connect("observer")}  # its subscription shows when a will is published
        self.subscribed, self.holding, self.held = set(), set(), {}
        # For each client, the payloads that it had not acknowledged at a SUBSCRIBE or an UNSUBSCRIBE.
        self.held_at = {action: collections.defaultdict(set) for action in ("subscribe", "unsubscribe")}
        self.markers = 0
        self.subscribe("observer", "#", {"qos": 2})

    def connect(self, name, version, holds, arguments):
        old = self.clients.get(name)
        end = old and self.is_mosquitto and not arguments["clean_start"] and prepare_takeover(old)
        client = self.clients[name] = self.server.connect(name, version, **arguments)
        self.held[name] = []
        (self.holding.add if holds else self.holding.discard)(name)
        if not client.connack.session_present:
            self.subscribed.discard(name)
        return client.connack.session_present, old and (end or comparable_end(old))

    def subscribe(self, name, topic_filter, arguments):
        if name not in self.subscribed:
            self.subscribed.add(name)
            self.clients[name].subscribe(MARKER, qos=1)
        return self.clients[name].subscribe(topic_filter, **arguments)

    def unsubscribe(self, name, topic_filter):
        return self.clients[name].unsubscribe(topic_filter)

    def publish(self, name, arguments):
        client = self.clients[name]
        answer = client.publish(**arguments)
        client.publish("$nobody", qos=1)  # follows a QoS 0 message
        return answer and comparable_publish_reason(answer.reason)

    def acknowledge(self, name):
        for message in self.held[name]:
            self.clients[name].ack(message)
        self.held[name] = []

    def disconnect(self, name, reason):
        self.clients.pop(name).disconnect(reason)

    def hang_up(self, name):
        self.clients[name].socket.shutdown(socket.SHUT_WR)
        return comparable_end(self.clients.pop(name))

    def send_invalid(self, name, packet):
        self.clients[name].send(packet)
        return comparable_end(self.clients.pop(name))

    def receive(self, action):
        """Returns the messages that each client receives before a new marker."""
        self.markers += 1
        self.clients["observer"].publish(MARKER, marker := b"%d" % self.markers, 1)
        received = {}
        for name in sorted(self.subscribed & set(self.clients)):
            client, messages = self.clients[name], []
            while not messages or (messages[-1].topic, messages[-1].payload) != (MARKER, marker):
                messages.append(message := client.message(ack=False))
                is_ordinary = message.payload and message.topic not in (MARKER, SHARED_TOPIC) and action != "subscribe"
                if name in self.holding and is_ordinary:
                    self.held[name].append(message)
                else:
                    client.ack(message)
            client.ping()
            messages = merge_copies(messages) if self.is_mosquitto else messages
            if action == "connect":
                messages = without_orphans(messages, self.held_at["unsubscribe"][name])
            received[name] = [comparable_message(message, action == "connect", self.held_at["subscribe"][name])
                              for message in messages if message.topic != MARKER]
        return received

    def run(self, step, expected=None):
        """Returns a step's answer and messages. Waits for as many as `expected` has, since some ignore the marker."""
        if step[0] in self.held_at:
            self.held_at[step[0]][step[1]].update(message.payload for message in self.held[step[1]])
        answer, are_retained = getattr(self, step[0])(*step[1:]), step[0] == "subscribe"
        received, deadline = self.receive(step[0]), time.monotonic() + TIMEOUT / 4
        while expected and time.monotonic() < deadline and any(
                len(messages) < len(expected[1].get(name, [])) for name, messages in received.items()):
            for name, messages in self.receive(step[0]).items():
                received[name] += messages
        return answer, {name: comparable_order(messages, are_retained) for name, messages in received.items()}


def steps(seed):
    rng = random.Random(seed)
    versions, flags, filters = {}, {}, {name: ["a"] for name in CLIENT_IDS}

    def chance(probability):
        return rng.random() < probability

    def path(levels):
        return "/".join(rng.choices(levels, k=rng.choice([1, 2, 2, 3]))) or "a"

    def properties():
        choices = {"payload_format": 1, "message_expiry": 3600, "content_type": "text", "response_topic": path(LEVELS),
                   "correlation_data": rng.randbytes(3), "user_properties": [(rng.choice("xy"), v) for v in "213"]}
        return {name: value for name, value in choices.items() if chance(0.2)}

    for number in range(STEPS):
        name = rng.choice(CLIENT_IDS)
        [action] = rng.choices(["connect", "subscribe", "share", "unsubscribe", "publish", "acknowledge", "disconnect",
                                "hang_up", "send_invalid"], [2, 8, 1, 2, 16, 1, 1, 1, 1])
        if name not in versions and chance(0.5):  # lets messages wait for the client
            continue
        if name not in versions or action == "connect":
            versions[name] = rng.choice([V3, V5, V5])
            will = Will(path(LEVELS), f"will {number}", rng.randrange(3), chance(0.3), **properties())
            yield "connect", name, versions[name], chance(0.3), {
                "clean_start": chance(0.25), "session_expiry": 3600 if chance(0.8) else 0,
                "topic_alias_maximum": rng.choice([0, 3]), "will": will if chance(0.5) else None}
        elif action == "subscribe":
            wanted = rng.choice(filters[name]) if chance(0.2) else path(LEVELS + 4 * ["+"])
            wanted += "/#" * (chance(0.3) and "#" not in wanted and wanted.strip("+/") != "")
            filters[name].append(wanted := "a" if wanted[0] == "$" else wanted)
            no_local, as_published = flags.setdefault((name, wanted), (chance(0.2), chance(0.3)))
            arguments = {"qos": rng.randrange(3)}
            if versions[name] == V5:
                yield action, name, wanted, arguments | {
                    "no_local": no_local, "retain_as_published": as_published,
                    "retain_handling": 2 if no_local else rng.randrange(3),
                    "subscription_id": number + 1 if chance(0.5) else None}
            elif not no_local and not as_published:
                yield action, name, wanted, arguments
        elif action == "share":
            filters[name].append(f"$share/g{number}/jobs/#")
            yield "subscribe", name, filters[name][-1], {"qos": rng.randrange(2)}
        elif action == "unsubscribe":
            yield action, name, rng.choice(filters[name])
        elif action == "publish":
            topic = SHARED_TOPIC if chance(0.1) else path(LEVELS)
            yield action, name, {
                "topic": topic, "payload": "" if chance(0.1) else f"message {number}", "qos": rng.randrange(3),
                "retain": topic != SHARED_TOPIC and chance(0.4)} | properties()
        elif action == "acknowledge":
            yield action, name
        else:
            version = versions.pop(name)
            yield action, name, *{"disconnect": [rng.choice([0, 4])], "hang_up": [],
                                  "send_invalid": [rng.choice(invalid_packets(version))]}[action]


@pytest.mark.parametrize("seed", SEEDS)
def test_segue_and_mosquitto_agree(broker, tmp_path, seed):
    print("seed", seed)
    (tmp_path / "reference").mkdir()
    with running_mosquitto(tmp_path / "reference") as address, contextlib.closing(Broker(address=address)) as other:
        mosquitto, segue = World(other, is_mosquitto=True), World(broker, is_mosquitto=not broker.cluster)
        for step in steps(seed):
            print(step)
            expected = mosquitto.run(step)
            answer, received = segue.run(step, expected)
            assert answer == expected[0] and received.keys() == expected[1].keys(), step
            for name, messages in received.items():
                assert messages == expected[1][name], f"{name} after {step}:\n{messages}\n{expected[1][name]}"
