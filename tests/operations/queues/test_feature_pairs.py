"""Every pair of queue features, through AMQP: refused with the reason, or each message ends as the reference says.

All pairs run the same workload. A backlog is published in two batches, with the resize between them. Workers then
consume it. The first delivery is a long job, which is acknowledged only after all other keys have finished.
"""

import itertools
import re
import time
from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

import pytest
from pika import spec

from amqp_client import Channel, Closed, Connection, properties
from cluster import eventually, running_cluster
from queue_helpers import pending, refusal, status

pytestmark = pytest.mark.slow

PREFETCH = 3
MAX_LENGTH = 6
DELIVERY_LIMIT = 2
RATE = 100  # deliveries per second
DELAY_MS = 300
FAIR_TURN = 16  # messages
SIDE_MESSAGES = 20

# The queue arguments of each feature. Those without any are features of the messages, the workers or the operator.
FEATURES = {
    "ttl": {"x-message-ttl": 600_000},
    "length_limit": {"x-max-length": MAX_LENGTH},
    "priorities": {"x-max-priority": 1},
    "delays": {},
    "delivery_limit": {"x-delivery-limit": DELIVERY_LIMIT},
    "groups": {"x-message-groups": True},
    "fairness": {"x-fair": True},
    "rate_limit": {"x-max-delivery-rate": RATE},
    "pause": {"x-paused": True},
    "single_active": {"x-single-active-consumer": True},
    "shared_prefetch": {},
    "partitions": {"x-partitions": 2},
    "resize": {},
    "last_value": {"x-last-value": True},
}

# The pairs that are refused, and the arguments that the error must name.
REFUSED = {
    ("priorities", "groups"): ("x-max-priority", "x-message-groups"),
    ("priorities", "fairness"): ("x-max-priority", "x-fair"),
    ("single_active", "partitions"): ("single.active.consumer", "x-partitions"),
    ("single_active", "resize"): ("single.active.consumer", "x-partitions"),
    ("priorities", "last_value"): ("x-max-priority", "x-last-value"),
    ("groups", "last_value"): ("x-message-groups", "x-last-value"),
    ("fairness", "last_value"): ("x-fair", "x-last-value"),
    ("partitions", "last_value"): ("x-partitions", "x-last-value"),
    ("resize", "last_value"): ("x-partitions", "x-last-value"),
}

QUIET_KEYS = [f"quiet{number}" for number in range(5)]
BATCHES = [["noisy"] * 32 + QUIET_KEYS * 2, QUIET_KEYS * 2 + ["noisy"] * 8]


@dataclass
class Job:
    """A published message, and what has happened to it."""

    number: int
    batch: int
    key: str
    priority: int
    expires: bool  # one millisecond after it becomes ready
    delayed: bool
    poison: bool  # the workers always requeue it
    published_at: float = 0
    deliveries: int = 0
    outcomes: list = field(default_factory=list)  # "acked", or the reason of a dead letter


class Delivery(NamedTuple):
    worker: Channel
    method: spec.Basic.Deliver
    job: Job | None  # None for a message of the side queue, which shares the prefetch limit


