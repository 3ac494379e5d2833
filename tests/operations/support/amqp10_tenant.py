"""The AMQP 1.0 side of tenant_generator.py. It ignores credit, so it spreads its transfers over many links."""

import contextlib

from amqp10_client import (ACCEPTED, RECEIVER, REJECTED, RELEASED, SENDER, Array, Closed, Composite, Connection,
                           Described, Management, Raw, Symbol, encode, frame, message, section)
from wire_tenant import WireTenant

# Each connection has this many publishers on channel 0, and pairs of management links on channel 1.
LINKS = 32
# The remaining sessions, whose number is the variant, start at this channel.
FIRST_FREE = 2
ADDRESSES = ["/queues/q", "/queues/q", "/queues/stream", "/exchanges/amq.fanout", "/exchanges/amq.topic/a.b"]
FRAME_PAYLOAD = 120_000


def transfers(channel, handle, number, payload, step=FRAME_PAYLOAD, finished=True, settled=False):
    return b"".join(frame(channel, Composite("transfer", handle=handle, delivery_id=number, delivery_tag=b"t",
                                             settled=settled, more=not finished or at + step < len(payload)),
                          payload[at:at + step]) for at in range(0, len(payload), step))


class Amqp10Tenant(WireTenant):
    LISTENER, VARIANTS = "amqp", [1, 4, 254]

    def value(self, most_bytes):
        """Returns an encoded value of a random shape."""
        size = self.size(most_bytes)
        value = self.random.choice([lambda: "x" * size, lambda: [None] * size, lambda: Array([True] * size),
                                    lambda: {f"k{one}": [] for one in range(size // 20)}])()
        for _ in range(self.random.choice([0, 0, 10])):
            value = [value]
        return Raw(encode(value))

    def some(self, fields):
        return {name: value for name, value in fields.items() if self.random.random() < 0.3}

    def publishes(self):
        body = self.random.choice([b"x" * self.size(100), b"x" * self.size(900_000),
                                   Raw(section("value", self.value(900_000))),
                                   Raw(section("data", b"") * self.size(10_000))])
        fields = self.some({"header": {"durable": True, "ttl": self.size(1 << 30)}, "group_id": "g" * self.size(200),
                            "annotations": {"x-a": self.value(50_000)}, "footer": {"f": self.value(20_000)},
                            "application_properties": {"a": self.value(900_000)}})
        payload = message(body, to=self.random.choice(ADDRESSES), **fields)
        options = self.some({"step": 300, "finished": False, "settled": True})
        frames = [transfers(0, handle, 0, payload, **options) for handle in range(LINKS)]
        return f"publish of {len(payload)} bytes, {list(fields)}, {options}", lambda number: frames[number % LINKS]

    def requests(self):
        arguments, distinct = self.some({"x-a": self.value(100_000), "x-max-priority": 10}), self.size(1 << 16)
        binding = {"source": "amq.topic", "destination_queue": "q", "binding_key": "#"}
        verb, path = self.random.choice([("PUT", "/queues/q{}"), ("PUT", "/exchanges/x{}"), ("POST", "/bindings"),
                                         ("GET", "/bindings?src=amq.topic&dstq=q&key=%23"), ("GET", "/queues/q{}"),
                                         ("DELETE", "/queues/q{}"), ("DELETE", "/queues/q/messages")])

        def request(number):
            body = binding | {"arguments": arguments | {"n": number % distinct}}
            return transfers(1, 2 * (number % LINKS), number, message(
                Raw(section("value", body)), message_id="m", to=path.format(number % distinct), subject=verb))

        return f"{verb} {path} with {list(arguments)}", request

    def attaches(self, sessions):
        role, name, credit = self.random.choice([SENDER, RECEIVER]), "n" * self.size(20_000), self.size(1 << 30)
        node = self.random.choice([{"address": address} for address in ADDRESSES[:3]] + [{"dynamic": True}])
        offset = Described(Symbol("rabbitmq:stream-offset-spec"), "first")
        filters = self.some({"rabbitmq:stream-offset-spec": offset, "rabbitmq:stream-filter": self.value(40_000)})
        termini = ({"source": Composite("source", filter=filters, **node)} if role == RECEIVER
                   else {"target": Composite("target", **node)})
        fields = termini | self.some({"snd_settle_mode": 1, "properties": {"rabbitmq:priority": self.value(60_000)}})
        detaches = self.random.random() < 0.3

        def attach(number):
            channel, handle = FIRST_FREE + number % sessions, number // sessions % 256
            return (frame(channel, Composite("attach", name=name, handle=handle, role=role, **fields))
                    + frame(channel, Composite("flow", incoming_window=credit, next_outgoing_id=0, outgoing_window=1,
                                               handle=handle, link_credit=credit))
                    + frame(channel, Composite("detach", handle=handle, closed=True)) * detaches)

        return f"attach of role {role} to {node}, {list(fields)}, credit {credit}, detaches {detaches}", attach

    def packets(self, sessions):
        kind = self.random.choice(["publish"] * 4 + ["attach"] * 3 + ["request"] * 2 + ["flow", "disposition"])
        if kind == "flow":
            credits, options = [0, self.size(1 << 30)], self.some({"drain": True, "echo": True})
            return f"flow of {credits}, {options}", lambda number: frame(0, Composite(
                "flow", incoming_window=credits[1], next_outgoing_id=0, outgoing_window=1, handle=LINKS,
                link_credit=credits[number % 2], **options)) * 20
        if kind == "disposition":
            state = self.random.choice([ACCEPTED, REJECTED, RELEASED, Composite("modified", delivery_failed=True)])
            width, settled = self.size(1 << 30), self.random.random() < 0.5
            return f"{state} for {width} deliveries", lambda number: frame(0, Composite(
                "disposition", role=RECEIVER, first=number, last=number + width, state=state, settled=settled))
        return self.publishes() if kind == "publish" else self.requests() if kind == "request" else self.attaches(
            sessions)

    def connector(self, sessions):
        frame_size, credit = self.random.choice([512, 1 << 20]), self.random.choice([0, self.size(1 << 30)])
        source, answers = self.random.choice(ADDRESSES[:3]), self.random.random() < 0.5

        def connect():
            with contextlib.suppress(Closed, EOFError, OSError):
                client = Connection(self.address, login=(self.name, self.name), vhost=self.name,
                                    max_frame_size=frame_size)
                first, second = client.session(), client.session()
                pairs = [Management(second, f"pair{number}") for number in range(LINKS)]
                pairs[0].request("PUT", "/queues/q", {})
                pairs[0].request("PUT", "/queues/stream", {"arguments": {"x-queue-type": "stream"}})
                for pair in pairs if answers else ():
                    pair.receiver.flow(1 << 30)
                for _ in range(LINKS):
                    first.sender(None)
                first.receiver(source, credit)
                begin = Composite("begin", next_outgoing_id=0, incoming_window=1, outgoing_window=1)
                client.write(b"".join(frame(FIRST_FREE + number, begin) for number in range(sessions)))
                client.input.close()
                client.socket.setblocking(False)
                return client

        return f"frames of {frame_size} bytes, credit {credit} from {source}, takes responses {answers}", connect
