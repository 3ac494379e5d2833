#!/usr/bin/python3
"""Compares Segue's MQTT with RabbitMQ's plugin and Mosquitto. tests/bench/README.md describes the method."""

import argparse
import contextlib
import json
import os
import re
import resource
import signal
import statistics
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pika

from costs import Costs

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import BIN, SOURCE, Cluster, SingleProcess, running_cluster  # noqa: E402
from peers import listening_pids, program_path, version_of  # noqa: E402
from ports import reserve_port  # noqa: E402
from servers import RabbitMq, rabbitmq_version, server  # noqa: E402

PREFETCH = 128  # Segue's default, and the setting of the other brokers
SETTLE_SECONDS = 5  # lets RabbitMQ's processes hibernate and free their garbage
IDLE_SECONDS = 3
DRIVER_TIMEOUT = 600


class Server(NamedTuple):
    port: int
    version: str
    pids: list


# Each of the following context managers runs a broker with the user guest, and yields its Server.


@contextlib.contextmanager
def segue_cluster(directory, kind=Cluster, **options):
    with running_cluster(directory, kind, production_defaults=True, mqtt=True, **options) as cluster:
        cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        cluster.login = "guest", "guest"
        cluster.api("PUT", "permissions/%2F/guest", dict.fromkeys(("configure", "write", "read"), ".*"))
        yield cluster


@contextlib.contextmanager
def run_segue(options, directory, kind=Cluster):
    with segue_cluster(directory, kind, nodes=1) as cluster:
        yield Server(cluster.mqtt_address()[1], version_of(BIN / "segue-node"),
                     [process.pid for process in cluster.processes.values()])


def run_segue_server(options, directory):
    return run_segue(options, directory, SingleProcess)


@contextlib.contextmanager
def run_rabbitmq(options, directory):
    port = reserve_port()
    settings = [f"mqtt.listeners.tcp.1 = 127.0.0.1:{port}", f"mqtt.prefetch = {PREFETCH}"]
    # An orderly stop with thousands of queues would take minutes.
    with RabbitMq(options.rabbitmq_server, directory, plugins=["rabbitmq_mqtt"], settings=settings,
                  stop_signal=signal.SIGKILL) as broker:
        yield Server(port, rabbitmq_version(broker.ports[0]), listening_pids(broker.ports[0]))


@contextlib.contextmanager
def run_mosquitto(options, directory):
    port, config, passwords = reserve_port(), directory / "mosquitto.conf", directory / "passwords"
    subprocess.run(["mosquitto_passwd", "-b", "-c", passwords, "guest", "guest"], check=True)
    # By default, Mosquitto drops the messages for a subscriber that is 1,000 behind. `user` only affects root.
    config.write_text(f"listener {port} 127.0.0.1\npassword_file {passwords}\nuser root\nset_tcp_nodelay true\n"
                      f"persistence true\nmax_inflight_messages {PREFETCH}\nmax_queued_messages 1000000\n")
    usage = subprocess.run([options.mosquitto, "-h"], capture_output=True, text=True).stdout
    with server([options.mosquitto, "-c", config], port, directory, stop_signal=signal.SIGKILL):
        yield Server(port, re.search(r"\d+\.\d+\.\d+", usage)[0], listening_pids(port))


class Broker(NamedTuple):
    title: str
    run: object
    durability: str


BROKERS = {
    "segue": Broker("Segue", run_segue, "separate router and node: syncs before each PUBACK"),
    "single": Broker("Segue, one process", run_segue_server, "syncs before each PUBACK"),
    "rabbitmq": Broker("RabbitMQ", run_rabbitmq, "durable classic queues: does not sync before a PUBACK"),
    "mosquitto": Broker("Mosquitto", run_mosquitto, "in memory: saves a snapshot every 30 minutes"),
}


@contextlib.contextmanager
def driver(options, port, *arguments):
    """Runs mqtt_load. Yields a function that sends it an optional command, and returns its next result."""
    command = ["timeout", str(DRIVER_TIMEOUT), options.driver, str(port), *map(str, arguments)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def result(request=None):
            if request:
                print(request, file=process.stdin, flush=True)
            line = process.stdout.readline()
            if not line.startswith("{"):
                raise RuntimeError(line.strip().removeprefix("error: ") or f"exit status {process.wait()}")
            return json.loads(line)

        try:
            yield result
        finally:
            process.terminate()


def resident_bytes(pids):
    return sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids) * resource.getpagesize()


def measure_memory(options, broker):
    time.sleep(IDLE_SECONDS)
    empty = resident_bytes(broker.pids)
    with driver(options, broker.port, "devices", options.devices, options.setup_seconds) as result:
        connected = result()
        time.sleep(SETTLE_SECONDS)
        costs = Costs(broker.pids, traces=False)
        time.sleep(IDLE_SECONDS)
        measured = {"idle_cores": costs.stop()["cpu_us"] / 1e6, "empty_bytes": empty,
                    "bytes": resident_bytes(broker.pids)}
        return connected | measured | {"deliver_seconds": result("deliver")["seconds"]}


