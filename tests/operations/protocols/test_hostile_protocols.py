"""AMQP 1.0 and STOMP clients that break the rules or hold on to memory. Only their own connections may suffer."""

import contextlib
import itertools
import socket
import struct

import pytest

import stomp_client
from amqp10_client import (ACCEPTED, AMQP_HEADER, RECEIVER, SASL, SASL_HEADER, SENDER, Closed, Composite, Connection,
                           Described, Management, Raw, ULong, encode, frame, message, section)
from build_settings import SANITIZED
from cluster import TIMEOUT, SingleProcess, eventually, running_cluster
from monitoring import Scrape
from stomp_client import Refused
from tenant_checks import memory_mib

pytestmark = pytest.mark.slow

MEMORY_LIMIT_MIB = 128
MIB = 1 << 20  # the limit on messages
NUMBERS = itertools.count()
DECODE_ERROR, FRAMING_ERROR = "amqp:decode-error", "amqp:connection:framing-error"
ILLEGAL_STATE, LIMIT_EXCEEDED = "amqp:illegal-state", "amqp:resource-limit-exceeded"
BEGIN = Composite("begin", next_outgoing_id=0, incoming_window=1, outgoing_window=1)
SASL_INIT = frame(0, Composite("sasl_init", mechanism="PLAIN", initial_response=b"\0guest\0guest"), kind=SASL)


@pytest.fixture(scope="module")
def shared_cluster():
    with running_cluster(nodes=1, stomp=True, router={"memory_limit": f"{MEMORY_LIMIT_MIB}MiB"},
                         settings={"limits": {"max_message_bytes": "1MiB", "max_frame_bytes": "2MiB",
                                              "max_consumers_per_session": 300}}) as cluster:
        yield cluster


class Broker:
    """Opens connections to a new virtual host, which has the queue "q"."""

    def __init__(self, cluster):
        self.cluster, self.vhost, self.cleanup = cluster, f"v{next(NUMBERS)}", contextlib.ExitStack()
        cluster.api("PUT", f"vhosts/{self.vhost}", {})
        self.cleanup.callback(cluster.api, "DELETE", f"vhosts/{self.vhost}")
        cluster.api("PUT", f"queues/{self.vhost}/q", {"durable": True})

    def amqp10(self, **options):
        connection = Connection(self.cluster.address(listener="amqp"), vhost=self.vhost, **options)
        self.cleanup.callback(connection.disconnect)
        return connection

    def stomp(self, **options):
        client = stomp_client.Client(self.cluster.address(listener="stomp"), host=self.vhost, **options)
        return self.cleanup.enter_context(client)

    def fill(self, count, body):
        with self.stomp() as client:
            client.write(stomp_client.frame("SEND", body, destination="/amq/queue/q") * count)
            client.disconnect()

    def shed_sessions(self):
        return Scrape(self.cluster, "r1")("segue_router_shed_sessions_total")


@pytest.fixture
def broker(shared_cluster):
    """Checks afterwards that the router has kept its memory limit, and still serves two earlier connections."""
    opened, router = Broker(shared_cluster), shared_cluster.processes["r1"]
    with open(f"/proc/{router.pid}/clear_refs", "w") as peak:
        peak.write("5")  # resets the peak memory, so that only the guilty test fails
    with opened.cleanup:
        sender, subscriber = opened.amqp10().session().sender("/exchanges/amq.topic/alive"), opened.stomp()
        subscriber.subscribe("/topic/alive")
        yield opened
        assert sender.send(message(b"alive")) == ACCEPTED and subscriber.message().body == b"alive"
        assert SANITIZED or memory_mib(router, "VmHWM") <= MEMORY_LIMIT_MIB


def read_to_end(connection):
    received = b""
    with contextlib.suppress(ConnectionError):
        while data := connection.recv(1 << 20):
            received += data
    return received


def compound(code, count, content):
    return Raw(struct.pack(">BII", code, len(content) + 4, count) + content)


def nulls(count):
    return compound(0xD0, count, b"\x40" * count)


def nested(depth):
    return Raw(b"".join(struct.pack(">BII", 0xD0, 9 * level - 4, 1) for level in range(depth, 0, -1)) + b"\x40")


