"""Routers that cannot reach some nodes.

A router that may have missed a declare must not confirm the messages that it cannot route.
"""

import json
import time

import pytest
from pika import spec

import mqtt_client
from amqp_client import Connection
from cluster import DELAY, eventually
from cluster_helpers import outcome
from monitoring import Scrape, request, wait_for
from relays import cut, start_behind_relays
from test_replication_commands import wait_until_healthy

pytestmark = pytest.mark.slow(parts=2)


def open_channel(cluster, router):
    channel = Connection(cluster.address(router, "amqp")).channel()
    channel.call(spec.Confirm.Select())
    return channel


def declare_and_bind(channel, queue):
    channel.declare(queue)
    channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))


def queue_on(cluster, channel, node, arguments=None):
    """Declares queues until one is on `node`, and returns its name."""
    return next(name for name in map("q{}".format, range(99))
                if channel.declare(name, arguments=arguments) and cluster.get(f"queues/%2F/{name}")["node"] == node)


def assert_blocked(channel):
    """Asserts that connection.blocked arrives before any confirm."""
    channel.connection.read_command()
    assert not channel.connection.received[channel.number]
    assert isinstance(channel.connection.receive(0), spec.Connection.Blocked)


def await_confirms(channel, count):
    """Returns the number of acks. Ignores connection.blocked, which arrives on channel 0."""
    return count - len(channel.await_confirms(range(1, count + 1)))


@pytest.mark.parametrize("relayed", [{"r2": ["n1", "n2"]}, {"r2": ["n1"]}, {"r2": ["n1"], "n2": ["n1"], "r1": ["n2"]}],
                         ids=["from all nodes", "from the leader", "with a node"])
def test_a_cut_off_router_holds_publishes_until_it_is_back(make_cluster, relayed):
    cluster = make_cluster(start=False, routers=2)
    relays = start_behind_relays(cluster, relayed)
    good, publisher = open_channel(cluster, "r1"), open_channel(cluster, "r2")
    on_leader = queue_on(cluster, good, "n1")
    good.call(spec.Queue.Delete(queue=on_leader))
    for relay in relays:
        relay.passing.clear()
    declare_and_bind(good, on_leader)

    publisher.publish(on_leader, b"1")
    publisher.publish("", b"2", "amq.fanout")
    assert_blocked(publisher)
    eventually(lambda: Scrape(cluster, "r2")("segue_router_throttled_sessions", reason="catalog_unavailable") == 1)
    if "n2" not in relayed:
        eventually(lambda: request(cluster, "r2", "/readyz")[0] == 503)
    for relay in relays:
        relay.passing.set()
    assert await_confirms(publisher, 2) == 2
    assert [good.get(on_leader).body for _ in range(2)] == [b"1", b"2"]
    eventually(lambda: request(cluster, "r2", "/readyz")[0] == 200)


def test_a_cut_off_router_holds_publishes_while_only_the_other_router_is_back(make_cluster):
    """The links of a partition return one by one. Here n2 sees r1 again, which has the leader's newer catalog."""
    cluster = make_cluster(start=False, routers=2)
    relays = start_behind_relays(cluster, {"n2": ["n1"], "r1": ["n2"], "r2": ["n1"]})
    good, publisher = open_channel(cluster, "r1"), open_channel(cluster, "r2")
    on_leader = queue_on(cluster, good, "n1")
    with cut(relays[0], relays[2]):
        with cut(relays[1]):
            good.call(spec.Queue.Bind(queue=on_leader, exchange="amq.fanout"))
            wait_for(cluster, "segue_router_node_up", 0, "r1", node="n2")
            wait_for(cluster, "segue_router_node_up", 0, "r2", node="n1")
        wait_for(cluster, "segue_router_node_up", 1, "r1", node="n2")
        publisher.publish("", b"1", "amq.fanout")
        time.sleep(2)  # until r2 no longer assumes the worst about n2's links
    assert await_confirms(publisher, 1) == 1
    assert good.ready(on_leader) == 1


def test_a_cut_off_router_cannot_repeat_the_request_of_an_abandoned_mqtt_connection(make_cluster):
    """The router misses the claim of the device's next connection, whose subscription a repetition would remove."""
    cluster = make_cluster(start=False, nodes=1, routers=2, mqtt=True,
                           settings={"timeouts": {"shard_unavailable_timeout": "10m"}})
    relay, = start_behind_relays(cluster, {"r2": ["n1"]})
    session = {"client_id": "device", "clean_start": False, "session_expiry": 3600}
    abandoned = mqtt_client.Client(cluster.address("r2", "mqtt"), **session)
    assert abandoned.subscribe("commands", qos=1) == [1]
    relay.passing.clear()
    abandoned.send(mqtt_client.unsubscribe_packet(abandoned.version, 9, ["commands"]))
    eventually(lambda: request(cluster, "r2", "/readyz") == (503, "no node is reachable\n"))
    with mqtt_client.Client(cluster.address("r1", "mqtt"), **session) as device:
        assert device.subscribe("commands", qos=1) == [1]
        relay.passing.set()
        abandoned.wait_closed()
        assert device.publish("commands", "go", qos=1).reason == 0
        assert device.message().payload == b"go"


