#!/usr/bin/python3
"""Measures MQTT against Mosquitto, and the Python client against pika. Prints JSON for report.py."""

import argparse
import contextlib
import importlib
import json
import sys
import tempfile
import time
from pathlib import Path

import pika

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
import mqtt_client  # noqa: E402
from cluster import SOURCE, SingleProcess, running_cluster  # noqa: E402
from mosquitto import running_mosquitto  # noqa: E402
from ports import reserve_port  # noqa: E402
from python_package import install_client  # noqa: E402

ROUNDS = 3
SIZES = {"1 message of 100 B": (1, 100), "20 messages of 1 KiB": (20, 1024), "1 message of 256 KiB": (1, 256 << 10)}


def broker_cpu_seconds(pid):
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def measure(step, count, cpu_seconds, seconds):
    """Repeats `step`, which handles `count` messages. Returns the rate, and the CPU time per message."""
    step()
    began, cpu, messages = time.monotonic(), cpu_seconds(), 0
    while time.monotonic() < began + seconds:
        step()
        messages += count
    return {"messages/s": messages / (time.monotonic() - began), "CPU, us": 1e6 * (cpu_seconds() - cpu) / messages}


@contextlib.contextmanager
def mqtt_exchange(address, qos, is_kept, count, size):
    """Yields a function that publishes `count` messages, and completes their exchanges at both ends."""
    options = {"version": mqtt_client.V3, "clean_start": not is_kept}
    with mqtt_client.Client(address, **options) as sender, mqtt_client.Client(address, **options) as receiver:
        receiver.subscribe(receiver.client_id, qos=qos)

        def step():
            ids = [sender.send_publish(receiver.client_id, bytes(size), qos) for _ in range(count)]
            for packet_id in ids if qos else ():
                sender.receive(mqtt_client.PUBACK if qos == 1 else mqtt_client.PUBREC, packet_id)
                if qos == 2:
                    sender.send_ack(mqtt_client.PUBREL, packet_id)
            for packet_id in ids if qos == 2 else ():
                sender.receive(mqtt_client.PUBCOMP, packet_id)
            receiver.messages(count)

        yield step


def compare_mosquitto(cluster, directory, seconds):
    with running_mosquitto(directory) as mosquitto:
        pid = next(child for child in Path("/proc/thread-self/children").read_text().split()
                   if Path(f"/proc/{child}/comm").read_text() == "mosquitto\n")
        brokers = {"Segue": (cluster.address(listener="mqtt"), cluster.processes["r1"].pid),
                   "Mosquitto": (mosquitto, pid)}
        for qos, is_kept in (0, False), (1, False), (1, True), (2, True):
            for title, (count, size) in SIZES.items():
                for name, (address, pid) in brokers.items():
                    with mqtt_exchange(address, qos, is_kept, count, size) as step:
                        yield (f"QoS {qos}, {'kept' if is_kept else 'clean'} sessions, {title}", name,
                               measure(step, count, lambda pid=pid: broker_cpu_seconds(pid), seconds))


@contextlib.contextmanager
def native_exchange(cluster, count, size):
    with importlib.import_module("segue").connect(cluster.endpoint()) as connection:
        connection.declare_queue("native", durable=False)
        with connection.consume("native", prefetch=count) as consumer:
            def step():
                for _ in range(count):
                    connection.publish("native", bytes(size))
                for _ in range(count):
                    consumer.receive().ack()

            yield step


@contextlib.contextmanager
def pika_exchange(cluster, count, size):
    with pika.BlockingConnection(pika.URLParameters("amqp://" + cluster.address(listener="amqp"))) as connection:
        channel = connection.channel()
        channel.queue_declare("pika")
        channel.basic_qos(prefetch_count=count)
        deliveries = channel.consume("pika")

        def step():
            for _ in range(count):
                channel.basic_publish("", "pika", bytes(size))
            for _ in range(count):
                channel.basic_ack(next(deliveries)[0].delivery_tag)

        yield step


def compare_pika(cluster, directory, seconds):
    if not (directory / "segue").exists():
        install_client(directory)
        sys.path.insert(0, str(directory))
    for title, (count, size) in (SIZES | {"500 messages of 1 KiB": (500, 1024)}).items():
        for name, exchange in ("Segue's client", native_exchange), ("pika", pika_exchange):
            with exchange(cluster, count, size) as step:
                yield title, name, measure(step, count, time.process_time, seconds)


BENCHMARKS = {
    "mosquitto": (compare_mosquitto, (
        "One Python thread publishes the stated number of MQTT 3.1.1 messages, receives them on a second connection, "
        "and repeats that for {:g} s. That client limits the rates. The CPU time is the broker's, for each message. "
        "`segue-server` syncs the messages of kept sessions, and Mosquitto stores nothing.")),
    "python": (compare_pika, (
        "A program publishes the stated number of messages to a non-durable queue of `segue-server`, receives and "
        "acknowledges them, and repeats that for {:g} s. The CPU time is the program's, for each message. Segue's "
        "client also processes a confirm for each publish, and pika asks for none.")),
}


def main():
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    parser.add_argument("benchmark", choices=BENCHMARKS)
    parser.add_argument("--seconds", type=float, default=0.5, help="the length of each run; default: 0.5")
    options = parser.parse_args()
    compare, description = BENCHMARKS[options.benchmark]
    rows = {}
    (SOURCE / "build/bench").mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=SOURCE / "build/bench") as name, running_cluster(
            Path(name), SingleProcess, production_defaults=True, mqtt=True,
            router={"endpoint": f"tcp://127.0.0.1:{reserve_port()}"}) as cluster:
        for _ in range(ROUNDS):
            for title, column, figures in compare(cluster, Path(name), options.seconds):
                for unit, value in figures.items():
                    rows.setdefault(title, {}).setdefault(f"{column}: {unit}", []).append(value)
    print(json.dumps({"name": options.benchmark, "description": description.format(options.seconds), "rows": rows}))


if __name__ == "__main__":
    main()