def measure_throughput(mode):
    def measure(options, broker):
        with driver(options, broker.port, mode, options.clients, options.rounds, options.seconds) as result:
            return result()

    return measure


def measure_retained(options, broker):
    with driver(options, broker.port, "retained", options.retained) as result:
        return result()


MEASURES = {"memory": measure_memory, "fan-in": measure_throughput("fan-in"), "fan-out": measure_throughput("fan-out"),
            "retained": measure_retained}


def use_amqp(address, stop):
    """Publishes a message with a confirm and gets it, until `stop` is set. Returns the seconds that each took."""
    times = []
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{address}")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        while not stop.wait(0.01):
            began = time.monotonic()
            channel.basic_publish("", "jobs", b"job", pika.BasicProperties(delivery_mode=2), mandatory=True)
            assert channel.basic_get("jobs", auto_ack=True)[2] == b"job"
            times.append(time.monotonic() - began)
    return times


def measure_reconnect(options, directory):
    """Restarts one of two routers of a replicated cluster, while an AMQP client uses the other."""
    with segue_cluster(directory, nodes=3, routers=2, replicas=3) as cluster, ThreadPoolExecutor() as pool, \
            driver(options, cluster.mqtt_address()[1], "devices", options.devices, options.setup_seconds) as result:

        def catalog_index():
            return json.loads(cluster.segue("status", "--json", "--router", cluster.endpoint("r2")))["catalog_index"]

        first = result()
        cluster.api("PUT", "queues/%2F/jobs", {"durable": True})
        stop = threading.Event()
        amqp = pool.submit(use_amqp, cluster.address("r2", "amqp"), stop)
        try:
            assert cluster.stop("r1") == 0
            cluster.wait_for_log("r2", "event=router_left ")
            before = catalog_index() + 1  # the router registers itself again
            cluster.start("r1")
            cluster.mqtt_address()
            again = result("reconnect")
        finally:
            stop.set()
        result("deliver")
        times = amqp.result()
        return again | {"first_seconds": first["seconds"], "catalog_changes": catalog_index() - before,
                        "amqp_messages": len(times), "amqp_median_ms": 1000 * statistics.median(times),
                        "amqp_longest_ms": 1000 * max(times)}


def attempt(options, title, measure):
    """Calls `measure` with a new directory. Returns its result, or a dictionary with the key "error"."""
    began = time.monotonic()
    os.sync()  # so that the previous broker's data is not written during this run
    try:
        with tempfile.TemporaryDirectory(dir=options.data_dir) as directory:
            result = measure(Path(directory).absolute())
    except (Exception, SystemExit) as error:  # server() exits if its program does not start
        result = {"error": str(error)[-500:] or repr(error)}
    print(f"{title} ({time.monotonic() - began:.0f} s): {json.dumps(result)}", file=sys.stderr)
    return result


def compare(options):
    """Returns the raw data of the report."""
    brokers = {name: {"title": BROKERS[name].title, "version": "unknown", "durability": BROKERS[name].durability}
               for name in options.brokers}
    results = {measure: {} for measure in options.measures}
    for measure in filter(MEASURES.get, options.measures):
        for name in options.brokers:
            def run(directory):
                with BROKERS[name].run(options, directory) as broker:
                    brokers[name]["version"] = broker.version
                    return MEASURES[measure](options, broker)

            results[measure][name] = attempt(options, f"{measure}, {name}", run)
    if "reconnect" in results:
        results["reconnect"]["segue"] = attempt(options, "reconnect", lambda path: measure_reconnect(options, path))
    settings = {name: getattr(options, name) for name in ("title", "devices", "clients", "retained", "seconds")}
    return settings | {"cpus": len(os.sched_getaffinity(0)), "brokers": brokers, "results": results}


def table(headings, rows):
    rows = [headings, ["---"] * len(headings), *rows]
    return "\n".join("| " + " | ".join([*row, *[""] * (len(headings) - len(row))]) + " |" for row in rows)


