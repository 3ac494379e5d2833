"""Upgrades a replicated cluster from commit ec17856e under load. `./dev test upgrade` builds it and runs this file."""

import contextlib
import os
from pathlib import Path

import pytest

from amqp_load import Load
from cluster import SOURCE, eventually
from queue_helpers import open_channel

OLD = Path(os.environ.get("SEGUE_OLD_BIN", SOURCE / "build/ec17856e/bin"))
MEMBERS = ("r1", "r2", "n1", "n2", "n3")
BUSY, KEPT = [f"busy{i}" for i in range(4)], [f"kept{i}" for i in range(8)]  # KEPT is consumed only at the end.


def wait_for_confirms(load):
    load.find_routers()
    before = load.confirmed.copy()
    eventually(lambda: all(load.confirmed[queue] > before[queue] + 100 for queue in BUSY + KEPT))


@pytest.fixture
def load(make_cluster, monkeypatch):
    """The traffic of an old cluster. Processes that the test starts have the new version, and so has `segue`."""
    cluster = make_cluster(start=False, nodes=3, routers=2, replicas=3, settings={"shards": 4})
    commands = {name: cluster.command(name) for name in MEMBERS}
    with monkeypatch.context() as old:
        old.setattr(cluster, "command", lambda name: [OLD / commands[name][0].name, *commands[name][1:]])
        cluster.start_all()
    with contextlib.closing(Load(cluster)) as load:
        for queue in BUSY + KEPT:
            open_channel(cluster).declare(queue, arguments={"x-queue-type": "quorum"} if queue[-1] in "01" else {})
            load.producer(load.produce, queue, 0.1, 10, 1000)
        for queue in BUSY:
            load.consumer(load.consume, queue, 100)
        wait_for_confirms(load)
        yield load


def assert_nothing_is_lost(load):
    wait_for_confirms(load)
    load.cluster.segue("status")
    for queue in KEPT:
        load.consumer(load.consume, queue)
    load.drain()


def test_an_offline_upgrade_loses_nothing(load):
    for name in MEMBERS:
        assert load.cluster.stop(name) == 0
    load.cluster.start_all()
    assert_nothing_is_lost(load)


@pytest.mark.parametrize("order", [MEMBERS, MEMBERS[::-1]], ids=["routers_first", "nodes_first"])
def test_a_rolling_upgrade_keeps_serving_and_loses_nothing(load, order):
    cluster = load.cluster
    for name in order:
        cluster.restart(name)
        cluster.wait_for_log(name, "event=node_ready" if name.startswith("n") else "event=node_up")
        cluster.wait_until_in_sync()
        wait_for_confirms(load)
        if name == "r1" == order[0]:
            assert "a build before 1.0.0: n1, n2, n3" in cluster.segue("status")
    assert_nothing_is_lost(load)
