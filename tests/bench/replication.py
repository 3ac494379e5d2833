#!/usr/bin/python3
"""Measures what replication costs, and how it behaves under stress. tests/bench/README.md describes the parts."""

import argparse
import collections
import contextlib
import itertools
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pika

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import BIN, SOURCE, eventually, running_cluster  # noqa: E402
from monitoring import Scrape  # noqa: E402
from servers import rabbitmq, rabbitmq_version  # noqa: E402

NODES = ["n1", "n2", "n3"]
SIZE = 1024
WINDOW = 1000
MEMORY_LIMIT = 256 << 20
QUEUE = "bench"


class Table:
    """The value of each metric in every round."""

    def __init__(self):
        self._rows = {}

    def record(self, name, value, at_least=None, at_most=None):
        print(f"    {name}: {self._rounded(value)}", file=sys.stderr)
        self._rows.setdefault(name, (at_least, at_most, []))[2].append(value)

    @staticmethod
    def _rounded(value):
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

    def print(self):
        print("| metric | median | every round | target | verdict |\n| --- | ---: | --- | --- | --- |")
        for name, (low, high, values) in self._rows.items():
            target = verdict = ""
            if low is not None or high is not None:
                target = f">= {low}" if high is None else f"<= {high}"
                reached = [value >= low if high is None else value <= high for value in values]
                verdict = "met" if all(reached) else "inconclusive" if any(reached) else "missed"
            median, *rounds = map(self._rounded, (statistics.median(values), *values))
            print(f"| {name} | {median} | {'; '.join(rounds)} | {target} | {verdict} |")


@contextlib.contextmanager
def segue_cluster(parent, factor=3, **settings):
    """Runs a new cluster with encrypted links and the default configuration, except for `settings`."""
    with running_cluster(parent, nodes=len(NODES), replicas=factor if factor > 1 else None, host="127.0.0.1",
                         encrypted=True, production_defaults=True, settings=settings) as cluster:
        wait_until_settled(cluster)
        yield cluster


def wait_until_settled(cluster):
    """Waits until all replicas are in sync, and each shard is led by its home."""
    if cluster.etcd:
        cluster.wait_until_in_sync()
        cluster.wait_for_shards(lambda shard: shard["available"] and shard["node"] == shard["home"])


class Load:
    """A run of `segue bench`."""

    def __init__(self, cluster, seconds, *options):
        self._cluster = cluster
        self._process = cluster.spawn("bench", "--json", "--size", SIZE, "--durability", "sync", "--timeout", "2m",
                                      "--for", f"{seconds}s", *options, stdout=subprocess.PIPE)

    def wait_until_publishing(self):
        eventually(lambda: Scrape(self._cluster, "r1")("segue_router_confirmed_messages_total") > 0)

    def check_running(self):
        assert self._process.poll() is None, f"the load ended early: {self._process.stdout.read()}"

    def finish(self):
        """Waits for the end, and returns the report."""
        output = self._process.communicate()[0]
        assert self._process.returncode == 0, f"the load failed: {output}"
        return json.loads(output)

    def interrupt(self):
        """Ends the run now, and returns the report."""
        self.check_running()
        self._process.send_signal(signal.SIGINT)
        report = json.loads(self._process.communicate()[0])
        assert report["rejected"] == 0, report
        return report


def check_quorum_members(options, port):
    """Checks that a new quorum queue has a member on every node."""
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection:
        channel = connection.channel()
        channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})
        # Each member of a quorum queue has a directory on its node.
        members = {path.parent for path in options.directory.glob("rabbitmq/*/quorum/*/*/")}
        assert len(members) == len(NODES), f"the quorum queue has members only in {members}"
        channel.queue_delete(QUEUE)


def publish_to_quorum_queue(options, port):
    """Returns the rate of confirms."""
    settings = f"seconds={options.seconds}", f"size={SIZE}", f"window={WINDOW}"
    return json.loads(subprocess.check_output([BIN / "peer_load", "quorum", str(port), "publish", *settings]))["rate"]


