"""Ordinary use of AMQP 1.0 with two independent clients: Qpid Proton and rhea."""

import contextlib
import json
import os
import re
import subprocess
import sys
import uuid

import pytest
from proton import ConnectionException, Delivery, Described, Message, SSLDomain, symbol, timestamp, ulong
from proton.reactor import AtMostOnce, Filter
from proton.utils import BlockingConnection, LinkDetached

from cluster import SOURCE, TIMEOUT, eventually, make_certificate, running_cluster
from npm_packages import RHEA, install_packages

VHOST = "shop"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("clients")
    device = make_certificate(directory, "device")
    tls = make_certificate(directory, "broker") | {"client_ca_file": device["certificate_file"]}
    with running_cluster(directory, nodes=1, router={"amqps_listen": "127.0.0.1:0"}, settings={"tls": tls}) as cluster:
        cluster.device = device
        cluster.api("PUT", f"vhosts/{VHOST}", {})
        for user in "guest", "device":
            cluster.api("PUT", f"users/{user}", {"password": "guest", "tags": "administrator"})
            cluster.login = ("guest", "guest")
            for vhost in VHOST, "%2F":
                cluster.api("PUT", f"permissions/{vhost}/{user}", {"configure": ".*", "write": ".*", "read": ".*"})
        yield cluster


def declare(broker, arguments=None):
    """Declares a new durable queue, and returns its address."""
    name = uuid.uuid4().hex
    broker.api("PUT", f"queues/{VHOST}/{name}", {"durable": True, "arguments": arguments or {}})
    return f"/queues/{name}"


def name_of(address):
    return address.removeprefix("/queues/")


def wait_for_messages(broker, address, count):
    eventually(lambda: broker.get(f"queues/{VHOST}/{name_of(address)}").get("messages") == count)


@pytest.fixture
def queue(broker):
    return declare(broker)


# ---- Qpid Proton


def open_connection(broker, password="guest", vhost=VHOST, **options):
    return BlockingConnection(broker.address(listener="amqp"), TIMEOUT, user="guest", password=password,
                              allow_insecure_mechs=True, virtual_host=f"vhost:{vhost}", **options)


@pytest.fixture
def connection(broker):
    with contextlib.closing(open_connection(broker)) as opened:
        yield opened


def send(connection, target, *bodies, **fields):
    with contextlib.closing(connection.create_sender(target)) as sender:
        for body in bodies:
            assert sender.send(Message(body, durable=True, **fields)).remote_state == Delivery.ACCEPTED


def take(receiver, count=1):
    """Accepts the next messages, and returns them."""
    messages = []
    for _ in range(count):
        messages.append(receiver.receive())
        receiver.accept()
    return messages


def bodies(messages):
    return [message.body for message in messages]


def test_proton_receives_the_fields_that_it_has_sent(broker, connection, queue):
    fields = {"id": uuid.uuid4(), "correlation_id": ulong(7), "subject": "order", "reply_to": "/queues/answers",
              "content_type": "application/json", "group_id": "customer-7", "group_sequence": 3, "priority": 6,
              "creation_time": 1700000000.5, "user_id": b"guest", "properties": {"n": 1, "text": "é", "ok": True}}
    sent = ["text", b"\x00\xff", {"a": [1, None]}, [1.5, "two"]]
    send(connection, queue, *sent, **fields)
    messages = take(connection.create_receiver(queue), len(sent))
    assert bodies(messages) == sent
    for message in messages:
        assert {name: getattr(message, name) for name in fields} == fields
        assert message.durable and message.first_acquirer and message.delivery_count == 0
        assert (message.annotations["x-exchange"], message.annotations["x-routing-key"]) == ("", name_of(queue))
    connection.close()
    wait_for_messages(broker, queue, 0)


def test_proton_publishes_to_each_form_of_address(broker, connection, queue):
    key = f"a/b {name_of(queue)}"
    for exchange in "amq.direct", "amq.fanout":
        broker.api("POST", f"bindings/{VHOST}/e/{exchange}/q/{name_of(queue)}", {"routing_key": key})
    addresses = [queue, "/exchanges/amq.fanout", f"/exchanges/amq.direct/a%2Fb%20{name_of(queue)}"]
    for address in addresses:
        send(connection, address, address)
        send(connection, None, address, address=address)
    assert bodies(take(connection.create_receiver(queue), 6)) == [address for address in addresses for _ in range(2)]


