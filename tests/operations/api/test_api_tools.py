"""The parts of RabbitMQ's management API that monitoring and provisioning tools need."""

import os
import resource
import signal
from urllib.parse import quote

import pytest
from pika import spec

from amqp_client import Connection, properties
from cluster import eventually, make_certificate
from ports import reserve_port

pytestmark = pytest.mark.slow


def test_the_overview_counts_each_publish_once(cluster, channel):
    for number in range(8):
        channel.declare(f"q{number}")
        channel.call(spec.Queue.Bind(queue=f"q{number}", exchange="amq.fanout"))
    for _ in range(100):
        channel.publish("", exchange="amq.fanout")
    eventually(lambda: cluster.get("overview")["queue_totals"]["messages"] == 800)
    assert cluster.get("overview")["message_stats"]["publish"] == 100


def test_a_queue_has_the_gauges_of_rabbitmq(cluster, channel):
    def gauges():
        queue = cluster.get("queues/%2F/q")
        return queue["message_bytes_ready"], queue["head_message_timestamp"], queue["consumer_utilisation"]

    channel.declare("q", durable=True)
    assert gauges() == (0, None, 0)
    for timestamp in (1000, 2000):
        channel.publish("q", b"12345", encoded=properties(timestamp=timestamp))
    eventually(lambda: gauges() == (10, 1000, 0))
    channel.call(spec.Basic.Qos(prefetch_count=1))
    channel.consume("q")
    channel.receive()
    eventually(lambda: gauges() == (5, 2000, 0))
    channel.ack(1)
    channel.receive()
    channel.ack(2)
    eventually(lambda: gauges()[:2] == (0, None) and gauges()[2] > 0)


def test_connections_channels_and_consumers_have_details(cluster, connect):
    connection = connect(product="billing")
    connection.channel()
    channel = connection.channel()
    channel.declare("q")
    tag = channel.consume("q")
    [listed] = cluster.get("connections")
    assert (listed["protocol"], listed["auth_mechanism"]) == ("AMQP 0-9-1", "PLAIN")
    assert listed["client_properties"]["product"] == "billing"
    assert cluster.get("overview")["object_totals"]["channels"] == 2
    [consumer] = cluster.get("queues/%2F/q")["consumer_details"]
    assert consumer["consumer_tag"] == tag
    assert cluster.get("channels/" + quote(consumer["channel_details"]["name"]))["number"] == 2


def test_users_and_their_connections_are_removed_in_bulk(cluster, connect):
    cluster.api("PUT", "users/root", {"password": "root", "tags": "administrator"})
    cluster.login = ("root", "root")
    for name in "a", "b":
        cluster.api("PUT", f"users/{name}", {"password": name, "tags": "administrator"})
    connections = [connect(login=(name, name)) for name in "aab"]
    assert len(cluster.get("connections/username/a")) == 2
    cluster.api("DELETE", "connections/username/a", status=204)
    assert [listed["user"] for listed in cluster.get("connections")] == ["b"]
    cluster.api("POST", "users/bulk-delete", {"users": ["a", "b", "nobody"]}, 204)
    assert [user["name"] for user in cluster.get("users/without-permissions")] == ["root"]
    for connection in connections:
        connection.disconnect()


def test_limits_of_virtual_hosts(cluster):
    cluster.api("PUT", "vhosts/a", {"description": "kept"})
    assert cluster.get("vhost-limits/a") == []
    cluster.api("PUT", "vhost-limits/a/max-queues", {"value": 1}, 204)
    cluster.api("PUT", "vhost-limits/a/unknown", {"value": 1}, 400)
    cluster.api("PUT", "vhost-limits/missing/max-queues", {"value": 1}, 404)
    assert cluster.get("vhost-limits") == [{"vhost": "a", "value": {"max-queues": 1}}]
    cluster.api("DELETE", "vhost-limits/a/max-queues", status=204)
    assert (cluster.get("vhost-limits"), cluster.get("vhosts/a")["description"]) == ([], "kept")


def test_health_checks_report_true_results(make_cluster, tmp_path):
    cluster = make_cluster(router={"amqps_listen": "127.0.0.1:0"},
                           settings={"tls": make_certificate(tmp_path, "server"), "limits": {"max_sessions": 1}})
    port = cluster.address(listener="amqp").split(":")[1]
    assert {"protocol": "amqp", "port": int(port)}.items() <= cluster.get("overview")["listeners"][0].items()

    def check(**statuses):
        for status, paths in statuses.items():
            for path in paths.split():
                cluster.api("GET", "health/checks/" + path, status=200 if status == "passing" else 503)

    check(passing=f"virtual-hosts ready-to-serve-clients port-listener/{port} protocol-listener/amqp091,amqps "
                  "certificate-expiration/1/weeks node-is-quorum-critical",
          failing="port-listener/1 protocol-listener/amqp,mqtt certificate-expiration/2/months")
    for path in "healthchecks/node", "health/checks/metadata-store/initialized":
        assert cluster.get(path) == {"status": "ok"}
    assert cluster.get("version") == cluster.get("overview")["rabbitmq_version"]
    connection = Connection(cluster.address(listener="amqp"))
    cluster.kill("n2")
    eventually(lambda: not cluster.get("nodes/rabbit@n2")["running"])
    check(passing="is-in-service", failing="virtual-hosts below-node-connection-limit ready-to-serve-clients")
    connection.close()


