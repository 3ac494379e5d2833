"""Sends the same methods to RabbitMQ and Segue, and compares the replies, close codes and error texts."""

import contextlib
import os
import random

import pytest
from pika import spec

import stream_scenarios
from amqp_client import Closed, Connection, Message, properties

SEQUENCES = 300
STEPS = 40
REOPEN = "close and reopen the channel"
CONFIRMS = spec.Basic.Ack, spec.Basic.Nack
# A method without an effect. It is answered after the earlier methods of its channel, and after a return.
BARRIER = spec.Exchange.Declare(exchange="amq.direct", type="direct", passive=True)


def random_step(generator, prefix):
    """Returns a method, or the arguments of a publish. Names repeat often, so that methods interact."""
    pick = lambda *values: generator.choice(values)  # noqa: E731
    rarely = lambda: generator.random() < 0.1  # noqa: E731
    queue = "" if rarely() else prefix + pick("a", "b", "c")
    exchange = pick("", "amq.x") if rarely() else prefix + pick("x", "y")
    binding = {"routing_key": pick("", "k", "k.#", "*.l"), "arguments": pick({}, {}, {"n": 1})}
    named = queue or prefix + "a"
    arguments = pick({"x-max-length": 2}, {"x-max-priority": 2}, {"x-message-ttl": -1}, {"other": 1},
                     {"x-max-length": 1, "x-overflow": "reject-publish"}, {"x-queue-type": "classic"})
    publish = {"body": b"%d" % generator.randrange(1000), "mandatory": pick(False, True),
               "encoded": properties(**pick({}, {}, {"headers": {"n": 1}}, {"priority": 1}, {"headers": {"CC": ["k"]}},
                                            {"expiration": "x"} if rarely() else {"content_type": ""}))}
    return pick(
        *3 * [spec.Queue.Declare(0, named, rarely(), not rarely(), rarely(), False, False,
                                 arguments if rarely() else {})],
        *2 * [spec.Exchange.Declare(0, exchange, pick("topic", "topic", "direct", "fanout", "headers", "odd"), rarely(),
                                    not rarely(), False, rarely())],
        *2 * [spec.Queue.Bind(0, queue, exchange, **binding)],
        *3 * [publish | {"key": named}],
        *2 * [publish | {"key": pick("", "k", "k.l"), "exchange": exchange}],
        *3 * [spec.Basic.Get(0, queue, rarely())],
        pick(spec.Queue.Unbind(0, queue, exchange, **binding), spec.Exchange.Delete(0, exchange, pick(False, True))),
        pick(spec.Exchange.Bind, spec.Exchange.Unbind)(0, prefix + "y", exchange, **binding),
        pick(spec.Queue.Purge(0, queue), spec.Queue.Delete(0, queue, rarely(), False)),
        pick(spec.Basic.Ack(pick(0, 1, 2), rarely()), spec.Basic.Reject(pick(1, 2), pick(False, True)),
             spec.Basic.Nack(pick(0, 1, 2), pick(False, True), pick(False, True))),
        pick(spec.Tx.Select(), spec.Tx.Commit(), spec.Tx.Rollback(), spec.Confirm.Select()),
        pick(spec.Basic.Recover(not rarely()), spec.Basic.Qos(int(rarely()), 5, rarely()), spec.Basic.Cancel("t"),
             spec.Channel.Flow(not rarely()), spec.Access.Request()),
    )


def describe(answer):
    if isinstance(answer, Message):
        return describe(answer.method), answer.encoded_properties, answer.body
    if isinstance(answer, CONFIRMS):
        # Only one publish is unconfirmed at a time, so the flags have no meaning.
        return answer.NAME, answer.delivery_tag
    # RabbitMQ's count in declare-ok can lag behind a publish.
    ignored = "message_count" if isinstance(answer, spec.Queue.DeclareOk) else None
    return answer.NAME, {name: value for name, value in vars(answer).items() if name != ignored}


def method_name(described):
    """Returns the name of the method in a result of describe()."""
    first = described[0]
    return first if isinstance(first, str) else first[0]


