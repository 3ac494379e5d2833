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
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import peers_report
from costs import Costs

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import BIN, SOURCE, Cluster, SingleProcess, running_cluster  # noqa: E402
from ports import reserve_port  # noqa: E402
from servers import RabbitMq, make_certificate, rabbitmq_version, server  # noqa: E402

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
    "1000-queues": Workload("1,000 queues", "both", "queues=1000 window=5000", skips=("quorum", "quorum3", "nats")),
    "one-at-a-time": Workload("one publish at a time", "publish", "window=1"),
    "prefetch-1": Workload("prefetch 1", "consume", "prefetch=1 messages=10000"),
    "latency": Workload("confirm at 1,000/s", "both", "rate=1000"),
    "backlog": Workload("16 KiB into a backlog", "publish", f"size=16384 messages={(1 << 30) // 16384}"),
    "connections": Workload("1,000 connections, one publish each", "publish", "connections=1000 window=1"),
    **{name: Workload(*details, skips=("segue", "nats", "redis")) for name, details in {
        "rpc-1": ("request and reply, 1 caller", "requests", "prefetch=10"),
        "rpc-50": ("request and reply, 50 callers", "requests", "prefetch=10 connections=50"),
        "rpc-own-queue": ("request and reply through an exclusive queue", "queued-replies", "prefetch=10"),
        "broadcast-20": ("deliveries of a broadcast to 20 exclusive queues", "broadcasts", "connections=20"),
        "broadcast-20-large": ("deliveries of a broadcast to 20 exclusive queues, 64 KiB", "broadcasts",
                               "connections=20 size=65536"),
        "work-queue": ("work queue, each message acked alone", "tasks", "window=200 prefetch=200"),
        "fire-and-forget": ("publishing without confirms", "notices", ""),
        "confirm-each-1": ("1 publisher that waits for each confirm", "tasks", "window=1 prefetch=200"),
        "confirm-each-50": ("50 publishers that wait for each confirm", "tasks",
                            "window=1 prefetch=200 connections=50"),
        "large": ("work queue, 1 MiB", "tasks", "window=8 prefetch=8 size=1048576"),
        "workers-1": ("1 worker, prefetch 1", "workers", "prefetch=1 messages=150000"),
        "workers-100": ("100 workers, prefetch 1", "workers", "prefetch=1 messages=200000 connections=100"),
        "get": ("basic.get", "gets", "messages=150000"),
        "connect": ("a connection per request", "connects", "connections=4"),
        "steady-200": ("200 messages/s", "tasks", "prefetch=200 rate=200"),
        "steady-2000": ("2,000 messages/s", "tasks", "prefetch=200 rate=2000"),
        "bulk-alone": ("a bulk publisher alone", "workers", "prefetch=1 queues=2 bulk=262144 seconds=8"),
        "beside-backlog": ("2,000 messages/s beside a bulk publisher", "tasks",
                           "prefetch=200 rate=2000 queues=2 bulk=262144 seconds=8"),
    }.items()},
}


def version_of(program):
    output = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    return re.search(r"\d+\.\d+\.\d+", output)[0]


class Server(NamedTuple):
    address: object  # a port or an AMQP URL
    version: str
    tls_port: int = 0
    pids: tuple = ()  # of the processes whose costs are reported


def listening_pids(port):
    sockets = subprocess.check_output(["ss", "-Hltnp", f"sport = :{port}"], text=True)
    return tuple({int(pid) for pid in re.findall(r"pid=(\d+)", sockets)})


# Each of the following context managers runs a server, and yields its Server.


@contextlib.contextmanager
def run_segue(options, directory, amqp=False, kind=Cluster, replicas=None):
    certificate, key = make_certificate(directory)
    # Clients use TCP. A single node is reached over a Unix socket, as with `segue up`. Replicas are linked as with
    # `segue cluster init`: over TCP, and encrypted.
    with running_cluster(directory, kind, nodes=replicas or 1, replicas=replicas, production_defaults=True,
                         host="127.0.0.1" if replicas else None, encrypted=bool(replicas),
                         router={"endpoint": f"tcp://127.0.0.1:{reserve_port()}", "amqps_listen": "127.0.0.1:0"},
                         settings={"tls": {"certificate_file": certificate, "key_file": key}}) as cluster:
        addresses = cluster.address(listener="amqp") if amqp else cluster.endpoint(), cluster.address(listener="amqps")
        port, tls_port = (int(address.rpartition(":")[2]) for address in addresses)
        yield Server(port, version_of(BIN / "segue-node"), tls_port, [each.pid for each in cluster.processes.values()])


