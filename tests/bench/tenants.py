#!/usr/bin/python3
"""Runs expensive but legal topologies and traffic in one virtual host, while a second tenant keeps working.

Each round starts a replicated cluster. The expensive tenant builds a random topology and sends traffic through it.
Then the nodes are killed and restarted, and the administrator deletes the virtual host. Exits with 1 if a process
dies or exceeds its memory limit, or if the second tenant is not served. The longest loop iteration is only reported.
"""

import argparse
import contextlib
import random
import re
import sys
import tempfile
import threading
import time
from pathlib import Path

# First, because this folder has another module named monitoring.
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations"))

from pika import spec  # noqa: E402

from amqp_client import Closed, Connection, method_frame, properties  # noqa: E402
from cluster import Cluster, eventually, fetch  # noqa: E402
from monitoring import Scrape  # noqa: E402

MEMORY_LIMIT_MIB = 256
TARGET_SECONDS = 0.1
TRAFFIC_SECONDS = 10
NODES = ["n1", "n2", "n3"]


class Tenant:
    """The expensive tenant. It carries on with a new connection when the broker refuses something."""

    def __init__(self, cluster, generator):
        self.cluster, self.random = cluster, generator
        self.refusals = 0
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
            self.refusals += 1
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
        status = fetch(self.cluster.address(), method, "/api/" + path, body, login=("eve", "eve")).status
        self.refusals += status >= 400
        return status < 400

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


@contextlib.contextmanager
def second_tenant(cluster, waits):
    """Declares, publishes and gets in another virtual host. Appends the time of each turn to `waits`."""
    stop, errors = threading.Event(), []

    def work():
        try:
            channel = Connection(cluster.address(listener="amqp"), login=cluster.login).channel()
            channel.call(spec.Confirm.Select())
            while not stop.wait(0.1):
                began, name = time.monotonic(), f"q{len(waits)}"
                channel.declare(name)
                channel.publish(name, b"x")
                assert isinstance(channel.receive(), spec.Basic.Ack) and channel.get(name)
                channel.call(spec.Queue.Delete(queue=name))
                waits.append(time.monotonic() - began)
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert not errors, f"the second tenant failed: {errors[0]!r}"


def measure(cluster, iterations, memory, phase=""):
    for name, process in cluster.processes.items():
        iterations.append((Scrape(cluster, name)("segue_longest_loop_iteration_seconds"), name + phase))
        peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) // 1024
        memory.append((peak, name + phase))


def run_round(topology, seed, directory):
    """Returns a row of the report. Raises an exception if the cluster fails."""
    cluster = Cluster(directory / "cluster", nodes=len(NODES), replicas=len(NODES),
                      settings={"memory_limit": f"{MEMORY_LIMIT_MIB}MiB"})
    cluster.config["storage"] = {"data_dir": cluster.config["storage"]["data_dir"]}
    cluster.write_config()
    iterations, memory, waits = [], [], []
    with contextlib.closing(cluster):
        cluster.start_all()
        cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
        cluster.login = ("admin", "admin")
        cluster.api("PUT", "vhosts/eve", {"limits": {"max-bytes": 256 << 20}})
        cluster.api("PUT", "users/eve", {"password": "eve", "tags": "policymaker"})
        cluster.api("PUT", "permissions/eve/eve", dict.fromkeys(("configure", "write", "read"), ".*"))
        with second_tenant(cluster, waits):
            tenant = Tenant(cluster, random.Random(seed))
            send_traffic(tenant, TOPOLOGIES[topology](tenant))
            time.sleep(3)  # lets the last messages expire
        measure(cluster, iterations, memory)
        for name in NODES:
            cluster.kill(name)
        for name in NODES:
            cluster.start(name)
        cluster.wait_until_in_sync()
        with second_tenant(cluster, waits):
            eventually(lambda: fetch(cluster.address(), "DELETE", "/api/vhosts/eve", login=cluster.login).status == 404)
        measure(cluster, iterations, memory, ", restarted")
    (seconds, slowest), (peak, largest) = max(iterations), max(memory)
    assert peak <= MEMORY_LIMIT_MIB, f"{largest} used {peak} MiB"
    return [f"{seconds * 1000:.0f} ms ({slowest})" + (", missed" if seconds > TARGET_SECONDS else ""),
            f"{peak} MiB ({largest})", f"{max(waits):.2f} s", tenant.refusals]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("topologies", nargs="*", metavar="TOPOLOGY", help="any of: " + ", ".join(TOPOLOGIES))
    parser.add_argument("--rounds", type=int, default=3, help="rounds per topology (default 3)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="the seed of the first round")
    options = parser.parse_args()
    if unknown := set(options.topologies) - set(TOPOLOGIES):
        parser.error(f"unknown topology {unknown.pop()}")
    print(f"Seed {options.seed}\n\n| topology | seed | longest iteration | peak memory | longest turn of the second "
          "tenant | refusals |\n| --- | --- | --- | --- | --- | --- |", flush=True)
    failed = False
    for seed in range(options.seed, options.seed + options.rounds):
        for topology in options.topologies or TOPOLOGIES:
            with tempfile.TemporaryDirectory(prefix="segue-tenants-") as directory:
                try:
                    row = run_round(topology, seed, Path(directory))
                except (AssertionError, Closed, EOFError, OSError) as error:
                    failed, row = True, [f"FAILED: {str(error)[-500:]!r}"]
            print("|", " | ".join(map(str, [topology, seed, *row])), "|", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
