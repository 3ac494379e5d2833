"""Real clients with their default settings come back by themselves after restarts and outages."""

import re

import pytest

from cluster import CLI, eventually
from ports import reserve_port
from reconnecting_clients import ReconnectingClients

pytestmark = [pytest.mark.slow, pytest.mark.separate_processes]


def restart_gracefully(cluster):
    for name in "r1", "n1":
        assert cluster.stop(name) == 0
    for name in "n1", "r1":
        cluster.start(name)


def kill_everything(cluster):
    for name in "r1", "n1":
        cluster.kill(name)
    for name in "n1", "r1":
        cluster.start(name)


def start_the_router_first(cluster):
    for name in "r1", "n1":
        assert cluster.stop(name) == 0
    cluster.start("r1")
    for client in "protocol=mqtt .*client=mqtt_js ", "protocol=mqtt .*client=mqtt_js_5 ", "protocol=stomp ":
        cluster.wait_for_log("r1", "event=client_refused " + client)
    cluster.start("n1")


def outlast_the_shard_timeout(cluster):
    cluster.kill("n1")
    # The publishes have failed, and then a client that needs the node has been refused more than once.
    eventually(lambda: len(re.findall("event=client_refused .*client=mqtt_js_kept ", cluster.log("r1"))) >= 2)
    cluster.start("n1")


@pytest.mark.parametrize("fault", [restart_gracefully, kill_everything, start_the_router_first,
                                   outlast_the_shard_timeout])
def test_clients_come_back(make_cluster, tmp_path, fault):
    cluster = make_cluster(nodes=1, mqtt=True, stomp=True, router={"amqp_listen": f"127.0.0.1:{reserve_port()}"},
                           settings={"timeouts": {"shard_unavailable_timeout": "1s"}})
    for queue in "rhea", "native":
        cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
    cluster.api("POST", "bindings/%2F/e/amq.topic/q/native", {"routing_key": "paho"})
    ports = {name: cluster.address(listener=name).split(":")[1] for name in ("amqp", "mqtt", "stomp")}
    with ReconnectingClients(tmp_path / "clients", ports) as clients:
        clients.start("native", CLI, "consume", "native", "--router", cluster.endpoint())
        clients.wait_until_working()
        fault(cluster)
        clients.wait_until_working()
