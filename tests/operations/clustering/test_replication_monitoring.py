"""How the metrics, the readiness probe and the HTTP API show replication."""

import pytest

from cluster import eventually, fetch
from monitoring import Scrape, publish, request, wait_for

pytestmark = pytest.mark.slow

NODES = ["n1", "n2", "n3"]


def wait_for_readiness(cluster, node, text):
    eventually(lambda: request(cluster, node, "/readyz")[1].startswith(text))


def wait_for_alarms(cluster, *resources):
    eventually(lambda: {alarm["resource"] for alarm in cluster.get("overview")["alarms"]} == set(resources))


def test_a_failover_is_visible(replicated):
    cluster = replicated
    cluster.segue("queue", "declare", "orders")
    publish(cluster, "orders", 5)
    wait_for(cluster, "segue_node_replicas", 12, state="in_sync")
    wait_for(cluster, "segue_node_shards", 4, state="serving")
    wait_for(cluster, "segue_shard_follower_in_sync", 8)
    scrape = wait_for(cluster, "segue_node_messages", 5)  # followers do not count their copies
    assert scrape("segue_queue_ready_messages") == scrape("segue_node_published_messages_total") == 5

    assert scrape("segue_node_data_set_aside") == 0
    (cluster.data_dir("n1") / "damaged").mkdir()
    assert Scrape(cluster, "n1")("segue_node_data_set_aside") == 1

    queue = cluster.get("queues/%2F/orders")
    victim, number = queue["node"], queue["shard"]
    survivors = [node for node in NODES if node != victim]
    before = Scrape(cluster, *survivors)("segue_node_failovers_total")
    cluster.kill(victim)
    publish(cluster, "orders", 1)
    wait_for(cluster, "segue_shard_in_sync_replicas", 8)
    wait_for(cluster, "segue_router_shards", 4, state="available")
    scrape = wait_for(cluster, "segue_queue_ready_messages", 6)
    assert scrape("segue_node_failovers_total") > before
    assert scrape("segue_shard_replication_factor") == 12
    assert scrape("segue_shard_follower_lag_entries", shard=str(number), node=victim) > 0

    wait_for_alarms(cluster, "node_down", "under_replicated")
    cluster.api("GET", "health/checks/alarms", status=200)
    shard = cluster.get("shards")[number]
    assert shard["node"] in survivors and sorted(shard["in_sync"]) == survivors
    assert [replica.get("lag_entries", 0) > 0 for replica in shard["replicas"] if not replica["in_sync"]] == [True]

    cluster.kill(survivors[0])
    wait_for(cluster, "segue_router_shards", 4, state="unavailable")
    wait_for(cluster, "segue_node_shards", 4, state="unavailable")
    eventually(lambda: all(shard["problem"] for shard in cluster.get("shards")))
    cluster.api("GET", "health/checks/alarms", status=503)


def test_the_cli_and_the_api_agree_on_the_phase_of_a_move(replicated):
    cluster = replicated
    leader = cluster.wait_until_in_sync()[1]["node"]
    cluster.etcd.pause()  # the handover needs etcd, so the move stops just before it
    cluster.segue("shard", "move", "1", next(node for node in NODES if node != leader))
    eventually(lambda: cluster.shards()[1]["move"]["phase"] == "sealed")
    assert [shard["move"]["phase"] for shard in cluster.get("moves")] == ["sealed"]
    cluster.etcd.resume()


def test_a_node_is_ready_only_while_it_is_in_sync(replicated):
    cluster = replicated
    for node in NODES:
        wait_for_readiness(cluster, node, "ok")
    cluster.kill("n3")
    cluster.wait_for_shards(lambda shard: shard["available"] and "n3" not in shard["in_sync"])
    cluster.etcd.kill()
    wait_for(cluster, "segue_node_etcd_reachable", 0)
    eventually(lambda: cluster.get("nodes/n1")["etcd_problem"])
    wait_for_readiness(cluster, "n1", "waiting for etcd")

    cluster.kill("n1")  # n3 cannot rejoin while the shards have no leader
    cluster.kill("n2")
    cluster.start("n3")
    wait_for_readiness(cluster, "n3", "waiting for etcd")
    cluster.etcd.start()
    wait_for_readiness(cluster, "n3", "catching up: 4 replicas")
    cluster.start("n1", wait=False)
    cluster.start("n2", wait=False)
    for node in NODES:
        wait_for_readiness(cluster, node, "ok")
    wait_for_alarms(cluster)


def test_nodes_are_not_ready_while_etcd_is_down_or_empty(replicated):
    cluster = replicated
    cluster.etcd.wipe()
    for node in NODES:
        wait_for_readiness(cluster, node, "waiting for etcd")
    cluster.etcd.start()
    for node in NODES:
        wait_for_readiness(cluster, node, "waiting for etcd: etcd has lost changes")
    # Load balancers must keep sending clients to the routers.
    assert request(cluster, "r1", "/readyz")[0] == request(cluster, "n1", "/healthz")[0] == 200
    eventually(lambda: "Done" in cluster.segue("cluster", "recover"))
    for node in NODES:
        wait_for_readiness(cluster, node, "ok")


def leader_changes(cluster, node):
    """Returns the kinds of the events in which `node` has lost shards or was elected again."""
    response = fetch(cluster.address(), "GET", "/api/events")
    if response.status == 503:  # A router that was paused must first connect to the nodes again.
        return set()
    return {event["kind"] for event in response.json
            if f" from {node} " in event["text"] or f"elected {node} " in event["text"]}


def start_recording(cluster):
    eventually(lambda: cluster.get("history")["points"])
    return cluster.shards()[1]["node"]


@pytest.mark.parametrize("replaced", [True, False], ids=["replaced", "restarted at once"])
def test_a_crash_is_a_failover_even_if_the_node_is_back_before_the_router_looks(replicated, replaced):
    cluster = replicated
    victim = start_recording(cluster)
    others = [node for node in NODES if node != victim]
    claims = lambda: sum(cluster.log(node).count("shard_claimed") for node in others)
    before = claims()
    cluster.pause("r1")
    cluster.kill(victim)
    eventually(lambda: not replaced or claims() > before)
    cluster.start(victim, wait=False)
    cluster.resume("r1")
    assert eventually(lambda: leader_changes(cluster, victim)) == {"failover"}


def test_a_hung_leader_is_a_failover_although_its_link_is_open(replicated):
    victim = start_recording(replicated)
    replicated.pause(victim)
    assert eventually(lambda: leader_changes(replicated, victim)) == {"failover"}
    replicated.resume(victim)


def test_an_orderly_stop_is_no_failover(replicated):
    victim = start_recording(replicated)
    replicated.stop(victim)
    assert eventually(lambda: leader_changes(replicated, victim)) == {"move"}
