"""Checks that the OpenAPI description matches the router."""

import re
import subprocess

import jsonschema
import pytest
import yaml

from cluster import eventually
from mqtt_client import Client, Will
from openapi import API, COMPONENTS, DESCRIPTION
from stomp_client import Client as StompClient

pytestmark = pytest.mark.slow


def validate(method, path, answer):
    """Checks the body of a response with status 200 against its closed schema, and returns it."""
    name = DESCRIPTION["paths"][path][method]["responses"]["200"]["$ref"].split("/")[-1]
    schema = COMPONENTS["responses"][name]["content"]["application/json"]["schema"]
    jsonschema.validate(answer, schema | {"components": COMPONENTS})
    return answer


def test_every_route_is_described():
    routes = {(method.lower(), "/" + path) for source in API.glob("*_routes.cc")
              for method, path in re.findall(r'{"([A-Z]+)", "([^"]+)",', source.read_text())}
    routes |= {("get", "/auth"), ("get", "/version")}  # which the server answers before the login
    assert routes == {(method, path) for path, item in DESCRIPTION["paths"].items()
                      for method in item if method != "parameters"}


def test_every_reference_resolves():
    for kind, name in re.findall(r'"#/components/(\w+)/([^"]+)"', (API / "openapi.yaml").read_text()):
        assert name in DESCRIPTION["components"][kind]


def test_the_router_serves_the_description(make_cluster):
    assert yaml.safe_load(make_cluster().api("GET", "openapi.yaml").body) == DESCRIPTION


@pytest.mark.parametrize("replicas", [None, 2])
def test_responses_match_their_schemas(make_cluster, replicas):
    cluster = make_cluster(replicas=replicas, mqtt=True)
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
    device = Client(cluster.address(listener="mqtt"), "x", user="x:x", password="x")
    special = {"/nodes/{name}": "n1", "/nodes/{name}/memory": "n1", "/connections/{name}": connection,
               "/nodes/{node}/history": "n1", "/connections/{name}/consumers": connection,
               "/connections/{name}/destinations": connection,
               "/channels/{channel}": connection + "%20(1)", "/global-parameters/{name}": "cluster_name",
               "/health/checks/port-listener/{port}": cluster.address().split(":")[1],
               "/health/checks/protocol-listener/{protocols}": "amqp"}
    for path, item in DESCRIPTION["paths"].items():
        if "get" in item:
            url = re.sub(r"{\w+}", special.get(path, "x"), path.replace("{within}/{unit}", "1/days"))
            validate("get", path, cluster.get(url[1:]))
    assert validate("get", "/overview", cluster.get("overview?members=true&shards=true"))["shards"]
    device.disconnect()


def test_mqtt_responses_match_their_schemas(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, stomp=True)

    def call(method, path, body=None, client=None):
        url = path.format(vhost="%2F", client=client, exchange="amq.topic")
        return validate(method, path, cluster.api(method.upper(), url[1:], body).json)

    def subscriber(client_id, **options):
        client = Client(cluster.address(listener="mqtt"), client_id, user="guest", password="guest", **options)
        assert client.subscribe("a/#", qos=1) == [1]
        return client

    subscriber("offline", session_expiry=60).disconnect()
    with subscriber("online", will=Will("gone")) as online, StompClient(cluster.address(listener="stomp")) as stomp:
        stomp.subscribe("/topic/a.b")
        assert "/topic/a.b" in [consumer.get("destination") for consumer in call("get", "/consumers")]
        terms = {"topic": "a/+"}
        terms["id"] = call("post", "/trace/{vhost}", terms)["id"]
        online.publish("a/b", b"x", qos=1, retain=True)
        eventually(lambda: any(event.get("topic") and event.get("client_id")
                               for event in call("post", "/trace/{vhost}", terms)["events"]))
        assert len(call("get", "/mqtt/{vhost}/clients")) == 2
        assert call("get", "/mqtt/{vhost}/clients/{client}", client="online")["will"]
        assert call("get", "/mqtt/{vhost}/clients/{client}", client="offline")["subscriptions"]
        assert call("get", "/mqtt/{vhost}/retained")["items"]
        steps = call("post", "/mqtt/{vhost}/route", {"topic": "a/b"})["steps"]
        assert any(step.get("filter") and step.get("client_id") for step in steps)
        assert call("post", "/exchanges/{vhost}/{exchange}/route", {"routing_key": "a/b"})["may_be_topic"]


