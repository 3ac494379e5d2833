"""STOMP over TCP, TLS and WebSocket with stock clients: logins, certificates, origins and heartbeats."""

import contextlib
import os
import queue
import re
import select
import ssl
import subprocess
import sys
import uuid

import pytest
import stomp

from cluster import SOURCE, STOMP_LISTENERS, TIMEOUT, eventually, make_certificate, running_cluster
from npm_packages import open_package
from stomp_client import Client, Closed, Refused, frame, open_client
from stomp_fixtures import add_guest
from transports import BINARY, CLOSE, CONTINUATION, TEXT, WebSocket, open_socket, web_frame

STOMP_JS = "7.5.0", "xh3sdzEYH8M+krQGBOgj+U0BLBHd7ccTj8YM3mVxaULMTW/wx2QBWf448pilRiWZKjglhDmNILxM3W+j/Ch9uw=="
NO_LOGIN = {"login": None, "passcode": None}


def add_device(cluster):
    cluster.api("PUT", "users/device", {"password": "secret", "tags": ""})
    cluster.api("PUT", "permissions/%2F/device", {"configure": ".*", "write": ".*", "read": ".*"})


def open_websocket(cluster, subprotocol="v12.stomp", **arguments):
    return WebSocket(open_socket(cluster, "web_stomp"), opcode=TEXT, **{"Sec-WebSocket-Protocol": subprotocol},
                     **arguments)


def row_of(cluster, client, port=None):
    """Returns the API's description of a client's connection."""
    port = port or getattr(client.socket, "connection", client.socket).getsockname()[1]
    return eventually(lambda: [row for row in cluster.get("connections") if row["peer_port"] == port])[0]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("transports")
    device = make_certificate(directory, "device")
    tls = make_certificate(directory, "broker", for_browser=True) | {"client_ca_file": device["certificate_file"]}
    settings = {"tls": tls, "security": {"trusted_proxies": ["127.0.0.1"]},
                "stomp": {"allowed_origins": ["http://127.0.0.1:*"]}}
    with running_cluster(directory, nodes=1, stomp=STOMP_LISTENERS, settings=settings) as cluster:
        cluster.device = device
        add_guest(cluster)
        add_device(cluster)
        yield cluster


@pytest.fixture
def name():
    return uuid.uuid4().hex


class Events(stomp.ConnectionListener):
    """Collects the frames that stomp.py receives."""

    def __init__(self):
        self.messages, self.receipts, self.errors = queue.Queue(), queue.Queue(), queue.Queue()
        self.on_message, self.on_receipt, self.on_error = self.messages.put, self.receipts.put, self.errors.put


@pytest.mark.parametrize("kind, listener", [(stomp.Connection10, "stomp"), (stomp.Connection11, "stomp"),
                                            (stomp.Connection12, "stomp"), (stomp.Connection12, "stomps")])
def test_stomp_py(broker, name, kind, listener):
    address, destination, events = broker.mqtt_address(listener=listener), f"/queue/{name}", Events()
    # In version 1.2, stomp.py sends the server's address as the virtual host unless it is given another.
    client = kind([address], auto_decode=False, **{} if kind is stomp.Connection10 else {"vhost": "/"})
    if listener == "stomps":
        client.set_ssl([address], ca_certs=broker.certificate_file, ssl_version=ssl.PROTOCOL_TLS_CLIENT)
    client.set_listener("events", events)
    client.connect("guest", "guest", wait=True)

    def acknowledge(message):
        naming = {stomp.Connection10: ["message-id"], stomp.Connection11: ["message-id", "subscription"]}
        client.ack(*(message.headers[header] for header in naming.get(kind, ["ack"])), receipt="acknowledged")
        assert events.receipts.get(timeout=TIMEOUT).headers["receipt-id"] == "acknowledged"

    client.subscribe(destination, id="s", ack="client", headers={"prefetch-count": 1})
    transaction = client.begin()
    client.send(destination, b"second", transaction=transaction)
    client.send(destination, binary := os.urandom(70_000), "application/octet-stream", {"key": "value"}, receipt="r")
    assert events.receipts.get(timeout=TIMEOUT).headers["receipt-id"] == "r"
    client.commit(transaction)
    first = events.messages.get(timeout=TIMEOUT)
    assert (first.body, first.headers["key"]) == (binary, "value")
    acknowledge(first)
    acknowledge(second := events.messages.get(timeout=TIMEOUT))
    assert second.body == b"second"
    eventually(lambda: broker.get(f"queues/%2F/{name}")["messages"] == 0)
    client.send("/exchange/none", b"")
    assert events.errors.get(timeout=TIMEOUT).headers["message"] == "not_found"
    eventually(lambda: not client.is_connected())