@contextlib.contextmanager
def run_rabbitmq(options, directory, nodes=1):
    directory /= f"rabbitmq-{nodes}"
    directory.mkdir()
    tls = reserve_port(), *make_certificate(directory)
    with RabbitMq(options.rabbitmq_server, directory, nodes, tls=tls) as cluster:
        pids = [pid for port in cluster.ports for pid in listening_pids(port)]
        yield Server(cluster.ports[0], rabbitmq_version(cluster.ports[0]), tls[0], pids)


def run_rabbitmq_cluster(options, directory):
    return run_rabbitmq(options, directory, nodes=3)


@contextlib.contextmanager
def run_nats(options, directory):
    port = reserve_port()
    settings = ["--addr", "127.0.0.1", "--port", str(port), "--jetstream", "--store_dir", directory]
    with server([options.nats_server, *settings], port, directory):
        yield Server(port, version_of(options.nats_server))


@contextlib.contextmanager
def run_redis(options, directory):
    port = reserve_port()
    settings = ["--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always"]
    with server([options.redis_server, *settings], port, directory):
        yield Server(port, version_of(options.redis_server))


def run_elsewhere(url):
    """Returns a context manager like those above for a broker that is already running."""
    parts = urlsplit(url)
    pids = listening_pids(parts.port or 5672) if parts.hostname in ("127.0.0.1", "localhost") else ()
    return lambda options, directory: contextlib.nullcontext(Server(url, "unknown", pids=pids))


class Broker(NamedTuple):
    title: str
    run: object
    durability: str
    adapter: str = ""  # the driver's name for the broker, if it differs


BROKERS = {
    "segue": Broker("Segue", run_segue, "defaults: syncs before each confirm"),
    "amqp": Broker("Segue over AMQP", partial(run_segue, amqp=True),
                   "separate router and node: syncs before each confirm", adapter="classic"),
    "single": Broker("Segue, one process", partial(run_segue, amqp=True, kind=SingleProcess),
                     "over AMQP: syncs before each confirm", adapter="classic"),
    "single-native": Broker("Segue, one process, native", partial(run_segue, kind=SingleProcess),
                            "over ZeroMQ: syncs before each confirm", adapter="segue"),
    "classic": Broker("RabbitMQ classic", run_rabbitmq,
                      "durable queue, persistent messages: RabbitMQ 4 does not sync before a confirm"),
    "quorum": Broker("RabbitMQ quorum", run_rabbitmq, "one member: syncs before each confirm"),
    "replicated": Broker("Segue, three replicas", partial(run_segue, amqp=True, replicas=3),
                         "over AMQP, with encrypted links in the cluster: all three replicas sync before each confirm",
                         adapter="classic"),
    "replicated-native": Broker("Segue, three replicas, native", partial(run_segue, replicas=3),
                                "over ZeroMQ, with encrypted links in the cluster: all three replicas sync before each "
                                "confirm", adapter="segue"),
    "classic3": Broker("RabbitMQ cluster, classic", run_rabbitmq_cluster,
                       "the default queues of a cluster of three: one copy, and no sync before a confirm",
                       adapter="classic"),
    "quorum3": Broker("RabbitMQ, three replicas", run_rabbitmq_cluster,
                      "quorum queues, with unencrypted links: two of three members sync before each confirm; "
                      "exclusive queues have one copy",
                      adapter="quorum"),
    "nats": Broker("NATS JetStream", run_nats, "file storage, defaults: does not sync before a confirm"),
    "redis": Broker("Redis streams", run_redis, "`appendfsync always`: syncs before each reply"),
}


def start_servers(options, directory, stack):
    """Starts each server once. Returns the Server of each broker whose server started."""
    started = {}
    for run in dict.fromkeys(BROKERS[name].run for name in options.brokers):
        try:
            started[run] = stack.enter_context(run(options, directory))
        except (Exception, SystemExit) as error:  # server() exits if its program does not start
            print(error, file=sys.stderr)
    return {name: started[BROKERS[name].run] for name in options.brokers if BROKERS[name].run in started}


