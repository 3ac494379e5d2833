"""Imports the oddities that RabbitMQ 4.2 exports, with the CLI, over HTTP and at startup."""

import json

import pytest

ROOT = ("root", "secret")
EVERYTHING = dict.fromkeys(("configure", "write", "read"), ".*")
HUGE = 1 << 70
LONG = "x" * 300
UNSUPPORTED_PATTERN = "("


def user(name, tags=(), **more):
    return {"name": name, "password": "secret", "tags": list(tags), **more}


def permission(name, vhost="/", **patterns):
    return {"user": name, "vhost": vhost, **EVERYTHING, **patterns}


def topic(name, exchange, write="^a", vhost="/"):
    return {"user": name, "vhost": vhost, "exchange": exchange, "write": write, "read": ".*"}


def policy(name, definition, pattern="^none$", priority=0):
    return {"name": name, "vhost": "/", "pattern": pattern, "definition": definition, "priority": priority}


def binding(source, destination, kind="queue", **arguments):
    return {"source": source, "vhost": "/", "destination": destination, "destination_type": kind, "routing_key": "",
            "arguments": arguments}


HARMLESS = {
    "rabbit_version": "4.2.5",
    "vhosts": [{"name": "v", "metadata": {"description": "d" * 5000, "default_queue_type": "quorum"}},
               {"name": "null", "metadata": {"description": None, "tags": []}}],
    "parameters": [{"component": "vhost-limits", "name": "limits", "vhost": "v", "value": []}],
    "users": [user("root", ["administrator"]),
              user("app", [*map(str, range(40)), "", "monitoring"], limits={"max-connections": HUGE})],
    "permissions": [permission("app")],
    "topic_permissions": [topic("app", ""), topic("app", LONG), topic("app", "amq.topic")],
    "policies": [policy("high", {"max-length": 1}, priority=HUGE), policy("half", {"max-length": 1}, priority=1.5)],
    "queues": [{"name": "q", "vhost": "/", "arguments": {"x-queue-type": "undefined"}}],
}

UNSUPPORTED = {
    "rabbit_version": "4.2.5",
    "vhosts": [{"name": "v"}, {"name": LONG}],
    "users": [user("root", ["administrator"]), user("app"), user("many"), user(LONG)],
    "permissions": [permission("app"), permission("app", "v"), permission("many"), permission("app", LONG),
                    permission("many", "v", read=UNSUPPORTED_PATTERN), permission(LONG)],
    "topic_permissions": [topic("app", "amq.topic", UNSUPPORTED_PATTERN), topic("app", "e", vhost=LONG),
                          *(topic("many", f"e{number}") for number in range(257))],
    "policies": [policy("value", {"max-length": HUGE, "consumer-timeout": 0, "message-ttl": 5}),
                 policy("pattern", {"max-length": 1}, UNSUPPORTED_PATTERN)],
    "queues": [{"name": "q", "vhost": "/", "arguments": {"x-big": HUGE, "x-table": {"$x": 1}, "x-max-length": 5}},
               {"name": "bad", "vhost": "/", "arguments": {"x-max-length": HUGE}}, {"name": "q", "vhost": LONG}],
    "exchanges": [{"name": "hash", "vhost": "/", "type": "x-consistent-hash"}],
    "bindings": [binding("amq.rabbitmq.trace", "q"), binding("amq.fanout", "amq.rabbitmq.trace", "exchange"),
                 binding("amq.match", "q", key={"$bytes": 1}), binding("amq.fanout", "bad"), binding("hash", "q"),
                 binding("amq.fanout", "q")],
}


@pytest.fixture(params=["cli", "http", "start"])
def load(request, make_cluster, tmp_path):
    """Returns a function that imports a document into a new cluster. It returns that cluster and the report."""

    def run(document, complete):
        if request.param == "start":
            (tmp_path / "rabbit.json").write_text(json.dumps(document))
            cluster = make_cluster(start=False, nodes=1, settings={"definitions": [str(tmp_path / "rabbit.json")]})
            cluster.login = ROOT
            cluster.start_all()
            cluster.wait_for_log("n1", "definitions_applied .* refused=0")
            assert ("definition_skipped" not in cluster.log("n1")) == complete
            return cluster, None
        cluster = make_cluster(nodes=1)
        if request.param == "cli":
            report = json.loads(cluster.segue("definitions", "import", "--json", stdin=json.dumps(document),
                                              code=0 if complete else 1))
            assert report["refusals"] == []
        else:
            report = cluster.api("POST", f"definitions?report=true&skip_unsupported={str(not complete).lower()}",
                                 document).json
        cluster.login = ROOT
        return cluster, report

    return run


def permissions(cluster):
    return [(granted["user"], granted["vhost"]) for granted in cluster.get("permissions")]


