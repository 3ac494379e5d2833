"""The AMQP handshake, TLS, protocol errors and closing."""

import signal
import socket
import ssl
import struct
import subprocess
import xml.etree.ElementTree as xml

import pytest
from pika import spec

from amqp_client import BODY, HEADER, HEARTBEAT, METHOD, Closed, Connection, frame, method_frame, properties
from cluster import eventually, make_certificate

pytestmark = pytest.mark.slow

ADMIN = ("admin", "secret of admin")
SPECIFICATION = "/usr/share/amqp/specs/0-9-1-rabbit/amqp0-9-1.stripped.extended.xml"


def closure(action):
    """Returns the channel and the code of the close that `action` runs into."""
    with pytest.raises(Closed) as closed:
        action()
    return closed.value.channel, closed.value.code


def add_users(cluster):
    cluster.api("PUT", "users/admin", {"password": ADMIN[1], "tags": "administrator"})
    cluster.login = ADMIN
    cluster.api("PUT", "users/app", {"password": "secret of app", "tags": ""})
    cluster.api("PUT", "permissions/%2F/app", {"configure": "^app", "write": "^app", "read": "^app"})
    return "app", "secret of app"


def test_announces_its_limits_and_capabilities(cluster, connect):
    connection = connect(login=("anyone", "anything"), product="billing")
    server = connection.start.server_properties
    assert (server["product"], server["version"]) == ("RabbitMQ", "4.2.0")
    assert server["implementation"] == "Segue" and server["segue_version"] in cluster.segue("--version")
    assert server["capabilities"]["publisher_confirms"]
    assert (connection.offer.channel_max, connection.offer.frame_max, connection.offer.heartbeat) == (2047, 131072, 60)
    channel = connection.channel()
    assert channel.call(spec.Access.Request()).ticket == 1
    channel.declare("q")
    connection.channel()
    (listed,) = cluster.get("connections")
    assert (listed["protocol"], listed["channels"]) == ("AMQP 0-9-1", 2)
    assert listed["client_properties"]["connection_name"] == "billing"
    cluster.api("DELETE", f"connections/{listed['name']}")
    assert closure(channel.receive) == (0, 320)


def test_checks_logins_and_permissions(cluster, connect):
    app = add_users(cluster)
    refused = connect(open_now=False)
    assert closure(lambda: refused.open(login=("app", "wrong"))) == (0, 403)
    assert not hasattr(refused, "offer")
    cluster.wait_for_log("r1", "audit_login_failed user=app address=127.0.0.1")
    assert closure(lambda: connect(login=ADMIN, vhost="missing")) == (0, 530)
    table = b"\x05LOGINS\0\0\0\x03app\x08PASSWORDS\0\0\0\x0dsecret of app"
    connection = connect(mechanism="AMQPLAIN", response=table)
    assert closure(lambda: connection.channel().declare("other")) == (1, 403)

    admin = connect(login=ADMIN).channel()
    admin.declare("other")
    admin.declare("app.jobs")
    for key, values, code in [("other", {}, 403), ("app.jobs", {"headers": {"BCC": ["other"]}}, 403),
                              ("app.jobs", {"user_id": "admin"}, 406), ("app.jobs", {"user_id": b"admin\xff"}, 406)]:
        channel = connect(login=app).channel()
        channel.publish(key, encoded=properties(**values))
        assert closure(channel.receive) == (1, code)
    assert (admin.ready("other"), admin.ready("app.jobs")) == (0, 0)


def test_honours_a_lower_frame_size_and_channel_limit(connect):
    connection = connect(frame_max=4096, channel_max=1)
    channel = connection.channel()
    channel.declare("q")
    channel.publish("q", b"x" * 20000)
    assert channel.get("q").body == b"x" * 20000
    assert closure(connection.channel) == (0, 530)


def test_the_channel_limit_counts_open_channels(connect):
    connection = connect(channel_max=2)
    connection.last_channel = 65532
    first, second = connection.channel(), connection.channel()
    first.close()
    assert connection.channel().number == 65535
    second.declare("q")
    connection.last_channel = 0
    assert closure(connection.channel) == (0, 530)


