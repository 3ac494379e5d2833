"""The catalog leader admits resizes and policies by the same quotas as declares."""

import json
import re

import pytest

from amqp_client import Closed
from cluster import eventually, fetch
from test_quotas import accepts, reconnect, tenant

pytestmark = pytest.mark.slow


def set_policy(cluster, definition, name="p", kind="policies", **options):
    return cluster.api("PUT", f"{kind}/v/{name}", {"pattern": ".", "definition": definition}, **options)


def partitions(cluster, queue):
    """Returns the number of partitions, including the old ones of a resize."""
    return len(cluster.get(f"queues/v/{queue}").get("partitions", [queue]))


def diagnosis(cluster, queue):
    return cluster.get(f"queues/v/{queue}/diagnosis")["text"]


def small_cluster(make_cluster, nodes):
    """Returns a cluster whose last node has 55 MiB for the catalog, and a channel in one of its two virtual hosts."""
    cluster = make_cluster(start=False, nodes=nodes)
    cluster.config["nodes"][-1]["memory_limit"] = "128MiB"
    cluster.write_config()
    cluster.start_all()
    cluster.api("PUT", "queues/%2F/neighbor", {"durable": True})
    return cluster, tenant(cluster)


def fill_with_policies(cluster):
    """Uses up the share of "v". Long strings take far less memory than their estimate, so no node runs short."""
    for length in (60_000, 6000, 600):
        for number in range(200):
            response = fetch(cluster.address(), "PUT", f"/api/policies/v/p{length}-{number}",
                             {"pattern": "^none$", "definition": {"ha-params": "x" * length}})
            if response.status >= 300:
                break
        assert response.status >= 300 and "its share" in response.json["reason"]


def test_a_refused_split_says_why_and_happens_once_there_is_room(cluster):
    channel = tenant(cluster, max_queues=4)
    channel.declare("q")
    channel.declare("other", auto_delete=True)
    set_policy(cluster, {"partitions": 4})
    eventually(lambda: "max_queues is 4" in cluster.segue("queue", "show", "q", "--vhost", "v"))
    assert partitions(cluster, "q") == 1
    assert accepts(channel, "q", b"kept")

    cluster.api("DELETE", "queues/v/other")
    eventually(lambda: partitions(cluster, "q") >= 4 and "refused" not in diagnosis(cluster, "q"))
    assert eventually(lambda: channel.get("q")).body == b"kept"
    with pytest.raises(Closed, match="max_queues is 4 .each partition counts"):
        channel.declare("other", auto_delete=True)


def test_only_an_argument_makes_a_declare_fail_for_its_partitions(cluster):
    channel = tenant(cluster, max_queues=4)
    set_policy(cluster, {"partitions": 8})
    channel.declare("q")
    assert partitions(cluster, "q") == 1
    with pytest.raises(Closed, match="max_queues is 4"):
        channel.declare("wide", arguments={"x-partitions": 4})


def test_a_queue_above_the_limit_restarts_and_merges(make_cluster):
    cluster = make_cluster(nodes=1)
    channel = tenant(cluster)
    set_policy(cluster, {"partitions": 8})
    channel.declare("q")
    assert accepts(channel, "q", b"kept")
    cluster.api("PUT", "vhosts/v", {"limits": {"max-queues": 1}})
    cluster.restart("n1")
    channel = reconnect(cluster)
    channel.declare("q")
    set_policy(cluster, {"partitions": 4})
    assert eventually(lambda: channel.get("q")).body == b"kept"
    eventually(lambda: partitions(cluster, "q") == 4)
    cluster.api("DELETE", "policies/v/p")
    eventually(lambda: partitions(cluster, "q") == 1)


def test_the_member_with_the_least_memory_limits_splits(make_cluster):
    cluster, channel = small_cluster(make_cluster, nodes=2)
    names = [f"q{number}" for number in range(20)]
    for name in names:
        channel.declare(name)
    set_policy(cluster, {"partitions": 1})
    fill_with_policies(cluster)
    set_policy(cluster, {"partitions": 64})
    for name in names:
        eventually(lambda: re.search(r"refused: .* its share .* of 55(\.0)? MiB", diagnosis(cluster, name)))
        assert accepts(channel, name)
    assert [cluster.log(node).count("_refused") for node in ("n1", "n2")] == [1, 1]


def test_policies_are_limited_like_arguments(make_cluster):
    cluster, _ = small_cluster(make_cluster, nodes=1)
    assert "1024" in set_policy(cluster, {"ha-params": [0] * 1024}, status=400).json["reason"]
    set_policy(cluster, {"ha-invented": 1}, status=400)
    fill_with_policies(cluster)

    cluster.api("PUT", "queues/%2F/second", {"durable": True})
    set_policy(cluster, {"ha-params": "x" * 6000}, kind="operator-policies")
    cluster.api("PUT", "vhosts/v", {"description": "x" * 2000, "limits": {"max-queues": 1}})
    set_policy(cluster, {"max-length": 1}, name="p60000-0")
    cluster.api("DELETE", "policies/v/p60000-1")
    set_policy(cluster, {"max-length": 1})


def test_partitions_share_the_arguments_of_their_queue(make_cluster):
    cluster, channel = small_cluster(make_cluster, nodes=1)
    arguments = {f"x-{number}": "" for number in range(1000)} | {"x-partitions": 64, "x-max-length": 0,
                                                                 "x-overflow": "reject-publish"}
    for number in range(8):
        channel.declare(f"q{number}", arguments=arguments)
    assert partitions(cluster, "q7") == 64
    assert not accepts(channel, "q7")


@pytest.mark.parametrize("source", ["argument", "policy"])
def test_an_operator_policy_caps_further_partitions(cluster, source):
    channel = tenant(cluster)
    arguments = {"x-partitions": 8} if source == "argument" else {}
    if source == "policy":
        set_policy(cluster, {"partitions": 8, "max-length": 5})
    channel.declare("old", arguments=arguments)
    set_policy(cluster, {"max-length": 10}, kind="operator-policies")
    channel.declare("new", arguments=arguments)
    assert partitions(cluster, "new") == 1

    set_policy(cluster, {"max-length": 10, "max-partitions": 2}, kind="operator-policies")
    eventually(lambda: partitions(cluster, "new") == 2)
    shown = json.loads(cluster.segue("queue", "show", "new", "--vhost", "v", "--json"))
    assert {"name": "x-partitions", "value": 2, "origin": "operator policy p"} in shown["effective"]
    assert partitions(cluster, "old") == 8

    cluster.api("DELETE", "operator-policies/v/p")
    eventually(lambda: partitions(cluster, "new") == 8)
    assert "only for operator policies" in set_policy(cluster, {"max-partitions": 2}, status=400).json["reason"]


@pytest.mark.parametrize("source", ["argument", "policy"])
def test_an_export_of_a_limited_virtual_host_can_be_imported(cluster, source):
    """The first queues must not take more partitions than they had, or the last ones would be refused."""
    channel = tenant(cluster, max_queues=4)
    if source == "argument":
        set_policy(cluster, {"max-partitions": 2}, kind="operator-policies")
    for name in "ab":
        channel.declare(name, arguments={"x-partitions": 4} if source == "argument" else {})
    if source == "policy":
        set_policy(cluster, {"partitions": 4})
    definitions = cluster.get("definitions")
    eventually(lambda: fetch(cluster.address(), "DELETE", "/api/vhosts/v").status == 404)

    cluster.api("POST", "definitions", definitions)
    assert [partitions(cluster, name) for name in "ab"] == ([2, 2] if source == "argument" else [1, 1])
