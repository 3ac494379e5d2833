#!/usr/bin/python3
"""Compares Segue with RabbitMQ, and prints JSON for report.py. docs/reference/performance.md has the method."""

import argparse
import contextlib
import json
import os
import re
import resource
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import BIN, SOURCE, Cluster, SingleProcess, running_cluster  # noqa: E402
from ports import reserve_port  # noqa: E402
from servers import RabbitMq, rabbitmq_version  # noqa: E402

# The seconds that a run may spend on creating queues, connecting and cleaning up.
SETUP_TIMEOUT = 90


class Workload(NamedTuple):
    title: str
    mode: str
    settings: str  # arguments of peer_load


# training.py and hot_functions.py run the workloads that no comparison includes.
WORKLOADS = {
    "headline": Workload("batches with unique ids and three headers", "both", "ids=1 headers=1"),
    "50-queues-ids": Workload("50 queues, unique ids", "both", "queues=50 window=5000 ids=1"),
    "one-at-a-time": Workload("one publish at a time", "publish", "window=1"),
    "prefetch-1": Workload("prefetch 1", "consume", "prefetch=1 messages=10000"),
    "rpc-1": Workload("request and reply, 1 caller", "requests", "prefetch=10"),
    "rpc-50": Workload("request and reply, 50 callers", "requests", "prefetch=10 connections=50"),
    "rpc-own-queue": Workload("request and reply through an exclusive queue", "queued-replies", "prefetch=10"),
    "broadcast-20": Workload("deliveries of a broadcast to 20 exclusive queues", "broadcasts", "connections=20"),
    "broadcast-20-large": Workload("deliveries of a broadcast to 20 exclusive queues, 64 KiB", "broadcasts",
                                   "connections=20 size=65536"),
    "work-queue": Workload("work queue, each message acked alone", "tasks", "window=200 prefetch=200"),
    "fire-and-forget": Workload("publishing without confirms", "notices", ""),
    "confirm-each-1": Workload("1 publisher that waits for each confirm", "tasks", "window=1 prefetch=200"),
    "confirm-each-50": Workload("50 publishers that wait for each confirm", "tasks",
                                "window=1 prefetch=200 connections=50"),
    "large": Workload("work queue, 1 MiB", "tasks", "window=8 prefetch=8 size=1048576"),
    "workers-1": Workload("1 worker, prefetch 1", "workers", "prefetch=1 messages=150000"),
    "workers-100": Workload("100 workers, prefetch 1", "workers", "prefetch=1 messages=200000 connections=100"),
    "get": Workload("basic.get", "gets", "messages=150000"),
    "connect": Workload("a connection per request", "connects", "connections=4"),
    "steady-2000": Workload("2,000 messages/s", "tasks", "prefetch=200 rate=2000"),
    "steady-200": Workload("200 messages/s", "tasks", "prefetch=200 rate=200"),
}
# The other modes imitate AMQP applications.
NATIVE_MODES = ("both", "publish", "consume")

# The default workloads and brokers of each section of docs/reference/performance.md.
COMPARISONS = {
    "rabbitmq": ("headline,work-queue,confirm-each-1,rpc-1,rpc-own-queue,broadcast-20,broadcast-20-large,large,"
                 "prefetch-1", "single-native,single,classic,replicated-native,replicated,classic3,quorum3"),
    "separate-processes": ("workers-1,get", "single,separate,classic"),
    "placement": ("rpc-own-queue,broadcast-20-large,large", "replicated,replicated-plain,classic3,classic3-apart"),
}


class Server(NamedTuple):
    address: object  # a port or an AMQP URL
    rabbitmq_version: str = ""
    apart: tuple = ()  # the arguments of peer_load that connect publishers and consumers to two other nodes


# Each of the following context managers runs a server, and yields its Server.


@contextlib.contextmanager
def run_segue(options, directory, amqp=False, kind=Cluster, replicas=None, encrypted=True):
    # Clients use TCP. A single node is reached over a Unix socket, as with `segue up`. Replicas are linked as with
    # `segue cluster init`: over TCP, and encrypted.
    with running_cluster(directory, kind, nodes=replicas or 1, replicas=replicas, production_defaults=True,
                         host="127.0.0.1" if replicas else None, encrypted=encrypted and bool(replicas),
                         router={"endpoint": f"tcp://127.0.0.1:{reserve_port()}"}) as cluster:
        address = cluster.address(listener="amqp") if amqp else cluster.endpoint()
        yield Server(address.rpartition(":")[2])


@contextlib.contextmanager
def run_rabbitmq(options, directory, nodes=1):
    if not options.rabbitmq_server.exists():
        sys.exit(f"{options.rabbitmq_server} does not exist; tests/bench/README.md shows how to install RabbitMQ")
    directory /= f"rabbitmq-{nodes}"
    directory.mkdir()
    with RabbitMq(options.rabbitmq_server.absolute(), directory, nodes) as cluster:
        apart = tuple(f"{role}_port={port}" for role, port in zip(("publisher", "consumer"), cluster.ports[1:]))
        yield Server(cluster.ports[0], rabbitmq_version(cluster.ports[0]), apart)


def run_rabbitmq_cluster(options, directory):
    return run_rabbitmq(options, directory, nodes=3)


