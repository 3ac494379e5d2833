#!/usr/bin/python3
"""Takes a fleet of MQTT devices through a broker's crash. tests/bench/README.md describes the method."""

import argparse
import asyncio
import collections
import contextlib
import json
import os
import random
import re
import resource
import select
import signal
import socket
import ssl
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from mqtt import PREFETCH, attempt, segue_cluster, table

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
import mqtt_client as wire  # noqa: E402
from cluster import BIN, SOURCE, SingleProcess, eventually, make_certificate  # noqa: E402
from peers import program_path, version_of  # noqa: E402
from ports import reserve_port  # noqa: E402
from servers import RabbitMq, is_listening, rabbitmq_version, server  # noqa: E402

COMMON_TOPIC = "fleet/update"
STATE, UPDATE = bytes(100), random.randbytes(256 * 1024)
SOURCE_ADDRESSES = [f"127.0.1.{host}" for host in range(1, 101)]
FIRST_CONNECTS = 200  # at a time
LOGIN_TIMEOUT = 30
SETTLE_SECONDS = 3  # RabbitMQ syncs its retained messages every 2 seconds
TLS_RECORD_BYTES = 16384
OPEN_FILES = 65536  # not more, because Erlang allocates memory for every allowed file
STEPS = {"connect": "1. connect", "restart": "2. cold start", "reconnect": "3. reconnect",
         "dashboard": "4. dashboard", "update": "5. 256 KiB to all"}


class Broker(NamedTuple):
    version: str
    kill: object
    start: object  # does not wait for the broker
    retained_wildcards: bool = True


# Each of the following context managers runs a broker with the user guest and a TLS listener, and yields its Broker.


@contextlib.contextmanager
def run_segue(options, directory, port, tls):
    router = {"mqtts_listen": f"127.0.0.1:{port}", "memory_limit": "1GiB"}
    with segue_cluster(directory, SingleProcess, router=router, settings={"tls": tls}) as cluster:
        yield Broker(version_of(BIN / "segue-server"), lambda: cluster.kill("r1"), cluster.start)


@contextlib.contextmanager
def run_mosquitto(options, directory, port, tls):
    config, passwords = directory / "mosquitto.conf", directory / "passwords"
    subprocess.run(["mosquitto_passwd", "-b", "-c", passwords, "guest", "guest"], check=True)
    config.write_text(f"listener {port} 127.0.0.1\ncertfile {tls['certificate_file']}\nkeyfile {tls['key_file']}\n"
                      f"password_file {passwords}\nuser root\nset_tcp_nodelay true\npersistence true\n"
                      f"max_inflight_messages {PREFETCH}\nmax_queued_messages 1000000\n")
    usage = subprocess.run([options.mosquitto, "-h"], capture_output=True, text=True).stdout
    with contextlib.ExitStack() as running:

        def start(wait=False):
            command = [options.mosquitto, "-c", config]
            running.enter_context(server(command, port, directory, stop_signal=signal.SIGKILL, wait=wait))

        def save_and_kill():
            [pid] = broker_processes()
            os.kill(pid, signal.SIGUSR1)
            eventually((directory / "mosquitto.db").exists)  # the file gets this name once it is complete
            running.close()

        start(wait=True)
        yield Broker(re.search(r"\d+\.\d+\.\d+", usage)[0], save_and_kill, start)


@contextlib.contextmanager
def run_rabbitmq(options, directory, port, tls):
    settings = ["mqtt.listeners.tcp = none", f"mqtt.listeners.ssl.1 = 127.0.0.1:{port}", f"mqtt.prefetch = {PREFETCH}",
                f"ssl_options.certfile = {tls['certificate_file']}", f"ssl_options.keyfile = {tls['key_file']}"]
    with RabbitMq(options.rabbitmq_server, directory, plugins=["rabbitmq_mqtt"], settings=settings,
                  stop_signal=signal.SIGKILL) as broker:
        yield Broker(rabbitmq_version(broker.ports[0]), lambda: broker.stop(0), lambda: broker.start(0, wait=False),
                     retained_wildcards=False)


BROKERS = {"segue": ("Segue", run_segue), "mosquitto": ("Mosquitto", run_mosquitto),
           "rabbitmq": ("RabbitMQ", run_rabbitmq)}