def test_proton_gets_the_outcome_of_each_publish(broker, connection):
    def outcomes(address, count):
        sender = connection.create_sender(address)
        return [sender.send(Message("x"), error_states=[]).remote_state for _ in range(count)]

    full = declare(broker, {"x-max-length": 1, "x-overflow": "reject-publish"})
    assert outcomes(full, 3) == [Delivery.ACCEPTED, Delivery.REJECTED, Delivery.REJECTED]
    assert outcomes("/exchanges/amq.direct/unbound", 1) == [Delivery.RELEASED]


def test_proton_settles_with_each_outcome(broker, connection):
    dead = declare(broker)
    queue = declare(broker, {"x-queue-type": "quorum", "x-dead-letter-exchange": "",
                             "x-dead-letter-routing-key": name_of(dead)})
    send(connection, queue, "returned", "undeliverable", "accepted")
    receiver = connection.create_receiver(queue)

    def settle(state, failed=False, undeliverable=False):
        message = receiver.receive()
        local = receiver.fetcher.unsettled[0].local
        local.failed, local.undeliverable = failed, undeliverable
        receiver.settle(state)
        # Proton would write the next flow before this disposition, and so ask for the following message.
        connection.create_sender(dead).close()
        return message.body, message.delivery_count

    assert settle(Delivery.RELEASED) == ("returned", 0)
    assert settle(Delivery.MODIFIED) == ("returned", 0)
    assert settle(Delivery.MODIFIED, failed=True) == ("returned", 0)
    assert settle(Delivery.REJECTED) == ("returned", 1)
    assert settle(Delivery.MODIFIED, undeliverable=True) == ("undeliverable", 0)
    assert settle(Delivery.ACCEPTED) == ("accepted", 0)
    letters = take(connection.create_receiver(dead), 2)
    assert [(one.body, one.annotations["x-first-death-reason"]) for one in letters] == [
        ("returned", "rejected"), ("undeliverable", "rejected")]
    wait_for_messages(broker, queue, 0)


def test_proton_with_presettled_links(broker, connection, queue):
    sender = connection.create_sender(queue, options=AtMostOnce())
    for number in range(1000):  # more than the first credit
        sender.send(Message(number))
    receiver = connection.create_receiver(queue, credit=50, options=AtMostOnce())
    assert [receiver.receive().body for _ in range(1000)] == list(range(1000))
    assert not receiver.fetcher.unsettled
    wait_for_messages(broker, queue, 0)


@pytest.mark.parametrize("max_frame_size", [512, 1 << 20])
def test_proton_with_messages_in_several_frames(broker, queue, max_frame_size):
    sent = [os.urandom(size) for size in (900_000, 1, 200_000)]
    with contextlib.closing(open_connection(broker, max_frame_size=max_frame_size)) as connection:
        send(connection, queue, *sent, inferred=True, properties={"long": "x" * 2000})
        assert bodies(take(connection.create_receiver(queue, credit=3), 3)) == sent


def test_proton_drains_its_credit(connection, queue):
    send(connection, queue, *range(3))
    receiver = connection.create_receiver(queue)
    receiver.drain(10)
    connection.wait(lambda: receiver.credit == 0)
    assert receiver.fetcher.has_message == 3


def test_proton_request_and_reply_with_a_dynamic_source(broker, connection, queue):
    with contextlib.closing(open_connection(broker)) as client:
        replies = client.create_receiver(None, dynamic=True, credit=1)
        address = replies.remote_source.address
        send(client, queue, "ping", id="request-1", reply_to=address)
        [request] = take(connection.create_receiver(queue))
        send(connection, request.reply_to, "pong", correlation_id=request.id)
        assert [(one.body, one.correlation_id) for one in take(replies)] == [("pong", "request-1")]
        with pytest.raises(LinkDetached, match="amqp:resource-locked"):
            connection.create_receiver(address).receive()
    eventually(lambda: name_of(address) not in [row["name"] for row in broker.get(f"queues/{VHOST}")])


def test_proton_reads_a_stream_from_an_offset_and_with_a_filter(broker, connection):
    def reader(**filters):
        names = {symbol("rabbitmq:stream-" + name.replace("_", "-")): value for name, value in filters.items()}
        options = Filter({name: Described(name, value) for name, value in names.items()})
        return connection.create_receiver(stream, name=uuid.uuid4().hex, credit=2, options=options)

    def offsets(receiver, count):
        return [message.annotations["x-stream-offset"] for message in take(receiver, count)]

    stream = declare(broker, {"x-queue-type": "stream"})
    for colour in "red", "blue", "", "red":
        send(connection, stream, colour, annotations={symbol("x-stream-filter-value"): colour} if colour else None)
    assert offsets(reader(offset_spec="first"), 4) == [0, 1, 2, 3]
    assert offsets(reader(offset_spec=ulong(2)), 2) == [2, 3]
    assert offsets(reader(offset_spec=timestamp(1000)), 1) == [0]
    assert offsets(reader(offset_spec="last"), 1) == [3]
    assert offsets(reader(offset_spec="first", filter="red"), 2) == [0, 3]
    assert offsets(reader(offset_spec="first", filter=["blue"], match_unfiltered=True), 2) == [1, 2]
    waiting = reader(offset_spec="next")
    send(connection, stream, "new")
    assert offsets(waiting, 1) == [4]


