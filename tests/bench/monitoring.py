#!/usr/bin/python3
"""Measures what an open console and a Prometheus scrape every 5 s cost a cluster with 10,000 queues.

Prints a Markdown table. Each round runs `segue bench` once with and once without monitoring, in
alternating order. Throughput on a shared machine varies by more than the effect, so the script also
measures the CPU time that the same monitoring takes from the router and the node.
"""

import argparse
import contextlib
import json
import statistics
import sys
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import SOURCE, fetch, running_cluster  # noqa: E402

INTERVAL = 5
# The requests of the console's most expensive default page. See router/console/README.md.
CONSOLE = ["overview", "queues?page=1&page_size=50&allow_down=true"]


def poll(cluster):
    for path in CONSOLE:
        cluster.api("GET", path)
    for name in cluster.processes:
        assert fetch(cluster.address(name, "metrics"), "GET", "/metrics").status == 200


@contextlib.contextmanager
def monitoring(cluster):
    """Polls in the middle of each interval."""
    stop, failures = threading.Event(), []

    def run():
        due = time.monotonic() + INTERVAL / 2
        while not stop.wait(due - time.monotonic()):
            try:
                poll(cluster)
            except Exception as failure:
                failures.append(failure)
            due += INTERVAL

    thread = threading.Thread(target=run)
    thread.start()
    yield
    stop.set()
    thread.join()
    assert not failures, failures


def throughput(cluster, monitored):
    with monitoring(cluster) if monitored else contextlib.nullcontext():
        report = cluster.segue("bench", "--for", f"{INTERVAL}s", "--consumers", 1, "--size", 1024, "--json")
    return json.loads(report)["consume_per_s"]


def cpu_seconds(cluster):
    return sum(int(path.read_text().split()[0]) for process in cluster.processes.values()
               for path in Path(f"/proc/{process.pid}/task").glob("*/schedstat")) / 1e9


def percent_of_a_core(cluster):
    before = cpu_seconds(cluster)
    poll(cluster)
    return 100 * (cpu_seconds(cluster) - before) / INTERVAL


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--queues", type=int, default=10_000)
    options = parser.parse_args()
    rows = {"messages/s without monitoring": [], "ratio with monitoring": [], "CPU time, % of one core": []}
    with running_cluster(SOURCE / "build", nodes=1, production_defaults=True, settings={"shards": 8}) as cluster:
        cluster.api("POST", "definitions", {"queues": [{"name": f"q{i}"} for i in range(options.queues)]})
        throughput(cluster, True)  # warm-up
        for number in range(options.rounds):
            rates = {mode: throughput(cluster, mode) for mode in (number % 2 == 0, number % 2 != 0)}
            values = rates[False], rates[True] / rates[False], percent_of_a_core(cluster)
            for row, value in zip(rows.values(), values):
                row.append(value)
    print("| metric | median | rounds |\n| --- | ---: | --- |")
    for name, values in rows.items():
        shown = [f"{value:,.0f}" if value > 1000 else f"{value:.3f}" for value in (statistics.median(values), *values)]
        print(f"| {name} | {shown[0]} | {'; '.join(shown[1:])} |")


if __name__ == "__main__":
    main()
