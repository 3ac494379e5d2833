#!/usr/bin/python3
"""Compares Segue's AMQP 1.0 and STOMP with RabbitMQ's quorum queue. tests/bench/README.md describes the method."""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path
from typing import NamedTuple

import pika

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import BIN, SOURCE, eventually  # noqa: E402
from mqtt import segue_cluster, table  # noqa: E402
from peers import SETUP_TIMEOUT, program_path, version_of  # noqa: E402
from ports import reserve_port  # noqa: E402
from servers import RabbitMq, rabbitmq_version  # noqa: E402

QUEUE = "bench-0"  # named by peer_load
SMALL = "size=100 ids=1 headers=1"


class Workload(NamedTuple):
    title: str
    adapter: str
    settings: str  # arguments of peer_load
    target: float = 0  # the lowest acceptable ratio to RabbitMQ


WORKLOADS = {
    "amqp10-many": Workload("AMQP 1.0, many unsettled", "amqp10", "", 2),
    "amqp10-one": Workload("AMQP 1.0, one publish at a time", "amqp10", "window=1", 1),
    "amqp10-prefetch-1": Workload("AMQP 1.0, also one delivery at a time", "amqp10", "window=1 prefetch=1", 1),
    "stomp-many": Workload("STOMP, many unsettled", "stomp", "", 2),
    "stomp-one": Workload("STOMP, one publish at a time", "stomp", "window=1", 1),
    "stomp-prefetch-1": Workload("STOMP, also one delivery at a time", "stomp", "window=1 prefetch=1", 1),
    "amqp10-small": Workload("AMQP 1.0, 100 B with an id and three properties", "amqp10", SMALL, 2),
    "amqp091-small": Workload("AMQP 0-9-1, the same small messages", "quorum", SMALL),
}


class Server(NamedTuple):
    amqp_port: int
    stomp_port: int
    version: str


@contextlib.contextmanager
def run_segue(directory):
    with segue_cluster(directory, nodes=1, stomp=True) as cluster:
        yield Server(int(cluster.address(listener="amqp").rpartition(":")[2]), cluster.stomp_address()[1],
                     version_of(BIN / "segue-node"))


@contextlib.contextmanager
def run_rabbitmq(options, directory):
    port = reserve_port()
    with RabbitMq(options.rabbitmq_server, directory, plugins=["rabbitmq_stomp"],
                  settings=[f"stomp.listeners.tcp.1 = 127.0.0.1:{port}"], stop_signal=signal.SIGKILL) as broker:
        yield Server(broker.ports[0], port, rabbitmq_version(broker.ports[0]))


