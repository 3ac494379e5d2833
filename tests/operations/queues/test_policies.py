"""Policies, operator policies and patterns, as applications written for RabbitMQ use them."""

import json
from urllib.parse import quote

import pytest
from pika import spec

from amqp_client import Closed, Connection, method_frame, properties
from build_settings import SANITIZED
from cluster import eventually

pytestmark = pytest.mark.slow

# Lookahead selects the backtracking matcher, which cannot decide whether this name matches.
EXPONENTIAL, HARD_NAME = "^(?!x)(a+)+$", "a" * 60 + "!"
QUORUM = {"x-queue-type": "quorum"}


def put(cluster, name, pattern, definition, kind="policies", vhost="%2F", status=None, **members):
    body = {"pattern": pattern, "definition": definition} | {key.replace("_", "-"): members[key] for key in members}
    return cluster.api("PUT", f"{kind}/{vhost}/{name}", body, status)


def publish(channel, queue, count):
    """Returns the number of messages that were confirmed."""
    opened = channel.connection.channel()
    opened.call(spec.Confirm.Select())
    for _ in range(count):
        opened.publish(queue)
    return count - len(opened.await_confirms(range(1, count + 1)))


def settings(cluster, queue):
    return cluster.get("queues/%2F/" + quote(queue))["effective_policy_definition"]


def restart_nodes(cluster):
    for node in cluster.config["nodes"]:
        cluster.restart(node["id"])
    eventually(lambda: all(queue["state"] == "running" for queue in cluster.get("queues?allow_down=true")))


def deliveries(channel, queue):
    """Requeues one message up to 5 times, and returns how often it was delivered."""
    publish(channel, queue, 1)
    for count in range(5):
        if not (message := channel.get(queue, no_ack=False)):
            return count
        channel.send(spec.Basic.Nack(message.method.delivery_tag))
        channel.ready(queue)
    return 5


def test_an_ignored_argument_is_not_shown_as_effective(cluster, channel):
    channel.declare("k", arguments={"x-message-tll": 5, "x-max-length": 7})
    shown = json.loads(cluster.segue("queue", "show", "k", "--json"))
    assert [setting["name"] for setting in shown["effective"]] == ["x-max-length"]


def test_a_higher_policy_exempts_a_queue_unless_it_inherits(cluster, channel):
    put(cluster, "all", "", {"message-ttl": 0})
    put(cluster, "keep", "^q", {"max-length": 9}, priority=1)
    publish(channel, "q", 1)
    assert settings(cluster, "q") == {"max-length": 9}
    assert channel.get("q")
    put(cluster, "keep", "^q", {"max-length": 9}, priority=1, inherit=True)
    assert settings(cluster, "q") == {"max-length": 9, "message-ttl": 0}