def broker_processes():
    """Returns the CPU seconds of each descendant of this process, by pid. All descendants belong to the broker.

    The time includes the threads that have ended, and the children that the process has waited for.
    """
    children = collections.defaultdict(dict)
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has ended
            fields = (path / "stat").read_text().rpartition(")")[2].split()
            children[int(fields[1])][int(path.name)] = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    found, parents = {}, [os.getpid()]
    while parents:
        found |= (direct := children[parents.pop()])
        parents += direct
    return found


def peak_bytes(pid):
    """Returns the peak resident memory of a process, or 0 if the process has ended."""
    with contextlib.suppress(OSError):
        if match := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text()):
            return 1024 * int(match[1])
    return 0


def evict(directory):
    """Drops all files below `directory` from the page cache."""
    os.sync()  # the kernel does not drop dirty pages
    for path in filter(Path.is_file, directory.rglob("*")):
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Network:
    """Opens the sockets of all clients, and waits for them.

    asyncio's own TLS transport would allocate 256 KiB for each connection, and copy all data twice more.
    """

    def __init__(self, port):
        self._port, self._epoll, self._waiting = port, select.epoll(), {}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        # The system's OpenSSL settings may prefer P-384, which makes a handshake several times as expensive.
        self.tls.set_ecdh_curve("prime256v1")
        asyncio.get_running_loop().add_reader(self._epoll, self._wake)

    def _wake(self):
        for descriptor, _ in self._epoll.poll(0):
            if (future := self._waiting.pop(descriptor, None)) and not future.done():
                future.set_result(None)

    def changed(self, sock):
        """Returns a future for the socket's next event."""
        future = self._waiting[sock.fileno()] = asyncio.get_running_loop().create_future()
        return future

    async def connect(self, sock):
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.bind((random.choice(SOURCE_ADDRESSES), 0))
        sock.connect_ex(("127.0.0.1", self._port))
        self._epoll.register(sock, select.EPOLLIN | select.EPOLLOUT | select.EPOLLET)
        await self.changed(sock)
        if error := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(error, os.strerror(error))


class Client:
    """An MQTT 3.1.1 client over TLS. A lost connection, a timeout or a refusal raises OSError."""

    def __init__(self, network, name, **arguments):
        self.name, self.socket, self.session_present = name, None, False
        self._network = network
        self._connect_packet = wire.connect_packet(wire.V3, name, user="guest", password="guest", **arguments)

    def close(self):
        if self.socket:
            self.socket.close()
        self.socket = None

    async def _call(self, operation, *arguments):
        while True:
            try:
                return operation(*arguments)
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
                pass
            await self._network.changed(self.socket)

    async def _read(self, count):
        """Reads `count` bytes. Keeps only the start of a long packet, so that the fleet needs little memory."""
        data = b""
        while count:
            if not (chunk := await self._call(self.socket.recv, min(count, TLS_RECORD_BYTES))):
                raise ConnectionError("closed by the broker")
            count -= len(chunk)
            if len(data) < 256:
                data += chunk[:256]
        return data

    async def _send(self, data):
        while data:
            data = data[await self._call(self.socket.send, data):]

    async def _receive(self, kind):
        """Returns the flags, the size and the start of the body of the next packet, which must be of type `kind`."""
        first, byte = await self._read(2)
        assert first >> 4 == kind, f"{self.name} expected {kind.name}, but received {wire.Type(first >> 4).name}"
        size, shift = byte & 127, 7
        while byte & 128:
            [byte] = await self._read(1)
            size, shift = size | (byte & 127) << shift, shift + 7
        return first & 15, size, await self._read(size)

    async def connect(self):
        async with asyncio.timeout(LOGIN_TIMEOUT):
            self.socket = socket.socket()
            await self._network.connect(self.socket)
            self.socket = self._network.tls.wrap_socket(self.socket, do_handshake_on_connect=False)
            await self._call(self.socket.do_handshake)
            await self._send(self._connect_packet)
            *_, (self.session_present, code) = await self._receive(wire.CONNACK)
        if code:
            raise ConnectionError(f"CONNACK with code {code}")

    async def subscribe(self, topic_filter):
        await self._send(wire.subscribe_packet(wire.V3, 1, [(topic_filter, 1)]))
        *_, (_, _, code) = await self._receive(wire.SUBACK)
        if code != 1:
            raise ConnectionError(f"SUBACK with code {code}")

    async def publish(self, topic, payload, retain=False):
        await self._send(wire.publish_packet(wire.V3, topic, payload, 1, retain))
        await self._receive(wire.PUBACK)

    async def message(self):
        """Receives and acknowledges a message. Returns its topic and the size of its payload."""
        flags, size, body = await self._receive(wire.PUBLISH)
        assert flags >> 1 & 3 == 1, f"{self.name} received a message without QoS 1"
        reader = wire.Reader(body)
        topic = reader.text()
        await self._send(wire.ack_packet(wire.V3, wire.PUBACK, reader.number(2)))
        return topic, size - reader.offset