ROUND_TRIP = """
    const [brokerURL, destination] = arguments;
    return (async () => {
      const client = new StompJs.Client({brokerURL, connectHeaders: {login: 'guest', passcode: 'guest'},
                                         reconnectDelay: 0, splitLargeFrames: true});
      const connected = await new Promise((resolve) => {
        client.onConnect = () => resolve(true);
        client.onWebSocketClose = () => resolve(false);
        client.activate();
      });
      if (!connected) return 'refused';
      const results = [client.webSocket.protocol, client.connectedVersion];
      let deliver;
      const next = (action) => new Promise((resolve) => { deliver = resolve; action(); });
      client.subscribe(destination, (message) => deliver(message), {ack: 'client-individual'});
      for (const body of ['', 'grüße €', 'ab€'.repeat(150000)]) {
        const message = await next(() => client.publish({destination, body, headers: {note: 'a:b\\\\é'}}));
        results.push(message.body === body && message.headers.note === 'a:b\\\\é');
        message.ack();
      }
      const binaryBody = Uint8Array.from({length: 300000}, (_, index) => index * 7);
      const first = await next(() => client.publish({destination, binaryBody}));
      const again = await next(() => first.nack());
      results.push(again.binaryBody.join() === binaryBody.join() && again.headers.redelivered === 'true');
      again.ack();

      client.onUnhandledMessage = (message) => deliver(message);
      const request = await next(() => client.publish({destination, headers: {'reply-to': '/temp-queue/replies'}}));
      const reply = await next(() => client.publish({destination: request.headers['reply-to'], body: 'answer'}));
      results.push(reply.body === 'answer');
      request.ack();
      const disconnected = new Promise((resolve) => { client.onDisconnect = resolve; });
      await client.deactivate();
      return [...results, (await disconnected).command];
    })();
"""


@pytest.mark.not_sanitized("needs a browser")
@pytest.mark.slow  # needs a browser
def test_stomp_js_in_a_browser(broker, name):
    from browser import page_with_script  # the default tests run without Selenium

    with open_package("@stomp/stompjs", *STOMP_JS) as package:
        script = package.extractfile("package/bundles/stomp.umd.min.js").read()
    with page_with_script(script) as (driver, port):
        for scheme, listener in ("ws", "web_stomp"), ("wss", "web_stomps"):
            url = f"{scheme}://{broker.address(listener=listener)}/ws"
            assert driver.execute_script(ROUND_TRIP, url, f"/queue/{name}") == [
                "v12.stomp", "1.2", *[True] * 5, "RECEIPT"]
            eventually(lambda: broker.get(f"queues/%2F/{name}")["messages"] == 0)
        driver.get(f"http://localhost:{port}/")
        assert driver.execute_script(ROUND_TRIP, url, f"/queue/{name}") == "refused"
        broker.wait_for_log("r1", "websocket_refused .*stomp.allowed_origins")


@pytest.mark.parametrize("listener", STOMP_LISTENERS)
def test_a_proxy_reports_the_clients_address(broker, listener):
    port = 40000 + STOMP_LISTENERS.index(listener)
    preamble = b"PROXY TCP4 192.0.2.7 10.0.0.1 %d 61613\r\n" % port
    with pytest.raises(Refused, match="^Bad CONNECT"):  # guest may only connect from localhost
        open_client(broker, listener, preamble)
    with open_client(broker, listener, preamble, login="device", passcode="secret") as client:
        row = row_of(broker, client, port)
        assert row["peer_host"] == "192.0.2.7"
        assert row["protocol"] == ("Web STOMP 1.2" if listener.startswith("web") else "STOMP 1.2")


def test_a_slow_reader_gets_all_large_messages_and_its_backlog_stays_in_the_queue(broker, name):
    sent = [os.urandom(1_000_000) for _ in range(40)]
    with open_client(broker, "web_stomps") as reader, open_client(broker) as sender:
        reader.subscribe(f"/queue/{name}")
        for body in sent:
            sender.publish(f"/queue/{name}", body)
        eventually(lambda: broker.get(f"queues/%2F/{name}")["messages_ready"] > 0)
        assert all(reader.message().body == body for body in sent)


