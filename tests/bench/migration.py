"""Compares `segue migrate` with RabbitMQ's own shovel, each moving a backlog from RabbitMQ into Segue."""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCE / "tests/operations/support"))

from pika import spec  # noqa: E402

import servers  # noqa: E402
from amqp_client import Connection, properties  # noqa: E402
from cluster import fetch, running_cluster  # noqa: E402
from ports import reserve_port  # noqa: E402

GUEST = ("guest", "guest")
BATCH = 1000


def fill(address, kind, count):
    channel = Connection(address).channel()
    channel.call(spec.Queue.Delete(queue="q"))
    channel.declare("q", arguments={"x-queue-type": kind})
    channel.call(spec.Confirm.Select())
    batch = channel.publish_frames("q", b"x" * 1024, encoded=properties(delivery_mode=2)) * BATCH
    for first in range(1, count, BATCH):
        channel.connection.write(batch)
        assert not channel.await_confirms(range(first, first + BATCH))
    channel.connection.close()


def measure(tool, api, kind, count, directory):
    """Returns the messages per second, from the start of the tool until Segue has all messages."""
    with running_cluster(directory, nodes=1, production_defaults=True) as cluster:
        target = Connection(cluster.address(listener="amqp")).channel()
        target.declare("q", arguments={"x-queue-type": kind})
        shovel = {"src-uri": "amqp://", "src-queue": "q", "src-predeclared": True, "ack-mode": "on-confirm",
                  "dest-uri": f"amqp://{cluster.address(listener='amqp')}", "dest-queue": "q", "dest-predeclared": True}
        started = time.monotonic()
        migration = None
        if tool == "migrate":
            migration = cluster.spawn("migrate", "--from", f"http://{api}", "--yes", stderr=subprocess.DEVNULL)
        else:
            assert fetch(api, "PUT", "/api/parameters/shovel/%2F/s", {"value": shovel}, login=GUEST).status == 201
        while True:
            has_ended = migration is not None and migration.poll() is not None
            if target.ready("q") >= count:
                break
            assert not has_ended and time.monotonic() < started + 600, f"{tool} did not move all messages"
            time.sleep(0.02)
        rate = count / (time.monotonic() - started)
        fetch(api, "DELETE", "/api/parameters/shovel/%2F/s", login=GUEST)
        return rate


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--thousands", type=int, default=100, help="the backlog, in thousands of 1 KiB messages")
    options = parser.parse_args()
    count = options.thousands * BATCH
    management_port = reserve_port()
    print("| source queue | `segue migrate`, messages/s | RabbitMQ's shovel, messages/s | median ratio | target |")
    print("| --- | --- | --- | ---: | --- |")
    with tempfile.TemporaryDirectory(dir=SOURCE / "build") as directory, servers.rabbitmq(
            SOURCE / "build/rabbitmq/bin/rabbitmq-server", Path(directory), management_port=management_port) as port:
        for kind in "classic", "quorum":
            rates = {"migrate": [], "shovel": []}
            for number in range(options.rounds):
                for tool in sorted(rates, reverse=number % 2):
                    fill(f"127.0.0.1:{port}", kind, count)
                    rates[tool].append(measure(tool, f"127.0.0.1:{management_port}", kind, count, directory))
            ratio = statistics.median(ours / theirs for ours, theirs in zip(*rates.values()))
            columns = (" / ".join(f"{rate:,.0f}" for rate in rounds) for rounds in rates.values())
            print(f"| {kind} | {' | '.join(columns)} | {ratio:.2f} | at least 1 |", flush=True)


if __name__ == "__main__":
    main()
