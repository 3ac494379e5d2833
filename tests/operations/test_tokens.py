"""Logins with OAuth 2 tokens, on every protocol and in the console."""

import hashlib
import hmac
import json
import time

import pytest
from cryptography.hazmat.primitives import serialization
from pika import spec

from amqp_client import METHOD, Closed, Connection, frame, properties
from browser import Console, start_chromium
from cluster import TIMEOUT, eventually
from identity_provider import EVERYTHING, Provider, base64url

ADMINISTRATOR = EVERYTHING + " segue.tag:administrator"


@pytest.fixture
def provider():
    with Provider() as server:
        yield server
        server.shutdown()


@pytest.fixture
def make_broker(make_cluster, provider):
    def make(**oauth):
        made = make_cluster(nodes=1, settings={"oauth": {"resource_server_id": "segue", "issuer": provider.issuer} | oauth})
        made.login = ("", provider.token(ADMINISTRATOR, sub="root"))
        return made

    return make


@pytest.fixture
def cluster(make_broker):
    return make_broker()


def connect(cluster, token, name="ignored", **options):
    return Connection(cluster.address(listener="amqp"), login=(name, token), **options)


def allowed(connection, action):
    """Calls `action` with a new channel, and returns False if the broker refuses it with 403."""
    channel = connection.channel()
    try:
        action(channel)
        channel.call(spec.Basic.Qos())
        return True
    except Closed as closed:
        assert closed.code == 403
        return False


def may_publish(connection, key, exchange="", **options):
    return allowed(connection, lambda channel: channel.publish(key, b"", exchange, **options))


def update_secret(connection, token):
    """Returns the code with which the broker closes the connection, or None. pika lacks this method."""
    arguments = len(token).to_bytes(4, "big") + token.encode() + b"\0"
    connection.write(frame(METHOD, 0, b"\0\x0a\0\x46" + arguments))
    payload = connection.read_frame()[2]
    return None if payload == b"\0\x0a\0\x47" else int.from_bytes(payload[4:6], "big")


def bearer(token):
    return {"login": None, "headers": {"Authorization": "Bearer " + token}}


def public_pem(provider):
    return provider.keys["first"].public_key().public_bytes(serialization.Encoding.PEM,
                                                            serialization.PublicFormat.SubjectPublicKeyInfo)


def test_a_token_logs_in_on_every_protocol(cluster, provider):
    token = provider.token(EVERYTHING + " segue.tag:management", aud=["other", "segue"], padding="x" * 4000,
                           headers={"typ": "at+jwt"})
    channel = connect(cluster, token).channel()
    channel.declare("q")
    channel.publish("q", b"body", encoded=properties(user_id="ann"))
    assert cluster.get("whoami", **bearer(token)) == {"name": "ann", "is_internal_user": False, "tags": ["management"]}
    cluster.api("GET", "whoami", status=401, **bearer(provider.token()))
    cluster.api("GET", "whoami", status=401, login=None)
    cluster.login = ("", token)
    assert cluster.segue("consume", "q", "--count", 1).strip() == "body"
    assert "audit_login user=ann" in cluster.log("r1") and token.split(".")[2] not in cluster.log("r1")


def test_bad_tokens_are_refused(cluster, provider):
    header, claims, signature = provider.token().split(".")
    symmetric = base64url(json.dumps({"alg": "HS256", "kid": "first"}).encode()) + "." + claims
    tokens = [
        provider.token(seconds=-1), provider.token(exp=None), provider.token(exp="never"), provider.token(aud="other"),
        provider.token(aud=None), provider.token(iss="http://other"), provider.token(nbf=time.time() + 600),
        provider.token(sub=None), provider.token(headers={"kid": "unknown"}), provider.token(headers={"crit": ["x"]}),
        ".".join([header, provider.token(ADMINISTRATOR).split(".")[1], signature]), f"{header}.{claims}.",
        f"{header}.{claims}.\u00ff\u00ff", base64url(b'{"alg":"none"}') + f".{claims}.{signature}",
        symmetric + "." + base64url(hmac.digest(public_pem(provider), symmetric.encode(), hashlib.sha256)),
    ]
    for token in tokens:
        with pytest.raises(Closed, match="403"):
            connect(cluster, token)
    assert claims not in cluster.log("r1") and "the token has a wrong signature" in cluster.log("r1")


def test_scopes_grant_rights(cluster, provider):
    cluster.api("PUT", "vhosts/other")
    for scope in "segue.tag:administrator", "segue.read:other/*", "other.read:*/*", "segue.read:*":
        with pytest.raises(Closed, match="530"):
            connect(cluster, provider.token(scope))
    scopes = ["segue.configure:%2F/{sub}-*.{team}", "segue.configure:*/in{vhost}", "segue.configure:*/{missing}",
              "segue.write:*/amq.*", "segue.write:*/amq.topic/a.*.z"]
    connection = connect(cluster, provider.token(scopes, team="*"))
    for queue, expected in {"ann-1.*": True, "ann-1.x": False, "xann-1.*": False, "in/": True, "{missing}": False}.items():
        assert allowed(connection, lambda channel: channel.declare(queue)) == expected, queue
    assert not allowed(connection, lambda channel: channel.get("in/"))
    assert may_publish(connection, "any", "amq.direct") and may_publish(connection, "in/")
    assert may_publish(connection, "a.b.z", "amq.topic") and not may_publish(connection, "a.z", "amq.topic")


