"""The MQTT side of tenant_generator.py."""

import contextlib

from mqtt_client import (PINGREQ, PROPERTIES, PUBACK, PUBCOMP, PUBREC, PUBREL, V3, V5, Client, Closed, Will, ack_packet,
                         frame, options, publish_packet, subscribe_packet, unsubscribe_packet)
from wire_tenant import WireTenant

# The properties that a client may put into each packet.
MESSAGE_PROPERTIES = ["message_expiry", "content_type", "response_topic", "correlation_data", "user_properties"]
WILL_PROPERTIES = ["will_delay", "message_expiry", "user_properties"]
CONNECT_PROPERTIES = ["session_expiry", "receive_maximum", "topic_alias_maximum", "maximum_packet_size",
                      "user_properties"]


class MqttTenant(WireTenant):
    LISTENER, VARIANTS = "mqtt", [V3, V5, V5]

    def properties(self, names):
        def value(kind):
            if kind == "pair":
                return [("k", "v" * self.size(20))] * self.size(2000)
            return self.size(256 ** kind - 1) if isinstance(kind, int) else "x" * self.size(20_000)

        return {name: value(PROPERTIES[name][1]) for name in names if self.random.random() < 0.3}

    def topics(self, words):
        """Returns a function from a number to a topic or filter, which all have the same shape."""
        levels, distinct = self.random.choices(words, k=self.size(self.random.choice([2, 55]))), self.size(1 << 30)
        return lambda number: "/".join(levels + [str(number % distinct)])

    def filters(self):
        topic, count = self.topics(["a", "+", "+", "1.2"]), self.size(2000)
        prefix, wide = self.random.choice(["", "", "$share/g{}/"]), self.random.random() < 0.4
        return lambda number: [prefix.format(one) + ("#" if wide else topic(one))
                               for one in range(number * count, (number + 1) * count)]

    def packets(self, version):
        kind = self.random.choice(["publish"] * 4 + ["subscribe"] * 3 + ["unsubscribe", "acknowledge", "ping"])
        qos = self.random.randrange(3)
        if kind == "publish":
            topic, payload = self.topics(["a", "a", "1.2"]), b"x" * self.size(self.random.choice([100, 900_000]))
            retain, properties = self.random.random() < 0.5, self.properties(MESSAGE_PROPERTIES)
            return (f"publish of {len(payload)} bytes, QoS {qos}, retain {retain}, {list(properties)}",
                    lambda number: publish_packet(version, topic(number), payload, qos, retain, number % 65535 + 1,
                                                  **properties))
        if kind == "ping":
            return kind, lambda number: frame(PINGREQ) * 100
        if kind == "acknowledge":
            answer = self.random.choice([PUBACK, PUBREC, PUBREL, PUBCOMP])
            return answer.name, lambda number: ack_packet(version, answer, number % 65535 + 1)
        filters = self.filters()
        description = f"{kind} of {len(filters(0))} filters like {filters(0)[0][:30]}"
        if kind == "unsubscribe":
            return description, lambda number: unsubscribe_packet(version, number % 65535 + 1, filters(number))
        return description, lambda number: subscribe_packet(version, number % 65535 + 1,
                                                            [(one, options(qos)) for one in filters(number)])

    def connector(self, version):
        arguments = self.properties(CONNECT_PROPERTIES) | {"clean_start": self.random.random() < 0.4}
        if self.random.random() < 0.5:
            arguments["will"] = Will("a/will", b"x" * self.size(30_000), self.random.randrange(3),
                                     self.random.random() < 0.5, **self.properties(WILL_PROPERTIES))
            arguments["session_expiry"] = 3600
        ids, subscribes = self.size(1 << 20), self.random.random() < 0.5

        def connect():
            with contextlib.suppress(Closed, OSError):
                client = Client(self.address, f"c{next(self.serial) % ids}", version, reason=None,
                                user=f"{self.name}:{self.name}", password=self.name, **arguments)
                if client.connack.reason == 0:
                    client.send(subscribe_packet(version, 65535, [("#", options(2))]) * subscribes)
                    client.socket.setblocking(False)
                    return client
                client.abort()

        return f"{ids} client ids, {list(arguments)}", connect
