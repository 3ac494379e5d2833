"""What an operator sees, and can do, while a replicated cluster has no catalog leader."""

import json
import shutil

import pytest

from cluster import eventually, fetch
from cluster_helpers import outcome
from test_replication_commands import LINES, fill_queue, refusal, wait_until_healthy

pytestmark = pytest.mark.slow

NODES = ["n1", "n2", "n3"]
EMPTY = "no running node has any data"


def wait_for_output(cluster, text, *arguments):
    """Repeats a command until it prints `text`, and returns its exit code and output."""
    return eventually(lambda: text in (result := outcome(cluster, *arguments))[1] and result)


def wait_until_all_report(cluster):
    """Waits until every node has reported to the router. The first report already gives the diagnosis."""
    def all_connected():
        output = outcome(cluster, "status", "--json")[1]
        return output.startswith("{") and sum(node["running"] for node in json.loads(output)["nodes"]) == len(NODES)

    for node in NODES:
        cluster.wait_for_log(node, "WARN event=no_data_to_copy")
    eventually(all_connected)
    wait_for_output(cluster, EMPTY, "status")


def empty_all_volumes(cluster):
    for node in NODES:
        cluster.kill(node)
    shutil.rmtree(cluster.directory / "data")
    for node in NODES:
        cluster.start(node, wait=False)


def test_a_router_that_starts_without_a_catalog_leader_checks_logins_and_allows_the_repair(replicated):
    queue, _ = fill_queue(replicated)
    replicated.segue("user", "create", "admin", "--administrator", "--set-password", "-", stdin="the password\n")
    replicated.login = ("admin", "the password")
    wait_until_healthy(replicated)
    for name in ("r1", "n2", "n3"):
        replicated.kill(name)
    replicated.start("r1")

    code, output = wait_for_output(replicated, "The catalog has no leader", "status")
    assert code == 1 and "too few replicas" in output, output
    assert "too few replicas" in replicated.segue("shard", "list")
    login, replicated.login = replicated.login, None
    assert "authentication required" in refusal(replicated, "status")
    replicated.login = login

    for shard in range(4):
        replicated.segue("shard", "force-leader", shard, "n1", "--yes")
    assert replicated.segue("consume", queue, "--count", 100) == LINES


def test_empty_volumes_are_explained_and_the_advice_works(replicated):
    fill_queue(replicated)
    empty_all_volumes(replicated)
    wait_until_all_report(replicated)
    assert "no copy of the catalog" in refusal(replicated, "shard", "force-leader", 0, "n1", "--yes")
    eventually(lambda: b"this node has no data" in fetch(replicated.address("n1", "metrics"), "GET", "/readyz").body)

    replicated.restart("r1", wait=False)
    wait_until_all_report(replicated)
    code, output = wait_for_output(replicated, "No shard is served: " + EMPTY, "status")
    assert code == 1 and "4 shards, 4 of them DOWN" in output, output
    assert not json.loads(outcome(replicated, "status", "--json")[1])["healthy"]
    assert "n1 has no copy" in wait_for_output(replicated, EMPTY, "shard", "list")[1]
    assert EMPTY in refusal(replicated, "shard", "force-leader", 0, "n1", "--yes")
    assert EMPTY in refusal(replicated, "cluster", "recover")
    code, output = outcome(replicated, "queue", "list", "--timeout", "3s")
    assert code == 69 and EMPTY in output, output

    for name in [*NODES, "r1"]:
        replicated.kill(name)
    replicated.etcd.etcdctl("del", "--prefix", "/segue/test/")
    replicated.start_all()
    replicated.segue("queue", "declare", "new")


def test_a_router_that_requires_logins_only_names_the_problem(make_cluster, monkeypatch):
    monkeypatch.setenv("SEGUE_ADMIN_PASSWORD", "the password")
    cluster = make_cluster(start=False, nodes=3, replicas=3,
                           settings={"shards": 4, "security": {"require_login": True}})
    cluster.login = ("admin", "the password")
    cluster.start_all()
    empty_all_volumes(cluster)
    cluster.restart("r1", wait=False)
    code, output = wait_for_output(cluster, EMPTY, "status", "--timeout", "3s")
    assert code == 69 and "n1" not in output, output
