"""Measures partitions, fairness and streams over AMQP. Each row compares two runs on this machine."""

import argparse
import contextlib
import json
import math
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/operations/support"))

import servers  # noqa: E402
from amqp_client import properties  # noqa: E402
from cluster import BIN, eventually, running_cluster  # noqa: E402
from queue_helpers import open_channel, status  # noqa: E402

QUEUE = "bench-0"
KEYED = {"key-source": "correlation-id"}
CPU_PERCENT = 5
MEMORY_LIMIT_MIB = 256
# A quiet message that has not arrived by then shares the noisy key's lane, and counts as never delivered.
QUIET_TIMEOUT = 0.1


def start_load(address, kind, mode, **settings):
    command = [BIN / "peer_load", kind, f"amqp://{address}", mode, *(f"{name}={value}" for name, value in settings.items())]
    return subprocess.Popen(command, stdout=subprocess.PIPE)


def result_of(process):
    output, _ = process.communicate()
    assert process.returncode == 0
    return json.loads(output)


def load(cluster, *arguments, **settings):
    return result_of(start_load(amqp(cluster), *arguments, **settings))


def fill(cluster, kind, messages, **settings):
    assert load(cluster, kind, "publish", messages=messages, seconds=600, keep=1, **settings)["confirmed"] == messages


def amqp(cluster):
    return cluster.address(listener="amqp")


def set_policy(cluster, definition):
    cluster.api("PUT", "policies/%2F/p", {"pattern": "^bench-", "definition": definition})


@contextlib.contextmanager
def segue(policy=None, nodes=1, **options):
    with running_cluster(SOURCE / "build", nodes=nodes, production_defaults=True, **options) as cluster:
        if policy:
            set_policy(cluster, policy)
        if (count := (policy or {}).get("partitions", 1)) > 1:
            open_channel(cluster).declare(QUEUE, arguments={"x-queue-type": "classic"})
            eventually(lambda: len(status(cluster, QUEUE).get("partitions", [])) == count)
        yield cluster


@contextlib.contextmanager
def cpu_quota(pid):
    """Limits a process to CPU_PERCENT of one core. Requires root."""
    version2 = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    root = Path("/sys/fs/cgroup", "" if version2 else "cpu")
    group = root / f"segue-bench.{pid}"
    group.mkdir()
    try:
        (group / "cgroup.procs").write_text(str(pid))
        (group / ("cpu.max" if version2 else "cpu.cfs_quota_us")).write_text(str(CPU_PERCENT * 1000))
        yield
    finally:
        (root / "cgroup.procs").write_text(str(pid))
        group.rmdir()


def process_figure(cluster, file, name):
    return int(re.search(rf"^{name}:\s+(\d+)", Path(f"/proc/{cluster.processes['n1'].pid}/{file}").read_text(), re.M)[1])


# Each measure yields rows of a title, the figure, the figure to compare it with, and the target.


def partitions():
    def rate(count):
        with segue(KEYED | {"partitions": count}, nodes=count) as cluster, contextlib.ExitStack() as quotas:
            for node in cluster.config["nodes"]:
                quotas.enter_context(cpu_quota(cluster.processes[node["id"]].pid))
            # The windows cover a node's pause between two periods of its quota.
            return load(cluster, "classic", "both", seconds=5, keys=10_000, window=4000 * count, prefetch=4000 * count)["rate"]

    yield "8 partitions on 8 nodes against 1 on 1, messages/s", rate(8), rate(1), "at least 6"


def resize():
    for title, before, after in ("split", 1, 8), ("merge", 8, 4):
        with segue(KEYED | {"partitions": before}, nodes=2) as cluster:
            fill(cluster, "classic", 1 << 20, keys=10_000)
            paced = {"rate": 1000, "seconds": 3, "keys": 10_000, "keep": 1}
            load(cluster, "classic", "publish", **paced)  # the nodes are still writing the backlog
            steady = load(cluster, "classic", "publish", **paced)
            publisher = start_load(amqp(cluster), "classic", "publish", **paced)
            time.sleep(1)
            set_policy(cluster, KEYED | {"partitions": after})
            eventually(lambda: status(cluster, QUEUE).get("partitions", [{}])[0].get("count") == after)
            assert publisher.poll() is None, "the resize took longer than the measurement"
            yield (f"longest confirm during a {title} of 1 GiB against none, ms", result_of(publisher)["max_ms"],
                   steady["max_ms"], "under 100 ms")


