#!/usr/bin/python3
"""Runs mixed AMQP traffic through a replicated cluster for hours, with an open console.

Every router and node is restarted in turn during the first third of the run. Exits with 1 if a confirmed message is
lost, or if in the second half a client gets an error or memory, descriptors, disk use or latency keep growing.
"""

import argparse
import contextlib
import csv
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))

from pika import spec  # noqa: E402

from amqp_client import Message  # noqa: E402
from amqp_load import Load  # noqa: E402
from browser import Console, start_chromium  # noqa: E402
from cluster import SOURCE, running_cluster  # noqa: E402
from levelling import MEASURES, chart, growing  # noqa: E402
from monitoring import Scrape  # noqa: E402
from queue_helpers import open_channel  # noqa: E402

MEMBERS = ["r1", "r2", "n1", "n2", "n3"]
SAMPLES = 240
SETTINGS = {
    # Disk use, memory and descriptors rise and fall with each checkpoint, so each quarter of the run needs many.
    "storage": {"checkpoint_wal_bytes": "16MiB"},
    # A node remembers each publishing connection for this long, and forgets none for this long after a restart. With
    # the default of one hour, its memory would grow until minute 100.
    "timeouts": {"producer_deduplication": "1m"},
}
QUEUES = {"single": {}, "batches": {"x-queue-type": "quorum"}, "requests": {}, "dead": {},
          "rejected": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
          "backlog": {"x-gc-min-bytes": 65536, "x-gc-min-messages": 16}}


class Traffic(Load):
    def start(self):
        self.latencies = []
        channel = open_channel(self.cluster)
        for queue, arguments in QUEUES.items():
            channel.declare(queue, arguments=arguments)
        channel.connection.close()
        self.producer(self.one_at_a_time)
        self.producer(self.produce, "batches", 0.1, 100, 1024)
        self.producer(self.produce, "backlog", 0.1, 40, 4096)
        self.producer(self.produce, "rejected", 0.1, 5)
        self.producer(self.request)
        self.producer(self.churn)
        for queue in ("single", "batches", "dead"):
            self.consumer(self.consume, queue)
        self.consumer(self.consume, "backlog", 5000)
        self.consumer(self.reject)
        self.consumer(self.reply)

    def one_at_a_time(self, channel):
        for _ in self.ticks(0.01):
            start = time.monotonic()
            self.publish(channel, "single")
            self.latencies.append(time.monotonic() - start)

    def reject(self, channel):
        for message in self.deliveries(channel, "rejected"):
            channel.send(spec.Basic.Reject(message.method.delivery_tag, requeue=False))

    def request(self, channel):
        replies = channel.connection.channel()
        queue = replies.declare("", durable=False, exclusive=True).queue
        replies.consume(queue, no_ack=True)
        channel.connection.socket.settimeout(20)  # a restart can lose a reply, which is transient
        for _ in self.ticks(0.02):
            self.publish(channel, "requests", reply_to=queue)
            assert isinstance(replies.receive(), Message)

    def reply(self, channel):
        unconfirmed = channel.connection.channel()
        for message in self.deliveries(channel, "requests"):
            unconfirmed.publish(message.properties.reply_to, message.body)
            self.settle(channel, message)

    def churn(self, channel):
        """Uses a new durable queue once. The queue expires if a restart prevents its deletion."""
        queue = channel.declare(f"churn-{os.urandom(8).hex()}", arguments={"x-expires": 30_000}).queue
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key=queue))
        channel.publish(queue, b"x", "amq.topic")
        assert not channel.await_confirms([1])
        channel.call(spec.Queue.Delete(queue=queue))
        self.confirmed["churn"] += 1
        channel.connection.close()
        next(self.ticks(0.2), None)


def disk_bytes(directory):
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(f"{parent}/{name}").st_blocks * 512
    return total