def receive_until(channel, kind, answers):
    """Appends to `answers` what the channel receives, up to and including an instance of `kind`."""
    while not isinstance(answer := channel.receive(), kind):
        answers.append(answer)
    answers.append(answer)


def pass_barrier(channel, answers):
    channel.send(BARRIER)
    receive_until(channel, spec.Exchange.DeclareOk, answers)
    answers.pop()


class Client:
    """Runs steps on one channel, which it reopens after an error."""

    def __init__(self, address):
        self.address = address
        self.channel = Connection(address).channel()

    def run(self, step):
        """Returns everything that the broker sends in response, except confirms, whose timing varies."""
        answers, ending, self.error_text = [], [], ""
        try:
            self.channel.publish(**step) if isinstance(step, dict) else self.channel.send(step)
            if isinstance(step, (spec.Exchange.Declare, spec.Tx.Commit)):
                # The reply to a declare looks like the barrier's, and RabbitMQ refuses methods during a commit.
                receive_until(self.channel, (spec.Exchange.DeclareOk, spec.Tx.CommitOk), answers)
            pass_barrier(self.channel, answers)
        except Closed as closed:
            ending = [("channel" if closed.channel else "connection", closed.code)]
            self.error_text = closed.text
            self.channel = self.channel.connection.channel() if closed.channel else None
        return [describe(answer) for answer in answers if not isinstance(answer, CONFIRMS)] + ending


def begins_alike(expected, found):
    """Returns whether Segue's error text `found` begins with RabbitMQ's, apart from two known differences."""
    # If a redeclare has an invalid argument, RabbitMQ reports that the queue differs, and Segue reports the argument.
    if " - inequivalent arg " in expected and " - invalid arg " in found:
        return True
    # RabbitMQ calls an unknown exchange type invalid if its name happens to be an Erlang atom.
    return found.startswith(expected.replace("invalid exchange type", "unknown exchange type"))


def first_difference(seed, addresses):
    generator, history = random.Random(seed), []
    clients = [Client(address) for address in addresses]
    for _ in range(STEPS):
        step = random_step(generator, f"{seed}.")
        expected, found = (client.run(step) for client in clients)
        history.append(f"{step} -> {expected}")
        if found != expected:
            return "\n".join([f"seed {seed}:", *history, f"but Segue answered {found}"])
        expected, found = (client.error_text for client in clients)
        if not begins_alike(expected, found):
            return "\n".join([f"seed {seed}:", *history, f"with the text {expected!r}, but Segue's is {found!r}"])
        # After a connection error, RabbitMQ cleans up in the background.
        if not clients[0].channel:
            return None
    for client in clients:
        client.channel.connection.close()
    return None


class Worker:
    """Publishes to one queue with confirms, and consumes from it."""

    def __init__(self, address, queue, arguments):
        self.connection, self.queue = Connection(address), queue
        self.observer = self.connection.channel()
        self.observer.declare(queue, arguments=arguments)
        self.open_channel()

    def open_channel(self):
        self.channel = self.connection.channel()
        self.channel.call(spec.Confirm.Select())

    def run(self, step, expected_count=0):
        """Returns what the broker has sent after `step`. Waits for `expected_count` answers, which may be late."""
        answers = []
        if step is REOPEN:
            self.channel.close()
            self.open_channel()
        elif isinstance(step, dict):
            self.channel.publish(self.queue, **step)
            receive_until(self.channel, CONFIRMS, answers)
        else:
            self.channel.send(step)
        # After these round trips, the step has reached the queue, and the queue's deliveries have reached us.
        for _ in range(2):
            pass_barrier(self.channel, answers)
            self.observer.ready(self.queue)
        with contextlib.suppress(TimeoutError):
            while len(answers) < expected_count:
                answers.append(self.channel.receive())
        return answers