class Run:
    """The workload on one queue with the given features."""

    def __init__(self, cluster, features):
        self.cluster, self.features = cluster, features
        self.queue = "-".join(features)
        self.dead_queue, self.side_queue = f"{self.queue}.dead", f"{self.queue}.side"
        self.arguments = {"x-key-source": "correlation-id", "x-dead-letter-exchange": "amq.direct",
                          "x-dead-letter-routing-key": self.dead_queue}
        for feature in features:
            self.arguments |= FEATURES[feature]
        keys = [(batch, key) for batch, batch_keys in enumerate(BATCHES) for key in batch_keys]
        if "last_value" in features:
            keys = [(batch, f"{key}.{number}") for number, (batch, key) in enumerate(keys)]
        self.jobs = [Job(number, batch, key, priority=number % 2 if "priorities" in features else 0,
                         expires="ttl" in features and number % 5 == 1,
                         delayed="delays" in features and number % 4 == 2,
                         poison="delivery_limit" in features and number % 7 == 3)
                     for number, (batch, key) in enumerate(keys)]
        self.connection = Connection(cluster.address(listener="amqp"))
        self.channel, self.dead_letters = self.connection.channel(), self.connection.channel()
        self.workers = []
        self.first_deliveries = []  # jobs, in order
        self.long_job = None  # a Delivery, until it is acknowledged
        self.side_messages_left = 0

    def declare(self):
        self.channel.declare(self.queue, arguments=self.arguments)
        self.channel.call(spec.Exchange.Declare(exchange="delayed", type="x-delayed-message",
                                                arguments={"x-delayed-type": "direct"}))
        self.channel.call(spec.Queue.Bind(queue=self.queue, exchange="delayed", routing_key=self.queue))
        self.channel.declare(self.dead_queue)
        self.channel.call(spec.Queue.Bind(queue=self.dead_queue, exchange="amq.direct", routing_key=self.dead_queue))
        self.dead_letters.consume(self.dead_queue, no_ack=True)

    def resize_command(self):
        arguments = self.arguments | {"x-partitions": 4}
        options = (("-a", f"{name}={str(value).lower()}") for name, value in arguments.items())
        return ["queue", "declare", self.queue, "--update", *itertools.chain(*options)]

    def partitions(self):
        return status(self.cluster, self.queue).get("partitions", [])

    def publish(self, batch):
        jobs = [job for job in self.jobs if job.batch == batch]
        publisher = self.connection.channel()
        publisher.call(spec.Confirm.Select())
        # Each of these jobs replaces a message that is no job, and must be neither delivered nor dead-lettered.
        replacing = [job for job in jobs if "last_value" in self.features and not job.delayed]
        for job in jobs:
            if job in replacing:
                publisher.publish(self.queue, b"replaced", "delayed", properties(correlation_id=job.key))
            job.published_at = time.monotonic()
            publisher.publish(self.queue, b"%d" % job.number, "delayed", properties(
                correlation_id=job.key, priority=job.priority, expiration="1" if job.expires else None,
                headers={"x-delay": DELAY_MS} if job.delayed else None))
        assert not publisher.await_confirms(range(1, len(jobs) + len(replacing) + 1))

    def fill(self):
        self.publish(0)
        if "resize" in self.features:
            self.cluster.segue(*self.resize_command())
            eventually(lambda: any(partition["count"] == 4 for partition in self.partitions()))
        self.publish(1)
        eventually(self.has_expired_backlog)

    def has_expired_backlog(self):
        self.collect_dead_letters()
        return all(job.outcomes for job in self.jobs if job.expires and not job.delayed)

    def start_workers(self):
        """Starts a second worker only for the features that coordinate workers, because two would hide the order."""
        shared = "shared_prefetch" in self.features
        if shared:
            self.channel.declare(self.side_queue)
            self.side_messages_left = SIDE_MESSAGES
            for _ in range(SIDE_MESSAGES):
                self.channel.publish(self.side_queue)
        for _ in range(2 if {"groups", "single_active"} & set(self.features) else 1):
            worker = self.connection.channel()
            worker.call(spec.Basic.Qos(prefetch_count=PREFETCH, global_qos=shared))
            for queue in [self.queue, self.side_queue] if shared else [self.queue]:
                worker.send(spec.Basic.Consume(queue=queue, nowait=True))
            self.workers.append(worker)

    def collect_dead_letters(self):
        letters = pending(self.dead_letters, self.dead_queue)
        for letter in letters:
            self.jobs[int(letter.body)].outcomes.append(letter.properties.headers["x-first-death-reason"])
        return len(letters)

    def work(self):
        """Checks and settles the deliveries that have arrived. Returns true if any message has moved."""
        arrived = [Delivery(worker, message.method, self.jobs[int(message.body)] if message.body else None)
                   for worker in self.workers for message in pending(worker, self.queue)]
        self.check_unsettled(arrived + ([self.long_job] if self.long_job else []))
        for delivery in arrived:
            if delivery.job:
                self.handle(delivery)
            else:
                self.side_messages_left -= 1
                delivery.worker.ack(delivery.method.delivery_tag)
        return self.collect_dead_letters() + len(arrived)

    def check_unsettled(self, deliveries):
        for worker in self.workers:
            assert sum(delivery.worker is worker for delivery in deliveries) <= PREFETCH
        holders = defaultdict(set)
        for worker, _, job in deliveries:
            if job:
                holders[job.key].add(worker)
        if "groups" in self.features:
            assert all(len(workers) == 1 for workers in holders.values())
        if "single_active" in self.features:
            assert all(workers == {self.workers[0]} for workers in holders.values())

    def handle(self, delivery):
        worker, method, job = delivery
        assert method.redelivered == (job.deliveries > 0), job
        if job.delayed:
            assert time.monotonic() - job.published_at >= 0.99 * DELAY_MS / 1000, job
        job.deliveries += 1
        is_first_job = all(earlier.poison for earlier in self.first_deliveries)
        if job.deliveries == 1:
            self.first_deliveries.append(job)
        if job.poison:
            worker.send(spec.Basic.Reject(method.delivery_tag, requeue=True))
        elif is_first_job:
            self.long_job = delivery
        else:
            self.acknowledge(delivery)

    def acknowledge(self, delivery):
        delivery.worker.ack(delivery.method.delivery_tag)
        delivery.job.outcomes.append("acked")

    def unfinished(self):
        """Returns the jobs without an outcome, except those that may wait for the long job."""
        waiting_key = self.long_job and self.long_job.job.key
        return [job for job in self.jobs if not job.outcomes and job.key != waiting_key]

    def work_until(self, is_done):
        while not is_done():
            try:
                eventually(self.work)
            except AssertionError as error:
                raise AssertionError(f"unfinished: {self.unfinished()}") from error

    def consume(self):
        started = time.monotonic()
        self.start_workers()
        if "pause" in self.features:
            self.work()
            self.work_until(lambda: not self.side_messages_left)
            assert not self.first_deliveries
            started = time.monotonic()
            self.cluster.segue("queue", "resume", self.queue)
        self.work_until(lambda: not self.unfinished() and not self.side_messages_left)
        if self.long_job:
            self.acknowledge(self.long_job)
            self.long_job = None
        self.work_until(lambda: not self.unfinished())
        if "rate_limit" in self.features:
            # The documented burst, and one message for each node.
            burst = (0.3 if {"partitions", "resize"} & set(self.features) else 0.15) * RATE + 2
            assert sum(job.deliveries for job in self.jobs) <= burst + RATE * (time.monotonic() - started)
        eventually(lambda: status(self.cluster, self.queue).get("messages") == 0)
        assert not self.work()

    def check_length(self):
        ready = self.channel.ready(self.queue)
        assert ready <= MAX_LENGTH * max(1, len(self.partitions()))
        assert ready >= MAX_LENGTH or "ttl" in self.features

    def check_outcomes(self):
        for job in self.jobs:
            allowed = {"delivery_limit" if job.poison else "acked"}
            if job.expires:
                # A delayed message may find a waiting consumer when it becomes ready.
                allowed = (allowed if job.delayed else set()) | {"expired"}
            if "length_limit" in self.features:
                allowed.add("maxlen")
            assert len(job.outcomes) == 1 and job.outcomes[0] in allowed, job
            # A message that is requeued can expire or be dropped after any of its deliveries.
            if job.outcomes == ["delivery_limit"] or not job.poison:
                assert job.deliveries == {"acked": 1, "delivery_limit": DELIVERY_LIMIT + 1}.get(job.outcomes[0], 0), job

    def check_order(self):
        delivered = [job for job in self.first_deliveries if not job.delayed]
        # The old partitions deliver a key's messages first, whatever their priority.
        resized = "resize" in self.features
        one_sequence = not {"groups", "fairness", "partitions", "resize"} & set(self.features)
        sequences = defaultdict(list)
        for job in delivered:
            sequences[one_sequence or job.key].append((resized and job.batch, -job.priority, job.number))
        assert all(sequence == sorted(sequence) for sequence in sequences.values()), sequences
        if "fairness" in self.features:
            assert {job.key for job in delivered[:FAIR_TURN + 2 * PREFETCH]} & set(QUIET_KEYS)
        # A delayed message that becomes ready can displace a message after older ones were delivered.
        if "length_limit" in self.features and "delays" not in self.features:
            for dropped in (job for job in self.jobs if job.outcomes == ["maxlen"] and not job.deliveries):
                assert not any((job.key, job.batch, job.priority) == (dropped.key, dropped.batch, dropped.priority)
                               and job.number < dropped.number for job in delivered), dropped


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("pairs")) as cluster:
        yield cluster


@pytest.fixture
def run(shared_cluster, pair):
    started = Run(shared_cluster, pair)
    yield started
    started.connection.disconnect()


@pytest.mark.parametrize("pair", [pair for pair in itertools.combinations(FEATURES, 2) if pair not in REFUSED],
                         ids="-".join)
def test_every_message_is_delivered_or_dead_lettered(run):
    run.declare()
    run.fill()
    if "length_limit" in run.features:
        run.check_length()
    run.consume()
    run.check_outcomes()
    run.check_order()


@pytest.mark.parametrize("pair", REFUSED, ids="-".join)
def test_a_refusal_gives_the_reason(run):
    if "resize" in run.features:
        run.declare()
        error = refusal(run.cluster, *run.resize_command())
    else:
        with pytest.raises(Closed, match="406") as closed:
            run.declare()
        error = closed.value.text
    assert all(re.search(name, error) for name in REFUSED[run.features]), error