@pytest.mark.parametrize("replicas", [None, 3])
def test_a_ttl_policy_applies_only_to_later_messages(make_cluster, replicas):
    cluster = make_cluster(nodes=3, replicas=replicas, settings={"shards": 3})

    def open_channel():
        return Connection(cluster.address(listener="amqp")).channel()

    channel = open_channel()
    channel.declare("dead")
    channel.declare("q", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    publish(channel, "q", 2)
    for ttl in [3_600_000, 1]:
        put(cluster, "ttl", "^q$", {"message-ttl": ttl})
        publish(channel, "q", 1)
    eventually(lambda: channel.ready("dead"))
    assert channel.ready("q") == 3

    for node in cluster.config["nodes"]:
        cluster.kill(node["id"])
    for node in cluster.config["nodes"]:
        cluster.start(node["id"])
    eventually(lambda: all(queue["state"] == "running" for queue in cluster.get("queues?allow_down=true")))
    channel = open_channel()
    assert [bool(channel.get("q")) for _ in range(4)] == [True, True, True, False]


@pytest.mark.parametrize("target", ["quorum_queues", "queues"])
def test_an_imported_delivery_limit_spares_classic_queues(cluster, channel, target):
    cluster.api("POST", "definitions", {"policies": [
        {"name": "poison", "pattern": "", "apply-to": target, "definition": {"delivery-limit": 1}},
        {"name": "streams", "pattern": "", "apply-to": "streams", "priority": 1, "definition": {"max-length": 0}}]})
    channel.declare("quorum", arguments=QUORUM)
    assert (deliveries(channel, "q"), deliveries(channel, "quorum")) == (5, 2)


def test_an_imported_policy_without_supported_keys_still_exempts(cluster, channel):
    cluster.api("POST", "definitions?skip_unsupported=true", {"policies": [
        {"name": "all", "pattern": "", "definition": {"message-ttl": 0}},
        {"name": "federated", "pattern": "^q", "priority": 1, "definition": {"federation-upstream-set": "all"}}]})
    assert settings(cluster, "q") == {}


def test_overflow_of_a_policy_overrides_the_argument_only_in_a_quorum_queue(cluster, channel):
    put(cluster, "full", "", {"max-length": 1, "overflow": "reject-publish"})
    channel.declare("classic", arguments={"x-overflow": "drop-head"})
    channel.declare("quorum", arguments={"x-overflow": "drop-head"} | QUORUM)
    assert publish(channel, "classic", 5) == 5
    assert publish(channel, "quorum", 5) < 5


def test_storage_hints_are_shown_again(cluster, channel):
    hints = {"queue-mode": "lazy", "queue-version": 2, "queue-leader-locator": "balanced", "ha-params": ["a"]}
    put(cluster, "hints", r"^(?!amq\.).*", hints)
    cluster.segue("policy", "set", "safe", "--pattern", ".", "--apply-to", "quorum_queues",
                  "dead-letter-strategy=at-least-once")
    assert [policy["definition"] for policy in cluster.get("policies")] == [
        hints, {"dead-letter-strategy": "at-least-once"}]
    assert settings(cluster, "q") == hints
    put(cluster, "bad", "", {"queue-version": "two"}, status=400)
    put(cluster, "bad", "", {}, status=400)


def test_the_lowest_of_argument_policy_and_operator_policy_applies(cluster, channel):
    put(cluster, "p", "", {"max-length": 3, "expires": 600_000}, "operator-policies", status=201)
    put(cluster, "p", "", {"max-length": 9, "expires": 500_000}, status=201)
    put(cluster, "bad", "", {"dead-letter-exchange": "x"}, "operator-policies", status=400)
    for name, own, kept in ("high", 7, 3), ("low", 2, 2):
        channel.declare(name, arguments={"x-max-length": own})
        publish(channel, name, 5)
        assert sum(1 for _ in iter(lambda: channel.get(name), None)) == kept
    restart_nodes(cluster)
    queue = cluster.get("queues/%2F/high")
    assert (queue["policy"], queue["operator_policy"]) == ("p", "p")
    assert queue["effective_policy_definition"] == {"max-length": 3, "expires": 500_000}
    assert "3 (operator policy p)" in cluster.segue("queue", "show", "high")
    cluster.segue("policy", "delete", "p", "--operator")
    assert cluster.get("operator-policies") == [] and settings(cluster, "high")["max-length"] == 9


def test_a_tenant_cannot_change_operator_policies(cluster):
    put(cluster, "cap", "", {"max-length": 3}, "operator-policies")
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    cluster.login = ("admin", "admin")
    cluster.api("PUT", "users/tenant", {"password": "tenant", "tags": "policymaker"})
    cluster.api("PUT", "permissions/%2F/tenant", dict.fromkeys(("configure", "write", "read"), ".*"))
    cluster.login = ("tenant", "tenant")
    put(cluster, "cap", "", {"max-length": 9}, "operator-policies", status=401)
    cluster.api("DELETE", "operator-policies/%2F/cap", status=401)
    assert cluster.get("operator-policies/%2F/cap")["definition"] == {"max-length": 3}


def test_deleting_a_virtual_host_deletes_its_operator_policies(cluster):
    cluster.api("PUT", "vhosts/shop")
    cluster.segue("--vhost", "shop", "policy", "set", "cap", "--operator", "--pattern", ".", "max-length=1")
    cluster.api("DELETE", "vhosts/shop")
    cluster.api("PUT", "vhosts/shop")
    assert cluster.get("operator-policies") == []


def test_exports_keep_the_effect_of_inheriting_policies(make_cluster):
    source = make_cluster(nodes=1)
    source.api("POST", "definitions", {
        "queues": [{"name": "old"}, {"name": "new"}], "policies": [
            {"name": "low", "pattern": "", "inherit": True, "definition": {"delivery-limit": 3}},
            {"name": "old", "pattern": "old", "priority": 1, "inherit": True, "definition": {"max-length": 5}}]})
    put(source, "new", "new", {"max-length": 5}, priority=1)
    put(source, "cap", "", {"expires": 600_000}, "operator-policies")
    for document in json.dumps(source.get("definitions")), source.segue("definitions", "export"):
        target = make_cluster(nodes=1)
        target.segue("definitions", "import", "-", stdin=document)
        restart_nodes(target)
        assert settings(target, "old") == {"max-length": 5, "delivery-limit": 3, "expires": 600_000}
        assert settings(target, "new") == {"max-length": 5, "expires": 600_000}


def test_an_undecided_policy_discards_nothing_and_is_reported(cluster, channel):
    put(cluster, "all", "", {"max-length": 0})
    put(cluster, "keep", EXPONENTIAL, {"dead-letter-exchange": "amq.fanout"}, priority=1)
    put(cluster, "cap", "", {"max-length": 2, "message-ttl": 0}, "operator-policies")
    channel.declare(HARD_NAME)
    assert publish(channel, HARD_NAME, 5) == channel.ready(HARD_NAME) == 2
    assert "(undecided policy keep)" in cluster.segue("queue", "show", HARD_NAME)
    cluster.wait_for_log(cluster.get("queues/%2F/" + HARD_NAME)["node"], "policy_undecided")


def test_permissions_and_filters_accept_lookahead_with_bounded_work(cluster, connect):
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    cluster.login = ("admin", "admin")
    cluster.api("PUT", "users/app", {"password": "app", "tags": ""})
    cluster.api("PUT", "permissions/%2F/app", {"configure": r"^(?!admin\.).*", "write": "", "read": EXPONENTIAL})
    connection = connect(login=("app", "app"))
    for name in "q", "aaa", HARD_NAME:
        connection.channel().declare(name)
    with pytest.raises(Closed, match="403"):
        connection.channel().declare("admin.q")
    assert connection.channel().get("aaa") is None
    with pytest.raises(Closed, match="403.*backtracking limit"):
        connection.channel().get(HARD_NAME)
    assert [queue["name"] for queue in cluster.get("queues?use_regex=true&name=" + quote("^(?!A)"))] == ["q"]
    refused = cluster.api("GET", "queues?use_regex=true&name=" + quote(EXPONENTIAL), status=400)
    assert "backtracking limit" in refused.json["reason"]


def test_publishes_keep_their_order_although_permission_checks_are_expensive(cluster, connect):
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    cluster.login = ("admin", "admin")
    cluster.api("PUT", "users/app", {"password": "app", "tags": ""})
    slow = "^(?!amq)(?:(a+)+$|.)"
    cluster.api("PUT", "permissions/%2F/app", {"configure": slow, "write": slow, "read": "."})
    channel, queue = connect(login=("app", "app")).channel(), "a" * 12 + "!"
    channel.call(spec.Confirm.Select())
    # These publishes wait behind the declare. Distinct headers need a permission check each.
    frames = [channel.publish_frames(queue, encoded=properties(message_id=str(number))) for number in range(60)]
    declare = spec.Queue.Declare(queue=queue, durable=True, nowait=True)
    channel.connection.write(method_frame(channel.number, declare) + b"".join(frames[:30]))
    assert not channel.await_confirms(range(1, 31))
    channel.connection.write(b"".join(frames[30:]))
    assert not channel.await_confirms(range(31, 61))
    assert [int(channel.get(queue).properties.message_id) for _ in frames] == list(range(60))


def test_a_queue_loses_nothing_before_its_expensive_policies_are_matched(cluster, connect):
    # Matching must take seconds. Under AddressSanitizer, it needs four times the CPU time for each name.
    names = [f"{'a' * 14}!{number}" for number in range(75 if SANITIZED else 300)]
    channel = connect().channel()
    channel.declare("dead")
    channel.call(spec.Queue.Bind(queue="dead", exchange="amq.direct", routing_key="dead"))
    for name in names:
        channel.declare(name)
        channel.call(spec.Queue.Bind(queue=name, exchange="amq.fanout"))
    for number in range(8):
        put(cluster, f"slow{number}", EXPONENTIAL, {"max-length": 1}, priority=1)
    put(cluster, "letters", "!", {"dead-letter-exchange": "amq.direct", "dead-letter-routing-key": "dead"})
    restart_nodes(cluster)
    channel.publish("", exchange="amq.fanout", encoded=properties(expiration="0"))
    eventually(lambda: channel.ready("dead") == len(names))


def test_a_list_is_complete_although_permission_checks_are_expensive(cluster):
    hidden = [f"{HARD_NAME}{number}" for number in range(20)]
    cluster.api("POST", "definitions", {
        "users": [{"name": "admin", "password": "admin", "tags": "administrator"}, {"name": "app", "password": "app"}],
        "queues": [{"name": name} for name in hidden + ["a", "a" * 70]]})
    cluster.login = ("admin", "admin")
    cluster.api("PUT", "permissions/%2F/app", {"configure": "", "write": "", "read": EXPONENTIAL})
    cluster.login = ("app", "app")
    assert [queue["name"] for queue in json.loads(cluster.segue("queue", "list", "--json"))] == ["a", "a" * 70]


@pytest.mark.parametrize("pattern, reason", [("^none", "has 1000 policies"), ("(.?){250}x", "limit is 40000")])
def test_a_virtual_host_cannot_use_up_the_policies_of_others(cluster, pattern, reason):
    policies = [{"name": f"p{number}", "pattern": pattern, "definition": {"max-length": 1}} for number in range(1001)]
    assert reason in cluster.api("POST", "definitions", {"policies": policies}, status=503).json["reason"]
    put(cluster, "p0", pattern, {"max-length": 2}, status=204)
    cluster.api("PUT", "vhosts/other")
    put(cluster, "p", pattern, {"max-length": 1}, vhost="other", status=201)
