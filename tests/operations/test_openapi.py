"""Checks that the OpenAPI description matches the router."""

import re

import jsonschema
import pytest
import yaml

from cluster import SOURCE, eventually

API = SOURCE / "router/api"
DESCRIPTION = yaml.safe_load((API / "openapi.yaml").read_text())


def closed(node):
    """Returns a copy in which objects may have only their documented properties."""
    if not isinstance(node, dict):
        return node
    copy = {key: closed(value) for key, value in node.items()}
    return copy | {"additionalProperties": False} if copy.get("type") == "object" and "properties" in copy else copy


def test_every_route_is_described():
    routes = {(method.lower(), "/" + path) for source in API.glob("*_routes.cc")
              for method, path in re.findall(r'{"([A-Z]+)", "([^"]+)",', source.read_text())}
    routes.add(("get", "/auth"))  # which the server answers before the login
    assert routes == {(method, path) for path, item in DESCRIPTION["paths"].items()
                      for method in item if method != "parameters"}


def test_every_reference_resolves():
    for kind, name in re.findall(r'"#/components/(\w+)/([^"]+)"', (API / "openapi.yaml").read_text()):
        assert name in DESCRIPTION["components"][kind]


@pytest.mark.parametrize("replicas", [None, 2])
def test_responses_match_their_schemas(make_cluster, replicas):
    cluster = make_cluster(replicas=replicas)
    assert yaml.safe_load(cluster.api("GET", "openapi.yaml").body) == DESCRIPTION
    cluster.api("POST", "definitions", {
        "vhosts": [{"name": "x", "limits": {"max-queues": 9}}],
        "users": [{"name": "x", "password": "x", "tags": "administrator"}],
        "permissions": [{"user": "x", "vhost": "x", "configure": "", "write": "", "read": ""}],
        "topic_permissions": [{"user": "x", "vhost": "x", "exchange": "x", "write": "", "read": ""}],
        "policies": [{"name": "x", "vhost": "x", "pattern": "", "definition": {"max-length": 9}}],
        "parameters": [{"component": "operator_policy", "name": "x", "vhost": "x",
                        "value": {"pattern": "", "definition": {"max-length": 9}}}],
        "queues": [{"name": name, "vhost": "x"} for name in ("x", "consumed")],
        "exchanges": [{"name": "x", "vhost": "x", "type": "direct"}],
        "bindings": [{"source": "x", "vhost": "x", "destination": "x", "routing_key": "x",
                      "destination_type": kind} for kind in ("queue", "exchange")]})
    cluster.login = ("x", "x")
    cluster.api("POST", "exchanges/x/x/publish", {"routing_key": "x", "payload": "x"})
    cluster.spawn("consume", "consumed", "--vhost", "x")
    connection = eventually(lambda: cluster.get("consumers"))[0]["channel_details"]["connection_name"]
    special = {"/nodes/{name}": "n1", "/nodes/{name}/memory": "n1", "/connections/{name}": connection,
               "/channels/{channel}": connection + "%20(1)", "/global-parameters/{name}": "cluster_name",
               "/health/checks/port-listener/{port}": cluster.address().split(":")[1],
               "/health/checks/protocol-listener/{protocols}": "amqp"}
    components = closed(DESCRIPTION["components"])
    for path, item in DESCRIPTION["paths"].items():
        if "get" in item:
            response = components["responses"][item["get"]["responses"]["200"]["$ref"].split("/")[-1]]
            schema = response["content"]["application/json"]["schema"] | {"components": components}
            url = re.sub(r"{\w+}", special.get(path, "x"), path.replace("{within}/{unit}", "1/days"))
            jsonschema.validate(cluster.get(url[1:]), schema)