class Fleet:
    """The steps of the scenario. Each step adds the name of a device to `done` when it has finished with the device."""

    def __init__(self, port, count):
        self._network = network = Network(port)
        self.devices = [Client(network, name, clean_start=False, will=wire.Will(f"{name}/status", b"offline", qos=1))
                        for name in (f"device-{number}" for number in range(count))]
        self.done, self.failures = set(), collections.Counter()
        self._starting = asyncio.Lock()

    async def _retry(self, client, action=None, backoff=1.0):
        """Connects `client` if necessary and awaits `action()`, until both succeed."""
        while True:
            try:
                if not client.socket:
                    # Start at most one attempt per loop iteration. Thousands at once would stall the handshakes in
                    # progress for seconds, and the broker's login timeout would then close those connections.
                    async with self._starting:
                        await asyncio.sleep(0)
                    await client.connect()
                return action and await action()
            except OSError as error:
                self.failures[error.strerror or repr(error)] += 1
                client.close()
            await asyncio.sleep(backoff * random.uniform(0.5, 1.5))

    async def _visit(self, name, action=None, backoff=1.0):
        """Runs `action(client)` on a temporary client with a clean session."""
        with contextlib.closing(Client(self._network, name)) as client:
            await self._retry(client, action and (lambda: action(client)), backoff)

    async def _for_each(self, action):
        """Runs `action` for all devices at once. Devices that do not finish take no part in the later steps."""
        try:
            await asyncio.gather(*map(action, self.devices))
        finally:
            for device in self.devices:
                if device.name not in self.done:
                    device.close()
            self.devices = [device for device in self.devices if device.name in self.done]

    def close(self):
        for device in self.devices:
            device.close()

    async def connect(self):
        slots = asyncio.Semaphore(FIRST_CONNECTS)

        async def announce(device):
            await device.subscribe(COMMON_TOPIC)
            await device.publish(f"{device.name}/state", STATE, retain=True)
            self.done.add(device.name)

        async def join(device):
            async with slots:
                await self._retry(device, lambda: announce(device))

        await self._for_each(join)

    async def restart(self, broker):
        broker.start()
        try:
            await self._visit("probe", backoff=0.02)
        finally:
            self.failures.clear()  # the probe is not a device
        self.done.add("probe")

    async def reconnect(self):
        async def resume(device):
            await asyncio.sleep(random.random())  # the rest of the device's backoff
            await self._retry(device)
            if device.session_present:
                self.done.add(device.name)
            else:
                self.failures["session not present"] += 1

        await self._for_each(resume)

    async def dashboard(self):
        missing = {f"{device.name}/state": device.name for device in self.devices}

        async def read_states(client):
            await client.subscribe("#")
            while missing:
                topic, size = await client.message()
                if size == len(STATE) and topic in missing:
                    self.done.add(missing.pop(topic))

        await self._visit("dashboard", read_states)

    async def update(self):
        async def receive(device):
            message = await self._retry(device, device.message)
            assert message == (COMMON_TOPIC, len(UPDATE)), f"{device.name} received {message}"
            self.done.add(device.name)

        await asyncio.gather(self._for_each(receive),
                             self._visit("publisher", lambda client: client.publish(COMMON_TOPIC, UPDATE)))


async def run_scenario(options, broker, port, directory, results):
    """Adds each step to `results` as soon as it ends, so that a later error does not discard the step."""

    async def measure(name, step, expected=options.devices):
        fleet.done, fleet.failures = set(), collections.Counter()
        before = broker_processes()
        for pid in before:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets VmHWM
        began, client_began = time.monotonic(), time.process_time()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(step, options.deadline)
        seconds, client_seconds = time.monotonic() - began, time.process_time() - client_began
        after = broker_processes()
        results[name] = {"done": len(fleet.done), "expected": expected, "seconds": seconds,
                         "cpu_seconds": sum(after.values()) - sum(before.values()),
                         "peak_bytes": sum(map(peak_bytes, after)), "client_cpu_seconds": client_seconds,
                         "failures": dict(fleet.failures)}
        print(f"{name}: {len(fleet.done):,} of {expected:,} in {seconds:.1f} s", file=sys.stderr)

    with contextlib.closing(Fleet(port, options.devices)) as fleet:
        await measure("connect", fleet.connect())
        await asyncio.sleep(SETTLE_SECONDS)
        broker.kill()
        fleet.close()
        evict(directory)
        await measure("restart", fleet.restart(broker), expected=1)
        if not fleet.done:
            return
        await measure("reconnect", fleet.reconnect())
        if broker.retained_wildcards:
            await measure("dashboard", fleet.dashboard())
        else:
            results["dashboard"] = {"unsupported": "no retained messages for wildcards"}
        await measure("update", fleet.update())