def measure(options, broker, server, workload, traces=False):
    """Returns the driver's result, or a dictionary with the key "error". `traces` also counts system calls."""

    def drive(mode):
        address = server.tls_port if "tls=1" in workload.settings else server.address
        command = ["timeout", "--verbose", str(options.seconds + SETUP_TIMEOUT), options.driver,
                   BROKERS[broker].adapter or broker, str(address), mode, f"seconds={options.seconds}",
                   *workload.settings.split()]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    # Data that the previous broker has not synced would otherwise be written during this run.
    os.sync()
    line, totals = "", {}
    with drive(workload.mode) as run, contextlib.ExitStack() as stack:
        for line in run.stdout:
            if line == "begin\n" and server.pids:
                costs = stack.enter_context(Costs(server.pids, traces))
            elif line == "end\n" and server.pids:
                totals = costs.stop()
    if run.returncode == 0:
        result = json.loads(line)
        return result | {name: total / result["rate"] for name, total in totals.items() if result["rate"]}
    drive("clean").communicate()
    return {"error": line.strip().removeprefix("error: ") or f"exit status {run.returncode}"}


def compare(options, servers):
    """Runs every round, and returns the raw data of the report."""
    runs = {name: {broker: [] for broker in options.brokers
                   if {broker, BROKERS[broker].adapter}.isdisjoint(WORKLOADS[name].skips)
                   and (name != "tls" or broker not in options.amqp)}
            for name in options.workloads}
    for number in range(options.rounds):
        for name, results in runs.items():
            for broker in reversed(results) if number % 2 else results:
                if broker in servers:
                    result = measure(options, broker, servers[broker], WORKLOADS[name])
                    # Tracing slows every system call, so it gets a run of its own.
                    if number == 0 and "cpu_us" in result:
                        traced = measure(options, broker, servers[broker], WORKLOADS[name], traces=True)
                        result |= {key: traced[key] for key in traced.keys() & {"syscalls"}}
                else:
                    result = {"error": "the server did not start"}
                print(f"round {number + 1}, {name}, {broker}: {json.dumps(result)}", file=sys.stderr)
                results[broker].append(result)
    return {
        "title": re.sub(r"//[^/@ ]*@", "//", options.title),  # without the logins in URLs
        "cpus": len(os.sched_getaffinity(0)),
        "rounds": options.rounds,
        "seconds": options.seconds,
        "brokers": {name: {"title": BROKERS[name].title,
                           "version": servers[name].version if name in servers else "unknown",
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
    add("--amqp", action="append", default=[], metavar="NAME=URL",
        help="also measure the AMQP broker that is running at this amqp:// URL; may be repeated")
    add("--rounds", type=int, default=3, help="default: 3")
    add("--seconds", type=float, default=2, help="the length of each run; default: 2")
    add("--output", type=Path, help="write peers.json, PEERS.md and peers.svg to this directory")
    add("--name", default="peers", help="the name of those three files, instead of `peers`")
    add("--title", default="", help="the first line of the report")
    add("--driver", type=program_path, default=BIN / "peer_load", help="the load driver")
    add("--rabbitmq-server", type=program_path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--nats-server", type=program_path, default="nats-server", help="the NATS server")
    add("--redis-server", type=program_path, default="redis-server", help="the Redis or Valkey server")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_intermixed_args()
    options.workloads = options.workloads or list(WORKLOADS)
    if not all(re.match(r"[\w-]+=amqp://", each) for each in options.amqp):
        parser.error("--amqp expects NAME=amqp://HOST:PORT")
    options.amqp = dict(each.split("=", 1) for each in options.amqp)
    BROKERS.update({name: Broker(name, run_elsewhere(url), "unknown", "classic") for name, url in options.amqp.items()})
    options.brokers = list(dict.fromkeys([*options.brokers, *options.amqp]))
    for kind, names, known in ("workload", options.workloads, WORKLOADS), ("broker", options.brokers, BROKERS):
        if unknown := set(names) - set(known):
            parser.error(f"unknown {kind} {unknown.pop()}; expected one of {', '.join(known)}")
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    if not options.driver.exists():
        parser.error(f"{options.driver} does not exist; ./dev bench --peers builds it")
    if {"classic", "quorum", "classic3", "quorum3"} & set(options.brokers) and not options.rabbitmq_server.exists():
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
        report = peers_report.markdown(data, options.name)
        print(report, end="")
        if options.output:
            options.output.mkdir(parents=True, exist_ok=True)
            (options.output / f"{options.name}.json").write_text(json.dumps(data, indent=1) + "\n")
            (options.output / f"{options.name.upper()}.md").write_text(report)
            (options.output / f"{options.name}.svg").write_text(peers_report.chart(data))
    return 1 if peers_report.failures(data) else 0


if __name__ == "__main__":
    sys.exit(main())