def markdown(data):
    results = data["results"]
    parts = ["# MQTT", f"{data['title']} on {data['cpus']} CPUs, which the brokers share with the load generator. This "
             "page is generated from [mqtt.json](mqtt.json). [README.md](README.md#mqtt) describes the method.",
             table(["broker", "version", "durability"], [broker.values() for broker in data["brokers"].values()])]

    def section(measure, title, text, headings, cells):
        if measure in results:
            rows = [[BROKERS[name].title,
                     *([f"failed: {' '.join(result['error'].split())}"] if "error" in result else cells(result))]
                    for name, result in results[measure].items()]
            parts.extend([f"## {title}", text, table(["broker", *headings], rows)])

    def to_rabbitmq(measure, value_of, result):
        other = results[measure].get("rabbitmq", {"error": "not run"})
        return "" if "error" in other else f"{value_of(result) / value_of(other):.2f}"

    def per_device(result):
        return (result["bytes"] - result["empty_bytes"]) / result["devices"]

    def rate(result):
        return statistics.mean(result["rates"])

    section("memory", f"{data['devices']:,} connected, subscribed devices",
            "Target: they fit the default memory limits, with at most half of RabbitMQ's memory per device.",
            ["devices", "KiB per device", "to RabbitMQ", "MiB in all", "idle CPU", "first connect",
             "a message to each"],
            lambda result: [f"{result['devices']:,}", f"{per_device(result) / 1024:.1f}",
                            to_rabbitmq("memory", per_device, result), f"{result['bytes'] / 2**20:,.0f}",
                            f"{100 * result['idle_cores']:.1f} %", f"{result['seconds']:.1f} s",
                            f"{result['deliver_seconds']:.1f} s"])
    for measure, title in (("fan-in", f"From {data['clients']:,} devices to one subscriber"),
                           ("fan-out", f"From one publisher to {data['clients']:,} devices")):
        section(measure, title, f"Target: at least 2 x RabbitMQ. Each round lasts {data['seconds']:g} s.",
                ["deliveries/s", "to RabbitMQ", "rounds", "CPU of the generator"],
                lambda result: [f"{rate(result):,.0f}", to_rabbitmq(measure, rate, result),
                                " / ".join(f"{value:,.0f}" for value in result["rates"]),
                                f"{100 * result['driver_cores']:.0f} %"])
    section("retained", f"A subscription that matches 10 of {data['retained']:,} retained messages",
            "Target: under 50 ms. Each cell has the median and the longest time.", ["`site/N/+`", "`site/+/alarm`"],
            lambda result: ["no retained messages for wildcards"] if "unsupported" in result else
            [f"{statistics.median(times):.1f} ms, {max(times):.1f} ms"
             for times in (result["prefix_ms"], result["scan_ms"])])
    section("reconnect", "Reconnecting after a router's restart, with three replicas",
            "Target: no catalog changes, and the AMQP client of another router keeps working. Its times are the median "
            "and the longest for a confirmed publish and a get.",
            ["sessions resumed", "time", "retries", "catalog changes", "AMQP messages", "AMQP times", "first connect"],
            lambda result: [f"{result['resumed']:,} of {result['devices']:,}", f"{result['seconds']:.1f} s",
                            f"{result['retries']:,}", str(result["catalog_changes"]), f"{result['amqp_messages']:,}",
                            f"{result['amqp_median_ms']:.0f} ms, {result['amqp_longest_ms']:.0f} ms",
                            f"{result['first_seconds']:.1f} s"])
    return "\n\n".join(part if part.startswith("|") else textwrap.fill(part, 120) for part in parts) + "\n"


def parse_options():
    measures = [*MEASURES, "reconnect"]
    parser = argparse.ArgumentParser(prog="./dev bench mqtt", description=__doc__)
    add = parser.add_argument
    add("measures", nargs="*", metavar="MEASURE", help=f"default: all of {', '.join(measures)}")
    add("--brokers", type=lambda text: text.split(","), default=list(BROKERS), help=f"default: {','.join(BROKERS)}")
    add("--devices", type=int, default=15_000, help="for memory and reconnect; default: 15,000")
    add("--setup-seconds", type=float, default=120, help="connect no further devices after this time; default: 120")
    add("--clients", type=int, default=1000, help="the devices of fan-in and fan-out; default: 1,000")
    add("--retained", type=int, default=100_000, help="a multiple of 100; default: 100,000")
    add("--rounds", type=int, default=3, help="of fan-in and fan-out; default: 3")
    add("--seconds", type=float, default=2, help="the length of each round; default: 2")
    add("--output", type=Path, help="write mqtt.json and MQTT.md to this directory")
    add("--title", default="Measured", help="the start of the report")
    add("--driver", type=program_path, default=BIN / "mqtt_load", help="the load generator")
    add("--rabbitmq-server", type=program_path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--mosquitto", type=program_path, default="mosquitto", help="the Mosquitto server")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_intermixed_args()
    options.measures = options.measures or measures
    for kind, names, known in ("measure", options.measures, measures), ("broker", options.brokers, BROKERS):
        if unknown := set(names) - set(known):
            parser.error(f"unknown {kind} {unknown.pop()}; expected one of {', '.join(known)}")
    if not options.driver.exists():
        parser.error(f"{options.driver} does not exist; ./dev bench mqtt builds it")
    if "rabbitmq" in options.brokers and options.measures != ["reconnect"] and not options.rabbitmq_server.exists():
        parser.error(f"{options.rabbitmq_server} does not exist; tests/bench/README.md shows how to install RabbitMQ")
    return options


def main():
    options = parse_options()
    # Erlang allocates memory for every allowed file.
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 65536), hard_limit))
    options.data_dir.mkdir(parents=True, exist_ok=True)
    data = compare(options)
    if options.output:
        options.output.mkdir(parents=True, exist_ok=True)
        (options.output / "mqtt.json").write_text(json.dumps(data, indent=1) + "\n")
        (options.output / "MQTT.md").write_text(markdown(data))
    print(markdown(data), end="")
    return int(any("error" in result for results in data["results"].values() for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