MALFORMED_VALUES = {
    "deep lists": nested(10_000),
    "deep descriptors": Raw(b"\0" * 10_000 + b"\x40"),
    "chained descriptors": Raw(b"\0\x44" * 10_000 + b"\x40"),
    "too many elements": compound(0xD0, 2**32 - 1, b"\x40"),
    "elements without width": compound(0xF0, 2**32 - 1, b"\x40"),
    "arrays of elements without width": compound(0xF0, 1000, b"\xf0" + compound(0xF0, 2**32 - 1, b"\x45")[1:] * 1000),
    "surplus bytes": compound(0xD0, 0, encode(Composite("properties", user_id=b"admin"))),
    "surplus bytes in a descriptor": Raw(b"\0" + compound(0xD0, 0, b"\x40\x40") + b"\x40"),
    "a key without a value": compound(0xD1, 1, b"\x40"),
    "an unknown type": Raw(b"\xff"),
    "a cut string": Raw(b"\xb1\xff\xff\xff\xffa"),
}


# Logins

@pytest.mark.parametrize("data", [
    AMQP_HEADER + frame(0, Composite("open", container_id="c")),
    SASL_HEADER + frame(0, Composite("open", container_id="c")),
    SASL_HEADER + frame(0, Composite("open", container_id="c"), kind=SASL),
    SASL_HEADER + frame(0, Composite("sasl_response", response=b""), kind=SASL),
    SASL_HEADER + frame(0, Composite("sasl_init", mechanism="EXTERNAL"), kind=SASL),
    SASL_HEADER + frame(0, Composite("sasl_init", mechanism="PLAIN", initial_response=nested(1000)), kind=SASL),
    SASL_HEADER + struct.pack(">IBBH", 2**32 - 1, 2, SASL, 0),
    SASL_HEADER + SASL_INIT + SASL_INIT], ids=itertools.count())
def test_amqp10_accepts_nothing_before_sasl(broker, data):
    connection = broker.amqp10(open_now=False)
    connection.write(data + AMQP_HEADER + frame(0, Composite("open", container_id="c")))
    answer = read_to_end(connection.socket)
    assert answer.startswith(SASL_HEADER) and b"ANONYMOUS-RELAY" not in answer


@pytest.mark.parametrize("data", [
    stomp_client.frame("SEND", destination="/amq/queue/q"), stomp_client.frame("CONNECT", login="x" * 20_000),
    stomp_client.frame("CONNECT", b"x" * 20_000), b"\xff" * 20_000], ids=itertools.count())
def test_stomp_accepts_little_before_the_login(broker, data):
    client = broker.stomp(connect=False)
    client.write(data)
    assert client.wait_closed() and len(client.pending) == 1


def test_an_unfinished_login_times_out(make_cluster):
    cluster = make_cluster(kind=SingleProcess, stomp=True, settings={"timeouts": {"login": "300ms"}})
    heartbeat = struct.pack(">IBBH", 8, 2, 0, 0)
    for listener, start, more in [("amqp", SASL_HEADER + struct.pack(">IBBH", 16_000, 2, SASL, 0), b"\0"),
                                  ("amqp", SASL_HEADER + SASL_INIT + AMQP_HEADER, heartbeat),
                                  ("stomp", b"", b"\n"), ("stomp", b"CONNECT\nlogin:", b"x")]:
        host, port = cluster.address(listener=listener).rsplit(":", 1)
        with socket.create_connection((host, int(port)), TIMEOUT) as client, pytest.raises(ConnectionError):
            client.sendall(start)
            eventually(lambda: client.sendall(more))


# Malformed AMQP 1.0

@pytest.mark.parametrize("data, condition", [
    (struct.pack(">IBBH", 2**32 - 1, 2, 0, 0), FRAMING_ERROR),
    (struct.pack(">IBBH", 0, 2, 0, 0), FRAMING_ERROR),
    (struct.pack(">IBBH", 8, 1, 0, 0), FRAMING_ERROR),
    (struct.pack(">IBBH", 8, 255, 0, 0), FRAMING_ERROR),
    (struct.pack(">IBBH", 8, 2, 7, 0), FRAMING_ERROR),
    (frame(256, BEGIN), FRAMING_ERROR),
    (frame(0, Composite("attach", name="n", handle=256, role=SENDER)), FRAMING_ERROR),
    (frame(0, BEGIN), ILLEGAL_STATE),
    (frame(1, Composite("end")), ILLEGAL_STATE),
    (frame(0, Composite("open", container_id="c")), ILLEGAL_STATE),
    (SASL_INIT, ILLEGAL_STATE),
    (frame(0, "text"), DECODE_ERROR),
    (frame(0, Described(ULong(0x99), [])), DECODE_ERROR),
    (frame(0, Composite("attach", name="n")), DECODE_ERROR),
    (frame(0, Composite("flow", incoming_window=Raw(encode("text")))), DECODE_ERROR),
    (frame(0, Composite("disposition", role=RECEIVER)), DECODE_ERROR)], ids=itertools.count())