def test_troubleshooting_responses_match_their_schemas(make_cluster):
    """Stages data for each route, because an empty list matches any schema."""
    cluster = make_cluster(routers=2)
    cluster.api("POST", "definitions", {
        "vhosts": [{"name": "x"}],
        "users": [{"name": "x", "password": "x", "tags": "administrator"}],
        "permissions": [{"user": "x", "vhost": "x", "configure": ".*", "write": ".*", "read": ".*"}],
        "queues": [{"name": "dead", "vhost": "x"}, {"name": "consumed", "vhost": "x"},
                   {"name": "x", "vhost": "x", "arguments": {
                       "x-key-source": "routing-key", "x-dead-letter-exchange": "",
                       "x-dead-letter-routing-key": "dead"}}],
        "exchanges": [{"name": "x", "vhost": "x", "type": "direct"}],
        "bindings": [{"source": "x", "vhost": "x", "destination": "x", "routing_key": "x",
                      "destination_type": "queue"}]})
    cluster.login = ("x", "x")

    def call(method, path, body=None, query="", **names):
        url = re.sub(r"{(\w+)}", lambda match: names.get(match[1], "x"), path)
        if body is not None:
            schema = DESCRIPTION["paths"][path][method]["requestBody"]["content"]["application/json"]["schema"]
            jsonschema.validate(body, schema | {"components": COMPONENTS})
        return validate(method, path, cluster.api(method.upper(), f"{url[1:]}?{query}", body).json)

    # The clients use r2, and r1 answers the requests.
    queue, exchange = "/queues/{vhost}/{queue}", "/exchanges/{vhost}/{exchange}"
    on_r2 = ("--vhost", "x", "--router", cluster.endpoint("r2"))
    cluster.spawn("consume", "consumed", *on_r2)
    [consumer] = eventually(lambda: call("get", "/consumers"))
    assert call("get", "/connections/{name}/consumers", name=consumer["channel_details"]["connection_name"])
    assert all("uptime" in router for router in call("get", "/routers"))

    terms = {"routing_key": "x"}
    terms["id"] = call("post", "/trace/{vhost}", terms)["id"]
    producer = cluster.spawn("publish", "-e", "x", "-k", "x", "--lines", *on_r2, stdin=subprocess.PIPE)
    producer.stdin.write("first\nsecond\n")
    producer.stdin.flush()
    eventually(lambda: call("get", queue)["messages"] == 2)
    assert call("get", queue + "/diagnosis")["busiest_keys"]
    [publisher] = call("get", queue + "/publishers")
    assert call("get", exchange + "/publishers")
    assert call("get", "/connections/{name}/destinations", name=publisher["connection"])
    assert call("get", exchange)["message_stats"]["publish_in"] == 2
    call("post", queue + "/get", {"count": 2, "ackmode": "reject_requeue_false"})
    eventually(lambda: call("get", queue, queue="dead")["messages"] == 2)
    events = call("post", "/trace/{vhost}", terms | {"stop": True})["events"]
    assert {event["kind"] for event in events} >= {"publish", "enqueue", "deliver", "dead_letter"}

    [letter] = call("get", queue + "/messages", query="reason=rejected&search=second", queue="dead")["items"]
    assert letter["death"]["queue"] == "x"
    assert call("post", queue + "/redrive", {"id": letter["id"]}, queue="dead")["queue"] == "x"
    assert call("post", queue + "/redrive", {"filter": ["text=first"], "dry_run": True}, queue="dead")["moved"] == 1
    assert call("post", queue + "/remove", {"filter": ["text=first"], "dry_run": True}, queue="dead")["removed"] == 1

    steps = call("post", exchange + "/route", {"routing_key": "x", "headers": {"a": 1}})["steps"]
    assert {step["via"] for step in steps} == {"publish", "binding", "dead_letter"}
    for policies in "/policies", "/operator-policies":
        policy = {"pattern": "^x$", "definition": {"max-length": 9}}
        assert call("put", policies + "/{vhost}/{name}", policy, "dry_run=true")["queues"]

    for method, draining in ("PUT", True), ("DELETE", False):
        cluster.api(method, "nodes/n2/draining", status=204)
        assert call("get", "/nodes/{name}", name="n2")["draining"] == draining
    eventually(lambda: any("user" in event for event in call("get", "/events", query="seconds=600")))
    eventually(lambda: call("get", "/attention")["items"])  # the remaining dead letter
    for path in "/history", "/nodes/{node}/history", queue + "/history":
        eventually(lambda: call("get", path, query="seconds=60", node="n1")["points"])
