"""Puts a durable queue between ZeroMQ REQ producers and REP workers. See docs/how-to/bridge-zeromq-sockets.md."""

import argparse
import asyncio
import itertools
import logging
import math
import os
import signal
import socket

import segue
import zmq
import zmq.asyncio

FRAME_SIZES = "zmq-frame-sizes"  # the header that splits a body into the frames of a multipart message
MAX_FRAME_BYTES = 64 << 20
log = logging.getLogger("bridge")


class Worker:
    """The connection to one REP socket.

    A DEALER socket takes turns among its peers, even if they are busy or hung, and does not report which one got a
    message. This class therefore speaks ZeroMQ's wire protocol itself: ZMTP 3.0, without encryption.
    """

    MORE, LONG, COMMAND = 1, 2, 4  # the flags of a frame

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._job_id: bytes | None = None
        self.replied = asyncio.Event()

    async def greet(self) -> None:
        self._writer.write(b"\xff" + bytes(8) + b"\x7f\x03\x00" + b"NULL".ljust(52, b"\0"))
        await self._reader.readexactly(64)
        self._write_frame(self.COMMAND, b"\x05READY\x0bSocket-Type\0\0\0\x06DEALER")
        _, ready = await self._read_frame()
        if b"Socket-Type\0\0\0\x03REP" not in ready:
            raise ConnectionError("the peer is not an unencrypted REP socket")

    def send(self, frames: list[bytes]) -> None:
        # REP echoes this id. A worker that has reconnected may first answer a job from its previous connection.
        self._job_id = os.urandom(16)
        self.replied.clear()
        for frame in [self._job_id, b"", *frames[:-1]]:
            self._write_frame(self.MORE, frame)
        self._write_frame(0, frames[-1])

    async def read_replies(self) -> None:
        """Sets `replied` when the current job is answered. Raises an exception when the connection ends."""
        while True:
            flags, data = await self._read_frame()
            if flags & self.COMMAND and data.startswith(b"\x04PING"):
                self._write_frame(self.COMMAND, b"\x04PONG" + data[7:])
                await self._writer.drain()
            elif data == self._job_id:
                self.replied.set()

    def _write_frame(self, flags: int, data: bytes) -> None:
        self._writer.write(bytes([flags | self.LONG]) + len(data).to_bytes(8) + data)

    async def _read_frame(self) -> tuple[int, bytes]:
        """Returns a frame's flags and its first 4 KiB. Discards the rest, because replies are not stored."""
        flags = (await self._reader.readexactly(1))[0]
        size = int.from_bytes(await self._reader.readexactly(8 if flags & self.LONG else 1))
        data = await self._reader.readexactly(min(size, 4096))
        for offset in range(4096, size, 4096):
            await self._reader.readexactly(min(size - offset, 4096))
        return flags, data


def frames_of(job: segue.Delivery) -> list[bytes]:
    """Splits a job into frames. A message from another client, without valid frame sizes, becomes one frame."""
    sizes = job.properties.headers.get(FRAME_SIZES)
    is_list = isinstance(sizes, list) and all(isinstance(size, int) and size >= 0 for size in sizes)
    if not sizes or not is_list or sum(sizes) != len(job.body):
        return [job.body]
    return [job.body[start:end] for start, end in itertools.pairwise([0, *itertools.accumulate(sizes)])]


