"""Client certificates, ciphers and hostile handshakes at the TLS listeners."""

import re
import signal
import socket
import ssl
import subprocess
from pathlib import Path

import pytest

from amqp_client import Closed, Connection
from build_settings import SANITIZED
from cluster import TIMEOUT, eventually, fetch, make_certificate

VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]
LISTENERS = {"amqps_listen": "127.0.0.1:0", "https_listen": "127.0.0.1:0"}


def client_context(version=ssl.TLSVersion.TLSv1_3, certificate=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.minimum_version = context.maximum_version = version
    if certificate:
        context.load_cert_chain(certificate["certificate_file"], certificate["key_file"])
    return context


class Resuming:
    """Takes the place of an SSLContext, and offers the session of an earlier connection."""

    def __init__(self, earlier):
        self.context, self.session = earlier.context, earlier.session

    def wrap_socket(self, plain, **_):
        return self.context.wrap_socket(plain, session=self.session)


def connect(cluster, listener):
    host, port = cluster.address(listener=listener).split(":")
    return socket.create_connection((host, int(port)), TIMEOUT)


def reload(cluster):
    cluster.write_config()
    cluster.processes["r1"].send_signal(signal.SIGHUP)
    cluster.wait_for_log("r1", "config_reloaded")


@pytest.mark.parametrize("version", VERSIONS)
def test_every_login_needs_a_certificate_that_is_valid_now(make_cluster, tmp_path, version):
    server, client, other = (make_certificate(tmp_path, name) for name in ("server", "client", "other"))
    clients = {"client_ca_file": client["certificate_file"], "require_client_certificate": True}
    cluster = make_cluster(nodes=1, router=LISTENERS,
                           settings={"tls": server | clients, "timeouts": {"login": "1m"}})
    address = cluster.address(listener="amqps")
    web = client_context(version).wrap_socket(connect(cluster, "https"))
    web.sendall(b"HEAD / HTTP/1.1\r\n\r\n")
    assert web.recv(100).startswith(b"HTTP/1.1 200")
    with pytest.raises((OSError, EOFError)):
        Connection(address, tls=Resuming(web))

    # Without a session, no resumption can outlive the certificate.
    first = Connection(address, tls=client_context(version, client))
    assert not Connection(address, tls=Resuming(first.socket)).socket.session_reused

    secured = Connection(address, tls=client_context(version, client), open_now=False)
    cluster.config["tls"]["client_ca_file"] = other["certificate_file"]
    reload(cluster)
    with pytest.raises(Closed, match="403 .* no longer valid"):
        secured.open()
    with pytest.raises((OSError, EOFError)):
        Connection(address, tls=Resuming(first.socket))
    Connection(address, tls=client_context(version, other)).close()


def test_ciphers(make_cluster, tmp_path):
    files = {"certificate_file": str(tmp_path / "rsa.crt"), "key_file": str(tmp_path / "rsa.key")}
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server", "-out",
                    files["certificate_file"], "-keyout", files["key_file"]], check=True, capture_output=True)
    cluster = make_cluster(nodes=1, router=LISTENERS, settings={"tls": files})

    def negotiate(ciphers, listener="amqps", version=ssl.TLSVersion.TLSv1_2):
        context = client_context(version)
        context.set_ciphers(ciphers)
        try:
            return context.wrap_socket(connect(cluster, listener)).cipher()[0]
        except ssl.SSLError:
            return None

    for listener in ("amqps", "https"):
        assert negotiate("ALL:!ECDHE:ECDHE+SHA1:ECDHE+SHA256:ECDHE+SHA384", listener) is None
        assert negotiate("ALL:!ECDHE", listener) is None
        assert negotiate("ALL", listener) == "ECDHE-RSA-AES256-GCM-SHA384"
    cluster.config["tls"]["ciphers"] = ["TLS_AES_128_GCM_SHA256", "AES128-SHA"]
    reload(cluster)
    assert negotiate("ALL") == "AES128-SHA"
    assert negotiate("ALL", version=ssl.TLSVersion.TLSv1_3) == "TLS_AES_128_GCM_SHA256"

    for name in ("ROT13", "TLS_ROT13"):
        cluster.config["tls"]["ciphers"] = "ECDHE+AESGCM:" + name
        cluster.write_config()
        checked = subprocess.run([*cluster.command("r1"), "--check"], capture_output=True, text=True)
        assert checked.returncode == 78 and f"tls.ciphers: unknown cipher '{name}'" in checked.stderr


def test_only_https_asks_for_strict_transport_security(make_cluster, tmp_path):
    cluster = make_cluster(nodes=1, router=LISTENERS, settings={"tls": make_certificate(tmp_path, "server")})
    secure = fetch(cluster.address(listener="https"), "GET", "/", tls=client_context())
    assert secure.headers["Strict-Transport-Security"] == "max-age=31536000"
    assert "Strict-Transport-Security" not in fetch(cluster.address(), "GET", "/").headers


def test_carries_more_than_the_sockets_hold(make_cluster, tmp_path):
    cluster = make_cluster(nodes=1, router=LISTENERS, settings={"tls": make_certificate(tmp_path, "server")})
    channel = Connection(cluster.address(listener="amqps"), tls=client_context()).channel()
    channel.declare("q")
    bodies = [bytes(range(number, 251)) * 4000 for number in range(16)]
    for body in bodies:
        channel.publish("q", body)
    channel.consume("q", no_ack=True)
    eventually(lambda: cluster.get("queues/%2F/q")["messages_ready"] < 12)
    assert all(channel.receive().body == body for body in bodies)
    https = cluster.address(listener="https")
    assert fetch(https, "PUT", "/api/queues/%2F/other", "{}" + " " * (8 << 20), tls=client_context()).status == 201


def test_unfinished_handshakes_are_bounded(make_cluster, tmp_path):
    cluster = make_cluster(nodes=1, router=LISTENERS | {"memory_limit": "64MiB"},
                           settings={"tls": make_certificate(tmp_path, "server"), "timeouts": {"login": "1m"}})
    address = cluster.address(listener="amqps")
    Connection(address, tls=client_context()).close()
    process = Path(f"/proc/{cluster.processes['r1'].pid}")

    def peak_mib():
        return int(re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1]) >> 10

    before = peak_mib()
    record = b"\x16\x03\x01\x40\x00"
    start_of_large_hello = record + b"\x01\x02\x00\x00" + bytes(16380)
    endless = connect(cluster, "amqps")
    endless.sendall(start_of_large_hello + record + bytes(16384))
    cluster.wait_for_log("r1", "tls_handshake_failed .* exceeds 32768 bytes")

    stalled = [connect(cluster, "amqps") for _ in range(500)]
    for connection in stalled:
        connection.sendall(start_of_large_hello)
    Connection(address, tls=client_context()).close()
    assert peak_mib() - before < 16 or SANITIZED
    cluster.wait_for_log("r1", "tls_handshake_failed .* stalled")
