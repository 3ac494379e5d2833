"""Unchanged AMQP applications: publishers with confirms, and consumers that compete for their roles."""

import asyncio
import contextlib
import itertools
import time
import zlib

import pika
from pika.adapters.asyncio_connection import AsyncioConnection

PUBLISH_INTERVAL = 0.2
RIVAL_INTERVAL = 0.1


class AmqpClients:
    """Runs in the event loop of Clients, which supplies `record` and `served`.

    Each shard's producer publishes to three queues. `exclusive` has an exclusive consumer, and a rival that keeps
    trying to subscribe. `active` has a single active consumer and a standby. The rival and the standby use the other
    router. `kept` is consumed only at the end, so its messages must survive every later fault.
    """

    def __init__(self, routers, queues, record, served):
        self._routers, self._queues = routers, queues
        self._record, self._served = record, served
        self._publishing = True
        self._tasks = []

    async def start(self):
        for shard, queues in enumerate(self._queues):
            await self._consume(await self._open(shard), shard, queues.exclusive, exclusive=True)
            await self._consume(await self._open(shard), shard, queues.active)
            await self._consume(await self._open(shard + 1), shard, queues.active, standby=True)
            self._tasks += [asyncio.create_task(self._compete(shard)),
                            asyncio.create_task(self._produce(await self._open(shard + 1), shard))]

    async def stop_publishing(self):
        """Waits for the last confirms, and then starts to consume the kept messages."""
        self._publishing = False
        await asyncio.gather(*self._tasks)
        for shard, queues in enumerate(self._queues):
            await self._consume(await self._open(shard), shard, queues.kept)

    def _record_error(self, operation, reason, **fields):
        self._record("error", operation=f"amqp-{operation}", code=type(reason).__name__, text=str(reason), **fields)

    async def _connect(self, router):
        opened = asyncio.get_running_loop().create_future()
        AsyncioConnection(pika.ConnectionParameters(*self._routers[router % len(self._routers)], stack_timeout=60),
                          opened.set_result, lambda _, error: opened.set_exception(ConnectionError(error)))
        return await opened

    async def _open(self, router):
        """Returns a channel on a new connection. Its end, like that of the connection, is an error."""
        connection = await self._connect(router)
        channel = await _reply(lambda done: connection.channel(on_open_callback=done))
        channel.add_on_close_callback(lambda _, reason: self._record_error("channel", reason))
        return channel

    async def _produce(self, channel, shard):
        queues, unconfirmed, tags = self._queues[shard], {}, itertools.count(1)

        def on_confirm(frame):
            last = frame.method.delivery_tag
            for tag in [tag for tag in unconfirmed if tag <= last] if frame.method.multiple else [last]:
                message, began = unconfirmed.pop(tag)
                if isinstance(frame.method, pika.spec.Basic.Ack):
                    self._record("confirm", **message)
                    self._served["amqp-publish", shard] = began
                else:
                    self._record_error("publish", frame.method, **message)

        channel.add_on_return_callback(lambda _, method, *__: self._record_error("publish", method))
        await _reply(lambda done: channel.confirm_delivery(on_confirm, done))
        for number in itertools.count():
            if not channel.is_open or not (self._publishing or unconfirmed):
                return
            for queue in (queues.exclusive, queues.active, queues.kept) if self._publishing else ():
                message, began = {"queue": queue, "number": number}, time.monotonic()
                body = f"{number} {began}".encode()
                self._record("publish", **message, checksum=zlib.crc32(body))
                unconfirmed[next(tags)] = message, began
                channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2), mandatory=True)
            await asyncio.sleep(PUBLISH_INTERVAL)

    def _on_message(self, shard, queue, standby=False):
        def receive(channel, method, _, body):
            nonlocal standby
            if standby:
                self._record("role", queue=queue, text="the standby consumer received a message")
                standby = False
            number, published = body.split()
            self._record("deliver", queue=queue, number=int(number), checksum=zlib.crc32(body),
                         redelivered=method.redelivered)
            channel.basic_ack(method.delivery_tag)
            if queue != self._queues[shard].kept:
                self._served["amqp-consume", queue] = float(published)

        return receive

    async def _consume(self, channel, shard, queue, exclusive=False, standby=False):
        channel.add_on_cancel_callback(lambda _: self._record("role", queue=queue, text="a consumer was cancelled"))
        await _reply(lambda done: channel.basic_qos(prefetch_count=200, callback=done))
        await _reply(lambda done: channel.basic_consume(queue, self._on_message(shard, queue, standby),
                                                        exclusive=exclusive, callback=done))

    async def _compete(self, shard):
        """Tries to become the exclusive consumer. Any refusal is right, even one that closes the connection."""
        queue, connection = self._queues[shard].exclusive, None
        while self._publishing:
            await asyncio.sleep(RIVAL_INTERVAL)
            outcome = asyncio.Queue()
            with contextlib.suppress(ConnectionError):
                if connection is None or not connection.is_open:
                    connection = await self._connect(shard + 1)
                channel = connection.channel(on_open_callback=lambda opened: opened.basic_consume(
                    queue, self._on_message(shard, queue), exclusive=True, callback=lambda _: outcome.put_nowait(True)))
                channel.add_on_close_callback(lambda *_, put=outcome.put_nowait: put(False))
                if await outcome.get():
                    return self._record("role", queue=queue, text="a rival became the exclusive consumer")


async def _reply(call):
    """Passes a callback to `call`, and returns the argument with which pika calls it."""
    future = asyncio.get_running_loop().create_future()
    call(future.set_result)
    return await future
