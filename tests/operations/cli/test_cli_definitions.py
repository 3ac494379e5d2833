"""An export of the CLI or the HTTP API restores every setting, and a file with a mistake changes nothing."""

import json

import pytest

from mqtt_client import V5, Client

pytestmark = pytest.mark.slow

ROOT = ("root", "secret")
SHOP = {"vhost": "shop"}
TYPED = {"bytes": {"$bytes": "/wA="}, "time": {"$timestamp_ms": 5000}, "real": 2.0, "text": "5", "none": None,
         "nested": {"list": [1, True]}, "big": 2**63 - 1}
EVERYTHING = {
    "vhosts": [{"name": "/", "description": "main", "tags": ["a"]},
               {"name": "shop", "description": "text", "tags": ["b", "c"],
                "limits": {"max-queues": 99, "max-connections": 98, "max-bytes": 1 << 40, "max-exchanges": 97,
                           "max-bindings": 96}}],
    "exchanges": [SHOP | {"name": "hash", "type": "x-consistent-hash"},
                  SHOP | {"name": "inner", "type": "fanout", "internal": True, "durable": False},
                  SHOP | {"name": "later", "type": "x-delayed-message",
                          "arguments": {"x-delayed-type": "topic", "alternate-exchange": "inner"}}],
    "queues": [SHOP | {"name": name, "arguments": arguments} for name, arguments in {
        "classic": {}, "own": {"x-fair": True, "x-retry-delay": 5, "x-durability": "sync"},
        "parts": {"x-partitions": 4, "x-key-source": "routing-key"},
        "quorum": {"x-queue-type": "quorum", "x-delivery-limit": -1},
        "stream": {"x-queue-type": "stream", "x-max-age": "7D"}}.items()],
    "bindings": [SHOP | {"source": "later", "destination": "inner", "destination_type": "exchange", "routing_key": "#"},
                 SHOP | {"source": "amq.headers", "destination": "own", "arguments": TYPED}],
    "policies": [SHOP | {"name": "p", "pattern": "^own", "apply-to": "queues", "priority": -2, "inherit": True,
                         "definition": {"retry-delay-max": 50}}],
    "parameters": [SHOP | {"name": "cap", "inherit": True, "component": "operator_policy",
                           "value": {"pattern": "", "definition": {"max-partitions": 8}}}],
    "users": [{"name": "root", "password": "secret", "tags": ["team", "administrator"]},
              {"name": "guest", "password_hash": "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"},
              {"name": "device", "password_hash": "", "limits": {"max-connections": 1, "max-channels": 2}}],
    "permissions": [SHOP | {"user": "device", "read": "^{username}$"}, SHOP | {"user": "root", "write": "^a"}],
    "topic_permissions": [SHOP | {"user": "device", "exchange": "amq.topic", "write": "^{username}", "read": ""}],
}
EXPORTS = {
    "json": lambda cluster: cluster.segue("definitions", "export", "--all-vhosts"),
    "yaml": lambda cluster: cluster.segue("definitions", "export", "--all-vhosts", "--format", "yaml"),
    "api": lambda cluster: cluster.api("GET", "definitions").body.decode(),
}


@pytest.fixture
def source(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True)
    cluster.api("POST", "definitions", EVERYTHING)
    cluster.login = ROOT
    cluster.api("PUT", "vhosts/shop", {"default_queue_type": "quorum"})
    client = Client(cluster.address(listener="mqtt"), "kept", V5, user="shop:root", password="secret",
                    clean_start=False, session_expiry=3600)
    assert client.subscribe("a/+", "v1.0/#", qos=1) == [1, 1]
    client.disconnect()
    return cluster


@pytest.mark.parametrize("kind", EXPORTS)
def test_an_export_restores_everything(source, make_cluster, kind):
    exported, target = EXPORTS[kind](source), make_cluster(nodes=1)
    report = json.loads(target.segue("definitions", "import", "--json", stdin=exported))
    assert report["notes"] == report["refusals"] == []
    target.login = ROOT
    assert EXPORTS[kind](target) == exported
    assert target.segue("definitions", "diff", stdin=exported) == "no difference\n"

    # Compare the listings too, because two exports could omit the same setting.
    for path in "vhost-limits", "users", "topic-permissions", "policies", "operator-policies", "bindings/shop":
        assert sorted(map(json.dumps, target.get(path))) == sorted(map(json.dumps, source.get(path))), path
    assert [vhost["metadata"] for vhost in target.get("vhosts")] == [
        {"description": "main", "tags": ["a"]},
        {"description": "text", "tags": ["b", "c"], "default_queue_type": "quorum"}]
    queues = {queue["name"]: queue for queue in target.get("queues/shop")}
    for queue in EVERYTHING["queues"]:
        assert queues[queue["name"]]["arguments"].items() >= queue["arguments"].items()
    assert queues["classic"]["type"] == queues["mqtt-subscription-keptqos1"]["type"] == "classic"
    assert len(target.get("queues/shop/parts")["partitions"]) == 4

    target.api("PUT", "queues/shop/extra", {"durable": True})
    assert target.segue("definitions", "diff", stdin=exported, code=1) == "- queue 'extra' of virtual host 'shop'\n"


def test_one_virtual_host_is_copied_to_another(source):
    exported = source.segue("definitions", "export", "--vhost", "shop")
    for vhost in "one", "two":
        source.api("PUT", f"vhosts/{vhost}", {"default_queue_type": "quorum"})
    source.segue("definitions", "import", "--vhost", "one", stdin=exported)
    report = source.segue("definitions", "import", "--from-vhost", "shop", "--vhost", "two",
                          stdin=EXPORTS["json"](source), code=1)
    assert "left out  users" in report
    source.segue("definitions", "import", "--vhost", "two", stdin=EXPORTS["json"](source), code=64)
    for vhost in "one", "two":
        assert source.segue("definitions", "export", "--vhost", vhost) == exported


def test_the_api_imports_its_own_export_of_arguments_that_have_no_effect(cluster, make_cluster):
    cluster.api("PUT", "exchanges/%2F/e", {"type": "direct", "arguments": {"unknown": 1}})
    cluster.api("PUT", "queues/%2F/q", {"durable": True, "arguments": {"unknown": 1}})
    target = make_cluster(nodes=1)
    target.api("POST", "definitions", cluster.get("definitions"), 204)
    assert target.segue("definitions", "export") == cluster.segue("definitions", "export")


@pytest.mark.parametrize("document, reason", [
    ({"vhosts": [{"name": "v", "metadata": {"default_queue_typ": "quorum"}}]}, "unknown member 'default_queue_typ'"),
    ({"segue_definitions": 2}, "export the definitions again"),
    ({"exchanges": [{"name": "e", "type": "topic", "durabel": False}]}, "exchanges[0] has an unknown member 'durabel'"),
    ({"queues": [{"name": "good"}, {"name": "q", "arguments": {"x-max-lenght": 1}}]}, "did you mean 'x-max-length'"),
])
def test_a_file_with_a_mistake_imports_nothing(cluster, document, reason):
    document = {"queues": [{"name": "good"}]} | document
    assert reason in cluster.api("POST", "definitions", document, 400).json["reason"]
    cluster.segue("definitions", "import", stdin=json.dumps(document), code=64)
    assert cluster.get("queues") == []
