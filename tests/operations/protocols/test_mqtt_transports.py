"""MQTT over TCP, TLS, WebSocket and WebSocket with TLS, with stock clients and with hostile ones."""

import contextlib
import os
import queue
import signal
import subprocess
import uuid

import paho.mqtt.client as paho
import pytest

from cluster import MQTT_LISTENERS, TIMEOUT, eventually, make_certificate, running_cluster
from mqtt_client import PINGREQ, PINGRESP, PUBACK, Client, Closed, Will, connect_packet, frame, publish_packet
from npm_packages import open_package
from transports import BINARY, CLOSE, CONTINUATION, PING, PONG, TEXT, WebSocket, open_socket, trusting, web_frame

LOGIN = {"user": "root", "password": "secret"}
MQTT_JS = "5.18.1", "TO1PjNpBXTyOIorixGlY327yBpCnT73Fz68FuIS8dxPMypoJ7gqXz4shJG05dNrToSnAJFQtPi5SNxeuvtMJbg=="


def connect(cluster, listener, preamble=b"", certificate=None, login=LOGIN, **arguments):
    connection = open_socket(cluster, listener, preamble, certificate)
    return Client(WebSocket(connection) if listener.startswith("web") else connection, **login, **arguments)


def add_user(cluster, name="root"):
    cluster.api("PUT", f"users/{name}", {"password": "secret", "tags": "administrator"})
    cluster.login = ("root", "secret")
    cluster.api("PUT", f"permissions/%2F/{name}", {"configure": ".*", "write": ".*", "read": ".*"})


def wait_for_connection(cluster, client):
    return eventually(lambda: [row for row in cluster.get("connections") if client.client_id in str(row)])[0]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("transports")
    tls = make_certificate(directory, "broker", for_browser=True)
    device = make_certificate(directory, "device")
    settings = {"tls": tls | {"client_ca_file": device["certificate_file"]},
                "security": {"trusted_proxies": ["127.0.0.1"]}, "timeouts": {"login": "1m"},
                "mqtt": {"qos0_queue_bytes": "64MiB"}}
    with running_cluster(directory, nodes=1, mqtt=MQTT_LISTENERS, settings=settings) as cluster:
        cluster.device = device
        add_user(cluster)
        add_user(cluster, "device")
        yield cluster


@pytest.fixture
def topic():
    return uuid.uuid4().hex


def test_the_api_lists_the_listeners_under_the_names_of_rabbitmq(broker):
    listed = {row["protocol"]: (row["port"], row["tls"]) for row in broker.get("overview")["listeners"]}
    for listener, name in zip(MQTT_LISTENERS, ("mqtt", "mqtt/ssl", "http/web-mqtt", "https/web-mqtt")):
        assert listed[name] == (broker.mqtt_address(listener=listener)[1], listener.endswith("s"))
    broker.get("health/checks/protocol-listener/mqtt,mqtts,web-mqtt")


@pytest.mark.parametrize("listener", MQTT_LISTENERS)
def test_an_exposed_listener_needs_logins_and_tls_a_certificate(make_cluster, listener):
    cluster = make_cluster(start=False, nodes=1, router={f"{listener}_listen": "0.0.0.0:0"})
    checked = subprocess.run([*cluster.command("r1"), "--check"], capture_output=True, text=True, timeout=TIMEOUT)
    assert checked.returncode == 78
    assert ("tls.certificate_file" if listener.endswith("s") else "security.require_login") in checked.stderr


@pytest.mark.parametrize("listener, version", [("mqtt", "mqttv311"), ("mqtts", "mqttv5")])
def test_mosquitto_clients(broker, topic, listener, version):
    host, port = broker.mqtt_address(listener=listener)
    options = ["-h", host, "-p", str(port), "-V", version, "-t", topic, "-q", "2"]
    if listener == "mqtts":
        options += ["--cafile", broker.certificate_file, "--cert", broker.device["certificate_file"],
                    "--key", broker.device["key_file"]]
    else:
        options += ["-u", "root", "-P", "secret"]
    subscribe = ["mosquitto_sub", *options, "-i", topic, "--disable-clean-session"]
    subprocess.run([*subscribe, "-E"], check=True, timeout=TIMEOUT)
    subprocess.run(["mosquitto_pub", *options, "-l"], input=b"one\ntwo\n", check=True, timeout=TIMEOUT)
    assert subprocess.check_output([*subscribe, "-C", "2"], timeout=TIMEOUT) == b"one\ntwo\n"


