"""A message that is moved between RabbitMQ and Segue must have the same fate as one that is never moved."""

import collections
import contextlib
import os
import random
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

import pika
import pytest

from cluster import SOURCE, TIMEOUT, eventually, fetch
from ports import reserve_port

GUEST = ("guest", "guest")
TOPOLOGIES = 12
KEYS = ["a", "b", "c"]
TTL_MS = 100
QUIET_SECONDS = 2
MIRROR = "segue.mirror."


class Queue(NamedTuple):
    name: str
    kind: str  # "work", "auto-delete", "exclusive", "parked" (consumed only at the end) or "wait" (never consumed)
    arguments: dict
    bindings: list  # of an exchange and a key

    @property
    def is_temporary(self):
        return self.kind in ("auto-delete", "exclusive")


class Topology:
    """Queues behind the exchange `front`, whose rejected messages wait behind `retry` and then return.

    Every cycle contains a rejection, so neither broker discards a message for being in a cycle. The exceptions that
    the runbook documents are left out: an exclusive queue is fed only through bindings, and needs no routing key.
    """

    def __init__(self, generator, prefix):
        self.generator = generator
        self.front, self.retry = prefix + "front", prefix + "retry"
        self.exchanges = {name: generator.choice(["direct", "direct", "topic", "fanout"])
                          for name in (self.front, self.retry)}
        kinds = ["work", *generator.choices(["work", "auto-delete", "exclusive", "parked"], k=3)]
        names = {f"{prefix}{kind}{number}": kind for number, kind in enumerate(kinds)}
        waits = [prefix + "wait0", prefix + "wait1"]
        addressable = [name for name, kind in names.items() if kind != "exclusive"]
        self.queues = [self.queue(name, kind, self.front, self.retry, waits) for name, kind in names.items()]
        self.queues += [self.queue(name, "wait", self.retry, self.front, addressable) for name in waits]
        self.routes = [(exchange, key) for exchange in self.exchanges for key in KEYS]
        self.routes += [("", name) for name in addressable + waits]

    def queue(self, name, kind, exchange, dead_letter_exchange, dead_letter_queues):
        choice = self.generator.choice
        dead_letters = [{"x-dead-letter-exchange": dead_letter_exchange, "x-dead-letter-routing-key": choice(KEYS)},
                        {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": choice(dead_letter_queues)}]
        if kind != "exclusive":
            dead_letters += 2 * [{"x-dead-letter-exchange": dead_letter_exchange}]
        arguments = choice(dead_letters) | ({"x-message-ttl": TTL_MS} if kind == "wait" else {})
        if kind in ("work", "parked", "wait"):
            arguments["x-queue-type"] = choice(["classic", "classic", "quorum"])
        keys = self.generator.sample(KEYS, choice([0, 1, 2] if kind == "auto-delete" else [1, 2]))
        return Queue(name, kind, arguments, [(exchange, key) for key in keys])


class Application:
    """Publishes over every route. A consumer rejects a message the first time that it sees it with a key."""

    def __init__(self, topologies, vhost, address):
        self.topologies, self.vhost = topologies, vhost
        self.queues = [queue for topology in topologies for queue in topology.queues]
        self.fates = collections.Counter()  # the deliveries, by message, queue and routing key
        self.consumers = self.publisher = None
        self.switch_publishers(address)
        for topology in topologies:
            for name, kind in topology.exchanges.items():
                self.publisher.exchange_declare(name, kind, durable=True)
        for queue in self.queues:
            if not queue.is_temporary:
                self.declare(self.publisher, queue)
        self.switch_consumers(address)

    def connect(self, address):
        url = f"amqp://guest:guest@{address}/{self.vhost}?heartbeat=0"
        return pika.BlockingConnection(pika.URLParameters(url)).channel()

    @staticmethod
    def declare(channel, queue):
        channel.queue_declare(queue.name, durable=queue.kind != "exclusive", exclusive=queue.kind == "exclusive",
                              auto_delete=queue.kind == "auto-delete", arguments=queue.arguments)
        for exchange, key in queue.bindings:
            channel.queue_bind(queue.name, exchange, key)

    def consume(self, *kinds):
        for queue in self.queues:
            if queue.kind in kinds:
                self.declare(self.consumers, queue)
                self.consumers.basic_consume(queue.name, lambda *delivery, to=queue: self.on_message(to, *delivery))

    def on_message(self, queue, channel, method, _, body):
        fate = body.decode(), queue.name, None if queue.kind == "exclusive" else method.routing_key
        self.fates[fate] += 1
        if self.fates[fate] == 1:
            channel.basic_reject(method.delivery_tag, requeue=False)
        else:
            channel.basic_ack(method.delivery_tag)

    def switch_consumers(self, address):
        old, self.consumers = self.consumers, self.connect(address)
        self.consume("work", "auto-delete", "exclusive")
        if old:
            old.connection.close()

    def switch_publishers(self, address):
        self.publisher = self.connect(address)
        self.publisher.confirm_delivery()

    def publish(self, step):
        for topology in self.topologies:
            for exchange, key in topology.routes:
                self.publisher.basic_publish(exchange, key, f"{step}: to '{exchange}' with '{key}'",
                                             pika.BasicProperties(delivery_mode=2))

    def run_until(self, condition):
        """Gives up silently, because the comparison of the fates says more than a timeout."""
        deadline = time.monotonic() + TIMEOUT / 2
        while not condition() and time.monotonic() < deadline:
            self.consumers.connection.sleep(0.2)

    def run_until_quiet(self):
        before = None
        while before != self.fates:
            before = self.fates.copy()
            self.consumers.connection.sleep(QUIET_SECONDS)
        return before


def has_collectors(application, home_api, other_api):
    """Returns true once the other broker collects the messages for all temporary queues, and their home for none."""

    def listed(api, kind):
        return fetch(api, "GET", f"/api/{kind}/{application.vhost}", login=GUEST).json

    def mirrored(api):
        return {(one["destination"], one["source"], one["routing_key"]) for one in listed(api, "bindings")
                if one["destination"].startswith(MIRROR) and one["source"]}

    temporary = [queue for queue in application.queues if queue.is_temporary]
    placeholders = {queue.name for queue in temporary if queue.kind == "auto-delete"}
    return (mirrored(other_api) == {(MIRROR + queue.name, *one) for queue in temporary for one in queue.bindings}
            and not mirrored(home_api) and placeholders <= {queue["name"] for queue in listed(other_api, "queues")})


STEPS = ["linked", "consumers switched", "publishers switched", "finished", "consumers back", "publishers back"]


def test_every_message_ends_where_it_would_on_one_broker(rabbitmq, segue):
    seed = int(os.environ.get("SEGUE_SEED", random.randrange(1 << 32)))
    print(f"SEGUE_SEED={seed}")
    generator = random.Random(seed)
    topologies = [Topology(generator, f"t{number}.") for number in range(TOPOLOGIES)]
    management_port = reserve_port()
    api = f"127.0.0.1:{management_port}"
    with rabbitmq(management_port=management_port) as old, segue() as cluster:
        new = cluster.address(listener="amqp")
        for vhost in "alone", "moved":
            eventually(lambda: fetch(api, "PUT", f"/api/vhosts/{vhost}", {}, login=GUEST).status == 201)

        alone, expected = Application(topologies, "alone", old), {}
        for step in STEPS:
            alone.publish(step)
            expected[step] = alone.run_until_quiet()
        alone.consume("parked")
        expected["end"] = alone.run_until_quiet()

        moved = Application(topologies, "moved", old)

        def migrate(direction, *options):
            return "migrate", direction, f"http://{api}", "--vhost", "moved", "--yes", *options

        def compare(step):
            moved.run_until(lambda: moved.fates >= expected[step])
            missing, surplus = expected[step] - moved.run_until_quiet(), moved.fates - expected[step]
            assert not missing and not surplus, f"{step}: missing {sorted(missing, key=str)}, surplus {list(surplus)}"

        def publish(step):
            moved.publish(step)
            compare(step)

        cluster.spawn(*migrate("--from", "--follow", "--update"))
        bindings = sum(1 + len(queue.bindings) for queue in moved.queues if not queue.is_temporary)
        eventually(lambda: len(cluster.get("bindings")) >= bindings)
        cluster.spawn(*migrate("--to", "--follow"))
        moved.run_until(lambda: has_collectors(moved, api, cluster.address()))
        publish("linked")
        moved.switch_consumers(new)
        moved.run_until(lambda: has_collectors(moved, cluster.address(), api))
        publish("consumers switched")
        moved.switch_publishers(new)
        publish("publishers switched")
        assert "0 counted as left" in cluster.segue(*migrate("--from"))
        publish("finished")
        moved.switch_consumers(old)
        moved.run_until(lambda: has_collectors(moved, api, cluster.address()))
        publish("consumers back")
        moved.switch_publishers(old)
        publish("publishers back")
        assert "0 counted as left" in cluster.segue(*migrate("--to"))
        moved.consume("parked")
        compare("end")
        print(f"{sum(moved.fates.values())} deliveries were compared")
        assert not [exchange for exchange in cluster.get("exchanges") if "segue-moved" in exchange["name"]]


@pytest.mark.parametrize("moves", [["--to"], ["--to", "--from"]], ids=["back", "back and forth"])
def test_celery_tasks_are_scheduled_and_retried_after_a_move(rabbitmq, segue, tmp_path, moves):
    python, results = SOURCE / "build/rabbitmq/bin/python", tmp_path / "results"

    def options(address):
        return {"cwd": Path(__file__).parent,
                "env": os.environ | {"AMQP_URL": f"amqp://guest:guest@{address}", "RESULT_FILE": str(results)}}

    @contextlib.contextmanager
    def worker(address):
        process = subprocess.Popen([python, "-B", "-m", "celery", "--app", "celery_retry_app", "worker", "--pool",
                                    "solo", "--without-mingle", "--without-gossip"], **options(address))
        try:
            yield
        finally:
            process.kill()
            process.wait()

    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as old, segue() as cluster:
        new = cluster.address(listener="amqp")
        with worker(new):  # which declares the queues that delay tasks
            eventually(lambda: any(one["queue"]["name"] == "emails" for one in cluster.get("consumers")))
        eventually(lambda: not cluster.get("consumers"))
        sent = subprocess.check_output([python, "-B", "celery_retry_app.py"], timeout=TIMEOUT, **options(new)).split()
        for direction in moves:
            report = cluster.segue("migrate", direction, f"http://127.0.0.1:{management_port}", "--yes",
                                   *(["--update"] if direction == "--from" else []))
            assert f"{len(sent)} messages moved" in report
        with worker(old if moves[-1] == "--to" else new):
            eventually(lambda: results.exists() and set(results.read_bytes().split()) == set(sent), 2 * TIMEOUT)
