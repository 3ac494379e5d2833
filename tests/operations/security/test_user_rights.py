"""User tags, topic permissions, users without a password, and the user guest."""

import json

import pytest
from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import eventually

pytestmark = pytest.mark.slow

ROOT = ("root", "secret")
POLICY = {"pattern": "^none$", "definition": {"max-length": 1}}


@pytest.fixture
def cluster(make_cluster):
    made = make_cluster(nodes=1, settings={"security": {"trusted_proxies": ["127.0.0.1"]}})
    made.api("PUT", "users/root", {"password": ROOT[1], "tags": "administrator"})
    made.login = ROOT
    return made


def add_user(cluster, name, tags="", pattern=".*"):
    """Creates a user with `pattern` as each permission in the default virtual host, and returns its login."""
    cluster.api("PUT", f"users/{name}", {"password": "password", "tags": tags})
    cluster.api("PUT", f"permissions/%2F/{name}", dict.fromkeys(("configure", "write", "read"), pattern))
    return name, "password"


def open_channel(cluster, login, **options):
    return Connection(cluster.address(listener="amqp"), login=login, **options).channel()


def publish_confirmed(channel, *arguments, **options):
    channel.call(spec.Confirm.Select())
    channel.publish(*arguments, **options)
    assert not channel.await_confirms([1])


def test_a_user_without_a_tag_cannot_use_the_api(cluster):
    login = add_user(cluster, "app", "impersonator,label")
    assert "'management'" in cluster.api("GET", "whoami", status=401, login=login).json["detail"]
    open_channel(cluster, login).declare("q")
    cluster.segue("user", "change", "app", "--tags", "management")
    assert cluster.get("whoami", login=login) == {"name": "app", "is_internal_user": True, "tags": ["management"]}


def test_a_monitoring_user_sees_all_counts_and_no_bodies(cluster):
    login = add_user(cluster, "watcher", "monitoring", "^$")
    cluster.api("PUT", "vhosts/other")
    channel = open_channel(cluster, ROOT, vhost="other")
    channel.declare("jobs")
    publish_confirmed(channel, "jobs", b"secret")
    assert [(queue["name"], queue["messages"]) for queue in cluster.get("queues", login=login)] == [("jobs", 1)]
    [connection] = cluster.get("connections", login=login)
    for method, path, body in [
        ("GET", "queues/other/jobs/messages", None), ("POST", "queues/other/jobs/get", {"ackmode": "ack_requeue_true"}),
        ("DELETE", "queues/other/jobs/contents", None), ("DELETE", "queues/other/jobs", None), ("GET", "users", None),
        ("POST", "exchanges/other/amq.default/publish", {"routing_key": "jobs", "payload": ""}),
        ("PUT", "policies/%2F/p", POLICY), ("GET", "definitions", None),
        ("DELETE", "connections/" + connection["name"], None),
    ]:
        assert cluster.api(method, path, body, 401, login=login).json["error"] == "not_authorised"
    with pytest.raises(Closed, match="530"):
        open_channel(cluster, login, vhost="other")


def test_a_monitoring_user_cannot_forge_replies_to_the_queues_that_it_sees(cluster):
    login = add_user(cluster, "watcher", "monitoring", "^$")
    requester = open_channel(cluster, ROOT)
    requester.declare("", exclusive=True, durable=False)
    [queue] = cluster.get("queues", login=login)
    with pytest.raises(Closed, match="403"):
        publish_confirmed(open_channel(cluster, login), queue["name"])
    publish_confirmed(open_channel(cluster, add_user(cluster, "responder", "", "^$")), queue["name"])


def test_a_policymaker_changes_only_the_policies_of_its_virtual_hosts(cluster):
    login = add_user(cluster, "maker", "policymaker,monitoring", "^$")
    cluster.api("PUT", "vhosts/other")
    cluster.api("PUT", "policies/%2F/p", POLICY, 201, login=login)
    cluster.api("PUT", "policies/other/p", POLICY, 401, login=login)
    cluster.api("PUT", "operator-policies/%2F/p", POLICY, 401, login=login)
    cluster.api("DELETE", "policies/%2F/p", status=401, login=add_user(cluster, "manager", "management"))
    cluster.api("DELETE", "policies/%2F/p", login=login)