@pytest.mark.parametrize("version", [paho.MQTTv311, paho.MQTTv5])
@pytest.mark.parametrize("listener", MQTT_LISTENERS)
def test_paho(broker, topic, listener, version):
    client = paho.Client(client_id=topic, protocol=version,
                         transport="websockets" if listener.startswith("web") else "tcp")
    client.ws_set_options("/ws")
    client.username_pw_set("root", "secret")
    if listener.endswith("s"):
        client.tls_set_context(trusting(broker))
    events = queue.Queue()
    client.on_connect = lambda *_: client.subscribe(topic, 2)
    client.on_subscribe = lambda *_: events.put("subscribed")
    client.on_message = lambda _client, _data, message: events.put(message.payload)
    client.connect(*broker.mqtt_address(listener=listener))
    client.loop_start()
    try:
        assert events.get(timeout=TIMEOUT) == "subscribed"
        for qos, size in enumerate((0, 200, 70_000)):
            client.publish(topic, payload := os.urandom(size), qos)
            assert events.get(timeout=TIMEOUT) == payload
    finally:
        client.disconnect()
        client.loop_stop()


@pytest.mark.parametrize("listener", MQTT_LISTENERS)
def test_a_proxy_reports_the_clients_address(broker, listener):
    with connect(broker, listener, b"PROXY TCP4 192.0.2.7 10.0.0.1 40000 1883\r\n") as client:
        row = wait_for_connection(broker, client)
        assert (row["peer_host"], row["peer_port"]) == ("192.0.2.7", 40000)
        assert row["protocol"] == ("Web MQTT 5-0" if listener.startswith("web") else "MQTT 5-0")


@pytest.mark.parametrize("listener", ["mqtts", "web_mqtt", "web_mqtts"])
def test_a_slow_reader_gets_all_large_messages_and_its_backlog_stays_in_the_queue(broker, topic, listener):
    payloads = [os.urandom(1_000_000) for _ in range(40)]
    with connect(broker, listener, client_id=topic) as reader, connect(broker, listener) as publisher:
        reader.subscribe(topic, qos=0)
        for payload in payloads:
            assert publisher.publish(topic, payload, qos=1).reason == 0
        name = f"queues/%2F/mqtt-subscription-{topic}qos1"
        eventually(lambda: broker.get(name)["messages_ready"] > 0)
        assert all(reader.message().payload == payload for payload in payloads)
        # The router acknowledges a QoS 0 delivery once its last byte is written.
        eventually(lambda: broker.get(name)["messages"] == 0)


def test_packets_and_frames_are_independent(broker, topic):
    web = WebSocket(open_socket(broker, "web_mqtt"), **{"Sec-WebSocket-Protocol": "mqttv3.1"})
    assert b"Sec-WebSocket-Protocol: mqttv3.1\r\n" in web.head
    packets = connect_packet(5, topic, **LOGIN) + publish_packet(5, topic, qos=1) + frame(PINGREQ)
    fragments = b"".join(web_frame(CONTINUATION, bytes([byte]), final=False) for byte in packets[1:9])
    web.connection.sendall(web_frame(BINARY, packets[:1], final=False) + fragments + web_frame(PING, b"hello")
                           + web_frame(CONTINUATION) + web_frame(BINARY, packets[9:]))
    with Client(web, connect=False) as client:
        client.receive(PUBACK)
        client.receive(PINGRESP)
        assert web.control_frames == [(PONG, b"hello")]
        client.disconnect()
        assert web.control_frames[1:] == [(CLOSE, b"\x03\xe8")]


@pytest.mark.parametrize("data, code", [
    (web_frame(CLOSE, b"\x03\xe9"), 1000), (web_frame(TEXT, b"hello"), 1003), (b"\x82\x02\xc0\x00", 1002),
    (web_frame(CONTINUATION, b"x"), 1002), (web_frame(PING, length=1 << 40), 1002),
    (web_frame(BINARY, b"\x30\xff\xff\xff\x7f", length=1 << 62), 1000)],
    ids=["close", "text", "unmasked", "continuation", "long ping", "huge packet"])
def test_a_closed_websocket_publishes_the_will_and_ends_only_its_connection(broker, topic, data, code):
    with connect(broker, "web_mqtt") as watcher, connect(broker, "web_mqtt", will=Will(topic, b"gone")) as client:
        watcher.subscribe(topic)
        client.socket.connection.sendall(data)
        client.wait_closed()
        assert [(opcode, reason[:2]) for opcode, reason in client.socket.control_frames] == [
            (CLOSE, code.to_bytes(2, "big"))]
        assert watcher.message().payload == b"gone"


def test_a_flood_of_pings_that_is_never_read_queues_few_pongs(broker):
    with connect(broker, "web_mqtt") as client:
        for _ in range(40):
            client.socket.connection.sendall(web_frame(PING, bytes(125)) * 8000)
        client.ping()
        assert len(client.socket.control_frames) < 100_000


