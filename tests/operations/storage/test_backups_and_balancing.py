"""An automatic move never makes an online backup fail."""

import json
import socket
import subprocess
import threading
from collections.abc import Callable

import pytest

from cluster import TIMEOUT, Cluster, eventually
from cluster_helpers import add_node
from queue_helpers import bodies, declare_on_each_shard, open_channel, publish, take
from relays import Relay

pytestmark = [pytest.mark.slow, pytest.mark.separate_processes]

MakeCluster = Callable[..., Cluster]
BACKLOG = [(b"%d" % number).ljust(1000) for number in range(300)]
SLOW_MOVES = {"automatic": "2s", "bytes_per_second": "1KiB"}
PATIENT = {"heartbeat": "60s"}


class Gate(Relay):
    """Forwards a client's connection, and is cut just before `text` passes for the first time."""

    def __init__(self, endpoint: str, text: str) -> None:
        self.text, self.reached = text.encode(), threading.Event()
        super().__init__(endpoint)

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        with source:
            while data := source.recv(1 << 16):
                if self.text in data and not self.reached.is_set():
                    self.passing.clear()
                    self.reached.set()
                self.passing.wait()
                sink.sendall(data)


def fill_each_shard(cluster: Cluster) -> list[str]:
    queues = list(declare_on_each_shard(cluster).values())
    for queue in queues:
        publish(cluster, queue, BACKLOG)
    return queues


def wait_for_copying(cluster: Cluster) -> None:
    eventually(lambda: any(shard["move"] and shard["move"]["phase"] == "copying" for shard in cluster.shards()))


def test_a_backup_cancels_a_move_that_would_take_minutes(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(settings={"shards": 4, "moves": SLOW_MOVES})
    queues = fill_each_shard(cluster)
    target = add_node(cluster)
    for node in ("n1", target):
        wait_for_copying(cluster)
        cluster.segue("backup", "--online", cluster.directory / node, "--node", node)
        cluster.segue("check", cluster.directory / node)
    wait_for_copying(cluster)
    cluster.segue("backup", "--online", cluster.directory / "backup")
    wait_for_copying(cluster)

    copy = make_cluster(start=False, nodes=3, settings={"shards": 4})
    copy.segue("restore", cluster.directory / "backup", copy.directory / "data")
    copy.start_all()
    for queue in queues:
        channel = open_channel(copy)
        channel.consume(queue)
        assert bodies(take(channel, len(BACKLOG))) == BACKLOG


def test_a_backup_starts_again_if_shards_move_before_the_nodes_know_of_it(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(nodes=3, replicas=3, settings={"moves": {"automatic": "2s"}, "timeouts": PATIENT})
    cluster.wait_until_in_sync()
    backup = cluster.directory / "backup"
    gate = Gate(cluster.endpoint(), str(backup))
    command = cluster.spawn("--router", gate.endpoint, "--timeout", TIMEOUT, "backup", "--online", backup, "--json",
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    assert gate.reached.wait(TIMEOUT)
    node = add_node(cluster)
    eventually(lambda: any(shard["node"] == node for shard in cluster.shards()))
    gate.passing.set()

    output, errors = command.communicate(timeout=TIMEOUT)
    assert command.returncode == 0, errors
    assert "starting the backup again" in errors
    assert {part["node"] for part in json.loads(output)} == {"n1", "n2", "n3", node}
    cluster.segue("check", backup)


def test_a_backup_needs_no_catalog_leader(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(settings={"shards": 4, "moves": SLOW_MOVES})
    cluster.kill("n1")
    cluster.segue("backup", "--online", cluster.directory / "backup", "--node", "n2")
    cluster.segue("check", cluster.directory / "backup")
