"""Logins, permissions, TLS, and hostile clients of the management API."""

import json
import socket
import ssl
import subprocess

import pytest

from cluster import BIN, TIMEOUT, eventually, fetch, make_certificate

pytestmark = pytest.mark.slow

APP = ("app", "app-secret")


@pytest.fixture
def secured(cluster):
    cluster.api("PUT", "users/root", {"password": "secret", "tags": "administrator"})
    cluster.login = ("root", "secret")
    cluster.api("PUT", "users/app", {"password": APP[1], "tags": "management"})
    cluster.api("PUT", "permissions/%2F/app", dict.fromkeys(("configure", "write", "read"), "^app"))
    return cluster


def connect(cluster):
    host, port = cluster.address().split(":")
    return socket.create_connection((host, int(port)), TIMEOUT)


def exchange_bytes(cluster, request):
    """Returns the status and JSON body of the response, after which the server must close."""
    with connect(cluster) as connection:
        connection.sendall(request)
        head, body = connection.makefile("rb").read().split(b"\r\n\r\n", 1)
    return int(head.split()[1]), json.loads(body)


def test_login(secured):
    for login in (None, ("root", "wrong"), ("nobody", "secret"), ("root", "")):
        response = secured.api("GET", "overview", status=401, login=login)
        assert response.json["error"] == "not_authorized"
        assert response.headers["WWW-Authenticate"].startswith("Basic")
    for value in ("Bearer x", "Basic", "Basic !", "Basic cm9vdA=="):
        secured.api("GET", "overview", status=401, login=None, headers={"Authorization": value})
    scripted = secured.api("GET", "whoami", status=401, login=None, headers={"X-Requested-With": "x"})
    assert "WWW-Authenticate" not in scripted.headers
    assert secured.get("whoami") == {"name": "root", "is_internal_user": True, "tags": ["administrator"]}
    secured.api("PUT", "users/app", {"password": "new"})
    secured.api("GET", "whoami", status=401, login=APP)


def test_permissions_are_those_of_clients(secured):
    secured.api("PUT", "vhosts/other")
    for path in ("queues/%2F/secret", "queues/other/app"):
        secured.api("PUT", path, {"durable": True})
    secured.spawn("consume", "secret")
    [connection] = eventually(lambda: secured.get("connections"))
    secured.api("PUT", "queues/%2F/app", status=201, login=APP)
    assert [(q["vhost"], q["name"]) for q in secured.get("queues", login=APP)] == [("/", "app"), ("/", "secret")]
    assert [vhost["name"] for vhost in secured.get("vhosts", login=APP)] == ["/"]
    assert secured.get("connections", login=APP) == secured.get("consumers", login=APP) == []
    secured.api("DELETE", "connections/" + connection["name"], status=404, login=APP)
    secured.api("DELETE", "queues/%2F/secret", status=401, login=APP)
    for method, path, body in [
        ("GET", "queues/other", None), ("GET", "users", None), ("GET", "definitions", None),
        ("GET", "permissions", None), ("GET", "queues/%2F/secret/messages", None),
        ("PUT", "queues/%2F/new", {}), ("DELETE", "queues/%2F/secret/contents", None),
        ("POST", "queues/%2F/secret/get", {"ackmode": "ack_requeue_true"}),
        ("POST", "queues/%2F/secret/redrive", {}), ("POST", "definitions", {"queues": []}),
        ("POST", "queues/%2F/secret/remove", {"filter": ["key=a"]}), ("POST", "queues/%2F/secret/retry", {}),
        ("POST", "exchanges/%2F/amq.default/publish", {"routing_key": "secret", "payload": ""}),
        ("PUT", "users/app", {"tags": "administrator"}), ("PUT", "vhosts/new", {}),
        ("PUT", "permissions/%2F/app", dict.fromkeys(("configure", "write", "read"), ".*")),
        ("PUT", "policies/%2F/p", {"pattern": "", "definition": {"max-length": 1}}),
        ("POST", "moves", {"rebalance": True}), ("DELETE", "shards/0/pin", None), ("POST", "gc", {"action": "pause"}),
    ]:
        assert secured.api(method, path, body, 401, login=APP).json["error"] == "not_authorised"
    secured.api("DELETE", "queues/%2F/app", login=APP)
    secured.wait_for_log("r1", "audit_change user=app address=127.0.0.1 .*queue_delete")


def test_other_origins_are_refused(cluster):
    for headers in ({"Origin": "http://evil.example"}, {"Origin": "null"},
                    {"Origin": "http://127.0.0.1:1"}, {"Sec-Fetch-Site": "same-site"}):
        cluster.api("POST", "definitions", {"queues": [{"name": "q"}]}, 403, headers=headers)
    assert cluster.get("queues") == []
    cluster.api("PUT", "queues/%2F/q", headers={"Origin": "http://" + cluster.address()})


def test_unknown_hosts_are_refused(make_cluster):
    cluster = make_cluster(settings={"http": {"allowed_hosts": ["Broker.example"]}})
    for host in ("evil.example", "127.0.0.1.evil.example:80", "localhost.evil.example"):
        cluster.api("GET", "overview", status=421, headers={"Host": host})
    for host in ("broker.EXAMPLE:15672", "localhost:1", "10.0.0.1", "[::1]:2"):
        cluster.api("GET", "overview", headers={"Host": host})