def test_the_management_api_lists_channels_and_consumers(cluster, connect):
    connection = connect()
    publishing, closed, consuming = (connection.channel() for _ in range(3))
    closed.close()
    publishing.call(spec.Confirm.Select())
    consuming.call(spec.Tx.Select())
    consuming.call(spec.Basic.Qos(prefetch_count=7))
    consuming.call(spec.Basic.Qos(prefetch_count=9, global_qos=True))
    consuming.declare("q")
    consuming.consume("q", consumer_tag="worker", arguments={"x-priority": 3, "team": "billing"})
    consuming.consume("q", arguments={"large": "x" * 2000})
    (listed,) = cluster.get("connections")
    connect()  # without a channel
    columns = "number", "confirm", "transactional", "consumer_count", "prefetch_count", "global_prefetch_count"
    for path in "channels", f"connections/{listed['name']}/channels":
        channels = cluster.get(path)
        assert [[channel[name] for name in columns] for channel in channels] == [
            [1, True, False, 0, 0, 0], [3, False, True, 2, 7, 9]]
    worker, large = cluster.get("consumers")
    assert (worker["consumer_tag"], worker["channel_details"]["name"]) == ("worker", channels[1]["name"])
    assert (worker["arguments"], large["arguments"]) == ({"x-priority": 3, "team": "billing"}, {})


def test_the_management_api_lists_more_channels_than_fit_a_page(cluster, connect):
    connections = [connect() for _ in range(3)]
    for connection in connections:
        connection.write(b"".join(method_frame(number, spec.Channel.Open()) for number in range(1, 2048)))
        connection.receive(2047)
    assert cluster.get("channels?page=1&page_size=1")["total_count"] == 3 * 2047


def test_sends_heartbeats_and_closes_a_silent_client(connect):
    connection = connect(heartbeat=1)
    with pytest.raises(EOFError):
        connection.receive(0)
    assert connection.heartbeats >= 2


def test_answers_another_protocol_with_its_own_header(connect):
    connection = connect(open_now=False)
    connection.write(b"GET / HTTP/1.1\r\n\r\n")
    assert connection.input.read() == b"AMQP\0\0\x09\x01"


def test_closes_a_stalled_handshake(make_cluster):
    cluster = make_cluster(nodes=1, settings={"timeouts": {"login": "200ms"}})
    connection = Connection(cluster.address(listener="amqp"), open_now=False)
    connection.write(b"AMQP")
    assert connection.input.read() == b""
    cluster.wait_for_log("r1", "did not log in within timeouts.login")


def test_a_protocol_violation_closes_only_its_connection(connect, channel):
    publish = method_frame(1, spec.Basic.Publish(routing_key="q"))
    header = frame(HEADER, 1, struct.pack(">HHQH", 60, 0, 2, 0))
    for data, code in [
        (frame(METHOD, 1, b"\0\x3c\0\xff"), 501),
        (frame(METHOD, 1, b"\0\x32\0\x0a\0"), 501),
        (frame(9, 1, b""), 501),
        (frame(HEARTBEAT, 0, b"")[:-1] + b"\0", 501),
        (struct.pack(">BHI", BODY, 1, 1 << 30), 501),
        (publish + header + frame(BODY, 1, b"abc"), 501),
        (publish + frame(HEADER, 1, struct.pack(">HHQH", 60, 0, 0, 0x2000) + b"\0\0\0\x03\x01a?"), 501),
        (method_frame(1, spec.Basic.QosOk()), 503),
        (method_frame(1, spec.Channel.Open()), 504),
        (method_frame(2, spec.Basic.Qos()), 504),
        (method_frame(0, spec.Basic.Qos()), 504),
        (frame(BODY, 1, b"x"), 505),
        (publish + publish, 505),
        (channel.publish_frames("q", immediate=True), 540),
        (method_frame(1, spec.Basic.Qos(prefetch_size=1)), 540),
        (method_frame(1, spec.Channel.Flow(False)), 540),
        (method_frame(1, spec.Basic.Recover(requeue=False)), 540),
    ]:
        connection = connect()
        connection.channel()
        connection.write(data)
        assert closure(lambda: connection.receive(1)) == (0, code), data
    assert channel.ready("q") == 0


