"""Publishes random messages through every protocol into one queue.

The values favour the edge cases of conversions. The cluster needs MQTT and STOMP listeners, and the user "guest".
"""

import contextlib
import importlib
import math
import random
import struct
import uuid

from pika import spec

import amqp10_client as amqp10
import amqp_client
import mqtt_client
import stomp_client
from native_session import Session

# Importing native_session has compiled this module.
FieldValue = importlib.import_module("segue.v1.types_pb2").FieldValue

DAY_MS = 86_400_000
MAX_DURATION_MS = 3650 * DAY_MS
LATEST_DUE_MS = 253_402_300_799_999
INTEGERS = [0, 1, -1, 2**31, 2**53 + 1, 1_700_000_000_000_000, 2**63 - 1, -2**63]
DOUBLES = [0.0, -0.0, 2.0, 0.1, 1e20, 2.0**63, 5e-324, 1.7976931348623157e308, math.inf, -math.inf, math.nan, -math.nan]
NAMES = ["$oid", "$bytes", "$timestamp_ms", "$double", "$table", "$", "", "a", "a.b", "x-a", "grüße", "n" * 255]
CHARACTERS = "ab1 $\"\\/:{}\0\n\r\t\x1f\x7fü\u2028\ufeff\ufffd\U0001f600"
TEXT_PROPERTIES = ["content_type", "content_encoding", "correlation_id", "reply_to", "message_id", "type", "app_id"]
MAX_NESTING = 20


def short_string(data):
    return bytes([len(data)]) + data


def long_string(data):
    return struct.pack(">I", len(data)) + data


