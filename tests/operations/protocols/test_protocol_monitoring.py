"""AMQP 1.0 and STOMP connections in the API, the command line, the audit log, the metrics and traces."""

import re

import pytest

import amqp10_client
import stomp_client
from cluster import eventually, fetch, running_cluster

LOGIN = ("guest", "guest")


class Amqp10Client:
    """Consumes the queue without settling, and publishes one message to it."""

    def __init__(self, cluster, listener, queue):
        self.connection = amqp10_client.Connection(cluster.address(listener=listener), container_id="till")
        receiver = self.connection.session().receiver(f"/queues/{queue}", credit=5)
        self.connection.session().sender(f"/queues/{queue}").send(amqp10_client.message(b"1"))
        receiver.receive()

    def reason_for_closing(self):
        closed = self.connection.await_end()
        self.connection.disconnect()
        return closed.text


class StompClient:
    """Does the same as Amqp10Client."""

    def __init__(self, cluster, listener, queue):
        self.client = stomp_client.open_client(cluster, listener)
        self.client.subscribe(f"/amq/queue/{queue}", ack="client")
        self.client.publish(f"/amq/queue/{queue}", b"1")
        self.client.message()

    def reason_for_closing(self):
        return stomp_client.Refused(self.client.wait_closed()).text


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=1, stomp=["stomp", "web_stomp"]) as cluster:
        cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        cluster.login = LOGIN
        yield cluster


def sessions(cluster, protocol):
    text = fetch(cluster.address(listener="metrics"), "GET", "/metrics").body.decode()
    return int(re.search(rf'segue_router_protocol_sessions{{[^}}]*protocol="{protocol}"[^}}]*}} (\d+)', text)[1])


@pytest.mark.parametrize("kind, listener, protocol, title, channels", [
    (Amqp10Client, "amqp", "amqp10", "AMQP 1-0", 2),
    (StompClient, "stomp", "stomp", "STOMP 1.2", 1),
    (StompClient, "web_stomp", "stomp", "Web STOMP 1.2", 1)], ids=["amqp10", "stomp", "web_stomp"])
def test_operators_see_and_close_a_connection(broker, kind, listener, protocol, title, channels):
    queue = listener
    broker.api("PUT", f"queues/%2F/{queue}", {"durable": True})
    terms = {"routing_key": queue}
    terms["id"] = broker.api("POST", "trace/%2F", terms).json["id"]
    client = kind(broker, listener, queue)

    [listed] = [one for one in broker.get("connections") if one["protocol"] != "segue"]
    fields = "protocol", "user", "channels", "consumers", "published", "delivered"
    assert [listed[field] for field in fields] == [title, "guest", channels, 1, 1, 1]
    of_connection = broker.get(f"connections/{listed['name']}/channels")
    assert len(of_connection) == channels and sum(one["messages_unacknowledged"] for one in of_connection) == 1
    [consumer] = broker.get("consumers")
    assert (consumer["queue"]["name"], consumer["unacked"], consumer["ack_required"]) == (queue, 1, True)
    assert consumer["channel_details"]["name"] in [one["name"] for one in of_connection if one["consumer_count"] == 1]
    assert [one["connection"] for one in broker.get(f"queues/%2F/{queue}/publishers")] == [listed["name"]]
    assert f"  {title}  " in broker.segue("connection", "list")
    assert title in broker.segue("connection", "show", listed["name"])
    broker.wait_for_log("r1", rf"audit_read .* object={queue} protocol={protocol} ")
    eventually(lambda: {"publish", "deliver"} <= {
        event["kind"] for event in broker.api("POST", "trace/%2F", terms).json["events"] if event.get("client")})
    assert (sessions(broker, protocol), sessions(broker, "amqp")) == (1, 0)

    broker.api("DELETE", f"connections/{listed['name']}", headers={"X-Reason": "maintenance"})
    assert "maintenance" in client.reason_for_closing()
    eventually(lambda: sessions(broker, protocol) == 0 and broker.get(f"queues/%2F/{queue}")["messages_ready"] == 1)


def test_health_checks_know_the_listeners(broker):
    broker.api("GET", "health/checks/protocol-listener/amqp10,amqp1.0,stomp,web-stomp,web_stomp")
    broker.api("GET", "health/checks/protocol-listener/stomps", status=503)
    broker.api("GET", f"health/checks/port-listener/{broker.stomp_address()[1]}")