def sample(cluster, traffic):
    """Yields (measure, member, value). Omits a process that is restarting."""
    for name, process in list(cluster.processes.items()):
        with contextlib.suppress(OSError):
            if pages := int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]):
                yield "memory", name, pages * os.sysconf("SC_PAGE_SIZE") / 2**20
                yield "descriptors", name, len(os.listdir(f"/proc/{process.pid}/fd"))
        if name.startswith("n"):
            yield "disk", name, disk_bytes(cluster.data_dir(name)) / 2**20
    latencies, traffic.latencies = sorted(traffic.latencies), []
    for percent in (50, 99) if latencies else ():
        yield "latency", f"p{percent}", 1000 * latencies[len(latencies) * percent // 100]


def fill_caches(cluster):
    """Fills two caches of each node: the history of 400 queues, and the last 4 MiB of catalog changes.

    The traffic alone takes more than an hour to fill them, and their growth would look like a leak.
    """
    channel = open_channel(cluster)
    queues = [f"filler-{number}" for number in range(400)]
    for queue in queues:
        channel.declare(queue, arguments={"padding": "x" * 12_000})
        channel.publish(queue, b"x")  # the history omits queues without activity
    time.sleep(15)  # the history is sampled every 5 seconds
    for queue in queues:
        channel.call(spec.Queue.Delete(queue=queue))
    channel.connection.close()


def restart_in_turn(cluster, traffic, console, start, seconds):
    order = MEMBERS * max(1, round(seconds / 600))
    for number, name in enumerate(order):
        time.sleep(max(0, start + seconds * (number + 0.5) / len(order) - time.monotonic()))
        cluster.restart(name)
        cluster.wait_until_in_sync()
        traffic.find_routers()
        if name == "r1":
            open_console(cluster, console.driver)
        print(f"restarted {name}", flush=True)
    fill_caches(cluster)  # only now, because a restart empties the cache of catalog changes


def open_console(cluster, driver):
    console = Console(driver, f"http://{cluster.address()}/")
    console.open("queues")
    console.find("a", "backlog")
    return console


def run(cluster, traffic, driver, seconds, samples):
    """Appends (minute, measure, member, value) to `samples`, and returns the problems."""
    traffic.start()
    console = open_console(cluster, driver)
    start = time.monotonic()
    with ThreadPoolExecutor() as pool:
        restarts = pool.submit(restart_in_turn, cluster, traffic, console, start, seconds / 3)
        for number in range(1, SAMPLES + 1):
            time.sleep(max(0, start + seconds * number / SAMPLES - time.monotonic()))
            minute = round((time.monotonic() - start) / 60, 3)
            samples += [(minute, measure, member, round(value, 2))
                        for measure, member, value in sample(cluster, traffic)]
            if restarts.done():
                restarts.result()
            if number == SAMPLES // 2:
                assert restarts.done(), "the restarts have lasted into the second half; raise --minutes"
                halfway = traffic.confirmed.copy()
    problems = [f"client error: {text}" for when, text in list(traffic.errors) if when > start + seconds / 2]
    problems += [f"no traffic in {queue}" for queue in QUEUES.keys() - {"dead"} | {"churn"}
                 if traffic.confirmed[queue] == halfway[queue]]
    console.find("a", "backlog")
    compactions = Scrape(cluster, "n1", "n2", "n3")("segue_node_gc_compactions_total", result="completed")
    traffic.drain()
    print(f"confirmed, and none lost: {dict(traffic.confirmed)}\ncompactions: {compactions:.0f}")
    return problems + growing(samples) + ([] if compactions else ["no segment was compacted"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="the length of the run (default: 120)")
    parser.add_argument("--output", type=Path, default=SOURCE / "build/endurance",
                        help="the directory for endurance.svg and endurance.csv (default: build/endurance)")
    options = parser.parse_args()
    options.output.mkdir(parents=True, exist_ok=True)
    samples = []
    try:
        with (running_cluster(options.output, nodes=3, routers=2, replicas=3, settings=SETTINGS) as cluster,
              contextlib.closing(Traffic(cluster)) as traffic, start_chromium() as driver):
            problems = run(cluster, traffic, driver, 60 * options.minutes, samples)
    finally:
        with open(options.output / "endurance.csv", "w") as file:
            csv.writer(file, lineterminator="\n").writerows([("minute", "measure", "member", "value"), *samples])
        (options.output / "endurance.svg").write_text(chart(samples))
    print("\n".join(problems) or f"level in the second half of {options.minutes:g} minutes: {', '.join(MEASURES)}")
    return bool(problems)


if __name__ == "__main__":
    sys.exit(main())
