"""MQTT connections in the API, the command line, the audit log, the metrics and traces."""

import functools
import re

from cluster import eventually, fetch
from mqtt_client import V3, Client


def metric(cluster, name, labels=""):
    text = fetch(cluster.address(listener="metrics"), "GET", "/metrics").body.decode()
    return int(re.search(rf"^segue_router_mqtt_{name}{{[^}}]*{labels}[^}}]*}} (\d+)$", text, re.MULTILINE)[1])


def test_operators_see_mqtt_clients(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True)
    cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
    cluster.login = ("guest", "guest")
    connect = functools.partial(Client, cluster.address(listener="mqtt"), user="guest", password="guest")
    old, new = connect("old", V3), connect("new", maximum_packet_size=200)
    new.subscribe("a/+", qos=1, no_local=True)
    new.subscribe("a/b/c", qos=1)
    terms = {"routing_key": "a.b"}
    terms["id"] = cluster.api("POST", "trace/%2F", terms).json["id"]
    new.publish("a/own", qos=1)
    old.publish("a/large", b"x" * 200, qos=1)
    old.publish("a/b.c", qos=1)  # has the routing key of a/b/c, and also matches a/+
    new.unsubscribe("a/+")
    old.publish("a.b.c", qos=1)
    new.subscribe("a/b", qos=1)
    old.publish("a/b", qos=1)
    assert [one.topic for one in new.drain()] == ["a/b.c", "a/b"]

    listed = {one["client_properties"]["client_id"]: one for one in cluster.get("connections")}
    assert {name: one["protocol"] for name, one in listed.items()} == {"old": "MQTT 3-1-1", "new": "MQTT 5-0"}
    assert (listed["old"]["published"], listed["old"]["peer_port"]) == (4, old.socket.getsockname()[1])
    [consumer] = cluster.get("consumers")
    assert (consumer["client_name"], consumer["queue"]["name"]) == ("new", "mqtt-subscription-newqos1")
    assert "old" in [one["client_name"] for one in cluster.get("exchanges/%2F/amq.topic/publishers")]
    assert re.search(r" old\n", cluster.segue("connection", "list"))
    assert "MQTT 5-0" in cluster.segue("connection", "show", listed["new"]["name"])
    cluster.api("GET", "health/checks/protocol-listener/mqtt")
    cluster.wait_for_log("r1", r"audit_read .* protocol=mqtt .* client_id=new")
    events = eventually(lambda: (found := cluster.api("POST", "trace/%2F", terms).json["events"])[3:] and found)
    assert {("publish", "old"), ("deliver", "new")} <= {(one["kind"], one["client"].split(" ")[0]) for one in events}

    assert metric(cluster, "connections") == 2
    for reason, count in {"no_local": 1, "too_large": 1, "no_matching_filter": 1, "expired": 0, "failed_will": 0}.items():
        assert metric(cluster, "discarded_messages_total", f'reason="{reason}"') == count, reason

    cluster.api("DELETE", f"connections/{listed['new']['name']}")
    new.expect_closed(0x98)
    eventually(lambda: metric(cluster, "connections") == 1)