def run_elsewhere(url):
    """Returns a context manager like those above for a broker that is already running."""
    return lambda options, directory: contextlib.nullcontext(Server(url))


class Broker(NamedTuple):
    title: str
    run: object
    adapter: str = "classic"  # the first argument of peer_load
    is_apart: bool = False


BROKERS = {
    "single-native": Broker("Segue, one process, native", partial(run_segue, kind=SingleProcess), "segue"),
    "single": Broker("Segue, one process", partial(run_segue, amqp=True, kind=SingleProcess)),
    "separate": Broker("Segue, separate router and node", partial(run_segue, amqp=True)),
    "replicated-native": Broker("Segue, three replicas, native", partial(run_segue, replicas=3), "segue"),
    "replicated": Broker("Segue, three replicas", partial(run_segue, amqp=True, replicas=3)),
    "replicated-plain": Broker("Segue, three replicas, unencrypted",
                               partial(run_segue, amqp=True, replicas=3, encrypted=False)),
    "classic": Broker("RabbitMQ, one node", run_rabbitmq),
    "classic3": Broker("RabbitMQ, classic queues on three nodes", run_rabbitmq_cluster),
    "classic3-apart": Broker("RabbitMQ, classic queues, clients on other nodes", run_rabbitmq_cluster, is_apart=True),
    "quorum3": Broker("RabbitMQ, quorum queues on three nodes", run_rabbitmq_cluster, "quorum"),
}


def describe(seconds, version):
    against = f", against RabbitMQ {version}" if version else ""
    return (f"Messages per second in runs of {seconds:g} s{against}. Messages are 1 KiB unless stated, and clients use "
            "AMQP 0-9-1 unless the column says native. The brokers' [guarantees differ](#comparisons).")


def measure(options, broker, server, workload):
    """Returns the messages per second, or None if the run fails."""

    def drive(mode):
        command = ["timeout", "--verbose", str(options.seconds + SETUP_TIMEOUT), BIN / "peer_load", broker.adapter,
                   str(server.address), mode, f"seconds={options.seconds}", *workload.settings.split(),
                   *(server.apart if broker.is_apart else ())]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)

    # Data that the previous broker has not synced would otherwise be written during this run.
    os.sync()
    run = drive(workload.mode)
    if run.returncode == 0:
        return json.loads(run.stdout)["rate"]
    drive("clean")
    return None


def compare(options, servers):
    """Runs every round. Returns the rates by the titles of the workload and the broker."""
    rows = {workload.title: {broker.title: [] for broker in options.brokers} for workload in options.workloads}
    for number in range(options.rounds):
        for workload in options.workloads:
            for broker in reversed(options.brokers) if number % 2 else options.brokers:
                if broker.adapter == "segue" and workload.mode not in NATIVE_MODES:
                    continue
                rate = measure(options, broker, servers[broker.run], workload)
                print(f"round {number + 1}; {workload.title}; {broker.title}: {rate or 'failed'}", file=sys.stderr)
                rows[workload.title][broker.title].append(rate)
    return rows


def parse_options():
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    add = parser.add_argument
    add("comparison", choices=COMPARISONS)
    add("--workloads", help=f"a comma-separated selection of {', '.join(WORKLOADS)}")
    add("--brokers", help=f"a comma-separated selection of {', '.join(BROKERS)}")
    add("--amqp", action="append", default=[], metavar="NAME=URL",
        help="also measure the AMQP broker that is running at this amqp:// URL; may be repeated")
    add("--rounds", type=int, default=3, help="default: 3")
    add("--seconds", type=float, default=2, help="the length of each run; default: 2")
    add("--rabbitmq-server", type=Path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_args()

    def select(names, known):
        if unknown := set(names.split(",")) - set(known):
            parser.error(f"unknown name {unknown.pop()}; expected one of {', '.join(known)}")
        return [known[name] for name in names.split(",")]

    workloads, brokers = COMPARISONS[options.comparison]
    options.workloads = select(options.workloads or workloads, WORKLOADS)
    options.brokers = select(options.brokers or brokers, BROKERS)
    for each in options.amqp:
        if not re.match(r"[\w-]+=amqp://", each):
            parser.error("--amqp expects NAME=amqp://HOST:PORT")
        name, url = each.split("=", 1)
        options.brokers.append(Broker(name, run_elsewhere(url)))
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    return options


def main():
    options = parse_options()
    # Erlang allocates memory for every allowed file.
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 65536), hard_limit))
    options.data_dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.data_dir) as directory, contextlib.ExitStack() as stack:
        # Brokers that differ only in their queue type share a server.
        servers = {run: stack.enter_context(run(options, Path(directory).absolute()))
                   for run in dict.fromkeys(broker.run for broker in options.brokers)}
        rows = compare(options, servers)
        description = describe(options.seconds, max(server.rabbitmq_version for server in servers.values()))
        # Report before the servers stop, because stopping a Segue process that has crashed raises an exception.
        print(json.dumps({"name": options.comparison, "description": description, "rows": rows}), flush=True)
    return int(any(None in rates for row in rows.values() for rates in row.values()))


if __name__ == "__main__":
    sys.exit(main())