def test_responses_cannot_run_as_pages(cluster):
    response = cluster.api("GET", "queues/%2F/%3Cscript%3E", status=404)
    assert response.headers["Content-Type"] == "application/json"
    assert response.headers["X-Content-Type-Options"] == "nosniff"
    assert "default-src 'self'" in response.headers["Content-Security-Policy"]


def test_malformed_requests_get_json_errors(cluster):
    put = b"PUT /api/queues/%2F/q HTTP/1.1\r\nConnection: close\r\n"
    for status, request in [
        (400, b"\x16\x03\x01 nonsense\r\n\r\n"),
        (400, b"GET /api/queues/%zz HTTP/1.0\r\n\r\n"),
        (400, b"GET /api/queues/%2F/%FF HTTP/1.0\r\n\r\n"),
        (404, b"GET /../../etc/passwd HTTP/1.0\r\n\r\n"),
        (404, b"GET /api HTTP/1.0\r\n\r\n"),
        (405, b"PATCH /api/overview HTTP/1.0\r\n\r\n"),
        (431, put + b"X: " + b"a" * 20000 + b"\r\n\r\n"),
        (413, put + b"Content-Length: 999999999999\r\n\r\n"),
        (413, put + b"Transfer-Encoding: chunked\r\n\r\nfffffff\r\n"),
        (400, put + b"Transfer-Encoding: chunked\r\n\r\n1;" + b"a" * 40000),
    ]:
        answered, body = exchange_bytes(cluster, request)
        fields = ["detail", "error", "reason"] if status == 404 else ["error", "reason"]
        assert (answered, sorted(body)) == (status, fields), request[:60]
    for body in ("{", "[]", "[" * 1000, '{"durable": 1}', '{"arguments": 1}',
                 '{"arguments": {"x-expires": 0}}'):
        cluster.api("PUT", "queues/%2F/q", body, 400)
    assert "memory" in cluster.api("PUT", "queues/%2F/q", "[" + "0," * (4 << 20), 503).json["reason"]
    assert cluster.get("queues") == []


def test_pipelined_and_chunked_requests(cluster):
    with connect(cluster) as connection:
        connection.sendall(b"PUT /api/queues/%2F/q HTTP/1.1\r\nTransfer-Encoding: chunked\r\n"
                           b"Expect: 100-continue\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.1 100")
        connection.sendall(b"1\r\n{\r\n1\r\n}\r\n0\r\n\r\nHEAD /api/overview HTTP/1.1\r\n\r\n"
                           b"GET /api/queues?columns=name HTTP/1.0\r\n\r\n")
        answers = connection.makefile("rb").read().split(b"\r\n\r\n")
    assert [answer[:12] for answer in answers[:3]] == [b"HTTP/1.1 201"] + [b"HTTP/1.1 200"] * 2
    assert answers[3] == b'[{"name":"q"}]'


def test_stalled_clients_do_not_lock_others_out(cluster):
    stalled = [connect(cluster) for _ in range(600)]
    for connection in stalled[500:]:
        connection.sendall(b"PUT /api/vhosts/a HTTP/1.1\r\nContent-Length: 30000000\r\n\r\n")
    cluster.api("PUT", "queues/%2F/q", "{}" + " " * (8 << 20))
    assert stalled[0].recv(1) == b""
    assert cluster.stop("r1") == 0


def test_https(make_cluster, tmp_path):
    files = make_certificate(tmp_path, "server")
    cluster = make_cluster(router={"https_listen": "127.0.0.1:0"}, settings={"tls": files})
    trusting = ssl.create_default_context(cafile=files["certificate_file"])
    address = cluster.address(listener="https")
    assert fetch(address, "GET", "/api/overview", tls=trusting).json["cluster_name"] == "test"
    assert len(fetch(address, "GET", "/chart.min.js", tls=trusting).body) > 100_000

    cluster.config["tls"]["key_file"] = make_certificate(tmp_path, "other")["key_file"]
    cluster.write_config()
    check = subprocess.run([BIN / "segue-router", "--check", "--config", cluster.config_file],
                           capture_output=True, text=True, timeout=TIMEOUT)
    assert check.returncode == 78 and "other.key: not the unencrypted PEM private key" in check.stderr


def test_listening_beyond_loopback_needs_logins(make_cluster):
    cluster = make_cluster(start=False, router={"http_listen": "0.0.0.0:0"})
    check = subprocess.run([BIN / "segue-router", "--check", "--config", cluster.config_file],
                           capture_output=True, text=True, timeout=TIMEOUT)
    assert check.returncode == 78 and "security.require_login" in check.stderr


def test_deeply_nested_arguments_never_reach_the_catalog(cluster):
    cluster.api("PUT", "queues/%2F/q")
    value = 1
    for depth in range(1, 60):
        value = {"x": value}
        binding = {"arguments": value}
        if depth > 26:
            refused = cluster.api("POST", "bindings/%2F/e/amq.headers/q/q", binding, 400)
            assert "nested" in refused.json["reason"]
        else:
            cluster.api("POST", "bindings/%2F/e/amq.direct/q/q", binding, 201)
    assert "node_down" not in cluster.log("r1")
    for name in ("r1", "n1", "n2"):
        cluster.stop(name)
    cluster.start_all()
    assert len(cluster.get("bindings")) == 27
