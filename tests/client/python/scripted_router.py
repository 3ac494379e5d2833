"""Plays the router for the client's core, without sockets, threads or a clock."""

import segue
from segue._core.consumers import Subscription
from segue._core.protocol import Protocol
from segue._values import encode_header
from segue.v1 import client_pb2 as pb

HEADER = encode_header("", "q", False, None)


class ScriptedRouter:
    def __init__(self, options=None, **limits):
        self.core = Protocol(options or segue.Options("router:1"))
        self.now = 0
        self.limits = dict(
            heartbeat_ms=10_000, max_frame_bytes=1 << 20, max_message_bytes=1 << 19, publish_credit=1 << 20
        ) | {"max_unconfirmed": 1000, **limits}
        self.accept()

    def accept(self):
        self.now += 5
        self.core.poll(self.now)
        self.core.start([self.core.session.endpoint], None, self.now)
        (hello,) = self.read()
        self.hello, self.epoch, self.sequence = hello.hello, hello.link.epoch, 0
        self.send(hello_ok=self.limits)

    def read(self):
        self.core.poll(self.now)
        return [pb.ClientFrame.FromString(parts[0]) for parts in self.core.session.take_output(self.now)]

    def send(self, *bodies, **body):
        self.sequence += 1
        frame = pb.RouterFrame(link={"epoch": self.epoch, "sequence": self.sequence}, **body)
        self.core.receive([frame.SerializeToString(), *bodies], self.now)

    def publish(self, count, publisher=None):
        """Adds messages that cost 100 each."""
        return [self.core.publishes.add(HEADER, bytes(36), publisher) for _ in range(count)]

    def batches(self):
        return [(frame.publish.first_seq, len(frame.publish.batch.sizes)) for frame in self.read()]

    def confirm(self, first, last, **fields):
        self.send(confirm={"confirmed": [{"first": first, "last": last}], **fields})

    def disconnect(self):
        self.core.lose(segue.Error(segue.ErrorCode.DISCONNECTED, "test"), self.now)

    def answer(self, frame, error=None, **result):
        self.send(reply={"request_id": frame.request.request_id, "error": error and {"code": error}, **result})

    def deliver(self, subscription, count, first_tag=1, **batch):
        batch["messages"] = {"headers": [{}], "sizes": [1] * count}
        self.send(bytes(count), deliver={"consumer": subscription.number, "first_tag": first_tag, "batch": batch})

    def subscribe(self, count, window=None, **options):
        """Returns a subscription to which `count` messages have been delivered."""
        subscription = Subscription(pb.Consume(queue="q", prefetch_is_default=bool(window), **options))
        self.core.consumers.subscribe(subscription)
        (frame,) = self.read()
        self.answer(frame)
        if count:
            self.deliver(subscription, count)
        return subscription