@pytest.mark.parametrize("subprotocol", ["v10.stomp", "v11.stomp", None])
def test_stomp_frames_and_websocket_frames_are_independent(broker, name, subprotocol):
    web = open_websocket(broker, subprotocol)
    assert web.status == 101 and (f": {subprotocol}\r\n".encode() in web.head) == bool(subprotocol)
    data = (frame("CONNECT", login="guest", passcode="guest") + frame("SUBSCRIBE", destination=f"/topic/{name}")
            + frame("SEND", "€", destination=f"/topic/{name}"))
    web.connection.sendall(web_frame(BINARY, data[:3]) + web_frame(TEXT, data[3:-2], final=False)
                           + web_frame(CONTINUATION, data[-2:]))
    with Client(web, connect=False) as client:
        assert client.message().body.decode() == "€"
        client.disconnect()
        assert web.control_frames == [(CLOSE, b"\x03\xe8")]


def test_each_stomp_frame_is_one_websocket_message_and_is_text_if_it_can_be(broker, name):
    """Older browser clients read one frame from each message, and a browser refuses text that is not UTF-8."""
    sent = [("a", TEXT), (b"\xff", BINARY), ("€" * 100_000, TEXT), ("b", TEXT)]
    with open_client(broker) as sender, Client(web := open_websocket(broker)) as reader:
        for body, _ in sent:
            sender.publish(f"/queue/{name}", body)
        reader.send("SUBSCRIBE", destination=f"/queue/{name}")
        for body, opcode in sent:
            data = web.recv()
            assert data.startswith(b"MESSAGE\n") and data.endswith(frame("", body)[1:] + b"\n")
            assert (data.count(b"\0"), web.last_opcode) == (1, opcode)


def test_a_certificate_logs_in_unless_the_client_sends_a_login(broker):
    for login, user in (NO_LOGIN, "device"), ({}, "guest"):
        with open_client(broker, "stomps", certificate=broker.device, **login) as client:
            assert row_of(broker, client)["user"] == user
    for arguments in NO_LOGIN, {"certificate": broker.device, "login": "device", "passcode": "wrong"}:
        with pytest.raises(Refused, match="^Bad CONNECT"):
            open_client(broker, "stomps", **arguments)


def test_a_required_certificate(broker, make_cluster):
    tls = {"client_ca_file": broker.device["certificate_file"], "require_client_certificate": True}
    cluster = make_cluster(nodes=1, stomp=["stomps", "web_stomps"], settings={"tls": tls})
    add_guest(cluster)
    add_device(cluster)
    for listener in "stomps", "web_stomps":
        with open_client(cluster, listener, certificate=broker.device, **NO_LOGIN) as client:
            assert row_of(cluster, client)["user"] == "device"
        with pytest.raises((OSError, Closed)):
            open_client(cluster, listener)


def test_the_anonymous_user_and_the_default_virtual_host(make_cluster):
    settings = {"stomp": {"anonymous_user": "device", "vhost": "v"}}
    cluster = make_cluster(nodes=1, stomp=["stomp", "web_stomp"], settings=settings)
    add_guest(cluster)
    cluster.api("PUT", "vhosts/v", {})
    add_device(cluster)
    cluster.api("PUT", "permissions/v/device", {"configure": "", "write": "", "read": ""})
    for host, vhost in (None, "v"), ("/", "/"):
        with open_client(cluster, host=host, **NO_LOGIN) as client:
            row = row_of(cluster, client)
            assert (row["user"], row["vhost"]) == ("device", vhost)
    with pytest.raises(Refused, match="^Bad CONNECT"):
        open_client(cluster, login="device", passcode=None)
    # Any web page could otherwise use the anonymous user.
    for origin, status in ("http://localhost:3000", 101), ("https://app.example.com", 403):
        with contextlib.closing(open_websocket(cluster, Origin=origin)) as web:
            assert web.status == status


@pytest.mark.slow
def test_heartbeats(broker):
    with (open_client(broker, heart_beat="0,0") as without, Client(open_websocket(broker), heart_beat="0,1000") as web,
          open_client(broker, heart_beat="2000,0") as beating, open_client(broker, heart_beat="2000,0") as silent):
        def beat():
            beating.write(b"\n")
            return select.select([silent.socket], [], [], 0)[0]

        eventually(beat)
        assert silent.wait_closed() is None
        beating.ping()
        without.ping()
        assert without.line_ends == 1  # the one after CONNECTED
        assert [(web.socket.recv(), web.socket.last_opcode) for _ in range(2)] == [(b"\n", TEXT)] * 2


def test_the_example_of_the_reference_page(broker):
    [program] = re.findall(r"^```python\n(.*?)^```$", (SOURCE / "docs/reference/stomp.md").read_text(), re.M | re.S)
    assert "61613" in program
    program = program.replace("61613", str(broker.mqtt_address(listener="stomp")[1]))
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=TIMEOUT) == "hello\n"
    eventually(lambda: broker.get("queues/%2F/orders")["messages"] == 0)