def test_proton_logs_in_with_a_certificate(broker, queue):
    tls = SSLDomain(SSLDomain.MODE_CLIENT)
    tls.set_trusted_ca_db(broker.certificate_file)
    tls.set_peer_authentication(SSLDomain.VERIFY_PEER)
    tls.set_credentials(broker.device["certificate_file"], broker.device["key_file"], None)
    with contextlib.closing(BlockingConnection(f"amqps://{broker.address(listener='amqps')}", TIMEOUT, ssl_domain=tls,
                                               allowed_mechs="EXTERNAL", virtual_host=f"vhost:{VHOST}")) as connection:
        send(connection, queue, "signed", user_id=b"device")
        assert bodies(take(connection.create_receiver(queue))) == ["signed"]


def test_proton_reports_a_wrong_password_and_a_wrong_virtual_host(broker, queue):
    with pytest.raises(ConnectionException, match="amqp:unauthorized-access"):
        open_connection(broker, password="wrong")
    with pytest.raises(ConnectionException):
        open_connection(broker, vhost="missing")
    with contextlib.closing(open_connection(broker, vhost="/")) as other:
        with pytest.raises(LinkDetached, match="amqp:not-found"):
            other.create_receiver(queue)


def test_heartbeats_keep_an_idle_proton_connected(broker, queue):
    with contextlib.closing(open_connection(broker, heartbeat=2)) as connection:
        receiver = connection.create_receiver(queue)
        transport = connection.conn.transport
        before = transport.frames_input
        eventually(lambda: connection.container.process() and transport.frames_input >= before + 3)
        send(connection, queue, "still there")
        assert bodies(take(receiver)) == ["still there"]


