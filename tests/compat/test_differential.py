"""Sends the same random methods to RabbitMQ and Segue, and compares the replies and close codes."""

import os
import random

from pika import spec

from amqp_client import Closed, Connection, Message, properties

SEQUENCES = 300
STEPS = 40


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
    # RabbitMQ's count in declare-ok can lag behind a publish.
    ignored = "message_count" if isinstance(answer, spec.Queue.DeclareOk) else None
    return answer.NAME, {name: value for name, value in vars(answer).items() if name != ignored}


class Client:
    """Runs steps on one channel, which it reopens after an error."""

    def __init__(self, address):
        self.address = address
        self.channel = Connection(address).channel()

    def run(self, step):
        """Returns everything that the broker sends in response, except confirms, whose timing varies."""
        answers = []
        try:
            self.channel.publish(**step) if isinstance(step, dict) else self.channel.send(step)
            # This method is answered after the step, and after a return.
            self.channel.send(spec.Exchange.Declare(exchange="amq.direct", type="direct", passive=True))
            awaited = 2 if isinstance(step, spec.Exchange.Declare) else 1
            while awaited:
                answer = self.channel.receive()
                awaited -= isinstance(answer, spec.Exchange.DeclareOk)
                if not isinstance(answer, (spec.Basic.Ack, spec.Basic.Nack)):
                    answers.append(describe(answer))
        except Closed as closed:
            answers.append(("channel" if closed.channel else "connection", closed.code))
            self.channel = self.channel.connection.channel() if closed.channel else None
        return answers


def first_difference(seed, addresses):
    generator, history = random.Random(seed), []
    clients = [Client(address) for address in addresses]
    for _ in range(STEPS):
        step = random_step(generator, f"{seed}.")
        expected, found = (client.run(step) for client in clients)
        history.append(f"{step} -> {expected}")
        if found != expected:
            return "\n".join([f"seed {seed}:", *history, f"but Segue answered {found}"])
        # After a connection error, RabbitMQ cleans up in the background.
        if not clients[0].channel:
            return None
    for client in clients:
        client.channel.connection.close()
    return None


def test_random_methods(rabbitmq, segue):
    first = int(os.environ.get("SEGUE_SEED", random.randrange(1 << 30)))
    print(f"SEGUE_SEED={first}")
    with rabbitmq() as reference, segue() as cluster:
        addresses = reference, cluster.address(listener="amqp")
        differences = [text for seed in range(first, first + SEQUENCES) if (text := first_difference(seed, addresses))]
    assert not differences, "\n\n".join([f"{len(differences)} sequences differ", *differences])
