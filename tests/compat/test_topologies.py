"""Builds the same random topology on RabbitMQ and Segue, and compares where every message ends up.

Each message has one copy that can move on, so the outcome does not depend on timing. Further copies only reach
the queue "audit", whose order is ignored.
"""

import os
import random
import time

from pika import spec

from amqp_client import Connection, properties
from cluster import eventually, fetch
from ports import reserve_port

TOPOLOGIES = int(os.environ.get("SEGUE_TOPOLOGIES", 60))
STEPS = 20
QUEUES = ["a", "b", "c", "d", "e"]
TTL_MS = 10
QUIET_SECONDS = 15 * TTL_MS / 1000
LOGIN = ("guest", "guest")


def random_route(generator):
    """Returns an exchange and a key that lead to one queue, directly or through another exchange."""
    queue = generator.choice(QUEUES + ["sink"])
    return generator.choice([("", queue), ("direct", queue), ("topic", queue), ("front", queue), ("spill", queue)])


def random_settings(generator, quorum):
    """Returns the keys of a policy, which are also queue arguments without their prefix."""
    settings = {}
    if generator.random() < 0.4:
        settings["message-ttl"] = TTL_MS
    if generator.random() < 0.25:
        settings["max-length"] = generator.randint(1, 3)
    if quorum and generator.random() < 0.5:
        settings["delivery-limit"] = generator.randint(0, 2)
    if generator.random() < 0.75:
        exchange, key = random_route(generator)
        settings |= {"dead-letter-exchange": exchange or "direct", "dead-letter-routing-key": key}
    return settings


def random_topology(generator):
    """Returns the arguments of each queue, and the policies."""
    queues = {"audit": {}}
    for name in QUEUES + ["sink"]:
        quorum = generator.random() < 0.4
        own = random_settings(generator, quorum) if name != "sink" and generator.random() < 0.7 else {}
        queues[name] = {"x-" + key: value for key, value in own.items()}
        if quorum:
            queues[name]["x-queue-type"] = "quorum"
        elif generator.random() < 0.3:
            queues[name]["x-max-priority"] = 5
    queues["sink"]["x-single-active-consumer"] = True
    policies = []
    for priority in range(generator.randrange(4)):
        target = generator.choice(["queues", "all", "classic_queues", "quorum_queues"])
        policies.append({"pattern": generator.choice(["^[a-e]$", "^[ab]$", r"^(?!sink|audit|c).*"]),
                         "apply-to": target, "priority": priority,
                         "definition": random_settings(generator, target == "quorum_queues") or {"max-length": 9}})
    return queues, policies


def describe(message):
    headers = message.properties.headers or {}
    deaths = [(death["queue"], death["reason"], death["count"], death["exchange"], death["routing-keys"])
              for death in headers.get("x-death", [])]
    ends = [headers.get(f"x-{end}-death-{field}") for end in ("first", "last") for field in ("queue", "reason")]
    return message.body, message.method.exchange, message.method.routing_key, deaths, ends


