"""Kills a node that has written to many queues, and measures the time until it serves again."""

import argparse
import os
import signal
import sys
import time
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/operations/support"))

from pika import spec  # noqa: E402

from amqp_client import Closed, Connection, method_frame, properties  # noqa: E402
from cluster import eventually, running_cluster  # noqa: E402

TARGET_SECONDS = 10
TIMEOUT = 900
BATCH = 500
FAIR_LANES = 64


class Workload:
    """Queues on one node, and the number of confirmed messages that they hold."""

    def __init__(self, cluster, count):
        self.cluster, self.count = cluster, count
        self.queues, self.messages = [], 0

    def channel(self):
        return Connection(self.cluster.address(listener="amqp")).channel()

    def declare(self, count, arguments=None):
        self.queues = [f"q{number}" for number in range(count)]
        channel = self.channel()
        for first in range(0, count, BATCH):
            names = self.queues[first:first + BATCH]
            methods = (spec.Queue.Declare(queue=name, durable=True, nowait=True, arguments=arguments) for name in names)
            channel.connection.write(b"".join(method_frame(channel.number, method) for method in methods))
            channel.ready(names[-1])

    def publish(self, keys=("",), size=100):
        """Sends each queue one message for each key."""
        channel = self.channel()
        channel.call(spec.Confirm.Select())
        frames = [channel.publish_frames(name, bytes(size), encoded=properties(delivery_mode=2, headers={"key": key}))
                  for key in keys for name in self.queues]
        for first in range(0, len(frames), BATCH):
            batch = frames[first:first + BATCH]
            channel.connection.write(b"".join(batch))
            assert not channel.await_confirms(range(first + 1, first + 1 + len(batch)))
        self.messages += len(frames)

    def purge(self):
        channel = self.channel()
        for name in self.queues:
            channel.call(spec.Queue.Purge(queue=name))
        self.messages = 0

    def directories(self):
        return [path for shard in self.cluster.data_dir("n1").glob("shards/*/queues") for path in os.scandir(shard)]

    def checkpoint(self):
        """Restarts the node cleanly, which writes all messages to the queues' files."""
        self.cluster.processes["n1"].send_signal(signal.SIGTERM)
        self.cluster.processes.pop("n1").wait(TIMEOUT)
        self.start()

    def interrupt_checkpoint(self):
        """Returns when a checkpoint has created the files of nine tenths of the queues."""
        node = self.cluster.processes["n1"]
        node.send_signal(signal.SIGTERM)
        eventually(lambda: len(self.directories()) >= 0.9 * self.count or node.poll() is not None, TIMEOUT)

    def start(self):
        """Starts the node. Returns the seconds until it confirms a message, and its CPU time until then."""
        started = time.monotonic()
        self.cluster.start("n1")
        eventually(lambda: "event=log_replayed" in self.cluster.log("n1"), TIMEOUT)
        eventually(self.is_served, TIMEOUT)
        seconds = time.monotonic() - started
        ticks = Path(f"/proc/{self.cluster.processes['n1'].pid}/stat").read_text().split()[13:15]
        eventually(lambda: self.cluster.get("overview")["queue_totals"]["messages"] >= self.messages)
        return seconds, sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")

    def is_served(self):
        try:
            channel = self.channel()
            channel.call(spec.Confirm.Select())
            channel.publish(self.queues[-1], encoded=properties(delivery_mode=2))
            return not channel.await_confirms([1]) and channel.get(self.queues[-1])
        except (Closed, EOFError, OSError):
            return False


def wal(load):
    """The messages are only in the WAL."""
    load.declare(load.count)
    load.publish()


def during_checkpoint(load):
    """A checkpoint is creating the files."""
    wal(load)
    load.interrupt_checkpoint()


def after_checkpoint(load):
    """Each queue has files, and another message in the WAL."""
    wal(load)
    load.checkpoint()
    load.publish()


def spilled(load):
    """The messages exceed the memory, so the replay must write them to the queues' files."""
    load.declare(load.count)
    load.publish(size=6000)


def emptied(load):
    """The queues were emptied after a checkpoint, and their files are being deleted."""
    wal(load)
    load.checkpoint()
    load.purge()


def lanes(load):
    """The same number of fair lanes, whose files are being created."""
    load.declare(load.count // FAIR_LANES, {"x-fair": True, "x-key-source": "header:key"})
    load.publish([str(key) for key in range(4 * FAIR_LANES)])
    load.interrupt_checkpoint()


CASES = {case.__name__: case for case in (wal, during_checkpoint, after_checkpoint, spilled, emptied, lanes)}
# Shards are checkpointed one at a time. A single shard is the worst case, because no checkpoint lists any of the files.
SETTINGS = {"during_checkpoint": {"shards": 1}, "lanes": {"shards": 1}, "spilled": {"memory_limit": "256MiB"}}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"any of {', '.join(CASES)}; by default all")
    parser.add_argument("--queues", type=int, default=20_000)
    options = parser.parse_args()
    (SOURCE / "build").mkdir(exist_ok=True)
    print("| case | directories at the crash | serves again after, s | CPU time, s | target |")
    print("| --- | ---: | ---: | ---: | --- |")
    for name in options.cases or CASES:
        settings = {"timeouts": {"shutdown": f"{TIMEOUT}s"}} | SETTINGS.get(name, {})
        with running_cluster(SOURCE / "build", nodes=1, production_defaults=True, settings=settings) as cluster:
            load = Workload(cluster, options.queues)
            CASES[name](load)
            cluster.stop("n1", signal.SIGKILL)
            directories = len(load.directories())
            seconds, cpu = load.start()
            print(f"| `{name}` | {directories:,} | {seconds:.1f} | {cpu:.1f} | at most {TARGET_SECONDS} s |", flush=True)


if __name__ == "__main__":
    main()