def test_a_malformed_amqp10_frame_closes_its_connection(broker, data, condition):
    session = broker.amqp10().session()
    session.connection.write(data)
    closed = session.await_end()
    assert (closed.scope, closed.condition) == ("connection", condition)


@pytest.mark.parametrize("name", MALFORMED_VALUES)
def test_a_malformed_value_is_refused_in_a_frame_a_message_and_a_request(broker, name):
    value, session = MALFORMED_VALUES[name], broker.amqp10().session()
    for payload in (section("value", value), message(annotations={"x-a": value})):
        assert session.sender("/queues/q").send(payload).error.condition == DECODE_ERROR
    requests = session.management().sender
    requests.publish(message(Raw(section("value", value)), to="/queues/q", subject="PUT"))
    assert requests.await_end().condition == DECODE_ERROR
    session.flow(properties={"a": value})
    assert session.await_end().condition == DECODE_ERROR


def test_the_frames_and_the_size_of_a_delivery_are_limited(broker):
    session = broker.amqp10().session()
    for payload, count, condition in [(b"", 20_000, LIMIT_EXCEEDED),
                                      (b"x" * 100_000, 11, "amqp:link:message-size-exceeded")]:
        sender = session.sender("/queues/q")
        part = Composite("transfer", handle=sender.handle, delivery_id=0, more=True)
        sender.wait(lambda: sender.credit)
        session.connection.write(frame(0, part, payload) * count)
        closed = sender.await_end()
        assert (closed.scope, closed.condition) == ("link", condition)


def test_a_disposition_of_any_width_settles_only_its_own_deliveries(broker):
    broker.fill(2, b"x")
    connection = broker.amqp10()
    other, receiver = (connection.session().receiver("/queues/q", credit=1) for _ in range(2))
    other.receive(), receiver.receive()
    for first in (2**31 + 5, 2**32 - 5, 5):
        wide = Composite("disposition", role=RECEIVER, first=first, last=(first + 2**31 - 1) % 2**32, settled=True,
                         state=ACCEPTED)
        connection.write(frame(receiver.session.channel, wide) * 1000)
    receiver.session.send(Composite("disposition", role=RECEIVER, first=1, last=0, settled=True, state=ACCEPTED))
    assert receiver.await_end().condition == "amqp:invalid-field"
    connection.close()
    assert broker.amqp10().session().management().request("GET", "/queues/q")[1]["message_count"] == 1


# Malformed STOMP

@pytest.mark.parametrize("data", [
    b"SEND\nno colon\n\n\0", b"SEND\na:\\t\n\n\0", b"SEND\na:\0\n\n\0", b"SEND\ncontent-length:1\n\nab\0",
    b"SEND\ncontent-length:-1\n\n\0", b"SEND\ncontent-length:18446744073709551615\n\n\0",
    b"SEND\n" + b"a:\n" * 2000 + b"\n\0", b"SEND\na:" + b"x" * 200_000, b"SEND\n\n" + b"x" * (MIB + 1),
    stomp_client.frame("CONNECT")], ids=itertools.count())
def test_a_malformed_stomp_frame_closes_its_connection(broker, data):
    client = broker.stomp()
    client.write(data)
    assert client.wait_closed()


# Limits

def test_the_consumers_of_a_connection_are_limited(broker):
    connection, client = broker.amqp10(), broker.stomp()
    sessions = [connection.session(), connection.session()]
    with pytest.raises(Closed, match="consumers"):
        for number in range(301):
            sessions[number % 2].receiver("/queues/q")
    with pytest.raises(Refused, match="consumers"):
        for _ in range(301):
            client.subscribe("/amq/queue/q")


