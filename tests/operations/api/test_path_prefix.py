"""The console and the HTTP API under a path of a reverse proxy."""

import contextlib
import http.server
import subprocess
import threading
from urllib.parse import urljoin

import pytest
import yaml

from cluster import TIMEOUT, fetch

PREFIX = "/tools/segue"
LOGIN = ("ann", "a-long-password")


@contextlib.contextmanager
def reverse_proxy(routes):
    """Yields the address of a proxy. `routes` maps a path prefix to a server's address and the prefix that it gets."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def forward(self):
            prefix = next((prefix for prefix in routes if self.path.startswith(prefix)), None)
            if prefix is None:
                return self.send_error(404)
            address, replacement = routes[prefix]
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            response = fetch(address, self.command, replacement + self.path.removeprefix(prefix), body, self.headers)
            self.send_response_only(response.status)
            for header in response.headers.items():
                self.send_header(*header)
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(response.body)

        do_GET = do_PUT = do_POST = do_DELETE = forward

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.parametrize("forwarded", ["", PREFIX], ids=["stripped", "kept"])
@pytest.mark.slow  # needs a browser
def test_the_console_and_the_api_work_behind_a_proxy(make_cluster, forwarded):
    from browser import Console, start_chromium  # the default tests run without Selenium

    cluster = make_cluster(nodes=1, settings={"http": {"path_prefix": forwarded}} if forwarded else {})
    cluster.api("PUT", "queues/%2F/a%2Fb", {"durable": True})
    cluster.api("PUT", "users/ann", {"password": LOGIN[1], "tags": "administrator"})
    routes = {PREFIX: (cluster.address(), forwarded), "/other": (cluster.address(), "")}
    with reverse_proxy(routes) as proxy, start_chromium() as driver:
        console = Console(driver, f"http://{proxy}{PREFIX}/")
        console.open("queues")
        console.sign_in(*LOGIN)
        console.click("a/b")
        console.find("h1", "a/b")
        links = console.run("return [...document.links].map((link) => link.href)")
        assert links and all(link.startswith(console.url) for link in links)
        assert console.problems() == []
        driver.get(f"http://{proxy}/other/")
        console.find("form.login")  # the login stays with its path

        document = f"{PREFIX}/api/openapi.yaml"
        api = urljoin(document, yaml.safe_load(fetch(proxy, "GET", document).body)["servers"][0]["url"]).rstrip("/")
        bindings = f"{api}/bindings/%2F/e/amq.direct/q/a%2Fb"
        created = fetch(proxy, "POST", bindings, {"routing_key": "k"}, login=LOGIN)
        location = urljoin(bindings, created.headers["Location"])
        assert fetch(proxy, "GET", location, login=LOGIN).json["routing_key"] == "k"


def test_the_prefix_is_optional_and_gains_its_slash(make_cluster):
    address = make_cluster(nodes=1, settings={"http": {"path_prefix": PREFIX}}).address()
    assert fetch(address, "GET", PREFIX).headers["Location"] == PREFIX + "/"
    for prefix, status in ("", 200), (PREFIX, 200), (PREFIX + "s", 404), ("/tools", 404), (2 * PREFIX, 404):
        assert fetch(address, "GET", prefix + "/api/overview").status == status, prefix


@pytest.mark.parametrize("prefix", ["segue", "/segue/", "/a b", "/api", "//example.com"])
def test_an_invalid_prefix_is_refused(make_cluster, prefix):
    cluster = make_cluster(start=False, settings={"http": {"path_prefix": prefix}})
    result = subprocess.run([*cluster.command("r1"), "--check"], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode != 0 and "expected a path such as /segue" in result.stderr