def quiet_latency(backlog):
    with segue(KEYED | {"fair": True}) as cluster:
        fill(cluster, "classic", max(backlog, 1), keys=1)
        publisher, consumer = open_channel(cluster), open_channel(cluster, prefetch=1)
        consumer.consume(QUEUE)
        latencies = []
        for number in range(3000):
            key = f"quiet-{number}"
            started = time.monotonic()
            publisher.publish(QUEUE, key.encode(), encoded=properties(delivery_mode=2, correlation_id=key))
            latencies.append(math.inf)
            while time.monotonic() < started + QUIET_TIMEOUT:
                message = consumer.receive()
                consumer.ack(message.method.delivery_tag)
                if message.body == key.encode():
                    latencies[-1] = time.monotonic() - started
                    break
        return [sorted(part)[950] * 1000 for part in (latencies[:1000], latencies[-1000:])]


def fairness():
    def rate(policy):
        with segue(policy) as cluster:
            return load(cluster, "classic", "both", seconds=4, keys=10_000)["rate"]

    # During the first 1,000 keys, the node is still writing the backlog to its segments.
    for when, *figures in zip(("just published", "waiting"), quiet_latency(1_000_000), quiet_latency(0)):
        yield f"p95 delivery of quiet keys beside 1,000,000 messages, {when}, against none, ms", *figures, "at most 3"
    yield "a fair queue with 10,000 keys against an ordinary one, messages/s", rate(KEYED | {"fair": True}), rate(None), "at least 0.5"


def streams():
    with tempfile.TemporaryDirectory(dir=SOURCE / "build") as directory, segue() as cluster, servers.rabbitmq(
            SOURCE / "build/rabbitmq/bin/rabbitmq-server", Path(directory)) as port:
        for readers in 1, 10:
            rates = [result_of(start_load(address, "stream", "both", seconds=4, readers=readers))["rate"]
                     for address in (amqp(cluster), f"127.0.0.1:{port}")]
            yield f"a stream with {readers} reading against RabbitMQ's, messages/s", *rates, "at least 3"


def stream_disk():
    def written(readers):
        with segue() as cluster:
            load(cluster, "stream", "both", messages=30_000, seconds=600, readers=readers, keep=1)
            cluster.restart("n1")
            return eventually(lambda: status(cluster, QUEUE).get("disk_bytes")) / 2**20

    yield "a stream's files with 100 readers against 1, MiB", written(100), written(1), "1"


def replay():
    with segue(settings={"memory_limit": f"{MEMORY_LIMIT_MIB}MiB"}) as cluster:
        messages = 5 << 20
        fill(cluster, "stream", messages)
        cluster.api("PUT", "vhosts/other")

        def confirm_p99():
            return result_of(start_load(amqp(cluster) + "/other", "classic", "both", rate=1000, seconds=4))["p99_ms"]

        confirm_p99()  # the node is still writing the stream
        idle = confirm_p99()
        reader = start_load(amqp(cluster), "stream", "drain", messages=messages, seconds=600)
        busy = confirm_p99()
        assert reader.poll() is None and result_of(reader)["consumed"] == messages
        yield "confirm p99 of a queue during a replay of 5 GiB against none, ms", busy, idle, "at most 2"
        yield ("the node's peak memory against its limit, MiB", process_figure(cluster, "status", "VmHWM") / 1024,
               MEMORY_LIMIT_MIB, "at most 1")


MEASURES = {function.__name__: function for function in (partitions, resize, fairness, streams, stream_disk, replay)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measures", nargs="*", metavar="MEASURE", help=f"any of {', '.join(MEASURES)} (default: all)")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if unknown := set(options.measures) - set(MEASURES):
        parser.error(f"unknown measure: {', '.join(unknown)}")
    print("| measure | every round | compared with | median ratio | target |\n| --- | --- | --- | ---: | --- |")
    for name in options.measures or MEASURES:
        for rows in zip(*(list(MEASURES[name]()) for _ in range(options.rounds))):
            titles, figures, baselines, targets = zip(*rows)
            ratio = statistics.median(figure / baseline for figure, baseline in zip(figures, baselines))
            columns = (" / ".join(f"{value:,.{0 if value >= 100 else 2}f}" for value in values)
                       for values in (figures, baselines))
            print(f"| {titles[0]} | {' | '.join(columns)} | {ratio:.2f} | {targets[0]} |", flush=True)


if __name__ == "__main__":
    main()