def measure_broker(options, title, run):
    result = {"title": title, "version": "", "steps": {}}

    def measure(directory):
        port = reserve_port()
        with run(options, directory, port, make_certificate(directory, "broker", for_browser=True)) as broker:
            result["version"] = broker.version
            eventually(lambda: is_listening(port))
            asyncio.run(run_scenario(options, broker, port, directory, result["steps"]))
        return {"version": broker.version}

    outcome = attempt(options, title, measure)
    return result | outcome


def markdown(data):
    def cells(step):
        if not step or "unsupported" in step:
            return [step["unsupported"] if step else "not run"]
        return ["complete" if step["done"] == step["expected"] else
                f"incomplete: {step['done']:,} of {step['expected']:,}",
                f"{step['seconds']:.2f} s", f"{step['cpu_seconds']:.2f} s", f"{step['peak_bytes'] / 2**20:,.0f} MiB",
                f"{sum(step['failures'].values()):,}", f"{step['client_cpu_seconds']:.2f} s"]

    brokers = data["brokers"].values()
    rows = [[title, f"{broker['title']} {broker['version']}", *cells(broker["steps"].get(name))]
            for name, title in STEPS.items() for broker in brokers]
    return "\n\n".join([
        data["title"],
        f"{data['devices']:,} devices over TLS, on {data['cpus']} CPUs, with a limit of {data['open_files']:,} open "
        f"files. Each step has a deadline of {data['deadline']:g} s.",
        table(["step", "broker", "result", "time", "CPU time", "peak memory", "failed attempts", "client's CPU time"],
              rows),
        *(f"{broker['title']} failed: {' '.join(broker['error'].split())}" for broker in brokers if "error" in broker)])


def parse_options():
    parser = argparse.ArgumentParser(prog="./dev bench fleet", description=__doc__)
    add = parser.add_argument
    add("--brokers", type=lambda text: text.split(","), default=list(BROKERS), help=f"default: {','.join(BROKERS)}")
    add("--devices", type=int, default=10_000, help="default: 10,000")
    add("--deadline", type=float, default=120, help="the seconds that each step may take; default: 120")
    add("--output", type=Path, help="write fleet.json to this directory")
    add("--title", default="Measured", help="the start of the report")
    add("--rabbitmq-server", type=program_path, default=SOURCE / "build/rabbitmq/bin/rabbitmq-server",
        help="RabbitMQ's start script")
    add("--mosquitto", type=program_path, default="mosquitto", help="the Mosquitto server")
    add("--data-dir", type=Path, default=SOURCE / "build/bench", help="a directory on the disk to measure")
    options = parser.parse_args()
    if unknown := set(options.brokers) - set(BROKERS):
        parser.error(f"unknown broker {unknown.pop()}; expected one of {', '.join(BROKERS)}")
    if "rabbitmq" in options.brokers and not options.rabbitmq_server.exists():
        parser.error(f"{options.rabbitmq_server} does not exist; tests/bench/README.md shows how to install RabbitMQ")
    return options


def main():
    options = parse_options()
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    open_files = min(hard_limit, OPEN_FILES)
    if open_files < options.devices + 1000:
        sys.exit(f"error: {open_files:,} open files are too few; raise `ulimit -Hn` or lower --devices")
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, hard_limit))
    options.data_dir.mkdir(parents=True, exist_ok=True)
    data = {"title": options.title, "devices": options.devices, "deadline": options.deadline,
            "cpus": len(os.sched_getaffinity(0)), "open_files": open_files,
            "brokers": {name: measure_broker(options, *BROKERS[name]) for name in options.brokers}}
    if options.output:
        options.output.mkdir(parents=True, exist_ok=True)
        (options.output / "fleet.json").write_text(json.dumps(data, indent=1) + "\n")
    print(markdown(data))
    return int(any("error" in broker for broker in data["brokers"].values()))


if __name__ == "__main__":
    sys.exit(main())
