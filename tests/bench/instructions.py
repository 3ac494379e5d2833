#!/usr/bin/python3
"""Compares the instructions per message of this build and another one, in a cluster with many idle queues.

Prints a Markdown table. The router and the node run under Callgrind, which slows them down many times over. Periodic
work, such as sampling the history, is therefore measured while they are idle, and subtracted from each workload.
"""

import argparse
import contextlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
import amqp_client  # noqa: E402
import mqtt_client  # noqa: E402
from cluster import BIN, SOURCE, Cluster, SingleProcess  # noqa: E402

IDLE_SECONDS = 20


def amqp_load(cluster, messages, *settings):
    """Publishes with confirms and consumes. `settings` are those of peer_load."""
    port = cluster.address(listener="amqp").split(":")[1]
    subprocess.run([BIN / "peer_load", "classic", port, "both", f"messages={messages}", "seconds=600", *settings],
                   check=True, stdout=subprocess.DEVNULL)


def unconfirmed_load(cluster, messages, batch, has_groups=False):
    """Publishes persistent messages over AMQP without confirms, and consumes them in rounds of `batch`."""
    queue = "groups" if has_groups else "unconfirmed"
    with contextlib.closing(amqp_client.Connection(cluster.address(listener="amqp"))) as connection:
        channel = connection.channel()
        channel.declare(queue, arguments={"x-message-groups": True, "x-key-source": "correlation-id"} if has_groups
                        else {})
        channel.consume(queue)
        keys = (amqp_client.properties(delivery_mode=2, correlation_id=str(one % 10)) for one in range(batch))
        publishes = b"".join(channel.publish_frames(queue, bytes(1024), encoded=key) for key in keys)
        for _ in range(messages // batch):
            connection.write(publishes)
            channel.ack(max(channel.receive().method.delivery_tag for _ in range(batch)), multiple=True)


def native_load(cluster, messages, *options):
    """Publishes with confirms and consumes. `options` are those of `segue bench`."""
    # Under Callgrind, this can take longer than Cluster.segue() waits.
    assert cluster.spawn("bench", "--consumers", "1", "--count", messages, *options).wait() == 0


def mqtt_load(cluster, messages, batch):
    """Publishes with QoS 1 to one subscriber. Sends `batch` publishes, or their acknowledgements, in one write."""
    address, version, ids = cluster.address(listener="mqtt"), mqtt_client.V5, range(1, batch + 1)
    publishes = b"".join(mqtt_client.publish_packet(version, "load", bytes(1024), 1, packet_id=one) for one in ids)
    with mqtt_client.Client(address) as publisher, mqtt_client.Client(address) as subscriber:
        subscriber.subscribe("load", qos=1)
        for _ in range(messages // batch):
            publisher.send(publishes)
            for _ in ids:
                publisher.receive(mqtt_client.PUBACK)
            subscriber.send(b"".join(mqtt_client.ack_packet(version, mqtt_client.PUBACK, message.packet_id)
                                     for message in subscriber.messages(batch, ack=False)))


# The load, its number of messages, and its other arguments.
WORKLOADS = {
    "one message at a time": (amqp_load, 3000, "window=1"),
    "batches to one queue": (amqp_load, 100_000),
    "batches to 1,000 queues": (amqp_load, 20_000, "queues=1000"),
    "without confirms, one message at a time": (unconfirmed_load, 3000, 1),
    "without confirms, batches to one queue": (unconfirmed_load, 20_000, 100),
    "without confirms, batches with 10 groups": (unconfirmed_load, 20_000, 100, True),
    "native, one message at a time": (native_load, 3000, "--window", "1"),
    "native, batches to one queue": (native_load, 100_000),
    "MQTT, one message at a time": (mqtt_load, 3000, 1),
    "MQTT, batches to one queue": (mqtt_load, 20_000, 100),
}


class CountedCluster(Cluster):
    def __init__(self, directory, programs):
        super().__init__(directory, nodes=1, production_defaults=True, mqtt=True, settings={"shards": 8})
        self.programs = programs

    def command(self, name):
        program, *arguments = super().command(name)
        return ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no",
                f"--callgrind-out-file={self.directory / name}.counts", self.programs / program.name, *arguments]

    def control(self, *arguments):
        subprocess.run(["callgrind_control", *arguments, *(str(process.pid) for process in self.processes.values())],
                       check=True, capture_output=True)

    def count(self, action):
        """Returns the instructions of the router and the node during `action`, and its duration in seconds."""
        self.control("--zero")
        start = time.monotonic()
        action()
        self.control("--dump")
        total = 0
        for dump in self.directory.glob("*.counts.*"):
            total += int(re.search(r"^totals: (\d+)", dump.read_text(), re.M)[1])
            dump.unlink()
        return total, time.monotonic() - start

    def per_idle_second(self):
        total, seconds = self.count(lambda: time.sleep(IDLE_SECONDS))
        return total / seconds

    def per_message(self, idle, load, messages, *arguments):
        total, seconds = self.count(lambda: load(self, messages, *arguments))
        return (total - idle * seconds) / messages


class CountedServer(CountedCluster, SingleProcess):
    pass


def measure(programs, kind, options):
    """Returns the result of each round, by workload."""
    with tempfile.TemporaryDirectory(dir=SOURCE / "build") as directory, \
            contextlib.closing(kind(Path(directory) / "cluster", programs)) as cluster:
        cluster.start_all()
        cluster.api("POST", "definitions", {"queues": [{"name": f"q{i}"} for i in range(options.queues)]})
        cluster.control("--instr=on")
        idle = cluster.per_idle_second()
        counts = {name: [cluster.per_message(idle, *workload) for _ in range(options.rounds)]
                  for name, workload in WORKLOADS.items() if re.search(options.only, name)}
        return {"idle, per second": [idle]} | counts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", type=Path, help="the directory with the other build's programs")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--queues", type=int, default=10_000, help="the number of idle queues; default: 10,000")
    parser.add_argument("--only", default="", metavar="REGEX", help="run the workloads whose names match")
    parser.add_argument("--server", action="store_true", help="run this build as one segue-server")
    options = parser.parse_args()
    with ThreadPoolExecutor() as pool:
        kinds = CountedServer if options.server else CountedCluster, CountedCluster
        ours, theirs = pool.map(measure, (BIN, options.baseline), kinds, [options] * 2)
    print("| workload | this build | baseline | ratio of the medians |\n| --- | --- | --- | ---: |")
    for name in ours:
        rounds = (" / ".join(f"{value:,.0f}" for value in counts[name]) for counts in (ours, theirs))
        ratio = statistics.median(ours[name]) / statistics.median(theirs[name])
        print(f"| {name} | {' | '.join(rounds)} | {ratio:.3f} |")


if __name__ == "__main__":
    main()
