"""Logs in with the tokens of a real OpenID provider, whose tokens last 10 seconds."""

import contextlib
import subprocess
from pathlib import Path

import pytest
from pika import spec

from amqp_client import Closed, Connection
from browser import Console, start_chromium
from cluster import SOURCE, eventually, fetch, running_cluster
from ports import reserve_port


@pytest.fixture
def issuer():
    return f"127.0.0.1:{reserve_port()}"


@pytest.fixture
def cluster(tmp_path, issuer):
    oauth = {"resource_server_id": "segue", "issuer": f"http://{issuer}", "client_id": "console",
             "client_scopes": "openid segue.tag:monitoring"}
    with running_cluster(tmp_path, nodes=1, settings={"oauth": oauth}) as started:
        yield started


@contextlib.contextmanager
def provider(issuer, cluster, key):
    script = Path(__file__).with_name("openid_provider.mjs")
    with subprocess.Popen(["node", script, issuer.split(":")[1], f"http://{cluster.address()}/", key],
                          cwd=SOURCE / "build/compat/oidc") as process:
        def answers():
            with contextlib.suppress(OSError):
                return fetch(issuer, "GET", "/jwks")

        try:
            eventually(answers)
            yield
        finally:
            process.kill()


def new_token(issuer):
    form = "grant_type=client_credentials&scope=segue.configure:*/*+segue.read:*/*"
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    return fetch(issuer, "POST", "/token", form, headers, ("app", "secret")).json["access_token"]


def test_an_application_sees_an_outage_a_rotation_and_an_expiry(cluster, issuer):
    def connect(token):
        return Connection(cluster.address(listener="amqp"), login=("", token))

    with provider(issuer, cluster, "first"):
        old = new_token(issuer)
        connect(old)
    connect(old)
    with provider(issuer, cluster, "second"):
        channel = connect(new_token(issuer)).channel()
        with pytest.raises(Closed, match="403"):
            connect(old)
    channel.declare("q")
    channel.consume("q")
    assert isinstance(channel.receive(), spec.Basic.Cancel)


def test_single_sign_on_renews_its_token_until_the_provider_is_down(cluster, issuer):
    with start_chromium() as driver:
        console = Console(driver, f"http://{cluster.address()}/")
        with provider(issuer, cluster, "first"):
            console.open("queues")
            console.click("Use single sign-on")
            console.fill(login="ann", password="any")
            console.click("Sign-in")
            console.click("Continue")
            console.find("footer", "Signed in as ann")
            read_tokens = "return sessionStorage.getItem('segue.tokens:/')"
            first = console.run(read_tokens)
            eventually(lambda: console.refresh() or console.run(read_tokens) != first)
        console.after_refresh("form.login", "sign in again")
        console.click("Use single sign-on")
        console.find("[role=alert]", "did not answer")
