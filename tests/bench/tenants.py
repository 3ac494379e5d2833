#!/usr/bin/python3
"""Runs expensive but legal topologies and traffic in one virtual host, while a second tenant keeps working.

Each round starts a cluster. The expensive tenant builds a random topology and sends traffic through it. Then all
processes are killed and restarted, and the administrator deletes the virtual host. Exits with 1 if a process dies or
exceeds its memory limit, if a loop iteration takes too much CPU time, or if the second tenant is not served.
"""

import argparse
import contextlib
import random
import sys
import tempfile
import time
from pathlib import Path

# First, because this folder has another module named monitoring.
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))

from pika import spec  # noqa: E402

import tenant_generator  # noqa: E402
from amqp_client import Closed, Connection, method_frame, properties  # noqa: E402
from cluster import Cluster, fetch  # noqa: E402
from tenant_checks import Measurements, add_administrator, add_tenant, second_tenant  # noqa: E402

MEMORY_LIMIT_MIB = 256
TARGET_SECONDS = 0.1
TRAFFIC_SECONDS = 10
MAX_SECONDS = 0.5
REPLICAS = 3
# These stand for the rounds of tenant_generator.py among the topologies.
GENERATED = "generated"
GENERATED_PROTOCOLS = {f"generated_{protocol}": protocol for protocol in tenant_generator.WIRE_TENANTS}