def test_decodes_every_method_of_the_specification(connect):
    root = xml.parse(SPECIFICATION).getroot()
    domains = {domain.get("name"): domain.get("type") for domain in root.iter("domain")}
    widths = {"bit": 1, "octet": 1, "shortstr": 1, "short": 2, "long": 4, "longstr": 4, "table": 4, "longlong": 8}
    methods = [(kind, method) for kind in root.iter("class") for method in kind.iter("method")]
    assert len(methods) == 60
    for kind, method in methods:
        types = [field.get("type") or domains[field.get("domain")] for field in method.iter("field")]
        size = sum(widths[one] for before, one in zip([None, *types], types) if not before == one == "bit")
        payload = struct.pack(">HH", int(kind.get("index")), int(method.get("index"))) + bytes(size)
        name = f"{kind.get('name')}.{method.get('name')}"
        # A method that is valid but unexpected gets another error than a malformed one.
        for extra, code in [(b"\0", 501)] if name == "connection.close" else [(b"", 504), (b"\0", 501)]:
            connection = connect()
            connection.write(frame(METHOD, 0, payload + extra))
            with pytest.raises(Closed, match=f"{code} .* {name} "):
                connection.receive(0)
            connection.disconnect()


def test_closing_carries_out_publishes_and_deletes_exclusive_queues(connect, channel):
    for _ in range(10):
        connection = connect()
        other = connection.channel()
        other.declare("mine", exclusive=True)
        other.publish("q")
        connection.close()
    assert channel.ready("q") == 10
    connection = connect()
    connection.write(b"".join(connection.channel().publish_frames("q") for _ in range(5)))
    connection.socket.shutdown(socket.SHUT_WR)
    eventually(lambda: channel.ready("q") == 15)


def test_a_stopping_router_reports_the_reason(cluster, channel):
    cluster.processes["r1"].send_signal(signal.SIGTERM)
    assert closure(channel.receive) == (0, 320)
    assert cluster.processes.pop("r1").wait() == 0


def tls_context(server, client=None):
    context = ssl.create_default_context(cafile=server["certificate_file"])
    if client:
        context.load_cert_chain(client["certificate_file"], client["key_file"])
    return context


def test_tls_with_client_certificates_and_a_reload(make_cluster, tmp_path):
    first, second, app, unknown = (make_certificate(tmp_path, name) for name in ("first", "second", "app", "unknown"))
    cluster = make_cluster(nodes=1, router={"amqps_listen": "127.0.0.1:0"},
                           settings={"tls": first | {"client_ca_file": app["certificate_file"]}})
    login = add_users(cluster)
    address = cluster.address(listener="amqps")
    assert closure(lambda: Connection(address, tls=tls_context(first), mechanism="EXTERNAL"))[0] == 0
    with pytest.raises((OSError, EOFError)):
        Connection(address, tls=tls_context(first, unknown), login=login)
    channel = Connection(address, tls=tls_context(first, app), mechanism="EXTERNAL", response="").channel()
    channel.declare("app.jobs")
    assert cluster.get("connections")[0]["user"] == "app"

    cluster.config["tls"] |= second
    cluster.write_config()
    cluster.processes["r1"].send_signal(signal.SIGHUP)
    cluster.wait_for_log("r1", "certificate_loaded file=.*second.crt")
    Connection(address, tls=tls_context(second), login=login).close()
    channel.publish("app.jobs", b"x" * 500_000)
    assert channel.get("app.jobs").body == b"x" * 500_000


def test_answers_the_end_of_a_tls_stream(make_cluster, tmp_path):
    server = make_certificate(tmp_path, "server")
    cluster = make_cluster(nodes=1, router={"amqps_listen": "127.0.0.1:0"}, settings={"tls": server})
    context = tls_context(server)
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    connection = Connection(cluster.address(listener="amqps"), tls=context)
    connection.call(0, spec.Connection.Close(200, "", 0, 0))
    assert connection.socket.unwrap().recv(1) == b""


def test_can_require_a_client_certificate(make_cluster, tmp_path):
    server, client = make_certificate(tmp_path, "server"), make_certificate(tmp_path, "client")
    clients = {"client_ca_file": client["certificate_file"], "require_client_certificate": True}
    cluster = make_cluster(nodes=1, router={"amqps_listen": "127.0.0.1:0"}, settings={"tls": server | clients})
    Connection(cluster.address(listener="amqps"), tls=tls_context(server, client)).close()
    with pytest.raises((OSError, EOFError)):
        Connection(cluster.address(listener="amqps"), tls=tls_context(server))
    cluster.wait_for_log("r1", "tls_handshake_failed address=127.0.0.1")

    cluster.config["tls"]["client_ca_file"] = client["key_file"]
    cluster.write_config()
    checked = subprocess.run([*cluster.command("r1"), "--check"], capture_output=True, text=True)
    assert checked.returncode == 78 and "client.key: not a list of PEM certificates" in checked.stderr
