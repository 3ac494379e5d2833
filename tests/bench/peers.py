#!/usr/bin/python3
"""Compares Segue with RabbitMQ, NATS and Redis on the same workloads. tests/bench/README.md describes the method."""

import argparse
import contextlib
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import peers_report

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations"))
from cluster import BIN, SOURCE, free_ports, running_cluster  # noqa: E402
from servers import make_certificate, rabbitmq, rabbitmq_version, server  # noqa: E402

# The seconds that a run may spend on creating queues, connecting and cleaning up.
SETUP_TIMEOUT = 90


class Workload(NamedTuple):
    title: str
    mode: str
    settings: str  # arguments of peer_load
    skips: tuple = ()  # brokers that are not run


WORKLOADS = {
    "headline": Workload("unique ids and three headers", "both", "ids=1 headers=1"),
    "one-queue": Workload("one queue", "both", ""),
    "tls": Workload("TLS, unique ids", "both", "ids=1 tls=1", skips=("segue", "nats", "redis")),
    "small": Workload("100 B", "both", "size=100"),
    "small-ids": Workload("100 B, unique ids", "both", "size=100 ids=1"),
    "50-queues": Workload("50 queues", "both", "queues=50 window=5000"),
    "50-queues-ids": Workload("50 queues, unique ids", "both", "queues=50 window=5000 ids=1"),
    "1000-queues": Workload("1,000 queues", "both", "queues=1000 window=5000", skips=("quorum", "nats")),
    "one-at-a-time": Workload("one publish at a time", "publish", "window=1"),
    "prefetch-1": Workload("prefetch 1", "consume", "prefetch=1 messages=10000"),
    "latency": Workload("confirm at 1,000/s", "both", "rate=1000"),
    "backlog": Workload("16 KiB into a backlog", "publish", f"size=16384 messages={(1 << 30) // 16384}"),
    "connections": Workload("1,000 connections, one publish each", "publish", "connections=1000 window=1"),
}


def version_of(program):
    output = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    return re.search(r"\d+\.\d+\.\d+", output)[0]


# Each of the following context managers runs a server, and yields its port, its version and any TLS port.


@contextlib.contextmanager
def run_segue(options, directory, amqp=False):
    certificate, key = make_certificate(directory)
    with running_cluster(directory, nodes=1, host="127.0.0.1", production_defaults=True,
                         router={"amqps_listen": "127.0.0.1:0"},
                         settings={"http": {"certificate_file": certificate, "key_file": key}}) as cluster:
        addresses = cluster.address(listener="amqp") if amqp else cluster.endpoint(), cluster.address(listener="amqps")
        port, tls_port = (int(address.rpartition(":")[2]) for address in addresses)
        yield port, version_of(BIN / "segue-node"), tls_port


def run_segue_amqp(options, directory):
    return run_segue(options, directory, amqp=True)


@contextlib.contextmanager
def run_rabbitmq(options, directory):
    (tls_port,) = free_ports(1)
    with rabbitmq(options.rabbitmq_server, directory, tls=(tls_port, *make_certificate(directory))) as port:
        yield port, rabbitmq_version(port), tls_port


@contextlib.contextmanager
def run_nats(options, directory):
    (port,) = free_ports(1)
    settings = ["--addr", "127.0.0.1", "--port", str(port), "--jetstream", "--store_dir", directory]
    with server([options.nats_server, *settings], port, directory):
        yield port, version_of(options.nats_server)


@contextlib.contextmanager
def run_redis(options, directory):
    (port,) = free_ports(1)
    settings = ["--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always"]
    with server([options.redis_server, *settings], port, directory):
        yield port, version_of(options.redis_server)


class Broker(NamedTuple):
    title: str
    run: object
    durability: str
    adapter: str = ""  # the driver's name for the broker, if it differs


BROKERS = {
    "segue": Broker("Segue", run_segue, "defaults: syncs before each confirm"),
    "amqp": Broker("Segue over AMQP", run_segue_amqp, "the same, with RabbitMQ's client", adapter="classic"),
    "classic": Broker("RabbitMQ classic", run_rabbitmq,
                      "durable queue, persistent messages: RabbitMQ 4 does not sync before a confirm"),
    "quorum": Broker("RabbitMQ quorum", run_rabbitmq, "one member: syncs before each confirm"),
    "nats": Broker("NATS JetStream", run_nats, "file storage, defaults: does not sync before a confirm"),
    "redis": Broker("Redis streams", run_redis, "`appendfsync always`: syncs before each reply"),
}


def start_servers(options, directory, stack):
    """Starts each server once. Returns the port and the version for each broker whose server started."""
    started = {}
    for run in dict.fromkeys(BROKERS[name].run for name in options.brokers):
        try:
            started[run] = stack.enter_context(run(options, directory))
        except (Exception, SystemExit) as error:  # server() exits if its program does not start
            print(error, file=sys.stderr)
    return {name: started[BROKERS[name].run] for name in options.brokers if BROKERS[name].run in started}