class Tenant:
    """The expensive tenant. It carries on with a new connection when the broker refuses something."""

    def __init__(self, cluster, generator):
        self.cluster, self.random = cluster, generator
        self.connect()

    def connect(self):
        self.channel = Connection(self.cluster.address(listener="amqp"), login=("eve", "eve"), vhost="eve").channel()

    def write(self, frames):
        """Sends frames that need no reply, and waits until they are handled. Returns false after a refusal."""
        try:
            self.channel.connection.write(b"".join(frames))
            self.channel.call(exchange("amq.direct", "direct", passive=True))
            return True
        except (Closed, EOFError, OSError):
            self.channel.connection.disconnect()
            self.connect()
            return False

    def declare(self, methods):
        """Pipelines the methods until the first refusal."""
        methods = list(methods)
        for start in range(0, len(methods), 200):
            for method in methods[start:start + 200]:
                method.nowait = True
            if not self.write(method_frame(self.channel.number, method) for method in methods[start:start + 200]):
                return

    def api(self, method, path, body=None):
        fetch(self.cluster.address(), method, "/api/" + path, body, login=("eve", "eve"))

    def size(self, most):
        return self.random.randint(most // 2, most)

    def words(self, *choices):
        return ".".join(self.random.choices(choices, k=127))


def queue(name, **options):
    return spec.Queue.Declare(queue=name, **{"durable": True} | options)


def exchange(name, kind, **options):
    return spec.Exchange.Declare(exchange=name, type=kind, **options)


def binding(key="", arguments=None, to="q", source="e"):
    return spec.Queue.Bind(queue=to, exchange=source, routing_key=key, arguments=arguments)


# Each topology starts at the exchange "e". It returns a function that makes a routing key and headers.


def topic_wildcards(tenant):
    choices = tenant.random.choice([("#", "a", "b"), ("*", "a", "b"), ("#", "*", "a"), ("a",) * 30 + ("#",)])
    tenant.declare([queue("q"), exchange("e", "topic")])
    tenant.declare(binding(tenant.words(*choices)) for _ in range(tenant.size(5000)))
    return lambda: (tenant.words("a", "b"), {"CC": [tenant.words("a", "b") for _ in range(tenant.size(255))]})


def hash_weights(tenant):
    weight = str(tenant.random.choice([1000, 100_000]))
    tenant.declare([queue("q"), exchange("e", "x-consistent-hash")])
    tenant.declare(binding(weight, {"n": number}) for number in range(tenant.size(5000)))
    return lambda: (str(tenant.random.random()), {})


def header_matches(tenant):
    common = {f"h{number}": "v" for number in range(tenant.size(100))}
    tenant.declare([queue("q"), exchange("e", "headers")])
    tenant.declare(binding("", common | {"x-match": tenant.random.choice(["all", "any"]), "n": number})
                   for number in range(tenant.size(5000)))
    return lambda: ("", common | {f"other{number}": tenant.random.random() > 0.5 for number in range(2000)})


def exchange_graph(tenant):
    names = ["e"] + [f"e{number}" for number in range(tenant.size(1000))]
    tenant.declare([queue("q")] + [exchange(name, "topic") for name in names] + [binding("#", source=names[-1])])
    tenant.declare(spec.Exchange.Bind(destination=destination, source=source, routing_key="#")
                   for source in names for destination in tenant.random.sample(names, 10))
    return lambda: (tenant.words("a", "b"), {"CC": [tenant.words("a", "b") for _ in range(tenant.size(255))]})


def fan_out(tenant):
    arguments = tenant.random.choice([{}, {"x-message-ttl": 2000}, {"x-max-length": 1}])
    tenant.declare([exchange("e", "fanout")])
    tenant.declare(method for number in range(tenant.size(5000))
                   for method in (queue(f"q{number}", arguments=arguments), binding(to=f"q{number}")))
    return lambda: ("", {})


def dead_letter_loops(tenant):
    arguments = {"x-message-ttl": 1, "x-dead-letter-exchange": "e"}
    tenant.declare([exchange("e", "fanout")])
    tenant.declare(method for number in range(tenant.size(40))
                   for method in (queue(f"q{number}", arguments=arguments), binding(to=f"q{number}")))
    return lambda: ("", {})


def long_arguments(tenant):
    length = tenant.random.choice([200, 1000, 30_000])
    tenant.declare([queue("q"), exchange("e", "direct")])
    tenant.declare(binding(str(number), {"a": [None] * length}) for number in range(3_000_000 // length))
    return lambda: ("0", {"a": [None] * 30_000})


def auto_delete_cascade(tenant):
    tenant.declare([queue("q", exclusive=True), queue("other"), exchange("e", "direct", auto_delete=True),
                    binding(to="other")])
    tenant.declare(binding(str(number)) for number in range(tenant.size(20_000)))
    tenant.declare(queue(f"own{number}", exclusive=True) for number in range(tenant.size(3000)))
    return lambda: ("0", {})


def backtracking_policies(tenant):
    names = ["q"] + [f"{'a' * 240}!{number}" for number in range(tenant.size(2000))]
    tenant.declare([queue(name) for name in names] + [exchange("e", "fanout"), binding()])
    for number in range(tenant.size(200)):
        pattern = tenant.random.choice(["^(a+)+$", "(?=a)(a|aa)*b", "(.*a){20}c", "(.?){200}b"])
        tenant.api("PUT", f"policies/eve/p{number}", {"pattern": pattern, "definition": {"max-length": 1000}})
    tenant.api("GET", "queues/eve?page=1&use_regex=true&name=%28a%7Caa%29%2Ab")
    return lambda: ("", {})


TOPOLOGIES = {function.__name__: function for function in (
    topic_wildcards, hash_weights, header_matches, exchange_graph, fan_out, dead_letter_loops, long_arguments,
    auto_delete_cascade, backtracking_policies)}


def send_traffic(tenant, make_message):
    """Publishes directly, as dead letters, and between changes of the topology."""
    tenant.declare([queue("source", arguments={"x-message-ttl": 1000, "x-dead-letter-exchange": "e"}),
                    exchange("in", "fanout"), binding(to="source", source="in")])
    deadline = time.monotonic() + TRAFFIC_SECONDS
    while time.monotonic() < deadline:
        key, headers = make_message()
        entry = tenant.random.choice(["e", "in"])
        tenant.write(tenant.channel.publish_frames(key, b"x", entry, properties(headers=headers | {"n": number}))
                     for number in range(tenant.random.choice([1, 20])))
        tenant.declare([queue("extra"), binding("1", {"n": tenant.random.randrange(1 << 30)}, to="extra")])
        tenant.api("GET", tenant.random.choice(["queues/eve?page=1", "bindings/eve", "exchanges/eve"]))
    tenant.channel.connection.disconnect()


def run_topology(topology, seed, directory):
    """Returns the Measurements of a round. Raises an exception if the cluster fails."""
    cluster = Cluster(directory / "cluster", nodes=REPLICAS, replicas=REPLICAS,
                      settings={"memory_limit": f"{MEMORY_LIMIT_MIB}MiB"})
    cluster.config["storage"] = {"data_dir": cluster.config["storage"]["data_dir"]}
    cluster.write_config()
    measurements = Measurements(cluster, MEMORY_LIMIT_MIB)
    with contextlib.closing(cluster):
        cluster.start_all()
        add_administrator(cluster)
        add_tenant(cluster, "eve", {"max-bytes": 256 << 20})
        with second_tenant(cluster, measurements.waits):
            tenant = Tenant(cluster, random.Random(seed))
            send_traffic(tenant, TOPOLOGIES[topology](tenant))
            time.sleep(3)  # lets the last messages expire
        measurements.restart_and_delete("eve")
    return measurements


def report(name, seed, run):
    """Calls `run` with a directory and a function for log lines, and prints a row. Returns true if it has passed."""
    lines = []
    with tempfile.TemporaryDirectory(prefix="segue-tenants-") as directory:
        try:
            measured = run(Path(directory), lines.append)
            (seconds, slowest), (peak, largest) = measured.iteration, measured.memory
            assert seconds <= MAX_SECONDS, f"a loop iteration of {slowest} took {seconds:.2f} s of CPU time"
            passed, row = True, [f"{seconds * 1000:.0f} ms ({slowest})" + ", missed" * (seconds > TARGET_SECONDS),
                                 f"{peak} MiB ({largest})", f"{max(measured.waits):.2f} s"]
        except (AssertionError, Closed, EOFError, OSError) as error:
            passed, row = False, [f"FAILED: {str(error)[-500:]!r}"]
            print(*lines, sep="\n", file=sys.stderr)
    print("|", " | ".join(map(str, [name, seed, *row])), "|", flush=True)
    return passed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names = [*TOPOLOGIES, GENERATED, *GENERATED_PROTOCOLS]
    parser.add_argument("topologies", nargs="*", metavar="TOPOLOGY", help="any of: " + ", ".join(names))
    parser.add_argument("--rounds", type=int, help="rounds per topology (default 3, and 40 for the generated ones)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="the seed of the first round")
    options = parser.parse_args()
    if unknown := set(options.topologies) - set(names):
        parser.error(f"unknown topology {unknown.pop()}")
    print(f"Seed {options.seed}\n\n| topology | seed | longest iteration | peak memory | longest turn of the second "
          "tenant |\n| --- | --- | --- | --- | --- |", flush=True)
    passed = True
    for name in options.topologies or names:
        seeds = range(options.seed, options.seed + (options.rounds or (3 if name in TOPOLOGIES else 40)))
        if name in GENERATED_PROTOCOLS:
            for seed in seeds:
                passed &= report(name, seed, lambda directory, log: tenant_generator.run_wire_round(
                    GENERATED_PROTOCOLS[name], seed, directory, seconds=2, replicas=REPLICAS if seed % 4 == 0 else None,
                    log=log))
            continue
        if name != GENERATED:
            for seed in seeds:
                passed &= report(name, seed, lambda directory, _: run_topology(name, seed, directory))
            continue
        with tenant_generator.exploration() as explorer:
            for seed in seeds:
                replicas = REPLICAS if seed % 4 == 0 else None
                passed &= report(name, seed, lambda directory, log: tenant_generator.run_round(
                    explorer, seed, directory, seconds=2, replicas=replicas, log=log))
    return int(not passed)


if __name__ == "__main__":
    sys.exit(main())
