"""Upgrades a replicated cluster from commit 0e2bdcbc under load. `./dev test upgrade` builds it and runs this file."""

import contextlib
import re
import shutil

import pytest

import cluster as fixture
from amqp_load import Load
from cluster import SOURCE, TIMEOUT, eventually
from queue_helpers import open_channel

OLD, NEW = SOURCE / "build/0e2bdcbc/bin", fixture.BIN
BUSY, KEPT = [f"busy{i}" for i in range(4)], [f"kept{i}" for i in range(8)]  # KEPT is consumed only at the end.


def wait_for_confirms(load):
    load.find_routers()
    before = load.confirmed.copy()
    eventually(lambda: all(load.confirmed[queue] > before[queue] + 100 for queue in BUSY + KEPT))


@pytest.fixture
def load(make_cluster, monkeypatch):
    """The traffic of an old cluster. Processes that the test starts have the new version."""
    monkeypatch.setattr(fixture, "BIN", OLD)
    cluster = make_cluster(nodes=3, routers=2, replicas=3, settings={"shards": 4})
    with contextlib.closing(Load(cluster)) as load:
        for queue in BUSY + KEPT:
            open_channel(cluster).declare(queue, arguments={"x-queue-type": "quorum"} if queue[-1] in "01" else {})
            load.producer(load.produce, queue, 0.1, 10, 1000)
        for queue in BUSY:
            load.consumer(load.consume, queue, 100)
        wait_for_confirms(load)
        monkeypatch.setattr(fixture, "BIN", NEW)
        yield load


def assert_nothing_is_lost(load):
    wait_for_confirms(load)
    load.cluster.segue("status")
    for queue in KEPT:
        load.consumer(load.consume, queue)
    load.drain()


def upgrade_offline(cluster):
    for name in ("r1", "r2", "n1", "n2", "n3"):
        assert cluster.stop(name) == 0
    cluster.start_all()


def test_the_offline_upgrade_loses_nothing(load):
    upgrade_offline(load.cluster)
    assert_nothing_is_lost(load)


@pytest.mark.parametrize("majority", [False, True])
def test_a_rolling_upgrade_is_refused_and_can_be_finished_offline(load, majority):
    cluster = load.cluster
    for name in ("n3", "r2"):
        cluster.restart(name)
    cluster.wait_for_log("n1", "peer_refused .*'n3' uses protocol version 3, but node n1 uses version 1")
    cluster.wait_for_log("n3", "peer_refused .*version 1, but node n3 uses version 3.*upgrade all routers and nodes")
    cluster.wait_for_log("r1", "link_down node=n3 .*version 1, but node n3 uses version 3")
    cluster.wait_for_log("r2", "link_down node=n1 .*version 3, but node n1 uses version 1")
    wait_for_confirms(load)  # from the old processes
    assert re.search(r"^n3 +DOWN", cluster.segue("status", code=1), re.M)
    upgraded = cluster.segue("status", "--router", cluster.endpoint("r2"), code=1)
    assert re.search(r"^Node n1 is down: .*version 3, but node n1 uses version 1", upgraded, re.M)
    if majority:
        cluster.restart("n2")
        cluster.wait_for_log("n2", "peer_refused .*version 1, but node n2 uses version 3")
    upgrade_offline(cluster)
    assert_nothing_is_lost(load)


def test_an_upgraded_node_returns_to_the_old_version_only_with_an_empty_directory(load, monkeypatch):
    cluster = load.cluster
    cluster.restart("n3")
    cluster.wait_for_log("n3", "peer_refused")
    monkeypatch.setattr(fixture, "BIN", OLD)
    cluster.restart("n3")
    assert cluster.processes.pop("n3").wait(TIMEOUT) == 73
    assert "catalog.db: has format version 7" in cluster.log("n3")
    shutil.rmtree(cluster.data_dir("n3"))
    cluster.start("n3")
    cluster.wait_until_in_sync()
    assert_nothing_is_lost(load)