def test_refusals_have_the_texts_of_rabbitmq(cluster):
    for name, tags in ("root", "administrator"), ("app", ""), ("manager", "management"):
        cluster.api("PUT", f"users/{name}", {"password": name, "tags": tags})
        cluster.login = ("root", "root")
    cluster.api("PUT", "permissions/%2F/manager", dict.fromkeys(("configure", "write", "read"), "^$"))
    cluster.api("PUT", "vhosts/other")
    cluster.api("PUT", "queues/%2F/q")
    get, publish = {"ackmode": "ack_requeue_true"}, {"routing_key": "", "payload": ""}
    absent = 404, "Object Not Found", "Not Found"

    def refused(reason):
        return 401, "not_authorised", reason

    for user, method, path, body, (status, error, reason) in [
        ("nobody", "GET", "whoami", None, (401, "not_authorized", "Not_Authorized")),
        ("app", "GET", "whoami", None, refused("Not management user")),
        ("manager", "GET", "users", None, refused("Not administrator user")),
        ("manager", "GET", "queues/other", None, refused("User not authorised to access virtual host")),
        ("manager", "PUT", "queues/%2F/new", {}, refused("Access refused.")),
        ("manager", "PUT", "policies/%2F/p", {"pattern": "", "definition": {"max-length": 1}},
         refused("User not authorised to access object")),
        ("manager", "POST", "queues/%2F/q/get", get,
         refused("ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'manager'")),
        ("root", "GET", "nothing", None, absent), ("root", "GET", "queues/none", None, absent),
        ("root", "GET", "users/none", None, absent), ("root", "DELETE", "exchanges/%2F/none", None, absent),
        ("root", "PUT", "queues/none/q", {}, (404, "not_found", "vhost_not_found")),
        ("root", "POST", "queues/%2F/none/get", get, (404, "not_found", "queue_not_found")),
        ("root", "POST", "exchanges/%2F/none/publish", publish, (404, "not_found", "exchange_not_found")),
        ("root", "POST", "bindings/%2F/e/none/q/q", {}, (404, "not_found", "no exchange 'none' in vhost '/'")),
    ]:
        answer = cluster.api(method, path, body, status, login=(user, user)).json
        assert (answer["error"], answer["reason"]) == (error, reason), path
        assert answer["detail"] not in ("", reason)


def test_declares_have_the_defaults_of_rabbitmq(cluster, channel):
    cluster.api("PUT", "queues/%2F/plain", {})
    cluster.api("PUT", "exchanges/%2F/plain", {})
    channel.declare("plain", durable=False)
    channel.call(spec.Exchange.Declare(exchange="plain", type="direct"))
    cluster.api("PUT", "queues/%2F/quorum", {"arguments": {"x-queue-type": "quorum"}}, 400)
    cluster.api("PUT", "vhosts/old", {"defaultqueuetype": "quorum"})
    cluster.api("PUT", "queues/old/q", {"durable": True})
    assert cluster.get("queues/old/q")["type"] == "quorum"


def test_nodes_have_the_fields_that_rabbitmqadmin_requires(make_cluster):
    [node] = make_cluster(nodes=1, settings={"storage": {"free_disk_limit": 12345678}}).get("nodes")
    assert node.items() >= {"disk_free_limit": 12345678, "fd_total": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
                            "run_queue": 0, "proc_total": 0, "rates_mode": "basic"}.items()
    assert node["enabled_plugins"] == [] and 1 <= node["processors"] <= os.cpu_count()


def test_connections_and_channels_have_both_addresses(cluster, channel):
    ends = channel.connection.socket.getsockname() + channel.connection.socket.getpeername()
    [connection], [listed] = cluster.get("connections"), cluster.get("channels")
    for one in connection, listed:
        assert (one["peer_host"], one["peer_port"], one["host"], one["port"]) == ends
    assert listed["connection_details"]["peer_port"] == ends[1]


def test_a_native_connection_has_both_addresses(make_cluster):
    port = reserve_port()
    cluster = make_cluster(nodes=1, router={"endpoint": f"tcp://127.0.0.1:{port}"})
    cluster.api("PUT", "queues/%2F/q")
    cluster.spawn("consume", "q")
    eventually(lambda: cluster.get("consumers"))
    [connection] = cluster.get("connections")
    assert (connection["host"], connection["port"]) == ("127.0.0.1", port)
    assert connection["peer_port"] not in (0, port)


def test_a_channel_counts_its_unacknowledged_messages(cluster, channel):
    def unacked():
        return cluster.get("channels")[0]["messages_unacknowledged"]

    for _ in range(6):
        channel.publish("q")
    eventually(lambda: channel.ready("q") == 6)
    channel.get("q", no_ack=False)
    channel.consume("q")
    for _ in range(5):
        channel.receive()
    assert unacked() == 6
    channel.ack(3)
    eventually(lambda: unacked() == 5)
    channel.ack(5, multiple=True)
    eventually(lambda: unacked() == 1)


def test_a_native_channel_counts_its_unacknowledged_messages(cluster):
    cluster.api("PUT", "queues/%2F/q")
    consumer = cluster.spawn("consume", "q", "--prefetch", 2)
    eventually(lambda: cluster.get("consumers"))
    consumer.send_signal(signal.SIGSTOP)
    for _ in range(2):
        cluster.api("POST", "exchanges/%2F/amq.default/publish", {"routing_key": "q", "payload": ""})
    eventually(lambda: [listed["messages_unacknowledged"] for listed in cluster.get("channels")] == [2])


def test_a_consumer_has_the_timeout_of_its_queue_or_policy(cluster, channel):
    cluster.api("PUT", "policies/%2F/p", {"pattern": "^policy$", "definition": {"consumer-timeout": 70_000}})
    channel.declare("policy")
    channel.declare("argument", arguments={"x-consumer-timeout": 60_000})
    for queue in "q", "policy", "argument":
        channel.consume(queue)
    assert {consumer["queue"]["name"]: consumer["consumer_timeout"] for consumer in cluster.get("consumers")} == {
        "q": 0, "policy": 70_000, "argument": 60_000}