def measure(options, broker, port, workload):
    """Returns the driver's result, or a dictionary with the key "error"."""

    def drive(mode):
        command = [options.driver, BROKERS[broker].adapter or broker, str(port), mode, f"seconds={options.seconds}",
                   *workload.settings.split()]
        return subprocess.run(command, capture_output=True, text=True, timeout=options.seconds + SETUP_TIMEOUT)

    # Data that the previous broker has not synced would otherwise be written during this run.
    os.sync()
    try:
        run = drive(workload.mode)
        if run.returncode == 0:
            return json.loads(run.stdout)
        error = (run.stderr.strip() or f"exit status {run.returncode}").splitlines()[-1].removeprefix("error: ")
    except subprocess.TimeoutExpired:
        error = "timed out"
    with contextlib.suppress(subprocess.TimeoutExpired):
        drive("clean")
    return {"error": error}


def compare(options, servers):
    """Runs every round, and returns the raw data of the report."""
    runs = {name: {broker: [] for broker in options.brokers if broker not in WORKLOADS[name].skips}
            for name in options.workloads}
    for number in range(options.rounds):
        for name, results in runs.items():
            for broker in reversed(results) if number % 2 else results:
                if broker in servers:
                    port = servers[broker][2 if name == "tls" else 0]
                    result = measure(options, broker, port, WORKLOADS[name])
                else:
                    result = {"error": "the server did not start"}
                print(f"round {number + 1}, {name}, {broker}: {json.dumps(result)}", file=sys.stderr)
                results[broker].append(result)
    return {
        "title": options.title,
        "cpus": len(os.sched_getaffinity(0)),
        "rounds": options.rounds,
        "seconds": options.seconds,
        "brokers": {name: {"title": BROKERS[name].title, "version": servers[name][1] if name in servers else "unknown",
                           "durability": BROKERS[name].durability} for name in options.brokers},
        "workloads": {name: {"title": WORKLOADS[name].title, "mode": WORKLOADS[name].mode,
                             "settings": WORKLOADS[name].settings, "runs": results} for name, results in runs.items()},
    }


def program_path(name):
    """Returns the absolute path of a program. Debian installs nats-server outside a user's PATH."""
    return Path(shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") or name).absolute()


def parse_options():
    parser = argparse.ArgumentParser(prog="./dev bench --peers", description=__doc__)
    add = parser.add_argument
    add("workloads", nargs="*", metavar="WORKLOAD", help=f"default: all of {', '.join(WORKLOADS)}")
    add("--brokers", type=lambda text: text.split(","), default=list(BROKERS), help=f"default: {','.join(BROKERS)}")
    add("--rounds", type=int, default=3, help="default: 3")
    add("--seconds", type=float, default=2, help="the length of each run; default: 2")
    add("--output", type=Path, help="write peers.json, PEERS.md and peers.svg to this directory")
    add("--title", default="", help="the first line of the report")
    add("--driver", type=program_path, default=BIN / "peer_load", help="the load driver")
    add("--rabbitmq-server", type=program_path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--nats-server", type=program_path, default="nats-server", help="the NATS server")
    add("--redis-server", type=program_path, default="redis-server", help="the Redis or Valkey server")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_intermixed_args()
    options.workloads = options.workloads or list(WORKLOADS)
    for kind, names, known in ("workload", options.workloads, WORKLOADS), ("broker", options.brokers, BROKERS):
        if unknown := set(names) - set(known):
            parser.error(f"unknown {kind} {unknown.pop()}; expected one of {', '.join(known)}")
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    if not options.driver.exists():
        parser.error(f"{options.driver} does not exist; ./dev bench --peers builds it")
    if {"classic", "quorum"} & set(options.brokers) and not options.rabbitmq_server.exists():
        parser.error(f"{options.rabbitmq_server} does not exist; tests/bench/README.md shows how to install RabbitMQ")
    return options


def main():
    options = parse_options()
    # A thousand connections exceed the usual limit. Erlang allocates memory for every allowed file.
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 65536), hard_limit))
    options.data_dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.data_dir) as directory, contextlib.ExitStack() as stack:
        data = compare(options, start_servers(options, Path(directory).absolute(), stack))
        # Report before the servers stop, because stopping a Segue process that has crashed raises an exception.
        report = peers_report.markdown(data)
        print(report, end="")
        if options.output:
            options.output.mkdir(parents=True, exist_ok=True)
            (options.output / "peers.json").write_text(json.dumps(data, indent=1) + "\n")
            (options.output / "PEERS.md").write_text(report)
            (options.output / "peers.svg").write_text(peers_report.chart(data))
    return 1 if peers_report.failures(data) else 0


if __name__ == "__main__":
    sys.exit(main())
