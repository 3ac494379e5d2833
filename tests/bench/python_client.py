#!/usr/bin/python3
"""Compares the confirmed publish rate of the Python client on Segue with that of pika on RabbitMQ.

Starts both brokers on free loopback ports. In alternating rounds, each client publishes persistent messages to a new
durable queue, with the same limit on unconfirmed messages. Exits with 1 if the median ratio misses the target.
"""

import argparse
import contextlib
import importlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pika

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import BIN, SOURCE, running_cluster  # noqa: E402
from servers import rabbitmq, rabbitmq_version  # noqa: E402

TARGET_RATIO = 3
QUEUE = "bench"


def publish_with_segue(segue, router, body, count, window):
    """Returns the seconds from the first publish to the last confirm."""
    with segue.connect(router, max_in_flight_messages=window) as connection:
        connection.declare_queue(QUEUE, arguments={"x-durability": "sync"})
        properties = segue.Properties(delivery_mode=2)  # has no effect, but gives both clients the same work
        start = time.perf_counter()
        for _ in range(count):
            connection.publish(QUEUE, body, properties=properties)
        connection.wait_for_confirms()
        elapsed = time.perf_counter() - start
        assert connection.delete_queue(QUEUE) == count
    return elapsed


class PikaPublisher:
    """Pipelines publishes on pika's SelectConnection, because its BlockingConnection waits for each confirm."""

    def __init__(self, parameters, body, count, window):
        self._body, self._count, self._window = body, count, window
        self._properties = pika.BasicProperties(delivery_mode=2)
        self._unconfirmed = set()
        self._sent = self._confirmed_through = 0
        self._channel = self._start = self.elapsed = None
        self._connection = pika.SelectConnection(
            parameters,
            on_open_callback=lambda connection: connection.channel(on_open_callback=self._on_channel),
            on_close_callback=lambda connection, _: connection.ioloop.stop(),
        )
        self._connection.ioloop.start()

    def _on_channel(self, channel):
        self._channel = channel
        channel.confirm_delivery(self._on_confirm, callback=self._on_ready)

    def _on_ready(self, _):
        self._start = time.perf_counter()
        self._fill_window()

    def _fill_window(self):
        while self._sent < self._count and len(self._unconfirmed) < self._window:
            self._channel.basic_publish("", QUEUE, self._body, self._properties)
            self._sent += 1
            self._unconfirmed.add(self._sent)

    def _on_confirm(self, frame):
        confirm = frame.method
        assert isinstance(confirm, pika.spec.Basic.Ack), "RabbitMQ rejected a message"
        self._unconfirmed.discard(confirm.delivery_tag)
        if confirm.multiple:
            self._unconfirmed.difference_update(range(self._confirmed_through + 1, confirm.delivery_tag))
            self._confirmed_through = confirm.delivery_tag
        self._fill_window()
        if not self._unconfirmed:
            self.elapsed = time.perf_counter() - self._start
            self._connection.close()


def publish_with_pika(port, body, count, window):
    """Returns the seconds from the first publish to the last confirm."""
    parameters = pika.ConnectionParameters("127.0.0.1", port, heartbeat=0)
    with pika.BlockingConnection(parameters) as connection:
        channel = connection.channel()
        channel.queue_declare(QUEUE, durable=True)
        elapsed = PikaPublisher(parameters, body, count, window).elapsed
        assert channel.queue_delete(QUEUE).method.message_count == count
    return elapsed


def install_client(directory):
    pip = [sys.executable, "-m", "pip", "--quiet", "install", "--root-user-action=ignore", "--no-build-isolation"]
    subprocess.run([*pip, "--no-index", "--no-deps", "--target", directory, SOURCE / "client/python"], check=True)
    sys.path.insert(0, str(directory))
    return importlib.import_module("segue")


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--rabbitmq-server", type=Path, default="/usr/lib/rabbitmq/bin/rabbitmq-server", help="RabbitMQ's start script")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="the parent of both brokers' temporary data")
    add("--rounds", type=int, default=5, help="measured rounds, after one warm-up round")
    add("--messages", type=int, default=200_000, help="messages per client and round")
    add("--size", type=int, default=1024, help="bytes per message")
    add("--window", type=int, default=1000, help="the limit on unconfirmed messages")
    arguments = parser.parse_args()
    for program in (BIN / "segue-node", arguments.rabbitmq_server):
        if not program.exists():
            parser.error(f"{program} does not exist; see --help")
    if min(arguments.rounds, arguments.messages, arguments.window) < 1:
        parser.error("--rounds, --messages and --window must be 1 or more")
    return arguments


def main():
    arguments = parse_arguments()
    count = arguments.messages
    load = (os.urandom(arguments.size), count, arguments.window)
    arguments.data_dir.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.data_dir))).absolute()
        segue = install_client(directory / "site")
        rabbitmq_port = stack.enter_context(rabbitmq(arguments.rabbitmq_server.absolute(), directory))
        cluster = stack.enter_context(running_cluster(directory, nodes=1, host="127.0.0.1", production_defaults=True))
        clients = {
            "segue": lambda: publish_with_segue(segue, cluster.endpoint(), *load),
            "pika": lambda: publish_with_pika(rabbitmq_port, *load),
        }

        print(f"{count:,} messages of {arguments.size:,} bytes, at most {arguments.window:,} unconfirmed; ", end="")
        print(f"pika {pika.__version__}, RabbitMQ {rabbitmq_version(rabbitmq_port)}\n")
        print("| round | Segue messages/s | pika messages/s | ratio |\n| --- | ---: | ---: | ---: |")
        ratios = []
        for number in range(arguments.rounds + 1):
            rates = {name: count / clients[name]() for name in sorted(clients, reverse=number % 2 == 1)}
            ratios.append(rates["segue"] / rates["pika"])
            row = f"| {number or 'warm-up'} | {rates['segue']:,.0f} | {rates['pika']:,.0f} | {ratios[-1]:.2f} |"
            print(row, flush=True)
    median = statistics.median(ratios[1:])
    met = median >= TARGET_RATIO
    print(f"\nmedian ratio {median:.2f}; the target of {TARGET_RATIO} is {'met' if met else 'missed'}")
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())