def test_the_example_of_the_reference_page_prints_what_its_comment_says(broker):
    page = (SOURCE / "docs/reference/amqp10.md").read_text()
    program = re.search(r"^```python\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)[1]
    broker.segue(*re.search(r"^    segue (queue declare .*)", page, re.MULTILINE)[1].split())
    program = program.replace("127.0.0.1:5672", broker.address(listener="amqp"))
    printed = subprocess.check_output([sys.executable, "-c", program], text=True, timeout=TIMEOUT)
    assert printed and printed.splitlines() == re.findall(r"# prints (.*)", program)


# ---- rhea

RHEA_PROGRAM = """
const {once} = require('events'), fs = require('fs'), rhea = require('rhea');
const {options, queue} = JSON.parse(process.argv[1]);
for (const file of ['ca', 'cert', 'key']) options[file] &&= fs.readFileSync(options[file]);
if (options.cert) (options.sasl_mechanisms = rhea.sasl.client_mechanisms()).enable_external();
const connection = rhea.connect({reconnect: false, ...options});
connection.on('disconnected', ({error}) => { throw error ?? new Error('disconnected'); });

// Returns the arguments of the next `count` events with one of the given names.
const collect = (emitter, names, count) => new Promise((resolve) => {
  const events = [];
  for (const name of names) {
    emitter.on(name, (context) => events.push({name, ...context}) === count && resolve(events.slice()));
  }
});
const receive = (receiver, count) => collect(receiver, ['message'], count);

// Returns the outcomes, unless the link is pre-settled.
async function send(address, messages, options = {}) {
  const sender = connection.open_sender({target: address, ...options});
  const names = ['accepted', 'released', 'rejected'];
  const outcomes = options.snd_settle_mode ? [] : collect(sender, names, messages.length);
  for (const message of messages) {
    while (!sender.sendable()) await once(sender, 'sendable');
    sender.send({durable: true, ...message});
  }
  return (await outcomes).map(({name}) => name);
}

(async () => { SCRIPT })().then(async (result) => {
  await new Promise(setImmediate);  // lets rhea write its last dispositions
  connection.close();
  await once(connection, 'connection_close');
  console.log(JSON.stringify(result));
});
"""


@pytest.fixture(scope="module")
def rhea(broker, tmp_path_factory):
    """Returns a function that runs the body of an asynchronous JavaScript function, and returns its result."""
    directory = tmp_path_factory.mktemp("rhea")
    install_packages(directory, RHEA)

    def run(script, queue, listener="amqp", **options):
        host, port = broker.address(listener=listener).split(":")
        login = {} if "cert" in options else {"username": "guest", "password": "guest"}
        options |= {"host": host, "port": int(port), "hostname": f"vhost:{VHOST}"} | login
        argument = json.dumps({"options": options, "queue": queue})
        command = ["node", "-e", RHEA_PROGRAM.replace("SCRIPT", script), argument]
        return json.loads(subprocess.check_output(command, cwd=directory, timeout=TIMEOUT))

    return run


@pytest.mark.parametrize("settle_mode", [0, 1], ids=["unsettled", "presettled"])
@pytest.mark.slow  # needs npm
def test_rhea_sends_and_receives_more_than_its_windows(broker, rhea, queue, settle_mode):
    outcomes, received = rhea(f"""
        const options = {{snd_settle_mode: {settle_mode}}};
        const received = receive(connection.open_receiver({{source: queue, credit_window: 100, ...options}}), 3000);
        const outcomes = await send(queue, Array.from({{length: 3000}}, (_, body) => ({{body}})), options);
        return [outcomes, (await received).map(({{message}}) => message.body)];""", queue)
    assert outcomes == ([] if settle_mode else ["accepted"] * 3000) and received == list(range(3000))
    wait_for_messages(broker, queue, 0)


@pytest.mark.slow  # needs npm
def test_rhea_with_each_outcome_and_a_drain(broker, rhea):
    queue = declare(broker, {"x-max-length": 2, "x-overflow": "reject-publish"})
    outcomes, seen = rhea("""
        const outcomes = [...await send('/exchanges/amq.direct/unbound', [{body: 'lost'}])];
        for (const body of 'abc') outcomes.push(...await send(queue, [{body}]));
        const receiver = connection.open_receiver({source: queue, credit_window: 0, autoaccept: false});
        const seen = [];
        for (const outcome of ['release', 'modified', 'reject', 'accept']) {
          receiver.add_credit(1);
          const [{message, delivery}] = await once(receiver, 'message');
          seen.push([message.body, message.delivery_count ?? 0]);
          delivery[outcome](outcome === 'modified' ? {delivery_failed: true} : undefined);
          await once(connection.open_sender(queue), 'sendable');  // the disposition now precedes the next flow
        }
        receiver.on('message', ({message}) => seen.push(message.body));
        receiver.add_credit(5);
        receiver.drain_credit();
        await once(receiver, 'receiver_drained');
        return [outcomes, seen];""", queue)
    assert outcomes == ["released", "accepted", "accepted", "rejected"]
    assert seen == [["a", 0], ["a", 0], ["a", 1], ["b", 0]]


@pytest.mark.slow  # needs npm
def test_rhea_answers_a_large_request_over_tls_with_a_certificate(broker, rhea, queue):
    tls = {"transport": "tls", "ca": broker.certificate_file, "cert": broker.device["certificate_file"],
           "key": broker.device["key_file"], "servername": ""}
    assert rhea("""
        connection.open_receiver(queue).on('message', ({message: {reply_to, message_id, body}}) =>
          send({}, [{to: reply_to, correlation_id: message_id, body}]));
        const replies = connection.open_receiver({source: {dynamic: true}});
        await once(replies, 'receiver_open');
        const reply = receive(replies, 1), content = require('crypto').randomBytes(900000);
        const body = rhea.message.data_section(content);
        await send(queue, [{reply_to: replies.source.address, message_id: 7, body}]);
        const [{message}] = await reply;
        return [message.correlation_id, content.equals(message.body.content)];""",
                queue, "amqps", max_frame_size=4096, **tls) == [7, True]


@pytest.mark.slow  # needs npm
def test_rhea_reads_a_stream_that_proton_has_written(broker, rhea, connection):
    stream = declare(broker, {"x-queue-type": "stream"})
    send(connection, stream, *({"n": number} for number in range(5)))
    assert rhea("""
        const name = 'rabbitmq:stream-offset-spec';
        const filter = {[name]: rhea.types.wrap_described(rhea.types.wrap_ulong(3), name)};
        const received = await receive(connection.open_receiver({source: {address: queue, filter}}), 2);
        return received.map(({message}) => [message.message_annotations['x-stream-offset'], message.body]);""",
                stream) == [[3, {"n": 3}], [4, {"n": 4}]]