def measure(options, server, workload):
    """Returns the driver's result, or a dictionary with the key "error"."""
    os.sync()  # so that the previous broker's data is not written during this run
    run = subprocess.run(["timeout", "--verbose", str(options.seconds + SETUP_TIMEOUT), options.driver,
                          workload.adapter, str(server.amqp_port), "both", f"stomp_port={server.stomp_port}",
                          f"seconds={options.seconds}", "verify=1", "keep=1", *workload.settings.split()],
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", server.amqp_port)) as connection:
        channel = connection.channel()
        if run.returncode == 0:
            # The consumer's deliveries return to the queue when it leaves, unless its acks took effect.
            eventually(lambda: channel.queue_declare(QUEUE, passive=True).method.consumer_count == 0)
        left = channel.queue_delete(QUEUE).method.message_count
    if run.returncode != 0:
        return {"error": " ".join(run.stdout.split()).removeprefix("error: ") or f"exit status {run.returncode}"}
    return {"error": f"{left} messages were not acknowledged"} if left else json.loads(run.stdout)


def compare(options, servers):
    """Runs every round, and returns the raw data of the report."""
    results = {name: {broker: [] for broker in servers} for name in options.workloads}
    for number in range(options.rounds):
        for name, runs in results.items():
            for broker in reversed(servers) if number % 2 else servers:
                runs[broker].append(measure(options, servers[broker], WORKLOADS[name]))
                print(f"round {number + 1}, {name}, {broker}: {json.dumps(runs[broker][-1])}", file=sys.stderr)
    return {"title": options.title, "cpus": len(os.sched_getaffinity(0)), "seconds": options.seconds,
            "versions": {broker: server.version for broker, server in servers.items()}, "results": results}


def errors_in(runs):
    return [f"{broker}: {run['error']}" for broker in runs for run in runs[broker] if "error" in run]


def markdown(data):
    summary, rounds = [], []
    for name, runs in data["results"].items():
        title, target = WORKLOADS[name].title, WORKLOADS[name].target
        if errors := errors_in(runs):
            summary.append([title, f"failed on {errors[0]}"])
            continue
        segue, rabbitmq = (statistics.median(run["rate"] for run in each) for each in runs.values())
        verdict = [f">= {target}", "met" if segue >= target * rabbitmq else "missed"] if target else []
        summary.append([title, f"{segue:,.0f}", f"{rabbitmq:,.0f}", f"{segue / rabbitmq:.2f}", *verdict])
        rounds.append([title, *(" / ".join(f"{run['rate']:,.0f}" for run in each) for each in runs.values()),
                       ", ".join(f"{100 * max(run['driver_cores'] for run in each):.0f} %" for each in runs.values())])
    brokers = [f"{broker} {version}" for broker, version in data["versions"].items()]
    parts = ["# AMQP 1.0 and STOMP",
             f"{data['title']} on {data['cpus']} CPUs, which the brokers share with the load generator. This page is "
             "generated from [protocols.json](protocols.json). [README.md](README.md#amqp-10-and-stomp) describes the "
             "method.",
             "The table has the median of messages per second, each confirmed, delivered and acknowledged. RabbitMQ "
             "uses a quorum queue with one member, so both brokers sync before they confirm.",
             table(["workload", *brokers, "ratio", "target", "verdict"], summary),
             "## Every round",
             f"Each round lasts {data['seconds']:g} s. The last column has the load generator's highest use of one CPU "
             "with each broker.",
             table(["workload", *brokers, "CPU of the generator"], rounds)]
    return "\n\n".join(part if part.startswith("|") else textwrap.fill(part, 120, break_on_hyphens=False)
                       for part in parts) + "\n"


def parse_options():
    parser = argparse.ArgumentParser(prog="./dev bench protocols", description=__doc__)
    add = parser.add_argument
    add("workloads", nargs="*", metavar="WORKLOAD", help=f"default: all of {', '.join(WORKLOADS)}")
    add("--rounds", type=int, default=3, help="default: 3")
    add("--seconds", type=float, default=2.5, help="the length of each run; default: 2.5")
    add("--output", type=Path, help="write protocols.json and PROTOCOLS.md to this directory")
    add("--title", default="Measured", help="the start of the report")
    add("--driver", type=program_path, default=BIN / "peer_load", help="the load generator")
    add("--rabbitmq-server", type=program_path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_intermixed_args()
    options.workloads = options.workloads or list(WORKLOADS)
    if unknown := set(options.workloads) - set(WORKLOADS):
        parser.error(f"unknown workload {unknown.pop()}; expected one of {', '.join(WORKLOADS)}")
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    if not options.driver.exists():
        parser.error(f"{options.driver} does not exist; ./dev bench protocols builds it")
    if not options.rabbitmq_server.exists():
        parser.error(f"{options.rabbitmq_server} does not exist; tests/bench/README.md shows how to install RabbitMQ")
    return options


def main():
    options = parse_options()
    options.data_dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.data_dir.absolute()) as directory, \
            run_segue(Path(directory)) as segue, run_rabbitmq(options, Path(directory)) as rabbitmq:
        data = compare(options, {"Segue": segue, "RabbitMQ": rabbitmq})
        # Report before the servers stop, because stopping a Segue process that has crashed raises an exception.
        print(markdown(data), end="")
        if options.output:
            options.output.mkdir(parents=True, exist_ok=True)
            (options.output / "protocols.json").write_text(json.dumps(data, indent=1) + "\n")
            (options.output / "PROTOCOLS.md").write_text(markdown(data))
    return int(any(map(errors_in, data["results"].values())))


if __name__ == "__main__":
    sys.exit(main())