def test_the_administrator_tag_opens_no_queue(cluster, provider):
    cluster.api("PUT", "queues/%2F/q")
    route = properties(headers={"x-segue-route": ["", "key", False]})
    for scope, expected in ("segue.read:*/*", False), ("segue.write:*/q", True):
        connection = connect(cluster, provider.token(scope + " segue.tag:administrator"))
        assert may_publish(connection, "q", "amq.segue.enqueue", encoded=route) == expected


def test_settings_select_the_keys_claims_and_aliases(make_broker, provider, tmp_path):
    (tmp_path / "key.pem").write_bytes(public_pem(provider))
    provider.down = True
    cluster = make_broker(keys_file=str(tmp_path / "key.pem"), scope_prefix="mq/", preferred_username_claims=["email"],
                          additional_scopes_keys=["realm.roles"], scope_aliases=["ops=mq/tag:monitoring mq/tag:label"])
    token = provider.token("segue.tag:administrator", email="ann@example.com", realm={"roles": ["ops"]})
    user = cluster.get("whoami", **bearer(token))
    assert (user["name"], user["tags"]) == ("ann@example.com", ["label", "monitoring"])


def test_a_token_is_not_the_local_user_of_the_same_name(cluster, provider):
    cluster.api("PUT", "users/ann", {"password": "secret", "tags": "administrator"})
    cluster.api("PUT", "users/ann", {"password": "eyJ.like.token"}, 400)
    local = connect(cluster, "secret", "ann")
    token = provider.token("segue.read:*/q segue.tag:management")
    connection = connect(cluster, token, "ann")
    assert not allowed(connection, lambda channel: channel.declare("q"))
    cluster.api("PUT", "users/ann", {"password": "stolen"}, 401, **bearer(token))
    assert len(cluster.get("connections", **bearer(token))) == 1
    cluster.api("DELETE", "users/ann")
    with pytest.raises(Closed):
        local.receive(0)
    connection.channel()


def test_expiry_cancels_consumers_until_the_token_is_replaced(cluster, provider):
    connection = connect(cluster, provider.token())
    channel = connection.channel()
    channel.declare("q")
    channel.consume("q")
    assert update_secret(connection, provider.token(seconds=3)) is None
    assert isinstance(channel.receive(), spec.Basic.Cancel)
    assert not may_publish(connection, "q") and not allowed(connection, lambda other: other.get("q"))
    assert update_secret(connection, provider.token()) is None
    channel.consume("q")
    assert update_secret(connection, provider.token("segue.write:*/*")) is None
    assert isinstance(channel.receive(), spec.Basic.Cancel)
    assert may_publish(connection, "q")


def test_a_bad_replacement_closes_the_connection(cluster, provider):
    for token in "password", provider.token(sub="bob"), provider.token(seconds=-1), provider.token("segue.read:other/*"):
        assert update_secret(connect(cluster, provider.token()), token) == 530


def test_a_native_session_needs_a_new_token_after_the_expiry(cluster, provider, tmp_path):
    cluster.api("PUT", "queues/%2F/q")
    (tmp_path / "token").write_text(provider.token(seconds=4))
    consumer = cluster.spawn("consume", "q", "--count", 1, "--password-file", tmp_path / "token")
    cluster.wait_for_log("r1", "audit_login_failed .*the token has expired")
    cluster.segue("publish", "--queue", "q", stdin="body")
    assert cluster.get("consumers") == [] and consumer.poll() is None
    (tmp_path / "token").write_text(provider.token())
    assert consumer.wait(TIMEOUT) == 0


def test_keys_rotate_and_outlast_the_provider(cluster, provider):
    old = provider.token()
    connect(cluster, old)
    provider.down = True
    provider.add_key("second", elliptic=True)
    cluster.api("GET", "whoami", status=503, **bearer(provider.token(ADMINISTRATOR)))
    connect(cluster, old)
    provider.down = False
    del provider.keys["first"]
    requests = provider.key_requests
    connect(cluster, provider.token())
    connect(cluster, provider.token())
    assert provider.key_requests == requests + 1
    with pytest.raises(Closed, match="403"):
        connect(cluster, old)


def test_single_sign_on_in_the_console(make_broker, provider):
    cluster = make_broker(client_id="console")
    cluster.api("PUT", "queues/%2F/jobs")
    with start_chromium() as driver:
        console = Console(driver, f"http://{cluster.address()}/")
        driver.get(console.url + "?code=forged&state=forged")
        console.find("[role=alert]", "did not start")
        console.open("queues")
        console.click("Use single sign-on")
        console.find("[role=alert]", "'management'")
        provider.browser_claims = {"scope": "segue.tag:monitoring"}
        console.click("Use single sign-on")
        console.find("tbody a", "jobs")
        console.find("footer", "Signed in as ann")
        assert "code=" not in driver.current_url and not console.query("button", "Change password")
        eventually(lambda: provider.renewals)
        console.click("Sign out")
        driver.refresh()
        console.find("form.login")
        assert console.problems() == []