class Broker:
    """One virtual host on one broker. The methods that are steps return what the application sees."""

    def __init__(self, amqp, http, vhost, queues, policies):
        self.http, self.vhost, self.queues = http, vhost, queues
        self.api("PUT", f"vhosts/{vhost}", {})
        self.api("PUT", f"permissions/{vhost}/guest", dict.fromkeys(("configure", "write", "read"), ".*"))
        for number, policy in enumerate(policies):
            self.api("PUT", f"policies/{vhost}/p{number}", policy)
        self.channel = Connection(amqp, vhost=vhost).channel()
        self.channel.call(spec.Confirm.Select())
        for name, kind, arguments in [("direct", "direct", {}), ("topic", "topic", {}), ("front", "fanout", {}),
                                      ("spill", "direct", {"alternate-exchange": "direct"})]:
            self.channel.call(spec.Exchange.Declare(exchange=name, type=kind, arguments=arguments))
        self.channel.call(spec.Exchange.Bind(destination="direct", source="front"))
        for name, arguments in queues.items():
            self.channel.declare(name, arguments=arguments)
            for exchange in "direct", "topic":
                key = "#" if (name, exchange) == ("audit", "topic") else name
                self.channel.call(spec.Queue.Bind(queue=name, exchange=exchange, routing_key=key))

    def api(self, method, path, body=None):
        response = fetch(self.http, method, "/api/" + path, body, {"Content-Type": "application/json"}, LOGIN)
        assert response.status < 300, (path, body, response.body)

    def close(self):
        self.channel.connection.close()
        self.api("DELETE", f"vhosts/{self.vhost}")

    def lengths(self):
        return {name: self.channel.ready(name) for name in self.queues}

    def publish(self, route, body, values):
        self.channel.publish(route[1], body, route[0], properties(**values))
        return self.channel.receive().NAME

    def settle(self, queue, requeue):
        if message := self.channel.get(queue, no_ack=False):
            self.channel.send(spec.Basic.Reject(message.method.delivery_tag, requeue))
            return describe(message)

    def republish(self, queue, route):
        """Retries a message as applications do, with all its headers."""
        if message := self.channel.get(queue):
            self.channel.publish(route[1], message.body, route[0], message.encoded_properties)
            return describe(message), self.channel.receive().NAME

    def take_turns(self, count):
        """Gives a message of "sink" to each of `count` consumers, by cancelling the active one."""
        channel = self.channel.connection.channel()
        channel.call(spec.Basic.Qos(prefetch_count=1))
        # Consumers subscribe without a reply, which could arrive before or after a delivery.
        for number in range(count):
            channel.send(spec.Basic.Consume(queue="sink", consumer_tag=f"c{number}", nowait=True))
        received = []
        for _ in range(count):
            received.append(channel.receive())
            channel.send(spec.Basic.Cancel(received[-1].method.consumer_tag, nowait=True))
        channel.ack(received[-1].method.delivery_tag, multiple=True)
        channel.close()
        return [(message.method.consumer_tag, describe(message)) for message in received]

    def drain(self):
        contents = {name: list(map(describe, iter(lambda: self.channel.get(name), None)))
                    for name in self.queues if name != "sink"}
        if count := self.channel.ready("sink"):
            contents["sink"] = self.take_turns(count)
        return contents | {"audit": sorted(map(repr, contents["audit"]))}


def random_step(generator, number, lengths, with_expiration):
    """Returns the name of a method of Broker, and its arguments."""
    filled = [name for name in QUEUES if lengths[name]]
    empty = [name for name in QUEUES if not lengths[name]]
    if lengths["sink"] and generator.random() < 0.3:
        return "take_turns", generator.randint(1, lengths["sink"])
    if filled and generator.random() < 0.55:
        queue = generator.choice(filled)
        return generator.choice([("settle", queue, False), ("settle", queue, True),
                                 ("republish", queue, random_route(generator))])
    # RabbitMQ notices that a message has expired only at the head of its queue.
    if with_expiration and empty and generator.random() < 0.25:
        return "publish", ("", generator.choice(empty)), b"%d" % number, {"expiration": str(TTL_MS)}
    # In RabbitMQ, an expiry also shifts the turns of a quorum queue's two priorities.
    priority = generator.randrange(5 if with_expiration else 9)
    values = generator.choice([{}, {"priority": priority}, {"headers": {"CC": ["audit"]}}])
    return "publish", random_route(generator), b"%d" % number, values


def await_same_lengths(brokers, history):
    """Waits until both brokers have the same queue lengths, and no message is about to expire."""
    seen = []

    def settled():
        before = [broker.lengths() for broker in brokers]
        time.sleep(QUIET_SECONDS)
        seen[:] = [broker.lengths() for broker in brokers]
        return seen == before and seen[0] == seen[1]

    try:
        eventually(settled, timeout=10)
    except AssertionError:
        raise AssertionError("\n".join([*history, f"RabbitMQ has {seen[0]}", f"Segue has    {seen[1]}"])) from None
    return seen[0]


def compare_topology(seed, addresses):
    generator = random.Random(seed)
    topology = random_topology(generator)
    brokers = [Broker(amqp, http, f"v{seed}", *topology) for amqp, http in addresses]
    history = [f"seed {seed}", *map(str, topology[0].items()), *map(str, topology[1])]
    for number in range(STEPS + 1):
        lengths = await_same_lengths(brokers, history)
        name, *arguments = random_step(generator, number, lengths, seed % 2) if number < STEPS else ("drain",)
        expected, found = (getattr(broker, name)(*arguments) for broker in brokers)
        history.append(f"{name}{tuple(arguments)} -> {expected}")
        assert found == expected, "\n".join([*history, f"but Segue answered {found}"])
    for broker in brokers:
        broker.close()


def test_random_topologies(rabbitmq, segue):
    first = int(os.environ.get("SEGUE_SEED", random.randrange(1 << 30)))
    print(f"SEGUE_SEED={first}")
    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as reference, segue() as cluster:
        addresses = [(reference, f"127.0.0.1:{management_port}"), (cluster.address(listener="amqp"), cluster.address())]
        for seed in range(first, first + TOPOLOGIES):
            compare_topology(seed, addresses)
