"""Collects the replies of AMQP 1.0, with the value and the encoding of each field."""

from typing import NamedTuple

from amqp10_client import FIELDS, KINDS, MIXED, SECTIONS, SETTLED, UNSETTLED, Closed, Composite, Decoder, Described
from amqp10_scenarios import OUTCOMES, QUORUM, STREAM, described, dynamic, reply_link

SECTION_NAMES = {code: name for name, code in SECTIONS.items()}


class Encoded(NamedTuple):
    code: int
    value: object


class EncodingDecoder(Decoder):
    """Returns each value as Encoded, or as Described around one."""

    def constructor(self):
        if code := self.data[self.at]:
            read = super().constructor()
            return lambda: Encoded(code, read())
        plain = Decoder(self.data)
        plain.at = self.at + 1
        descriptor, self.at = plain.value(), plain.at
        read = self.constructor()
        return lambda: Described(descriptor, read())


def flatten(path, item):
    """Yields the path of each value in `item` that is not null, with its format code and its content."""
    if type(item) is Described and item.descriptor in KINDS:
        for name, field in zip(FIELDS[KINDS[item.descriptor]], item.value.value):
            yield from flatten(f"{path}.{name}", field)
        yield path, KINDS[item.descriptor]
    elif type(item) is Described:
        yield from flatten(f"{path}.{SECTION_NAMES.get(item.descriptor, item.descriptor)}", item.value)
    elif isinstance(item.value, dict):
        yield path, "map"
        for key, value in item.value.items():
            yield f"{path}.{key.value} (key)", f"{key.code:#x}"
            yield from flatten(f"{path}.{key.value}", value)
    elif isinstance(item.value, list):
        yield path, "array" if item.code >= 0xE0 else "list"
        for index, element in enumerate(item.value):
            yield from flatten(f"{path}.{index}", element)
    elif item.value is not None:
        yield path, f"{item.code:#x} {item.value!r}"


def fields_of(name, data):
    decoder, fields = EncodingDecoder(data), {}
    while decoder.at < len(data):
        part = decoder.value()
        fields |= flatten(f"{name}: {KINDS.get(part.descriptor, 'section')}", part)
    return fields


def attach_replies(site):
    """Yields a name and the broker's attach for each kind of link."""
    session = site.session
    site.declare("s", STREAM)
    for name, mode in {"unsettled": UNSETTLED, "settled": SETTLED, "mixed": MIXED, "default": None}.items():
        yield f"{name} sender", session.sender("/queues/q", snd_settle_mode=mode).remote
        yield f"{name} receiver", session.receiver("/queues/q", snd_settle_mode=mode).remote
    yield "receiver of Go", session.receiver("/queues/q", snd_settle_mode=SETTLED, rcv_settle_mode=1).remote
    source = Composite("source", address="/queues/q", durable=0, expiry_policy="link-detach", timeout=0, dynamic=False,
                       default_outcome=Composite("modified", delivery_failed=True), outcomes=OUTCOMES,
                       capabilities=["queue"])
    target = Composite("target", address="/queues/q", durable=0, expiry_policy="session-end", capabilities=["queue"])
    yield "receiver of JMS", session.receiver(None, source=source, target=target).remote
    yield "sender of JMS", session.sender(None, source=source, target=target).remote
    yield "sender to an exchange", session.sender("/exchanges/amq.direct/k").remote
    yield "anonymous sender", session.sender(None).remote
    yield "stream receiver", session.receiver("/queues/s", 0, described("rabbitmq:stream-offset-spec", "first")).remote
    yield "dynamic receiver", session.receiver(None, source=dynamic("source", "temporary-queue")).remote
    yield "dynamic sender", session.sender(None, target=dynamic("target", "temporary-queue")).remote
    yield "reply receiver", reply_link(session).remote
    management = session.management("pair")
    yield "management sender", management.sender.remote
    yield "management receiver", management.receiver.remote
    for name, attach in {"refused sender": session.sender, "refused receiver": session.receiver}.items():
        try:
            attach("/queues/none")
        except Closed:
            yield name, session.links[-1].remote


BINDING = {"source": "x", "destination_queue": "q", "binding_key": "k"}
REQUESTS = {
    "new queue": ("PUT", "/queues/new", {"arguments": {"x-max-length": 5, "x-single-active-consumer": True}}),
    "new quorum queue": ("PUT", "/queues/quorum", {"arguments": QUORUM}),
    "new stream": ("PUT", "/queues/stream", {"arguments": STREAM | {"x-max-age": "1D"}}),
    "new exclusive queue": ("PUT", "/queues/mine", {"exclusive": True, "auto_delete": True, "durable": False}),
    "same queue": ("PUT", "/queues/q", {}),
    "queue": ("GET", "/queues/q"),
    "missing queue": ("GET", "/queues/none"),
    "new exchange": ("PUT", "/exchanges/x", {"type": "headers"}),
    "new binding": ("POST", "/bindings", BINDING | {"arguments": {"flag": True, "text": "t", "number": 2**40}}),
    "bindings": ("GET", "/bindings?src=x&dstq=q&key=k"),
    "no bindings": ("GET", "/bindings?src=x&dstq=q&key=other"),
    "purge": ("DELETE", "/queues/q/messages"),
    "deleted queue": ("DELETE", "/queues/new"),
    "deleted exchange": ("DELETE", "/exchanges/x"),
}


def observe(site):
    """Returns the fields of all replies, by paths such as "mixed sender: attach.target.address"."""
    fields = fields_of("connection", site.session.connection.remote.encoded)
    fields |= fields_of("session", site.session.remote.encoded)
    site.fill("q", 2)
    management = site.connect().session().management()
    for name, request in REQUESTS.items():
        fields |= fields_of(name, management.call(*request).payload)
    for name, attach in attach_replies(site):
        fields |= fields_of(name, attach.encoded)
    return {path: field.replace(site.vhost, "VHOST") for path, field in fields.items()}
