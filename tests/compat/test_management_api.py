"""Builds one topology on RabbitMQ and on Segue, and compares every GET route that RabbitMQ documents."""

import fnmatch
import re
import subprocess
from pathlib import Path
from urllib.parse import quote

import pytest
import yaml
from pika import spec

import servers
from amqp_client import Connection
from cluster import SOURCE, eventually, fetch, running_cluster
from ports import reserve_port

GUEST = ("guest", "guest")
DIFFERENCES = yaml.safe_load(Path(__file__).with_name("management_api_differences.yaml").read_text())
TOPOLOGY = {
    "vhosts": [{"name": "x", "description": "text"}],
    "users": [{"name": "x", "password": "x", "tags": ["monitoring"], "limits": {"max-connections": 9}},
              {"name": "idle", "password": "x", "tags": []}],
    "permissions": [{"user": user, "vhost": "x", "configure": ".*", "write": ".*", "read": ".*"} for user in ("x", "guest")],
    "topic_permissions": [{"user": "x", "vhost": "x", "exchange": "x", "write": ".*", "read": ".*"}],
    "policies": [{"name": "x", "vhost": "x", "pattern": "^x$", "apply-to": "queues", "definition": {"max-length": 9}}],
    "queues": [{"name": "x", "vhost": "x", "durable": True, "auto_delete": False, "arguments": {"x-queue-type": "classic"}}],
    "exchanges": [{"name": "x", "vhost": "x", "type": "topic", "durable": True, "auto_delete": False, "arguments": {}}],
    "bindings": [{"source": "x", "vhost": "x", "destination": "x", "routing_key": "x", "destination_type": kind,
                  "arguments": {}} for kind in ("queue", "exchange")],
}


def documented_routes():
    """Returns the GET routes in RabbitMQ's API reference, with {} around each placeholder."""
    [page] = (SOURCE / "build/rabbitmq/lib/rabbitmq/plugins").glob("rabbitmq_management-*/priv/www/api/index.html")
    rows = (re.findall(r"<td[^>]*>(.*?)</td>", row, re.DOTALL) for row in page.read_text().split("<tr>"))
    paths = (re.sub(r"<i>(.*?)</i>", r"{\1}", cells[4]) for cells in rows if len(cells) > 4 and "X" in cells[0])
    return [route.rstrip("/") for path in paths for route in re.findall(r"/api/([^\s<]+)", path)]


class Broker:
    def __init__(self, address, api):
        self.address, self.api = address, api
        for method, path, body in [
            ("POST", "definitions", TOPOLOGY), ("PUT", "vhost-limits/x/max-queues", {"value": 9}),
            ("PUT", "operator-policies/x/x", {"pattern": "^x$", "apply-to": "queues", "definition": {"max-length": 8}}),
        ]:
            assert fetch(api, method, "/api/" + path, body, {"Content-Type": "application/json"}, GUEST).status < 300
        self.channel = Connection(address, login=("x", "x"), vhost="x").channel()
        self.channel.call(spec.Confirm.Select())
        self.channel.publish("x", b"body", "x")
        self.channel.await_confirms([1])
        self.channel.consume("x")
        self.channel.ack(self.channel.receive().method.delivery_tag)
        eventually(lambda: self.get("consumers").json and self.get("channels").json
                   and "channels" in self.get("connections").json[0]
                   and self.get("queues/x/x").json.get("message_stats", {}).get("ack")
                   and self.get("overview").json["message_stats"].get("ack"))

    def get(self, path):
        return fetch(self.api, "GET", "/api/" + path, login=GUEST)

    def shape_of(self, route):
        """Returns the status of a route, and the types of its fields by their path."""
        kind = route.split("/")[0]
        values = {"port": self.address.split(":")[1], "protocols": "amqp", "within": "1", "unit": "days",
                  "component": "shovel", "node": self.get("nodes").json[0]["name"]}
        if kind in ("nodes", "connections", "channels", "global-parameters"):
            values["name"] = values["channel"] = self.get(kind).json[0]["name"]
        response = self.get(re.sub(r"{([^}]+)}", lambda name: quote(values.get(name[1], "x"), safe=""), route))
        return response.status, dict(field_types(response.json)) if response.status == 200 else {}


def field_types(value, path=""):
    yield path, "number" if type(value) in (int, float) else type(value).__name__
    if isinstance(value, dict):
        for name, member in value.items():
            yield from field_types(member, f"{path}.{name}".lstrip("."))
    elif isinstance(value, list):
        for item in value:
            yield from field_types(item, path + "[]")


def differences(route, reference, segue):
    """Yields "ROUTE" for another status, and "ROUTE FIELD" for a field that Segue lacks or gives another type."""
    (status, expected), (actual_status, actual) = reference.shape_of(route), segue.shape_of(route)
    if status != actual_status:
        yield route
        return
    different = {path for path, kind in expected.items() if actual.get(path) != kind}
    for path in different:
        if not any(path.startswith((parent + ".", parent + "[]")) for parent in different):
            yield f"{route} {path.removeprefix('[].')}"


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    directory = tmp_path_factory.mktemp("brokers")
    management_port = reserve_port()
    with servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", directory, management_port=management_port) as port, \
            running_cluster(directory, nodes=1) as cluster:
        cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        yield (Broker(f"127.0.0.1:{port}", f"127.0.0.1:{management_port}"),
               Broker(cluster.address(listener="amqp"), cluster.address()))


def test_every_difference_is_listed_with_its_reason(brokers):
    routes = documented_routes()
    assert len(routes) > 80
    found = {difference for route in routes for difference in differences(route, *brokers)}
    patterns = [f"{route} {field}".strip() for entry in DIFFERENCES for route in entry["routes"]
                for field in entry.get("fields", [""])]
    matches = lambda difference, pattern: difference.count(" ") == pattern.count(" ") and fnmatch.fnmatchcase(
        difference.replace("[]", "()"), pattern.replace("[]", "()"))
    assert sorted(one for one in found if not any(matches(one, pattern) for pattern in patterns)) == []


@pytest.mark.parametrize("check, options", [
    ("aliveness", []), ("connections", []), ("objects", []), ("overview", []), ("partition", []),
    ("queue", ["--vhost=x", "--queue=x"]), ("watermark", []),
])
def test_nagios_checks_pass(brokers, check, options):
    host, port = brokers[1].api.split(":")
    result = subprocess.run([f"/usr/bin/check_rabbitmq_{check}", "-H", host, f"--port={port}", "--no-proxy", *options],
                            capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stdout + result.stderr
