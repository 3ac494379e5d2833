"""One starved process slows every declare. The status and the metrics must name that process."""

import contextlib
import json
import subprocess
import threading

import pytest
from cluster import eventually
from monitoring import Scrape


@contextlib.contextmanager
def starving(cluster, victim):
    """Pauses the process again and again, but never for long enough to miss its heartbeats."""
    done = threading.Event()

    def starve():
        while not done.wait(0.05):
            cluster.pause(victim)
            done.wait(0.6)
            cluster.resume(victim)

    thread = threading.Thread(target=starve)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@pytest.mark.parametrize("role", ["router", "follower", "leader", "replica"])
def test_the_process_that_declares_wait_for_is_named(make_cluster, role):
    cluster = make_cluster(nodes=3, routers=2, replicas=3 if role == "replica" else None, settings={"shards": 3})
    leader = json.loads(cluster.segue("status", "--json"))["catalog_leader"]
    follower = "n1" if leader != "n1" else "n2"
    victim = {"router": "r2", "leader": leader}.get(role, follower)
    declared = 0

    def longest_wait():
        nonlocal declared
        declared += 1
        cluster.api("PUT", f"exchanges/%2F/x{declared}", {"type": "direct"}, status=201)
        waits = cluster.get(f"nodes/{leader}")["declare_waits_ms"]
        return max(waits.values(), default=0) >= 3000 and max(waits, key=waits.get)

    with starving(cluster, victim):
        assert eventually(longest_wait) == victim
    # The exit code does not matter here. A starved replica may be out of sync for a moment.
    status, _ = cluster.spawn("status", stdout=subprocess.PIPE).communicate()
    assert f"declares waited for {victim} " in status
    [(_, seconds)] = Scrape(cluster, leader).select("segue_node_declare_wait_seconds", process=victim)
    assert seconds >= 3