def test_a_router_without_nodes_nacks_after_the_timeout(make_cluster):
    cluster = make_cluster(nodes=1, settings={"timeouts": {"shard_unavailable_timeout": "200ms"}})
    publisher = open_channel(cluster, "r1")
    cluster.kill("n1")
    eventually(lambda: request(cluster, "r1", "/readyz") == (503, "no node is reachable\n"))
    publisher.publish("unknown")
    publisher.publish("", exchange="amq.fanout")
    assert await_confirms(publisher, 2) == 0


def test_a_paused_router_does_not_trust_its_catalog(make_cluster):
    cluster = make_cluster(routers=2)
    good, publisher = open_channel(cluster, "r1"), open_channel(cluster, "r2")
    cluster.pause("r2")
    declare_and_bind(good, "q")
    publisher.publish("q")
    publisher.publish("", exchange="amq.fanout")
    cluster.resume("r2")
    assert await_confirms(publisher, 2) == 2
    assert good.ready("q") == 2


def test_a_restarted_leader_waits_for_the_routers(make_cluster):
    cluster = make_cluster(start=False, routers=2)
    relays = start_behind_relays(cluster, {"r2": ["n1", "n2"]})
    good, publisher = open_channel(cluster, "r1"), open_channel(cluster, "r2")
    good.declare("before")
    for relay in relays:
        relay.passing.clear()
    cluster.kill("n1")
    cluster.start("n1", wait=False)
    eventually(lambda: cluster.log("r1").count("event=node_up node=n1 ") == 2)
    declare_and_bind(good, "q")
    publisher.publish("", exchange="amq.fanout")
    assert_blocked(publisher)


@pytest.mark.parametrize("nodes, down", [(2, ["n1"]), (3, ["n1", "r1"])])
@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_traffic_continues_while_the_leader_is_down(make_cluster, nodes, down, failure):
    cluster = make_cluster(nodes=nodes, routers=2)
    publisher = open_channel(cluster, "r2")
    queue = queue_on(cluster, publisher, "n2")
    declare_and_bind(publisher, queue)
    # The probe is updated only every 50 ms, so it may still report the router's start.
    eventually(lambda: request(cluster, "r2", "/readyz")[0] == 200)
    for name in down:
        getattr(cluster, failure)(name)
    wait_for(cluster, "segue_router_node_up", 0, "r2", node="n1")
    publisher.publish("", exchange="amq.fanout")
    publisher.publish("unroutable", exchange="amq.direct")
    assert await_confirms(publisher, 2) == 2
    assert publisher.ready(queue) == 1
    assert request(cluster, "r2", "/readyz")[0] == 200


@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_routers_that_restart_while_the_leader_is_down_keep_routing(make_cluster, nodes, failure):
    cluster = make_cluster(nodes=nodes, routers=2)
    publisher = open_channel(cluster, "r1")
    queue = queue_on(cluster, publisher, "n2")
    declare_and_bind(publisher, queue)
    getattr(cluster, failure)("n1")
    wait_for(cluster, "segue_router_node_up", 0, "r1", node="n1")
    publisher.publish("", exchange="amq.fanout")
    assert await_confirms(publisher, 1) == 1
    for router in "r1", "r2":
        cluster.kill(router)
    for router in "r1", "r2":
        cluster.start(router)
    for router in "r1", "r2":
        cluster.wait_for_log(router, "event=catalog_complete_without_leader ")
        eventually(lambda: request(cluster, router, "/readyz")[0] == 200)
        publisher = open_channel(cluster, router)
        publisher.publish("", exchange="amq.fanout")
        assert await_confirms(publisher, 1) == 1
    assert publisher.ready(queue) == 3


def test_a_node_that_was_paused_does_not_report_its_old_catalog(make_cluster):
    cluster = make_cluster(nodes=2)
    channel = open_channel(cluster, "r1")
    queue = queue_on(cluster, channel, "n2")
    cluster.kill("n1")
    wait_for(cluster, "segue_router_node_up", 0, "r1", node="n1")
    channel.publish("", exchange="amq.fanout")
    assert await_confirms(channel, 1) == 1
    channel.ready(queue)  # reaches n2 after the router has reported its catalog index
    cluster.pause("n2")
    wait_for(cluster, "segue_router_node_up", 0, "r1", node="n2")
    cluster.start("n1", wait=False)
    wait_for(cluster, "segue_router_node_up", 1, "r1", node="n1")
    channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
    cluster.kill("n1"), cluster.kill("r1")
    cluster.resume("n2")
    cluster.start("r1", wait=False)
    publisher = eventually(lambda: "event=node_up node=n2 " in cluster.log("r1") and open_channel(cluster, "r1"))
    publisher.publish("", exchange="amq.fanout")
    assert await_confirms(publisher, 1) == 0
    assert request(cluster, "r1", "/readyz")[0] == 503


