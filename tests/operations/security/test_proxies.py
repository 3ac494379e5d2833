"""The PROXY protocol and X-Forwarded-For."""

import base64
import signal
import socket
import ssl
import struct
import subprocess

import pytest

from amqp_client import Connection
from cluster import TIMEOUT, make_certificate

LOGIN = ("root", "secret")
SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
LOCAL = SIGNATURE + b"\x20\0\0\0"
PROXY, OTHER_PEER = "127.0.0.1", "127.0.0.2"


def version_1(client):
    return f"PROXY TCP4 {client} 10.0.0.1 40000 5672\r\n".encode()


def version_2(client):
    rest = socket.inet_pton(socket.AF_INET6, client) + bytes(16) + struct.pack(">HH", 40000, 5672) + b"\x04\0\x02ok"
    return SIGNATURE + struct.pack(">BBH", 0x21, 0x21, len(rest)) + rest


@pytest.fixture
def cluster(make_cluster, tmp_path):
    server = make_certificate(tmp_path, "server")
    made = make_cluster(nodes=1, router={"amqps_listen": "127.0.0.1:0", "https_listen": "127.0.0.1:0"},
                        settings={"tls": server, "security": {"trusted_proxies": [PROXY, "10.0.0.0/8"]}})
    made.api("PUT", "users/root", {"password": LOGIN[1], "tags": "administrator"})
    made.login = LOGIN
    made.tls = ssl.create_default_context(cafile=server["certificate_file"])
    return made


def connect(cluster, listener, source=PROXY):
    host, port = cluster.address(listener=listener).split(":")
    return socket.create_connection((host, int(port)), TIMEOUT, (source, 0))


def audited_address(cluster, queue, preamble=b"", forwarded_for=(), listener="http", source=PROXY):
    """Declares and deletes a queue over HTTP, and returns the address in the audit log."""
    cluster.api("PUT", f"queues/%2F/{queue}")
    with connect(cluster, listener, source) as plain:
        plain.sendall(preamble)
        connection = cluster.tls.wrap_socket(plain, server_hostname=PROXY) if listener == "https" else plain
        headers = [f"X-Forwarded-For: {hops}" for hops in forwarded_for]
        headers.append("Authorization: Basic " + base64.b64encode(":".join(LOGIN).encode()).decode())
        connection.sendall("\r\n".join([f"DELETE /api/queues/%2F/{queue} HTTP/1.0", *headers, "", ""]).encode())
        assert connection.recv(100).startswith(b"HTTP/1.1 204")
    return cluster.wait_for_log("r1", rf"audit_change user=root address=(\S+) .*queue_delete.*{queue}")[1]


def test_amqp_clients_have_the_address_in_the_header(cluster):
    for listener, tls in ("amqp", None), ("amqps", cluster.tls):
        for header, client in [(version_1("192.0.2.1"), "192.0.2.1"), (version_2("2001:db8::1"), "2001:db8::1"),
                               (b"PROXY UNKNOWN\r\n", PROXY), (LOCAL, PROXY), (b"", PROXY)]:
            connection = Connection(cluster.address(listener=listener), tls=tls, preamble=header, login=LOGIN)
            port = connection.socket.getsockname()[1] if client == PROXY else 40000
            assert [(one["peer_host"], one["peer_port"]) for one in cluster.get("connections")] == [(client, port)]
            connection.close()
    cluster.wait_for_log("r1", "audit_login user=root address=2001:db8::1")


def test_a_header_may_be_split_or_share_a_packet(cluster):
    start = version_1("192.0.2.1") + b"AMQP\0\0\x09\x01"
    for parts in [start], [bytes([byte]) for byte in start]:
        connection = Connection(cluster.address(listener="amqp"), open_now=False)
        for part in parts:
            connection.write(part)
        assert connection.receive(0).NAME == "Connection.Start"

    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        cluster.tls.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=PROXY).do_handshake()
    secure = connect(cluster, "amqps")
    secure.sendall(version_1("192.0.2.1") + hello.read())
    assert secure.recv(1) == b"\x16"


def test_http_clients_have_the_forwarded_address(cluster):
    for number, (client, request) in enumerate([
        ("192.0.2.1", {"preamble": version_1("192.0.2.1")}),
        ("2001:db8::1", {"preamble": version_2("2001:db8::1"), "listener": "https"}),
        ("192.0.2.2", {"forwarded_for": ["198.51.100.1", "192.0.2.2, 10.0.0.5"], "listener": "https"}),
        ("192.0.2.2", {"preamble": version_1("10.0.0.5"), "forwarded_for": ["192.0.2.2"]}),
        # These clients try to choose their own address.
        ("192.0.2.1", {"preamble": version_1("192.0.2.1"), "forwarded_for": ["198.51.100.1"]}),
        (PROXY, {"preamble": b"PROXY UNKNOWN\r\n", "forwarded_for": ["198.51.100.1"]}),
        (OTHER_PEER, {"source": OTHER_PEER, "forwarded_for": ["198.51.100.1"]}),
    ]):
        assert audited_address(cluster, f"case{number}", **request) == client


def test_only_a_trusted_peer_may_send_a_header(cluster):
    def answer(listener, rest):
        with connect(cluster, listener, OTHER_PEER) as connection:
            connection.sendall(version_1("192.0.2.1") + rest)
            return connection.recv(12)

    assert answer("amqp", b"AMQP\0\0\x09\x01") == b"AMQP\0\0\x09\x01"
    assert answer("http", b"GET / HTTP/1.0\r\n\r\n") == b"HTTP/1.1 400"
    cluster.config["security"]["trusted_proxies"] = "127.0.0.0/8"
    cluster.write_config()
    cluster.processes["r1"].send_signal(signal.SIGHUP)
    cluster.wait_for_log("r1", "config_reloaded .*security.trusted_proxies")
    assert answer("http", b"GET / HTTP/1.0\r\n\r\n") == b"HTTP/1.1 200"

    cluster.config["security"]["trusted_proxies"] = "balancer.example"
    cluster.write_config()
    checked = subprocess.run([*cluster.command("r1"), "--check"], capture_output=True, text=True)
    assert checked.returncode == 78 and "expected an IP address, or a range" in checked.stderr


def test_hostile_headers_close_the_connection(make_cluster):
    cluster = make_cluster(nodes=1, settings={"security": {"trusted_proxies": PROXY}})
    for listener in "amqp", "http":
        for header in b"PROXY TCP4 " + b"1" * 200, SIGNATURE + b"\x21\x11\xff\xff":
            with connect(cluster, listener) as connection:
                connection.sendall(header)
                assert connection.recv(1) == b""
    cluster.wait_for_log("r1", "proxy_header_refused address=127.0.0.1 .*too long")


def test_an_unfinished_header_times_out(make_cluster):
    cluster = make_cluster(nodes=1, settings={"security": {"trusted_proxies": PROXY}, "timeouts": {"login": "200ms"}})
    with connect(cluster, "amqp") as connection:
        connection.sendall(SIGNATURE)
        assert connection.recv(1) == b""
    cluster.wait_for_log("r1", "did not log in within timeouts.login")