class RandomMessages:
    """Declares `queue` and its bindings. The same seed gives the same messages. None expires within a day."""

    def __init__(self, cluster, queue, seed):
        self.cluster, self.queue, self.rng = cluster, queue, random.Random(seed)
        self.fanout = f"{queue}-fanout"
        cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
        cluster.api("PUT", f"exchanges/%2F/{self.fanout}", {"type": "fanout", "durable": True})
        for exchange in self.fanout, "amq.topic":
            cluster.api("POST", f"bindings/%2F/e/{exchange}/q/{queue}", {"routing_key": f"{queue}.#"})

    def publish(self, count):
        """Publishes `count` messages with each protocol, and waits for their confirms. Returns the total."""
        publishers = [self.publish_native, self.publish_amqp, self.publish_amqp10, self.publish_mqtt,
                      self.publish_stomp]
        for publish in publishers:
            publish(count)
        return count * len(publishers)

    def publish_delayed(self, count):
        """Publishes `count` messages that are due in a day or later."""
        self.publish_native(count, lambda: self.pick(
            {"delay_ms": self.duration_ms()},
            {"deliver_at_ms": self.pick(LATEST_DUE_MS, self.rng.randrange(LATEST_DUE_MS // 2, LATEST_DUE_MS))}))

    # Values

    def pick(self, *choices):
        return self.rng.choice(choices)

    def some(self, **values):
        return {name: value for name, value in values.items() if self.rng.random() < 0.5}

    def text(self, characters=CHARACTERS):
        return "".join(self.rng.choices(characters, k=self.pick(0, 1, 5, 40)))

    def printable(self):
        return self.text([character for character in CHARACTERS if character.isprintable()])

    def data(self):
        return self.pick(self.text().encode(), self.rng.randbytes(self.rng.randrange(40)), b"\xed\xa0\x80")

    def body(self):
        # JSON needs six bytes for this control character.
        return b"\x01" * 200_000 if self.rng.random() < 0.02 else self.data()

    def integer(self):
        return self.pick(*INTEGERS, self.rng.randrange(-2**63, 2**63))

    def double(self):
        return self.pick(*DOUBLES, math.ldexp(self.rng.random(), self.rng.randrange(-1000, 1000)))

    def duration_ms(self):
        return self.pick(MAX_DURATION_MS, self.rng.randrange(DAY_MS, MAX_DURATION_MS))

    def names(self):
        return self.rng.sample(NAMES, self.pick(0, 1, 1, 1, 2, 4))

    def table(self, scalar, table, array, depth=3):
        """Returns a dictionary whose values come from scalar(), table(dictionary) and array(list)."""
        def value():
            kind = self.rng.randrange(4) if depth else None
            if kind == 0:
                return table(self.table(scalar, table, array, depth - 1))
            if kind == 1:
                return array(list(self.table(scalar, table, array, depth - 1).values()))
            return scalar()

        return {name: value() for name in self.names()}

    def headers(self, scalar, table, array, max_nesting=MAX_NESTING):
        headers = self.table(scalar, table, array)
        if self.rng.random() < 0.1:
            headers["deep"] = scalar()
            for _ in range(max_nesting):
                headers["deep"] = table({self.pick("$table", "$bytes"): headers["deep"]})
        return headers

    def topic(self):
        return f"{self.queue}.{self.text('abü.')}"

    def route(self):
        return self.pick(("", self.queue), ("amq.topic", self.topic()), (self.fanout, self.text()))

    # Protocols

    def publish_native(self, count, more_properties=dict):
        def scalar():
            return self.pick(FieldValue(), FieldValue(bool_value=self.pick(False, True)),
                             FieldValue(int_value=self.integer()), FieldValue(double_value=self.double()),
                             FieldValue(string_value=self.text()), FieldValue(bytes_value=self.data()),
                             FieldValue(timestamp_ms=self.integer()))

        def header():
            exchange, key = self.route()
            headers = self.headers(scalar, lambda fields: FieldValue(table_value={"fields": fields}),
                                   lambda values: FieldValue(array_value={"values": values}))
            properties = self.some(
                **{name: self.text() for name in [*TEXT_PROPERTIES, "group_id"]}, user_id="guest",
                delivery_mode=self.pick(1, 2, 3, 2**32 - 1), priority=self.pick(1, 255, 256, 2**32 - 1),
                expiration=str(self.duration_ms()), timestamp_ms=self.integer())
            return {"exchange": exchange, "routing_key": key,
                    "properties": properties | {"headers": headers} | more_properties()}

        with contextlib.closing(Session(self.cluster.endpoint(), "/", self.cluster.login)) as session:
            assert session.publish([(header(), self.body()) for _ in range(count)]) == [None] * count

    def amqp_properties(self):
        """Returns an encoded property list. Pika cannot encode all field types, or text that is not UTF-8."""
        def scalar():
            tag, size = self.pick(*zip(b"bBsuIilDT", (1, 1, 2, 2, 4, 4, 8, 5, 8)))
            return self.pick(bytes([tag]) + self.rng.randbytes(size), b"V", b"t\1", b"S" + long_string(self.data()),
                             b"x" + long_string(self.data()), struct.pack(">cd", b"d", self.double()),
                             struct.pack(">cf", b"f", self.pick(0.1, math.inf, math.nan)))

        def table(fields):
            return long_string(b"".join(short_string(name.encode()) + value for name, value in fields.items()))

        def text():
            return short_string(self.data())

        headers = self.headers(scalar, lambda fields: b"F" + table(fields),
                               lambda values: b"A" + long_string(b"".join(values)))
        present = self.some(
            content_type=text(), content_encoding=text(), headers=table(headers),
            delivery_mode=bytes([self.pick(0, 1, 2, 255)]), priority=bytes([self.pick(0, 1, 255)]),
            correlation_id=text(), reply_to=text(), expiration=short_string(b"%d" % self.duration_ms()),
            message_id=text(), timestamp=struct.pack(">q", self.pick(1_700_000_000_000, self.integer())), type=text(),
            user_id=short_string(b"guest"), app_id=text(), cluster_id=text())
        flags = sum(getattr(spec.BasicProperties, f"FLAG_{name.upper()}") for name in present)
        return struct.pack(">H", flags) + b"".join(present.values())

    def publish_amqp(self, count):
        with contextlib.closing(amqp_client.Connection(self.cluster.address(listener="amqp"))) as connection:
            channel = connection.channel()
            channel.call(spec.Confirm.Select())
            for _ in range(count):
                exchange, key = self.route()
                channel.publish(key, self.body(), exchange, self.amqp_properties())
            assert not channel.await_confirms(range(1, count + 1))

    def amqp10_message(self):
        def identifier():
            return self.pick(self.text(), "i" * 300, self.data(), amqp10.ULong(self.integer() % 2**64),
                             uuid.UUID(int=self.rng.getrandbits(128)))

        def scalar():
            return self.pick(None, True, identifier(), self.integer(), self.double(), amqp10.Float(0.1),
                             amqp10.Short(-2), amqp10.Symbol("s"), amqp10.Timestamp(self.integer()))

        annotations = {f"x-{name}": value for name, value in self.headers(scalar, dict, list, 10).items()
                       if name.isascii()}
        return amqp10.message(
            self.pick(self.body(), self.text(), self.table(scalar, dict, list)),
            **self.some(header=self.some(durable=True, priority=self.pick(0, 255), ttl=self.pick(DAY_MS, 2**32 - 1)),
                        annotations=annotations, application_properties={name: scalar() for name in self.names()},
                        footer={"x-hash": self.data()}, message_id=identifier(), correlation_id=identifier(),
                        user_id=b"guest", to=self.text(), subject=self.text(), reply_to=self.text(),
                        content_type="text/plain", creation_time=self.integer(), group_id=self.text()))

    def publish_amqp10(self, count):
        connection = amqp10.Connection(self.cluster.address(listener="amqp"))
        session = connection.session()
        for _ in range(count):
            sender = session.sender(self.pick(f"/queues/{self.queue}", f"/exchanges/{self.fanout}",
                                              f"/exchanges/amq.topic/{self.queue}.{self.text('ab.')}"))
            assert sender.send(self.amqp10_message()) == amqp10.ACCEPTED
            sender.close()
        connection.disconnect()

    def publish_mqtt(self, count):
        with mqtt_client.Client(self.cluster.address(listener="mqtt"), user="guest", password="guest") as client:
            for _ in range(count):
                properties = self.some(
                    payload_format=0, message_expiry=self.duration_ms() // 1000, content_type=self.printable(),
                    response_topic=f"reply/{self.text('ab./')}", correlation_data=self.data(),
                    user_properties=[(name, self.printable()) for name in self.names() + self.names()])
                topic = f"{self.queue}/{self.text('abü./')}"
                assert client.publish(topic, self.body(), self.pick(1, 2), **properties).reason == 0

    def publish_stomp(self, count):
        with stomp_client.Client(self.cluster.address(listener="stomp")) as client:
            for _ in range(count):
                properties = self.some(
                    content_type=self.printable(), correlation_id=self.printable(), persistent=True,
                    priority=self.pick(0, 255), expiration=self.duration_ms(),
                    timestamp=self.pick(0, 1_700_000_000, 1_700_000_000_000))
                headers = {name: self.data().replace(b"\0", b"") for name in self.names() if name}
                destination = self.pick(f"/amq/queue/{self.queue}", f"/topic/{self.topic()}")
                client.publish(destination, self.body(), headers=headers, **properties)