def test_harmless_oddities_leave_nothing_out(load):
    cluster, _ = load(HARMLESS, complete=True)
    assert cluster.get("users/app")["tags"] == ["monitoring"]
    assert permissions(cluster) == [("app", "/")]
    assert [granted["exchange"] for granted in cluster.get("topic-permissions")] == ["amq.topic"]
    assert {one["name"]: one["priority"] for one in cluster.get("policies")} == {"high": (1 << 31) - 1, "half": 2}
    assert cluster.get("queues/%2F/q")["type"] == "classic"
    assert cluster.get("vhosts/v")["default_queue_type"] == "quorum"


def test_unsupported_objects_are_named_and_the_rest_is_imported(load):
    cluster, report = load(UNSUPPORTED, complete=False)
    assert [listed["name"] for listed in cluster.get("users")] == ["app", "many", "root"]
    assert permissions(cluster) == [("app", "v")]
    assert [(one["name"], one["definition"]) for one in cluster.get("policies")] == [("value", {"message-ttl": 5})]
    assert [(one["name"], one["arguments"]) for one in cluster.get("queues")] == [("q", {"x-max-length": 5})]
    assert [one["source"] for one in cluster.get("bindings")] == ["", "amq.fanout"]
    if report is not None:
        assert {note["object"] for note in report["notes"] if note["left_out"]} >= {
            f"virtual host '{LONG}' and its contents", f"user '{LONG}'", "permission of user 'app'",
            "topic permission of user 'app'", "permission of user 'many'", "policy 'pattern'", "queue 'bad'",
            "key 'max-length' of policy 'value'", "binding of exchange 'amq.rabbitmq.trace' to queue 'q' with key ''"}


RESTRICTED = {"users": [user("app")], "permissions": [permission("app")], "topic_permissions": [topic("app", "e")]}


@pytest.fixture
def cluster(make_cluster):
    """A cluster in which the user app exists without any permission."""
    made = make_cluster(nodes=1)
    made.api("POST", "definitions", {"users": [user("root", ["administrator"]), user("app")]})
    made.login = ROOT
    return made


def test_a_refused_user_gets_no_permission_that_a_topic_permission_should_restrict(cluster):
    assert "grant too much" in cluster.segue("definitions", "import", stdin=json.dumps(RESTRICTED), code=1)
    assert permissions(cluster) == []
    cluster.segue("definitions", "import", "--update", stdin=json.dumps(RESTRICTED))
    assert permissions(cluster) == [("app", "/")] and cluster.get("topic-permissions")


def test_a_user_that_is_kept_at_startup_gets_no_such_permission_either(cluster, tmp_path):
    document = RESTRICTED | {"users": [user("root", ["administrator"]), user("app")]}
    (tmp_path / "rabbit.json").write_text(json.dumps(document))
    cluster.config["definitions"] = [str(tmp_path / "rabbit.json")]
    cluster.write_config()
    cluster.restart("n1")
    cluster.wait_for_log("n1", "definitions_applied .* refused=1")
    assert permissions(cluster) == []


def test_a_topic_permission_without_its_user_withholds_the_permission(cluster):
    cluster.api("POST", "definitions?skip_unsupported=true", RESTRICTED | {"users": []})
    assert permissions(cluster) == []


def test_an_http_import_can_continue_after_a_refusal(cluster):
    document = {"vhosts": [{"name": "v", "limits": {"max-queues": 1}}], "users": [user("new")],
                "queues": [{"name": name, "vhost": "v"} for name in "ab"]}
    assert "queue 'b'" in cluster.api("POST", "definitions?skip_unsupported=true", document, 503).json["reason"]
    cluster.get("users/new")


def test_the_bindings_of_exclusive_queues_are_ignored(cluster):
    document = {"rabbitmq_version": "4.2.5", "queues": [], "bindings": [binding("amq.fanout", "amq.gen-1")]}
    assert "exclusive queue" in cluster.segue("definitions", "import", stdin=json.dumps(document))


def test_the_export_of_one_virtual_host_keeps_its_limits(cluster):
    limits = {"max-queues": 50}
    document = {"rabbitmq_version": "4.2.5", "limits": limits, "queues": [{"name": "q"}],
                "parameters": [{"component": "vhost-limits", "name": "limits", "value": limits}]}
    cluster.api("PUT", "vhosts/v")
    cluster.api("POST", "definitions/v", document)
    assert cluster.get("vhost-limits/v")[0]["value"] == limits and cluster.get("queues/v/q")


def test_the_internal_parameters_of_rabbitmq_get_no_note(cluster):
    document = {"rabbit_version": "4.2.5", "global_parameters": [
        {"name": name, "value": []} for name in ("cluster_tags", "internal_cluster_id", "mqtt_default_vhosts")]}
    report = json.loads(cluster.segue("definitions", "import", "--json", stdin=json.dumps(document), code=1))
    assert [note["object"] for note in report["notes"]] == ["global parameter 'mqtt_default_vhosts'"]