def test_the_properties_of_a_message_are_limited_before_they_are_converted(broker):
    sender = broker.amqp10().session().sender("/queues/q")
    assert sender.send(message(application_properties={"a": "x" * 120_000})) == ACCEPTED
    assert "besides its body" in sender.send(message(application_properties={"a": nulls(900_000)})).error.description


def test_the_values_of_a_management_request_are_limited(broker):
    requests = broker.amqp10().session().management().sender
    requests.publish(message({"arguments": {"a": nulls(100_000)}}, to="/queues/q", subject="PUT"))
    assert "at most 4096 values" in requests.await_end().text


def test_open_stomp_transactions_are_limited(broker):
    client = broker.stomp()
    with contextlib.suppress(ConnectionError):
        for number in range(MEMORY_LIMIT_MIB * 10):
            client.send("BEGIN", transaction=f"{number:0100000}")
    assert b"open transactions exceed" in client.wait_closed().body


# Memory. Each test tries to make the router hold twice its limit.

@contextlib.contextmanager
def until_shed(broker):
    before = broker.shed_sessions()
    with contextlib.suppress(Closed, ConnectionError, EOFError):
        yield
    eventually(lambda: broker.shed_sessions() > before)


def test_unfinished_messages_on_many_links_count_towards_the_session(broker):
    session = broker.amqp10().session()
    with until_shed(broker):
        for _ in range(2 * MEMORY_LIMIT_MIB):
            sender = session.sender("/queues/q")
            sender.wait(lambda: sender.credit)
            for _ in range(10):
                sender.transfer(b"x" * 100_000, delivery_id=0, more=True)


def test_the_names_of_links_count_towards_the_session(broker):
    connection = broker.amqp10()
    with until_shed(broker):
        for _ in range(10):
            session = connection.session()
            for handle in range(256):
                session.sender("/queues/q", name=f"{handle:0100000}")


def test_waiting_management_requests_count_with_their_decoded_size(broker):
    session = broker.amqp10().session()
    body = section("value", {"source": "missing", "destination_queue": "q", "arguments": {"a": nulls(4000)}})
    with until_shed(broker):
        for number in range(128):
            # The first response never gets credit, so the other requests wait.
            sender = Management(session, f"pair{number}").sender
            for _ in range(8):
                sender.publish(message(Raw(body), to="/bindings", subject="POST"), settled=True)


def test_a_session_frees_a_message_that_has_waited_for_its_window(broker):
    broker.fill(1, b"x" * 1_000_000)
    connection = broker.amqp10(max_frame_size=512)
    for _ in range(2 * MEMORY_LIMIT_MIB):
        receiver = connection.session(incoming_window=1).receiver("/queues/q", credit=1)
        receiver.wait(lambda: receiver.parts)
        receiver.close()


def test_a_link_keeps_no_large_value_while_its_queue_is_declared(broker):
    connection, source = broker.amqp10(), Composite("source", dynamic=True)
    with pytest.raises(Closed, match="rabbitmq:priority"):
        connection.session().receiver(None, source=source, properties={"rabbitmq:priority": nulls(100_000)})


@pytest.mark.parametrize("protocol", ["amqp10", "stomp"])
def test_a_client_that_reads_no_answers_is_no_longer_read(broker, protocol):
    if protocol == "stomp":
        connection, request = broker.stomp().socket, stomp_client.frame("X", x="x" * 10) * 10_000
    else:
        session = broker.amqp10().session()
        flow = Composite("flow", incoming_window=1, next_outgoing_id=0, outgoing_window=1, echo=True)
        connection, request = session.connection.socket, frame(0, flow) * 10_000
    connection.settimeout(1)
    with pytest.raises(TimeoutError):
        for _ in range(2 * MEMORY_LIMIT_MIB * MIB // len(request)):
            connection.sendall(request)


@pytest.mark.not_sanitized("measures memory with 100,000 deliveries, which is too slow without optimization")
def test_a_long_subscription_id_does_not_multiply_the_deliveries(broker):
    broker.fill(100_000, b"")
    client = broker.stomp()
    client.subscribe("/amq/queue/q", id=":" * 255, ack="client")
    received = 0
    while received < 100_000 * 1500:  # each MESSAGE has the escaped id three times
        received += len(data := client.socket.recv(MIB))
        assert data, "the router has closed the connection"
