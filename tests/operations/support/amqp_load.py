"""AMQP traffic that continues across restarts, and that notices the loss of a confirmed message."""

import collections
import contextlib
import itertools
import random
import socket
import threading
import time

from pika import spec

from amqp_client import Closed, Connection, Message, properties
from cluster import eventually


class Load:
    """Runs clients in threads. After an error, a client connects to the next router and starts again."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.confirmed = collections.Counter()  # by queue
        self.errors = collections.deque(maxlen=100)  # (time, text)
        self._outstanding = set()  # the numbers of messages that are confirmed or in flight, and not yet acknowledged
        self._numbers = itertools.count()
        self._producers, self._consumers, self._connections = [], [], set()
        self._draining, self._closed = threading.Event(), threading.Event()
        self.find_routers()

    def find_routers(self):
        """Looks up the routers' ports, which change with each restart."""
        self._addresses = [self.cluster.address(router["id"], "amqp") for router in self.cluster.config["routers"]]

    def producer(self, client, *arguments):
        """Calls client(channel, *arguments) again and again, each time with a new connection, until drain()."""
        self._start(self._producers, self._draining, client, arguments)

    def consumer(self, client, *arguments):
        """Like producer(), but continues until close()."""
        self._start(self._consumers, self._closed, client, arguments)

    def _start(self, threads, stopped, client, arguments):
        def run(router):
            pause = 0.01
            while not stopped.wait(pause):
                try:
                    with self._connect(self._addresses[router % len(self._addresses)]) as channel:
                        client(channel, *arguments)
                    pause = 0.01
                except (Closed, EOFError, OSError, AssertionError) as error:
                    self.errors.append((time.monotonic(), f"{client.__name__}{arguments}: {error!r}"))
                    pause = min(2 * pause, 0.5)
                router += 1

        threads.append(threading.Thread(target=run, args=[len(threads)], daemon=True))
        threads[-1].start()

    @contextlib.contextmanager
    def _connect(self, address):
        connection = Connection(address, open_now=False)
        self._connections.add(connection)
        try:
            connection.open()
            channel = connection.channel()
            channel.call(spec.Confirm.Select())
            channel.published = 0
            yield channel
        finally:
            self._connections.remove(connection)
            connection.disconnect()

    def ticks(self, interval):
        """Yields after each pause of `interval` seconds, until drain()."""
        while not self._draining.wait(interval):
            yield

    def publish(self, channel, queue, count=1, size=100, **fields):
        """Publishes persistent messages and waits for their confirms. Each confirmed one must reach settle()."""
        numbers = {channel.published + 1 + i: next(self._numbers) for i in range(count)}  # by delivery tag
        channel.published += count
        encoded = properties(delivery_mode=2, **fields)
        self._outstanding.update(numbers.values())
        try:
            channel.connection.write(b"".join(channel.publish_frames(queue, (b"%d" % number).ljust(size), "", encoded)
                                              for number in numbers.values()))
            while numbers:
                answer = channel.receive()
                assert isinstance(answer, spec.Basic.Ack), answer
                last = answer.delivery_tag
                for tag in [tag for tag in numbers if tag <= last] if answer.multiple else [last]:
                    del numbers[tag]
                    self.confirmed[queue] += 1
        finally:
            self._outstanding.difference_update(numbers.values())

    def produce(self, channel, queue, interval, count=1, size=100):
        for _ in self.ticks(interval):
            self.publish(channel, queue, count, size)

    def deliveries(self, channel, queue, prefetch=200):
        channel.call(spec.Basic.Qos(prefetch_count=prefetch))
        channel.consume(queue)
        while True:
            message = channel.receive()
            assert isinstance(message, Message), message
            yield message

    def settle(self, channel, message):
        self._outstanding.discard(int(message.body))
        channel.ack(message.method.delivery_tag)

    def consume(self, channel, queue, backlog=0):
        """Acknowledges messages in random order. Until drain(), it leaves `backlog` of them unacknowledged."""
        backlog, held = 0 if self._draining.is_set() else backlog, []
        for message in self.deliveries(channel, queue, backlog + 200):
            held.append(message)
            if len(held) > backlog:
                self.settle(channel, held.pop(random.randrange(len(held))))

    def _disconnect(self):
        for connection in list(self._connections):
            with contextlib.suppress(OSError):
                connection.socket.shutdown(socket.SHUT_RDWR)

    def drain(self):
        """Stops the producers, and waits until every confirmed message has been consumed."""
        assert all(thread.is_alive() for thread in self._producers + self._consumers), "a client has crashed"
        self._draining.set()
        for thread in self._producers:
            thread.join()
        self._disconnect()  # so that the broker must deliver the unacknowledged messages again
        with contextlib.suppress(AssertionError):
            eventually(lambda: not self._outstanding, 120)
        assert not self._outstanding, f"{len(self._outstanding)} confirmed messages are lost"

    def close(self):
        self._draining.set()
        self._closed.set()
        self._disconnect()
