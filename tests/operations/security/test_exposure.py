"""Logins without a secret: the warnings about them, and web pages that try guest's well-known password."""

import contextlib
import re
import subprocess

import pytest

import mqtt_client
import stomp_client
from cluster import CLI, TIMEOUT, SingleProcess, eventually, fetch, make_certificate
from transports import TEXT, WebSocket, open_socket

pytestmark = pytest.mark.slow

LOCAL, EVERYWHERE = "127.0.0.1:0", "0.0.0.0:0"
ANONYMOUS, ANY_PAGE = {"anonymous_user": "visitor"}, {"allowed_origins": ["https://app.example", "*"]}
LOGINS, CERTIFICATES = {"require_login": True}, {"tls": {"require_client_certificate": True}}

# Each case has the router's listeners, the other settings, and the setting that the warning names, if there is one.
CASES = {
    "anonymous MQTT": ({"mqtt": EVERYWHERE}, {"mqtt": ANONYMOUS}, "anonymous_user"),
    "anonymous STOMP with TLS": ({"stomps": EVERYWHERE}, {"stomp": ANONYMOUS}, "anonymous_user"),
    "anonymous AMQP": ({"amqp": EVERYWHERE}, {"amqp": ANONYMOUS}, "amqp.anonymous_user"),
    "anonymous AMQP on loopback": ({"mqtt": EVERYWHERE}, {"amqp": ANONYMOUS}, None),
    "anonymous on loopback": ({"mqtt": LOCAL, "web_mqtt": LOCAL, "stomp": EVERYWHERE}, {"mqtt": ANONYMOUS}, None),
    "anonymous with certificates": ({"mqtts": EVERYWHERE}, {"mqtt": ANONYMOUS} | CERTIFICATES, None),
    "anonymous beside certificates": ({"mqtts": EVERYWHERE, "mqtt": EVERYWHERE}, {"mqtt": ANONYMOUS} | CERTIFICATES,
                                      "anonymous_user"),
    "anonymous for any page": ({"web_stomp": LOCAL}, {"stomp": ANONYMOUS | ANY_PAGE}, "allowed_origins"),
    "passwords for any page": ({"web_mqtt": EVERYWHERE}, {"mqtt": ANY_PAGE}, None),
    "remote guest": ({"amqp": EVERYWHERE}, {"security": LOGINS | {"allow_remote_guest": True}}, "allow_remote_guest"),
    "remote guest on loopback": ({}, {"security": LOGINS | {"allow_remote_guest": True}}, None),
    "insecure": ({"amqp": EVERYWHERE}, {"security": {"insecure": True}}, "require_login"),
    "insecure with logins": ({"amqp": EVERYWHERE}, {"security": LOGINS | {"insecure": True}}, None),
    "insecure on loopback": ({}, {"security": {"insecure": True}}, None),
}


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    made = make_certificate(tmp_path_factory.mktemp("tls"), "broker")
    return made | {"client_ca_file": made["certificate_file"]}


@pytest.mark.parametrize("case", CASES)
def test_the_router_and_the_doctor_warn_of_a_login_without_a_secret(make_cluster, tls, case):
    listeners, settings, cause = CASES[case]
    broker = make_cluster(kind=SingleProcess, router={f"{name}_listen": address for name, address in listeners.items()},
                          settings={"security": LOGINS} | settings | {"tls": tls | settings.get("tls", {})})
    logged = re.findall(r"event=login_without_secret (problem=.+ advice=.+)", broker.log())
    doctor = subprocess.run([CLI, "doctor", "--config", broker.config_file], capture_output=True, text=True,
                            timeout=TIMEOUT)
    printed = re.findall(r"^WARNING  logins (.*(?:\n +\S.*)*)", doctor.stdout, re.M)
    for warnings in logged, printed:
        assert cause in " ".join(warnings) if cause else warnings == []
    assert doctor.returncode == ("PROBLEM" in doctor.stdout) and "PROBLEM  logins" not in doctor.stdout


def admits(broker, protocol, origin, user):
    """Returns whether a page can log in. A user's password is the user's name."""
    headers = {"opcode": TEXT, "Sec-WebSocket-Protocol": "v12.stomp"} if protocol == "stomp" else {}
    with contextlib.closing(WebSocket(open_socket(broker, f"web_{protocol}"), Origin=origin, **headers)) as web:
        if web.status != 101:
            return False
        if protocol == "mqtt":
            return mqtt_client.Client(web, user=f"/:{user}", password=user, reason=None).connack.reason == 0
        with contextlib.suppress(stomp_client.Refused):
            return bool(stomp_client.Client(web, login=user, passcode=user))
        return False


ORIGINS = {"none": None, "local": "http://localhost:3000", "app": "https://app.example", "file": "null"}


@pytest.mark.parametrize("remote_guest, listed, for_guest, for_others", [
    (False, [], {"none", "local"}, set(ORIGINS)), (True, [], {"none", "local"}, set(ORIGINS)),
    (False, ["https://app.example"], {"none", "app"}, {"none", "app"})], ids=["default", "remote guest", "listed"])
def test_a_foreign_page_cannot_log_in_as_guest(make_cluster, remote_guest, listed, for_guest, for_others):
    settings = dict.fromkeys(("mqtt", "stomp"), {"allowed_origins": listed}) if listed else {}
    broker = make_cluster(start=False, kind=SingleProcess, mqtt=["web_mqtt"], stomp=["web_stomp"],
                          settings=settings | {"security": LOGINS | {"allow_remote_guest": remote_guest}})
    broker.environment, broker.login = {"SEGUE_ADMIN_PASSWORD": "admin"}, ("admin", "admin")
    broker.start_all()
    eventually(lambda: fetch(broker.address(), "GET", "/api/whoami", login=broker.login).status == 200)
    broker.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
    for protocol in ("mqtt", "stomp"):
        for user, expected in ("guest", for_guest), ("admin", for_others):
            assert {name for name, origin in ORIGINS.items() if admits(broker, protocol, origin, user)} == expected