def measure_throughput(options, table):
    def segue(factor):
        with segue_cluster(options.directory, factor) as cluster:
            return Load(cluster, options.seconds, "--window", WINDOW).finish()["publish_per_s"]

    with rabbitmq(options.rabbitmq_server, options.directory, len(NODES)) as port:
        peer = f"RabbitMQ {rabbitmq_version(port)}"
        check_quorum_members(options, port)
        publish_to_quorum_queue(options, port)  # warm-up
        runs = collections.deque([(1, lambda: segue(1)), (3, lambda: segue(3)),
                                  (peer, lambda: publish_to_quorum_queue(options, port))])
        for _ in range(options.rounds):
            rates = {}
            for name, run in runs:
                os.sync()  # the previous run's writes must not slow this one down
                rates[name] = run()
            runs.rotate()
            table.record("factor 1: messages/s", rates[1])
            table.record("factor 3: messages/s", rates[3])
            table.record(f"{peer} quorum queue: messages/s", rates[peer])
            table.record("factor 3: ratio to factor 1", rates[3] / rates[1], at_least=0.3)
            table.record("factor 3: ratio to the quorum queue", rates[3] / rates[peer], at_least=4)


def peak_resident_bytes(process):
    return int(re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{process.pid}/status").read_text())[1]) << 10


def measure_memory(options, table):
    producers = 16
    window = 2 * MEMORY_LIMIT // SIZE // producers
    for _ in range(options.rounds):
        for name, absent in ("third replica in sync", []), ("set at min_in_sync", ["n3"]):
            with segue_cluster(options.directory, memory_limit=MEMORY_LIMIT) as cluster:
                for node in absent:
                    cluster.stop(node)
                    cluster.wait_for_shards(lambda shard: shard["available"] and node not in shard["in_sync"])
                load = Load(cluster, 3600, "--queues", 64, "--producers", producers, "--window", window)
                load.wait_until_publishing()
                cluster.pause("n2")
                time.sleep(options.stall_seconds)
                load.check_running()
                running = set(NODES) - {"n2", *absent}
                peak = max(peak_resident_bytes(cluster.processes[node]) for node in running)
                table.record(f"stalled follower, {name}: peak memory / memory_limit", peak / MEMORY_LIMIT, at_most=1)


def count_events(cluster, event):
    return sum(cluster.log(node).count(f"event={event} ") for node in NODES)


def measure_failovers(options, table):
    with segue_cluster(options.directory) as cluster:
        before = {event: count_events(cluster, event) for event in ("shard_claimed", "replica_out_of_sync")}
        report = Load(cluster, round(60 * options.minutes), "--queues", 64, "--producers", 4, "--consumers", 4,
                      "--window", 10 * WINDOW).finish()
        during = {event: count_events(cluster, event) - count for event, count in before.items()}
        name = f"saturated for {options.minutes:g} min"
        table.record(f"{name}: messages/s", report["consume_per_s"])
        table.record(f"{name}: failovers", during["shard_claimed"], at_most=0)
        table.record(f"{name}: followers that left an in-sync set", during["replica_out_of_sync"])


def measure_restart(options, table):
    shards, rate = 16, 2000

    def run(cluster, during):
        # Eight queues per shard leave no shard without one. Each shard gets a message every 8 ms on average.
        load = Load(cluster, 3600, "--queues", 8 * shards, "--rate", rate, "--window", 50_000, "--consumers", 1)
        load.wait_until_publishing()
        start = time.monotonic()
        during(cluster)
        time.sleep(1)  # for the messages that the last pause delayed
        seconds, report = time.monotonic() - start, load.interrupt()
        assert report["published"] - report["consumed"] < rate / 2, f"a shard is still paused: {report}"
        return report, seconds

    def restart_all(cluster):
        for node in NODES:
            cluster.restart(node)
            cluster.wait_for_log(node, "event=node_ready ")
            wait_until_settled(cluster)

    for _ in range(options.rounds):
        with segue_cluster(options.directory, shards=shards) as cluster:
            restarted, seconds = run(cluster, restart_all)
        with segue_cluster(options.directory, shards=shards) as cluster:
            quiet, _ = run(cluster, lambda _: time.sleep(seconds - 1))
        for field, name in ("confirm_latency_us", "confirms"), ("end_to_end_latency_us", "deliveries"):
            table.record(f"rolling restart: longest pause of {name}, ms", restarted[field]["max"] / 1000, at_most=100)
            table.record(f"no restart: longest pause of {name}, ms", quiet[field]["max"] / 1000)


def fill_shards(cluster, total_bytes):
    """Leaves `total_bytes` of messages in the cluster, in one queue on each shard."""
    shards, queues = len(cluster.shards()), {}
    for number in itertools.count():
        queue = json.loads(cluster.segue("queue", "declare", f"backlog{number}", "--json"))
        queues.setdefault(queue["shard"], queue["name"])
        if len(queues) == shards:
            break
    lines = ("x" * SIZE + "\n") * (total_bytes // shards // SIZE)
    for name in queues.values():
        cluster.segue("publish", "--queue", name, "--lines", stdin=lines)


def read_received_bytes(process):
    """Returns the bytes that each open TCP connection of a process has received, as the kernel counts them."""
    sockets = subprocess.check_output(["ss", "--tcp", "--info", "--numeric", "--processes", "--oneline"], text=True)
    return {addresses: int(count) for addresses, count in re.findall(
        rf"(\S+ +\S+) +users:.*pid={process.pid},.* bytes_received:(\d+)", sockets)}


def measure_catch_up(options, table):
    def confirmed_bytes():
        return Scrape(cluster, "r1")("segue_router_confirmed_messages_total") * SIZE

    settings = {"shards": options.shards, "memory_limit": options.memory_limit}
    ratios = []
    for backlog in options.backlog_mib:
        with segue_cluster(options.directory, **settings) as cluster:
            fill_shards(cluster, backlog << 20)
            filled = confirmed_bytes()
            load = Load(cluster, 86_400, "--queues", 8 * options.shards, "--consumers", 1, "--window", 50_000,
                        "--rate", round(options.mib_per_second * 2**20 / SIZE))
            eventually(lambda: confirmed_bytes() > filled)
            cluster.stop("n3")
            left_at, snapshots = confirmed_bytes(), count_events(cluster, "replica_rebuilding")
            time.sleep(options.away_seconds)
            missed, started, received = confirmed_bytes() - left_at, time.monotonic(), {}
            cluster.start("n3")

            def is_in_sync():
                load.check_running()
                done = all("n3" in shard.get("in_sync", ()) for shard in cluster.shards())
                # The count of a connection is lost when it closes, as that of a snapshot does, so keep sampling.
                received.update(read_received_bytes(cluster.processes["n3"]))
                return done

            eventually(is_in_sync, timeout=3600)
            name = f"backlog of {backlog:,} MiB"
            ratios.append(sum(received.values()) / missed)
            table.record(f"{name}: missed, MiB", missed / 2**20)
            table.record(f"{name}: received until in sync / missed", ratios[-1], at_most=1.5)
            table.record(f"{name}: snapshots", count_events(cluster, "replica_rebuilding") - snapshots, at_most=0)
            table.record(f"{name}: start until in sync, s", time.monotonic() - started)
            table.record(f"{name}: longest confirm, ms", load.interrupt()["confirm_latency_us"]["max"] / 1000)
    if len(ratios) > 1:
        table.record("received with the last backlog / with the first", ratios[-1] / ratios[0], at_most=1.1)


PARTS = {"throughput": measure_throughput, "memory": measure_memory, "failovers": measure_failovers,
         "restart": measure_restart, "catch-up": measure_catch_up}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("parts", nargs="*", default=list(PARTS), metavar="PART", help="the parts to run")
    add("--rounds", type=int, default=5, help="rounds of each part except failovers and catch-up")
    add("--seconds", type=int, default=5, help="the duration of each throughput run")
    add("--stall-seconds", type=int, default=15, help="how long the memory part stops a node")
    add("--minutes", type=float, default=10, help="the duration of the failovers part")
    add("--backlog-mib", type=int, nargs="+", default=[2560, 5120], help="catch-up: the backlog of each run")
    add("--away-seconds", type=int, default=300, help="catch-up: how long the node is stopped")
    add("--mib-per-second", type=float, default=4, help="catch-up: the rate of the traffic")
    add("--shards", type=int, default=32, help="catch-up: the number of shards")
    add("--memory-limit", default="512MiB", help="catch-up: memory_limit, which also limits the WAL per checkpoint")
    add("--rabbitmq-server", type=Path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown part {unknown.pop()}; expected one of {', '.join(PARTS)}")
    options.rabbitmq_server = options.rabbitmq_server.absolute()
    if "throughput" in options.parts and not options.rabbitmq_server.exists():
        parser.error(f"{options.rabbitmq_server} does not exist; tests/bench/README.md shows how to install RabbitMQ")
    options.data_dir.mkdir(parents=True, exist_ok=True)
    table = Table()
    with tempfile.TemporaryDirectory(dir=options.data_dir) as directory:
        options.directory = Path(directory).absolute()
        try:
            for part in options.parts:
                print(f"==> {part}", file=sys.stderr)
                PARTS[part](options, table)
        finally:
            table.print()


if __name__ == "__main__":
    main()
