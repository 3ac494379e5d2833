"""One starved process slows every declare. The status and the metrics must name that process."""

import collections
import contextlib
import itertools
import json
import subprocess
import threading

import pytest
from cluster import eventually
from monitoring import Scrape

pytestmark = pytest.mark.slow


@contextlib.contextmanager
def starving(cluster, victim, pause):
    """Pauses the process again and again, but never for long enough to miss its heartbeats."""
    done = threading.Event()

    def starve():
        while not done.wait(pause / 12):
            cluster.pause(victim)
            done.wait(pause)
            cluster.resume(victim)

    thread = threading.Thread(target=starve)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


# The short pauses are those of a CPU quota.
@pytest.mark.parametrize("role, pause", [("router", 0.08), ("follower", 0.6), ("leader", 0.6), ("replica", 0.6)])
def test_the_process_that_declares_wait_for_is_named(make_cluster, role, pause):
    cluster = make_cluster(nodes=3, routers=2, replicas=3 if role == "replica" else None, settings={"shards": 3})
    leader = json.loads(cluster.segue("status", "--json"))["catalog_leader"]
    follower = "n1" if leader != "n1" else "n2"
    victim = {"router": "r2", "leader": leader}.get(role, follower)
    numbers = itertools.count()

    def is_named_after_declares():
        for _ in range(10):
            cluster.api("PUT", f"exchanges/%2F/x{next(numbers)}", {"type": "direct"}, status=201)
        waits = collections.Counter()
        for node in cluster.get("nodes"):
            waits.update(node["declare_waits_ms"])
        return waits[victim] >= 3000 and waits[victim] == max(waits.values())

    with starving(cluster, victim, pause):
        eventually(is_named_after_declares)
    # The exit code does not matter here. A starved replica may be out of sync for a moment.
    status, _ = cluster.spawn("status", stdout=subprocess.PIPE).communicate()
    assert f"declares waited for {victim} " in status
    assert Scrape(cluster, "n1", "n2", "n3")("segue_node_declare_wait_seconds", process=victim) >= 3