@pytest.mark.parametrize("witness", [False, True], ids=["no router saw the change", "another router saw it"])
def test_a_router_is_not_ready_if_the_nodes_may_have_missed_a_change(make_cluster, witness):
    cluster = make_cluster(nodes=3, routers=2)
    channel = open_channel(cluster, "r1")
    queue = queue_on(cluster, channel, "n2")
    cluster.stop("n2"), cluster.stop("n3")
    channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
    for name in ["n1", "r1"] if witness else ["n1", "r1", "r2"]:
        cluster.kill(name)
    for name in "n2", "n3", "r1":
        cluster.start(name)
    publisher = eventually(lambda: "event=node_up node=n2 " in cluster.log("r1") and open_channel(cluster, "r1"))
    publisher.publish("", exchange="amq.fanout")
    assert await_confirms(publisher, 1) == 0
    code, reason = request(cluster, "r1", "/readyz")
    assert code == 503 and "may be incomplete" in reason

    cluster.start("n1")
    eventually(lambda: request(cluster, "r1", "/readyz")[0] == 200)
    publisher.publish("", exchange="amq.fanout")
    assert not publisher.await_confirms([2])
    assert publisher.ready(queue) == 1


def test_a_cut_off_node_keeps_dead_letters_for_a_queue_that_it_may_have_missed(make_cluster):
    cluster = make_cluster(start=False, wall_clock=True)
    [relay] = start_behind_relays(cluster, {"n2": ["n1"]})
    channel = open_channel(cluster, "r1")
    source = queue_on(cluster, channel, "n2", {"x-message-ttl": 1000 * DELAY, "x-dead-letter-exchange": "amq.fanout"})
    channel.publish(source, b"1")
    assert await_confirms(channel, 1) == 1
    relay.passing.clear()
    declare_and_bind(channel, "target")
    cluster.shift_wall_clock(DELAY)
    wait_for(cluster, "segue_node_dead_lettered_messages_total", 1, "n2")
    time.sleep(2)  # twice the time after which an unroutable dead letter is dropped
    relay.passing.set()
    eventually(lambda: channel.ready("target") == 1, timeout=20)


def test_status_through_another_router_names_the_cut(make_cluster):
    cluster = make_cluster(start=False, routers=2)
    [relay] = start_behind_relays(cluster, {"r2": ["n2"]})
    relay.passing.clear()
    eventually(lambda: "Router r2 has no connection to n2" in outcome(cluster, "status")[1])
    assert "CUT OFF" in cluster.segue("status", code=1)
    assert "router_cut_off" in cluster.api("GET", "overview").body.decode()
    relay.passing.set()
    wait_until_healthy(cluster)


def wait_until_at_home(cluster):
    return cluster.wait_for_shards(lambda shard: shard["available"] and shard["node"] == shard["home"])


def start_replicated(make_cluster, relayed, **settings):
    """Starts three nodes that replicate all shards. The home of shard 0 is n2. Returns the cluster and the relays."""
    cluster = make_cluster(start=False, nodes=3, routers=2, replicas=3,
                           settings={"shards": 3, "replication": {"failure_timeout": "750ms"}} | settings)
    relays = start_behind_relays(cluster, relayed)
    cluster.wait_until_in_sync()
    assert wait_until_at_home(cluster)[0]["node"] == "n2"
    return cluster, relays


@pytest.mark.parametrize("routers", [["r2"], ["r1", "r2"]], ids=["one router", "all routers"])
def test_a_leader_that_routers_cannot_reach_hands_over_until_they_can(make_cluster, routers):
    cluster, relays = start_replicated(make_cluster, {router: ["n2"] for router in routers})
    channel = open_channel(cluster, "r2")
    queue = queue_on(cluster, channel, "n2")
    channel.publish(queue, b"1")
    assert await_confirms(channel, 1) == 1
    for relay in relays:
        relay.passing.clear()

    channel.publish(queue, b"2")
    assert not channel.await_confirms([2])
    channel.declare("another")
    assert [channel.get(queue).body for _ in range(2)] == [b"1", b"2"]

    for relay in relays:
        relay.passing.set()
    wait_until_at_home(cluster)


def test_the_home_of_the_catalog_applies_its_definitions_however_late_it_leads(make_cluster, tmp_path):
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps({"queues": []}))
    cluster, [relay] = start_replicated(make_cluster, {"r2": ["n2"]}, definitions=[str(path)])
    path.write_text(json.dumps({"queues": [{"name": "added", "vhost": "/", "durable": True}]}))
    relay.passing.clear()
    cluster.restart("n2", wait=False)  # r2 cannot reach n2, so the cluster does not become ready
    cluster.wait_for_log("n2", "event=node_ready ")
    time.sleep(31)  # other nodes drop their definitions after 30 s
    relay.passing.set()
    eventually(lambda: outcome(cluster, "queue", "show", "added")[0] == 0)