def test_only_an_impersonator_sets_another_user_id(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    forged = properties(user_id="someone")
    for login in ROOT, add_user(cluster, "app"):
        with pytest.raises(Closed, match="406"):
            publish_confirmed(open_channel(cluster, login), "q", encoded=forged)
    relay = open_channel(cluster, add_user(cluster, "relay", "impersonator"))
    publish_confirmed(relay, "q", encoded=forged)
    assert relay.get("q").properties.user_id == "someone"


def test_users_change_their_own_password_and_nothing_else(cluster):
    login = add_user(cluster, "app", "management")
    for path, body in [("users/root", {"password": "x"}), ("users/app", {"password": "x", "tags": "monitoring"}),
                       ("users/app", {"password": ""})]:
        cluster.api("PUT", path, body, 401, login=login)
    cluster.api("PUT", "users/app", {"password": "second"}, 204, login=login)
    cluster.api("GET", "whoami", status=401, login=login)
    cluster.login = ("app", "second")
    cluster.segue("user", "change", "app", "--set-password", "-", stdin="third\n")
    assert cluster.get("whoami", login=("app", "third"))["tags"] == ["management"]


def test_a_pattern_for_generated_names_allows_them(cluster):
    channel = open_channel(cluster, add_user(cluster, "app", pattern=r"^amq\.gen-.+$"))
    channel.consume(channel.declare("", exclusive=True, durable=False).queue)


def test_a_user_without_a_password_cannot_log_in_with_one(cluster):
    add_user(cluster, "app", "management")
    cluster.api("PUT", "users/app", {"password_hash": ""})
    assert cluster.get("users/app")["password_hash"] == ""
    for password in "", "password":
        cluster.api("GET", "whoami", status=401, login=("app", password))
        with pytest.raises(Closed, match="403"):
            open_channel(cluster, ("app", password))
    cluster.segue("user", "create", "second", "--administrator", "--no-password")
    assert "only administrator" in cluster.api("PUT", "users/root", {"password": ""}, 400).json["reason"]
    assert "only administrator" in cluster.api("DELETE", "users/root", status=400).json["reason"]


def test_guest_logs_in_only_from_loopback(cluster):
    add_user(cluster, "guest", "management")
    login, remote = ("guest", "password"), b"PROXY TCP4 192.0.2.1 10.0.0.1 40000 5672\r\n"
    open_channel(cluster, login)
    with pytest.raises(Closed, match="403"):
        open_channel(cluster, login, preamble=remote)
    cluster.api("GET", "whoami", status=401, login=login, headers={"X-Forwarded-For": "192.0.2.1"})
    cluster.config["security"]["allow_remote_guest"] = True
    cluster.write_config()
    cluster.restart("r1")
    open_channel(cluster, login, preamble=remote)


def test_topic_permissions_apply_on_every_protocol(cluster):
    login = add_user(cluster, "a.b", "management")
    for exchange in "amq.topic", "amq.direct":
        cluster.segue("permission", "set", "a.b", "--exchange", exchange, "--write", r"^{username}\.", "--read", "^in")
    open_channel(cluster, login).declare("q")
    open_channel(cluster, login).call(spec.Queue.Bind(queue="q", exchange="amq.topic", routing_key="in.#"))
    publish_confirmed(open_channel(cluster, login), "a.b.sent", exchange="amq.topic")
    publish_confirmed(open_channel(cluster, login), "any", exchange="amq.direct")
    refusal = "403 ACCESS_REFUSED - write access to topic 'axb.sent' in exchange 'amq.topic' in vhost '/' refused"
    with pytest.raises(Closed, match=refusal):
        publish_confirmed(open_channel(cluster, login), "axb.sent", exchange="amq.topic")
    with pytest.raises(Closed, match="403"):
        publish_confirmed(open_channel(cluster, login), "a.b.sent", b"", "amq.topic", properties(headers={"CC": ["in"]}))
    with pytest.raises(Closed, match="403.*read access to topic '#'"):
        open_channel(cluster, login).call(spec.Queue.Bind(queue="q", exchange="amq.topic", routing_key="#"))
    cluster.login = login
    cluster.api("POST", "exchanges/%2F/amq.topic/publish", {"routing_key": "in", "payload": ""}, 401)
    cluster.api("POST", "bindings/%2F/e/amq.topic/e/amq.fanout", {"routing_key": "#"}, 401)
    cluster.segue("publish", "--exchange", "amq.topic", "--routing-key", "in", "--body", "", code=1)
    assert cluster.get("queues/%2F/q")["messages"] == 0


def test_topic_permissions_are_stored_and_exported(cluster, make_cluster):
    add_user(cluster, "app")
    cluster.api("PUT", "vhosts/other")
    topic = {"exchange": "amq.topic", "write": "^a", "read": ""}
    cluster.api("PUT", "topic-permissions/%2F/app", topic | {"write": "("}, 400)
    cluster.api("PUT", "topic-permissions/%2F/nobody", topic, 400)
    for vhost in "%2F", "other":
        cluster.api("PUT", f"topic-permissions/{vhost}/app", topic, 201)
    cluster.api("DELETE", "vhosts/other")
    cluster.api("PUT", "users/app", {"password": "new"})
    expected = [topic | {"user": "app", "vhost": "/"}]
    eventually(lambda: cluster.get("topic-permissions") == expected)
    for name in "r1", "n1":
        cluster.stop(name)
    cluster.start_all()
    for document in json.dumps(cluster.get("definitions")), cluster.segue("definitions", "export", "--all-vhosts"):
        copy = make_cluster(nodes=1)
        copy.segue("definitions", "import", stdin=document)
        assert copy.get("users/app/topic-permissions", login=ROOT) == expected
    cluster.segue("permission", "delete", "app", "--exchange", "amq.topic")
    cluster.api("GET", "topic-permissions/%2F/app", status=404)


def test_a_change_of_ones_own_password_may_repeat_the_tags(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    cluster.api("PUT", "users/ann", {"password": "old", "tags": "management"}, login=("admin", "admin"))
    cluster.api("PUT", "users/ann", {"password": "new", "tags": "monitoring"}, 401, login=("ann", "old"))
    cluster.api("PUT", "users/ann", {"password": "new", "tags": "management"}, login=("ann", "old"))
    assert cluster.get("whoami", login=("ann", "new"))["tags"] == ["management"]