class Bridge:
    def __init__(self, connection: segue.aio.Connection, queue: str, timeout: float) -> None:
        self._connection, self._queue, self._timeout = connection, queue, timeout

    async def serve_producers(self, frontend: zmq.asyncio.Socket) -> None:
        async with asyncio.TaskGroup() as tasks:
            while True:
                request = await frontend.recv_multipart()
                if b"" not in request[:-1]:
                    log.warning("dropped a request without an empty delimiter frame; use a REQ socket")
                    continue
                start = request.index(b"") + 1
                tasks.create_task(self._store(frontend, request[:start], request[start:]))
                await asyncio.sleep(0)  # start the task now, so that requests cannot pile up

    async def _store(self, frontend: zmq.asyncio.Socket, envelope: list[bytes], frames: list[bytes]) -> None:
        headers = {FRAME_SIZES: [len(frame) for frame in frames]} if len(frames) > 1 else {}
        try:
            # With timeout=0, a full window of unconfirmed messages refuses the job. That bounds the bridge's memory.
            confirmation = await self._connection.publish(
                self._queue, b"".join(frames), properties=segue.Properties(headers=headers), mandatory=True, timeout=0
            )
            await self._connection.wait_for_confirm(confirmation, timeout=math.inf)
            reply = "OK"
        except segue.Error as error:
            reply = f"ERROR {error}"
        await frontend.send_multipart([*envelope, reply.encode()])

    async def connect_to_worker(self, host: str, port: int) -> None:
        while True:
            try:
                await self.serve_worker(*await asyncio.open_connection(host, port))
            except OSError as error:
                log.warning("cannot connect to worker %s:%d: %s", host, port, error)
            await asyncio.sleep(1)

    async def serve_worker(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        worker, address = Worker(reader, writer), writer.get_extra_info("peername")
        try:
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            await asyncio.wait_for(worker.greet(), timeout=30)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(worker.read_replies())
                while True:
                    await self._feed_until_timeout(worker)
                    log.warning("worker %s did not reply within %g s, so its job was requeued", address, self._timeout)
                    await worker.replied.wait()  # it gets no other job while it is busy
        except* (OSError, EOFError, segue.Error) as errors:
            reason = "it closed the connection" if errors.subgroup(EOFError) else repr(errors.exceptions[0])
            log.warning("disconnected from worker %s: %s", address, reason)
            await asyncio.sleep(1)  # the worker reconnects at once, and the error may repeat
        finally:
            writer.transport.abort()

    async def _feed_until_timeout(self, worker: Worker) -> None:
        # Each worker has its own consumer, so the backlog stays in the broker and only idle workers get jobs.
        async with await self._connection.consume(self._queue, prefetch=1) as jobs:
            async for job in jobs:
                worker.send(frames_of(job))
                try:
                    async with asyncio.timeout(self._timeout):
                        await worker.replied.wait()
                except TimeoutError:
                    return
                finally:  # also runs if the worker disconnects
                    if worker.replied.is_set():
                        job.ack()
                    else:
                        job.nack()


def address(text: str) -> tuple[str, int]:
    host, port = text.removeprefix("tcp://").rsplit(":", 1)
    return "0.0.0.0" if host == "*" else host, int(port)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("queue", help="an existing queue, at the routers in SEGUE_ROUTER")
    parser.add_argument("--frontend", default="tcp://127.0.0.1:5559", help="the endpoint that producers connect to")
    parser.add_argument("--backend", default="tcp://127.0.0.1:5560", type=address, help="the same for workers")
    parser.add_argument("--worker", action="append", default=[], type=address, help="a worker that binds; repeatable")
    parser.add_argument("--timeout", default=30, type=float, help="the seconds after which a job is requeued")
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")

    async with await segue.aio.connect(client_name="zeromq-bridge") as connection:
        await connection.declare_queue(options.queue, passive=True)
        bridge = Bridge(connection, options.queue, options.timeout)
        frontend = zmq.asyncio.Context.instance().socket(zmq.ROUTER)
        frontend.setsockopt(zmq.MAXMSGSIZE, MAX_FRAME_BYTES)
        frontend.setsockopt(zmq.SNDHWM, 10_000)  # room for the replies to a whole window of confirms
        frontend.bind(options.frontend)
        async with await asyncio.start_server(bridge.serve_worker, *options.backend):
            workers = [bridge.connect_to_worker(*worker) for worker in options.worker]
            await asyncio.gather(bridge.serve_producers(frontend), *workers)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends the bridge at once, which loses no confirmed job
    asyncio.run(main())
