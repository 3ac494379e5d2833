"""A minimal session of the native protocol, which sends whatever it is given. The client libraries would refuse to."""

import importlib
import random
import subprocess
import sys
import tempfile
import time
import uuid

import zmq

from cluster import SOURCE

# The longest wait for an answer. The router itself ends a request after 10 s.
ANSWER_SECONDS = 15
MESSAGE_CREDIT = 64


def compile_protocol():
    """Returns the modules of client.proto and peer.proto, compiled from the source tree."""
    protos = SOURCE / "common/proto"
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["protoc", f"-I{protos}", f"--python_out={directory}", *protos.glob("segue/v1/*.proto")],
                       check=True)
        sys.path.insert(0, directory)
        try:
            return [importlib.import_module(f"segue.v1.{name}_pb2") for name in ("client", "peer")]
        finally:
            sys.path.remove(directory)


protocol, peer = compile_protocol()


class Ended(Exception):
    """The router has closed the session, or has not answered in time."""


class Session:
    """Pipelines requests and publishes. Settles each delivery with `outcome`, or holds it if that is 0."""

    def __init__(self, endpoint, vhost, login, **hello):
        self.outcome = 0
        self._socket = zmq.Context.instance().socket(zmq.DEALER)
        self._socket.linger = self._socket.sndhwm = self._socket.rcvhwm = 0
        self._monitor = self._socket.get_monitor_socket(zmq.EVENT_DISCONNECTED, f"inproc://{uuid.uuid4()}")
        self._socket.connect(endpoint)
        self._epoch = random.SystemRandom().getrandbits(63) + 1
        self._sequence = self._last_id = self._last_message = self._used_credit = 0
        self._send(hello=protocol.Hello(protocol_version=1, vhost=vhost, user=login[0], password=login[1],
                                        heartbeat_ms=600_000, producer_id=b"%d" % self._epoch, **hello))
        try:
            self._credit = self._receive(time.monotonic() + ANSWER_SECONDS).hello_ok.publish_credit
        except Ended:
            self.close()
            raise

    def close(self):
        self._socket.disable_monitor()
        self._monitor.close()
        self._socket.close()

    def request(self, requests):
        """Sends the requests at once, and returns their replies in the same order."""
        ids = range(self._last_id + 1, self._last_id + len(requests) + 1)
        for self._last_id, request in zip(ids, requests):
            request.request_id = self._last_id
            self._send(request=request)
        replies, deadline = {}, time.monotonic() + ANSWER_SECONDS
        while len(replies) < len(ids):
            if (frame := self._receive(deadline)).HasField("reply"):
                replies[frame.reply.request_id] = frame.reply
        return [replies[number] for number in ids]

    def publish(self, messages):
        """Publishes pairs of a header and a body. Returns for each None, or the Error if no queue has stored it."""
        first, errors, deadline = self._last_message + 1, {}, time.monotonic() + ANSWER_SECONDS

        def receive():
            confirm = self._receive(deadline).confirm
            outcomes = [(span, None) for span in confirm.confirmed]
            outcomes += [(span, protocol.Reply(error={"code": 312, "text": "unroutable"}).error)
                         for span in confirm.unroutable]
            outcomes += [(rejected.seqs, rejected.error) for rejected in confirm.rejected]
            errors.update((number, error) for span, error in outcomes for number in range(span.first, span.last + 1))

        for header, body in messages:
            self._used_credit += len(body) + MESSAGE_CREDIT
            while self._used_credit > self._credit:
                receive()
            self._last_message += 1
            self._send(body, publish=protocol.Publish(first_seq=self._last_message, settled_below=first,
                                                      batch={"headers": [header], "sizes": [len(body)]}))
        while len(errors) < len(messages):
            receive()
        return [errors[number] for number in range(first, self._last_message + 1)]

    def fail(self, queue, reasons):
        """Gets one message for each reason, and then requeues each with its reason."""
        got = [reply.get_ok for reply in self.request([protocol.Request(get={"queue": queue}) for _ in reasons])]
        assert all(one.found for one in got)
        for one, reason in zip(got, reasons):
            settled = {"tags": {"first": one.tag, "last": one.tag}, "outcome": "OUTCOME_REQUEUE", "reason": reason}
            self._send(settle=protocol.Settle(consumer=one.consumer, settled=[settled]))

    def _send(self, *bodies, **content):
        self._sequence += 1
        frame = protocol.ClientFrame(link={"epoch": self._epoch, "sequence": self._sequence}, **content)
        self._socket.send_multipart([frame.SerializeToString(), *bodies])

    def _receive(self, deadline):
        left = deadline - time.monotonic()
        readable = zmq.select([self._socket, self._monitor], [], [], left)[0] if left > 0 else []
        if self._socket not in readable:
            raise Ended("the connection was closed" if readable else "no answer")
        frame = protocol.RouterFrame.FromString(self._socket.recv_multipart()[0])
        if frame.HasField("close"):
            raise Ended(frame.close.text)
        if granted := frame.credit.granted_bytes or frame.confirm.granted_bytes:
            self._credit = granted
        if self.outcome and (count := len(frame.deliver.batch.messages.sizes)):
            tags = {"first": frame.deliver.first_tag, "last": frame.deliver.first_tag + count - 1}
            self._send(settle=protocol.Settle(consumer=frame.deliver.consumer,
                                              settled=[{"tags": tags, "outcome": self.outcome}]))
        return frame