def random_delivery_step(generator, queue, unsettled, consumer):
    """Returns a step that is valid for a Worker. `unsettled` maps delivery tags to consumer tags."""
    pick = lambda *values: generator.choice(values)  # noqa: E731
    # RabbitMQ requeues the messages of each consumer separately, and in no particular order of consumers.
    may_requeue_many = len(set(unsettled.values())) <= 1
    if unsettled and generator.random() < 0.4:
        tag, multiple = generator.choice(sorted(unsettled)), pick(False, True)
        requeue = pick(False, may_requeue_many or not multiple)
        return pick(spec.Basic.Ack(tag, multiple), spec.Basic.Nack(tag, multiple, requeue))
    publish = {"body": b"%d" % generator.randrange(1000), "encoded": properties(priority=pick(0, 1, 2))}
    # Tags are not reused, because RabbitMQ would credit a consumer for the acks of its predecessor.
    start = spec.Basic.Consume(0, queue, f"t{generator.getrandbits(32)}", False, generator.random() < 0.2)
    reset = pick(spec.Basic.Recover(True) if may_requeue_many else REOPEN, spec.Queue.Purge(0, queue), REOPEN)
    return pick(*5 * [publish], spec.Basic.Cancel(consumer.consumer_tag) if consumer else start, reset,
                spec.Basic.Get(0, queue, pick(False, True)), spec.Basic.Qos(0, pick(0, 1, 3)))


def first_delivery_difference(seed, addresses):
    generator, queue = random.Random(seed), f"{seed}.q"
    arguments = generator.choice([{}, {"x-max-priority": 2}, {"x-max-length": 3, "x-overflow": "reject-publish"}])
    reference, worker = (Worker(address, queue, arguments) for address in addresses)
    history, unsettled, consumer = [f"seed {seed}: {arguments}"], {}, None
    for _ in range(STEPS):
        step = random_delivery_step(generator, queue, unsettled, consumer)
        answers = reference.run(step)
        # The order of different methods is unspecified. The sort is stable, so deliveries keep their order.
        expected, found = (sorted(map(describe, each), key=method_name)
                           for each in (answers, worker.run(step, len(answers))))
        history.append(f"{step} -> {expected}")
        if found != expected:
            return "\n".join([*history, f"but Segue answered {found}"])
        if step is REOPEN or isinstance(step, spec.Basic.Recover):
            unsettled.clear()
        elif isinstance(step, (spec.Basic.Ack, spec.Basic.Nack)):
            for tag in range(1 if step.multiple else step.delivery_tag, step.delivery_tag + 1):
                unsettled.pop(tag, None)
        if step is REOPEN or isinstance(step, (spec.Basic.Consume, spec.Basic.Cancel)):
            consumer = step if isinstance(step, spec.Basic.Consume) else None
        for method in (answer.method for answer in answers if isinstance(answer, Message)):
            request = step if isinstance(method, spec.Basic.GetOk) else consumer
            if not request.no_ack:
                unsettled[method.delivery_tag] = getattr(method, "consumer_tag", None)
    for each in reference, worker:
        each.connection.close()
    return None


@pytest.mark.parametrize("compare", [first_difference, first_delivery_difference], ids=["methods", "deliveries"])
def test_random_sequences(rabbitmq, segue, compare):
    first = int(os.environ.get("SEGUE_SEED", random.randrange(1 << 30)))
    print(f"SEGUE_SEED={first}")
    with rabbitmq() as reference, segue() as cluster:
        addresses = reference, cluster.address(listener="amqp")
        for seed in range(first, first + SEQUENCES):
            difference = compare(seed, addresses)
            assert not difference, difference


def test_streams(rabbitmq, segue):
    with rabbitmq() as reference:
        expected = stream_scenarios.observe(reference)
    with segue() as cluster:
        found = stream_scenarios.observe(cluster.address(listener="amqp"))
    # RabbitMQ's result can match by chance, because the size of its chunks depends on timing.
    for label, (result, reason) in stream_scenarios.DIFFERENCES.items():
        print(f"{label}: RabbitMQ gave {expected[label]}, and Segue must give {result}. {reason}.")
        expected[label] = result
    differences = [f"{label}: expected {result}, but Segue gave {found[label]}"
                   for label, result in expected.items() if found[label] != result]
    assert not differences, "\n".join(differences)