def test_a_refused_upgrade_is_explained(broker):
    for arguments, status, reason in [({"path": "/other"}, 404, "/ws"),
                                      ({"Sec-WebSocket-Version": 8}, 426, "must be 13"),
                                      ({"Sec-WebSocket-Protocol": "stomp"}, 400, "must offer mqtt"),
                                      ({"Cookie": "c" * 100_000}, 431, "exceeds"),
                                      ({"Origin": "https://evil.example"}, 403, "mqtt.allowed_origins")]:
        with contextlib.closing(WebSocket(open_socket(broker, "web_mqtt"), **arguments)) as web:
            assert web.status == status and reason.encode() in web.input.read()
        broker.wait_for_log("r1", f"websocket_refused address=127.0.0.1 .*{reason}")
    with open_socket(broker, "web_mqtt") as plain:
        plain.sendall(connect_packet(5, "lost"))
        assert b"only WebSocket" in plain.makefile("rb").read()


@pytest.mark.parametrize("settings, allowed", [
    ({"security": {"require_login": True}}, {"app", "other", "local"}),
    ({"security": {"require_login": True}, "mqtt": {"anonymous_user": "root"}}, {"local"}),
    ({"mqtt": {"allowed_origins": ["https://*.example.com"]}}, {"app"})])
def test_allowed_origins(make_cluster, settings, allowed):
    cluster = make_cluster(nodes=1, mqtt=["web_mqtt"], settings=settings)
    origins = {"app": "https://app.example.com", "other": "http://localhost.example", "local": "http://localhost:3000"}
    assert {name for name, origin in origins.items()
            if WebSocket(open_socket(cluster, "web_mqtt"), Origin=origin).status == 101} == allowed
    assert WebSocket(open_socket(cluster, "web_mqtt")).status == 101


def test_the_login_timeout_covers_the_upgrade(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=["web_mqtt"], settings={"timeouts": {"login": "1s"}})
    with open_socket(cluster, "web_mqtt", b"GET /ws HTTP/1.1\r\nHost: ") as unfinished:
        with contextlib.closing(WebSocket(open_socket(cluster, "web_mqtt"))) as silent:
            assert unfinished.recv(1) == silent.recv() == b""


def test_websocket_asks_for_a_client_certificate_only_if_it_is_required(broker, make_cluster, tmp_path):
    connect(broker, "mqtts", certificate=broker.device, login={}).disconnect()
    assert connect(broker, "web_mqtts", certificate=broker.device, login={}, reason=None).connack.reason >= 0x80

    tls = {"client_ca_file": broker.device["certificate_file"], "require_client_certificate": True}
    cluster = make_cluster(nodes=1, mqtt=["mqtts", "web_mqtts"], settings={"tls": tls})
    add_user(cluster)
    add_user(cluster, "device")
    # New connections get the reloaded certificate.
    cluster.config["tls"] |= make_certificate(tmp_path, "renewed")
    cluster.certificate_file = cluster.config["tls"]["certificate_file"]
    cluster.write_config()
    cluster.processes["r1"].send_signal(signal.SIGHUP)
    cluster.wait_for_log("r1", "config_reloaded .*tls.certificate_file")
    for listener in "mqtts", "web_mqtts":
        with connect(cluster, listener, certificate=broker.device, login={}) as client:
            assert wait_for_connection(cluster, client)["user"] == "device"
        with pytest.raises((OSError, Closed)):
            connect(cluster, listener)


@pytest.fixture(scope="module")
def mqtt_js():
    """Returns the bundle for browsers from npm's package mqtt."""
    with open_package("mqtt", *MQTT_JS) as package:
        return package.extractfile("package/dist/mqtt.min.js").read()


ROUND_TRIP = """
    const [url, protocolVersion, topic] = arguments;
    return (async () => {
      const options = {username: 'root', password: 'secret', protocolVersion, reconnectPeriod: 0};
      const client = await mqtt.connectAsync(url, options, false);
      await client.subscribeAsync(topic, {qos: 2});
      const intact = [];
      for (const [qos, size] of [1, 300, 900000].entries()) {
        const text = 'abcdefg'.repeat(size).slice(0, size);
        const received = new Promise((resolve) => client.once('message', (_, payload) => resolve(payload.toString())));
        await client.publishAsync(topic, text, {qos});
        intact.push(await received === text);
      }
      const closed = new Promise((resolve) => client.stream.socket.addEventListener('close', resolve));
      await client.endAsync();
      return [intact, (await closed).wasClean];
    })();
"""


@pytest.mark.not_sanitized("needs a browser")
@pytest.mark.slow  # needs a browser
def test_mqtt_js_in_a_browser(broker, mqtt_js, topic):
    from browser import page_with_script  # the default tests run without Selenium

    with page_with_script(mqtt_js) as (driver, _):
        for scheme, listener, version in ("ws", "web_mqtt", 4), ("wss", "web_mqtts", 5):
            url = f"{scheme}://{broker.address(listener=listener)}/ws"
            assert driver.execute_script(ROUND_TRIP, url, version, topic) == [[True] * 3, True]
