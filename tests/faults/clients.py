"""The producers, consumers and catalog client, which record what they see in a history."""

import asyncio
import itertools
import json
import random
import threading
import time
import zlib
from typing import NamedTuple

import segue

from amqp_clients import AmqpClients

PUBLISH_INTERVAL = 0.05
DECLARE_INTERVAL = 0.1
# A backlog consumer stays this many seconds behind, so that its messages must survive a fault on the nodes.
BACKLOG_AGE = 8
# The number of exchanges that exist at a time.
EXCHANGES = 40


class ShardQueues(NamedTuple):
    """The names of a shard's queues. AmqpClients uses the last three."""

    live: str
    backlog: str
    exclusive: str
    kept: str
    active: str


class Clients:
    """Runs the clients on one thread. checker.py describes the events in the history.

    `queues` has the ShardQueues of each shard. One native producer per shard publishes to the live queue, which is
    consumed at once, and to the backlog queue. Each has one consumer, which uses the other router.
    """

    def __init__(self, routers, amqp_routers, queues, history_file):
        self._routers, self._queues = routers, queues
        self._history = open(history_file, "w")
        self._stopping = False
        self._tasks = set()
        # For each activity, the time at which its latest successful operation began.
        self._served = dict.fromkeys(
            ["catalog", *itertools.product(("publish", "consume", "amqp-publish"), range(len(queues))),
             *(("amqp-consume", name) for shard in queues for name in (shard.exclusive, shard.active))], 0.0)
        self._amqp = AmqpClients(amqp_routers, queues, self._record, self._served)
        #: Set this while a fault may pause the catalog for longer than a router holds a request.
        self.repeats_catalog_requests = False
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)
        self._thread.start()

    def waiting(self, since):
        """Returns the activities that have not completed an operation that began after the time `since`."""
        return [activity for activity, began in self._served.items() if began < since]

    def finish(self, timeout):
        """Stops publishing, and waits until the queues are empty. Returns False after `timeout` seconds."""
        self._stopping = True
        self._thread.join(timeout)
        return not self._thread.is_alive()

    def _record(self, event, **fields):
        if not self._history.closed:
            self._history.write(json.dumps({"event": event, "time": round(time.monotonic(), 4), **fields}) + "\n")

    def _record_error(self, operation, error, **fields):
        code = segue.ErrorCode(error.code).name if isinstance(error, segue.Error) else type(error).__name__
        self._record("error", operation=operation, code=code, text=str(error), **fields)

    def _spawn(self, operation, coroutine, **fields):
        async def run():
            try:
                await coroutine
            except Exception as error:
                self._record_error(operation, error, **fields)

        task = asyncio.create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _connect(self, number):
        return await segue.aio.connect(self._routers[number % len(self._routers)], timeout=60,
                                       max_in_flight_messages=10000)

    async def _run(self):
        writers = [self._spawn("declare", self._change_catalog())]
        consumers = []
        await self._amqp.start()
        for shard, (live, backlog, *_) in enumerate(self._queues):
            writers.append(self._spawn("publish", self._produce(await self._connect(shard), shard)))
            connection = await self._connect(shard + 1)
            for queue in (live, backlog):
                consumers.append(await connection.consume(queue, prefetch=200 if queue == live else 20))
                self._spawn("consume", self._consume(connection, consumers[-1], shard, queue), queue=queue)
        await asyncio.gather(*writers)
        await self._amqp.stop_publishing()
        for queue in itertools.chain(*self._queues):
            while (status := await connection.queue_status(queue)).ready or status.unacked:
                await asyncio.sleep(0.05)
        for consumer in consumers:
            await consumer.close()
        await asyncio.gather(*self._tasks)
        self._record("end")
        self._history.close()

    async def _produce(self, connection, shard):
        async def confirm(confirmation, message, began):
            await connection.wait_for_confirm(confirmation)
            self._record("confirm", **message)
            self._served["publish", shard] = began

        unconfirmed = set()
        for number in itertools.count():
            if self._stopping:
                break
            for queue in self._queues[shard][:2]:
                message, began = {"queue": queue, "number": number}, time.monotonic()
                body = f"{number} {began} ".encode() + random.randbytes(random.randrange(1000))
                self._record("publish", **message, checksum=zlib.crc32(body))
                confirmation = await connection.publish(queue, body, mandatory=True)
                task = self._spawn("publish", confirm(confirmation, message, began), **message)
                unconfirmed.add(task)
                task.add_done_callback(unconfirmed.discard)
            await asyncio.sleep(PUBLISH_INTERVAL)
        await asyncio.gather(*unconfirmed)

    async def _consume(self, connection, consumer, shard, queue):
        live = queue == self._queues[shard].live

        async def acknowledge(delivery, message, published):
            await connection.ack_confirmed(delivery)
            self._record("ack", **message)
            if live:
                self._served["consume", shard] = published

        async for delivery in consumer:
            number, published, _ = delivery.body.split(b" ", 2)
            message, published = {"queue": queue, "number": int(number)}, float(published)
            self._record("deliver", **message, checksum=zlib.crc32(delivery.body), redelivered=delivery.redelivered)
            while not live and not self._stopping and time.monotonic() < published + BACKLOG_AGE:
                await asyncio.sleep(0.2)
            self._spawn("ack", acknowledge(delivery, message, published), **message)

    async def _change_catalog(self):
        """Declares exchanges. Looks each one up some rounds later, deletes it, and later looks it up again."""
        connection = await self._connect(0)

        async def request(call, name, **options):
            for attempt in itertools.count():
                try:
                    return await call(name, **options)
                except segue.Error as error:
                    if attempt and call == connection.delete_exchange and error.code == segue.ErrorCode.NOT_FOUND:
                        return None  # an earlier attempt has taken effect
                    if not self.repeats_catalog_requests or error.code != segue.ErrorCode.CATALOG_UNAVAILABLE:
                        raise
                await asyncio.sleep(DECLARE_INTERVAL)

        async def change(event, call, name):
            began = time.monotonic()
            await request(call, name)
            self._record(event, name=name)
            self._served["catalog"] = began

        async def look_up(name):
            try:
                await request(connection.declare_exchange, name, passive=True)
                self._record("lookup", name=name, found=True)
            except segue.Error as error:
                if error.code != segue.ErrorCode.NOT_FOUND:
                    raise
                self._record("lookup", name=name, found=False)

        for number in itertools.count():
            if self._stopping:
                break
            try:
                await change("declare", connection.declare_exchange, f"x{number}")
                if number >= EXCHANGES:
                    await look_up(old := f"x{number - EXCHANGES}")
                    await change("delete", connection.delete_exchange, old)
                if number >= 2 * EXCHANGES:
                    await look_up(f"x{number - 2 * EXCHANGES}")
            except segue.Error as error:
                self._record_error("catalog", error, name=f"x{number - EXCHANGES}")
            await asyncio.sleep(DECLARE_INTERVAL)
        for old in range(max(number - 2 * EXCHANGES, 0), number):
            await look_up(f"x{old}")
