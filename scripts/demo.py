#!/usr/bin/python3
"""Sends a file through a temporary cluster while resizing the cluster and killing its processes.

Then verifies that every confirmed message has arrived, in order and byte for byte. A small file is sent several times.
Another queue shows how garbage collection merges segment files.
Exits with 0 if the verification passes, 1 if it or a step fails, 74 for an unusable file, and 130 after Ctrl-C.
"""

import argparse
import contextlib
import importlib
import json
import logging
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[1]
SEGUE = Path(os.environ.get("SEGUE_BIN", SOURCE / "build/release/bin"), "segue")
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
MAX_FILE_MIB = 256
PIECE_BYTES = 1024
STRIPES = 4
KEYS = 32
# The number of small segments that garbage collection needs for a merge that reclaims no space.
MERGED_SEGMENTS = 4
# The seconds that one step may take. It expires only if something hangs.
TIMEOUT = 120
START = time.monotonic()


class Failure(Exception):
    """A step of the demo has failed."""


def say(text):
    print(f"[{time.monotonic() - START:4.1f} s] {text}", flush=True)


def wait_for(description, probe):
    """Calls `probe` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + TIMEOUT
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise Failure(f"waited {TIMEOUT} s for {description}")
        time.sleep(0.1)
    return result


class Cluster:
    """Runs `segue up`, which restarts every process that dies, and operates it with the `segue` command."""

    def __init__(self, directory):
        self.router = f"ipc://@{directory.name}"
        # The user's settings must not redirect a command to another cluster.
        self._environment = {"SEGUE_ROUTER": self.router, "SEGUE_DATA_DIR": directory, "HOME": directory}
        self._pids = {}
        self._log = directory / "up.log"
        with open(self._log, "w") as log:
            # In its own session, the cluster does not receive Ctrl-C. setpriv stops it if this script is killed.
            self._up = subprocess.Popen(["setpriv", "--pdeathsig", "TERM", SEGUE, "up", "--endpoint", self.router],
                                        env=self._environment, stdout=log, stderr=log, start_new_session=True)

    def close(self):
        self._up.terminate()
        self._up.wait()

    def _call(self, command):
        if self._up.poll() is not None:
            raise Failure(f"the cluster has stopped:\n{self._log.read_text().strip()}")
        return subprocess.run([SEGUE, *command.split()], env=self._environment, capture_output=True, text=True,
                              timeout=TIMEOUT)

    def run(self, command):
        """Prints and runs a command, and returns its output."""
        say(f"$ segue {command}")
        return self.run_quietly(command)

    def run_quietly(self, command):
        if (result := self._call(command)).returncode != 0:
            raise Failure(f"`segue {command}` failed:\n{(result.stdout + result.stderr).strip()}")
        return result.stdout

    def query(self, command):
        """Returns the JSON output of a command, or None if it fails. `segue status` fails while a process is down."""
        result = self._call(f"{command} --json")
        return json.loads(result.stdout) if result.returncode == 0 else None

    def wait_until(self, description, condition=lambda status: True):
        """Returns the output of `segue status` once the cluster is healthy and `condition` holds for that output."""
        status = wait_for(description, lambda: (latest := self.query("status")) and condition(latest) and latest)
        for member, pid in self._pids_in(status).items():
            if self._pids.setdefault(member, pid) != pid:
                raise Failure(f"{member} has crashed, although the demo did not kill it")
        return status

    @staticmethod
    def _pids_in(status):
        return {member["name"]: int(member["os_pid"]) for member in status["routers"] + status["nodes"]
                if "os_pid" in member}

    def kill(self, member, description):
        say(f"kill -9 {member}, {description}")
        pid = self._pids.pop(member)
        os.kill(pid, signal.SIGKILL)
        self.wait_until(f"{member} to restart", lambda status: self._pids_in(status)[member] not in (0, pid))

    def resize(self, queue, count):
        """Splits or merges a queue, and waits until its former partitions are gone."""
        self.run(f"policy set {queue} --pattern ^{queue}$ partitions={count}")

        def probe():
            partitions = (self.query(f"queue show {queue}") or {}).get("partitions", [])
            return [partition["count"] for partition in partitions] == [count] * count and partitions

        nodes = sorted({partition["node"] for partition in wait_for("the resize", probe)})
        say(f"the queue '{queue}' has {count} partitions, on {', '.join(nodes)}")

    def print_shards(self):
        status = self.wait_until("the cluster to be healthy")
        say("shards per node: " + ", ".join(f"{node['name']} {node['shards']}" for node in status["nodes"]))


class Ledger:
    """Checks the deliveries of a queue that must receive every `step`th message, starting with message `first`.

    The order must hold only among messages whose numbers are equal modulo `keys`.
    """

    def __init__(self, pieces, first=0, step=1, keys=1):
        self._pieces, self._first, self._step = pieces, first, step
        self._latest = [-1] * keys
        self._problems = []
        self.received = set()
        self.redelivered = 0

    def add(self, number, body, redelivered):
        key = number % len(self._latest)
        if body != self._pieces[number % len(self._pieces)]:
            self._problems.append(f"message {number} differs from the file")
        if redelivered:
            # A crash can lose acknowledgements. The broker then repeats those messages, and must flag them.
            self.redelivered += 1
        elif number in self.received or number < self._latest[key]:
            self._problems.append(f"message {number} arrived twice or out of order")
        self._latest[key] = max(self._latest[key], number)
        self.received.add(number)

    def expected(self, confirmed):
        return range(self._first, confirmed, self._step)

    def problems(self, confirmed):
        expected = set(self.expected(confirmed))
        return [*self._problems,
                *(f"message {number} was confirmed but is lost" for number in sorted(expected - self.received)),
                *(f"message {number} does not belong in this queue" for number in sorted(self.received - expected))]


class Transfer:
    """Publishes the pieces to a topic exchange, and consumes them from its queues. `stack` ends the clients."""

    def __init__(self, segue, router, pieces, stack):
        self._segue, self._pieces = segue, pieces
        self._finishing = threading.Event()
        threads = stack.enter_context(ThreadPoolExecutor(STRIPES + 3))
        self._producer = stack.enter_context(segue.connect(router, timeout=TIMEOUT))
        self._consumer = stack.enter_context(segue.connect(router, timeout=TIMEOUT))
        self._consumer.declare_exchange("file", "topic")
        self.ledgers, self._tasks = {}, []
        queues = [("whole", "piece.*", Ledger(pieces)), ("keyed", "piece.*", Ledger(pieces, keys=KEYS))]
        queues += [(f"stripe-{i}", f"piece.{i}", Ledger(pieces, i, STRIPES)) for i in range(STRIPES)]
        for queue, pattern, ledger in queues:
            arguments = {"x-key-source": "correlation-id"} if queue == "keyed" else {}
            self._consumer.declare_queue(queue, arguments=arguments)
            self._consumer.bind("file", queue, pattern)
            self.ledgers[queue] = ledger
            self._tasks.append(threads.submit(self._consume, self._consumer.consume(queue), ledger))
        self._tasks.append(threads.submit(self._publish))

    def _publish(self):
        """Publishes the file repeatedly, so that no step finds the cluster idle. Returns the number of messages."""
        number = 0
        while not self._finishing.is_set():
            for piece in self._pieces:
                properties = self._segue.Properties(message_id=str(number), correlation_id=str(number % KEYS))
                self._producer.publish(f"piece.{number % STRIPES}", piece, exchange="file", properties=properties)
                number += 1
                if number % 10 == 0:
                    self._finishing.wait(0.01)  # about 1,000 messages/s, and full speed for the rest of the file
        self._producer.wait_for_confirms()
        return number

    @staticmethod
    def _consume(deliveries, ledger):
        for delivery in deliveries:
            ledger.add(int(delivery.properties.message_id), delivery.body, delivery.redelivered)
            delivery.ack()

    def _received(self):
        """Returns the progress of the queue `whole`. Raises the error of any client that has failed."""
        for task in self._tasks:
            if task.done():
                task.result()
        return len(self.ledgers["whole"].received)

    def wait_for_traffic(self):
        goal = self._received() + 500
        wait_for("messages to arrive", lambda: self._received() >= goal)
        say(f"messages are flowing: {self._received():,} received\n")

    def finish(self):
        """Completes the file, and waits until the queues are empty. Returns the number of confirmed messages."""
        self._finishing.set()
        confirmed = self._tasks[-1].result()

        def drained():
            self._received()
            return not any(status.ready + status.unacked for status in map(self._consumer.queue_status, self.ledgers))

        wait_for("the queues to be empty", drained)
        return confirmed


def disrupt(cluster, transfer):
    """Replaces every process of the cluster while the transfer is running."""
    cluster.resize("keyed", 8)
    transfer.wait_for_traffic()
    cluster.kill("n1", "the node that leads the catalog")
    transfer.wait_for_traffic()
    cluster.kill("r1", "the only router")
    transfer.wait_for_traffic()

    cluster.run("up --nodes 6")
    queue = wait_for("the queue's status", lambda: cluster.query("queue show whole"))
    shard = queue["shard"]
    # The tiny rate ensures that the move is still running when its source is killed.
    cluster.run(f"shard move {shard} n4 --rate 1")
    wait_for("the move to start",
             lambda: (shards := cluster.query("shard list")) and (move := shards[shard]["move"])
             and move["phase"] == "copying")
    cluster.kill(queue["node"], "which is moving the queue 'whole' to n4")
    cluster.run(f"shard move {shard} n4 --rate 0 --wait")
    cluster.run("rebalance --apply --wait")
    cluster.print_shards()
    transfer.wait_for_traffic()

    cluster.run("node drain n1 n2 n3 n4 --wait")
    cluster.print_shards()
    cluster.run("node remove n1 n2 n3 n4")
    cluster.resize("keyed", 2)
    transfer.wait_for_traffic()


def merge_segments(cluster, connection):
    """Leaves a few messages in each of several small segments, and lets garbage collection merge those."""
    say(f"the queue 'sparse' gets {MERGED_SEGMENTS} batches of 100 messages, and 90 of each are acknowledged")
    collect = "gc run sparse --wait"
    connection.declare_queue("sparse")
    with connection.consume("sparse", prefetch=1000) as deliveries:
        for batch in range(MERGED_SEGMENTS):
            if batch > 0:
                cluster.run_quietly(collect)  # compacts the previous batch, which ends its segment
            for _ in range(100):
                connection.publish("sparse", bytes(PIECE_BYTES))
            connection.wait_for_confirms()
            cluster.run_quietly(collect)  # writes this batch to a new segment
            *others, last = [deliveries.receive(timeout=TIMEOUT) for _ in range(100)][10:]
            for delivery in others:
                delivery.ack()
            connection.ack_confirmed(last)
        print(cluster.run("segments sparse"))
        cluster.run(collect)
        print(cluster.run("segments sparse"))
    segments = wait_for("the list of segments", lambda: cluster.query("segments sparse"))["items"]
    if [segment["valid_messages"] for segment in segments] != [10 * MERGED_SEGMENTS]:
        raise Failure("the segments of the queue 'sparse' were not merged into one")


def verify(ledgers, confirmed):
    """Prints the result of each queue, and returns True if none has a problem."""
    print(f"\n{'QUEUE':<8}  {'EXPECTED':>8}  {'RECEIVED':>8}  REDELIVERED  RESULT")
    passed = True
    for queue, ledger in ledgers.items():
        problems = ledger.problems(confirmed)
        passed &= not problems
        result = "; ".join(problems[:3]) + ("; and more" if problems[3:] else "")
        print(f"{queue:<8}  {len(ledger.expected(confirmed)):>8,}  {len(ledger.received):>8,}  "
              f"{ledger.redelivered:>11,}  {result or 'identical'}")
    print()
    return passed


def import_client(directory):
    """Builds the Python client of this source tree in `directory`, so that nothing has to be installed."""
    shutil.copytree(SOURCE / "client/python/src", directory)
    schema = SOURCE / "common/proto"
    subprocess.run(["protoc", f"-I{schema}", f"--python_out={directory}", *schema.rglob("*.proto")], check=True)
    sys.path.insert(0, str(directory))
    return importlib.import_module("segue")


def run(pieces, directory):
    segue = import_client(directory / "client")
    logging.basicConfig(filename=directory / "client.log")
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(contextlib.closing(Cluster(directory)))
        cluster.wait_until("the cluster to start")
        say(f"a router and three nodes are up at {cluster.router}")
        transfer = Transfer(segue, cluster.router, pieces, stack)
        say(f"the queues 'whole' and 'keyed' get every message, and {STRIPES} more queues get a stripe each")
        transfer.wait_for_traffic()
        disrupt(cluster, transfer)
        with segue.connect(cluster.router, timeout=TIMEOUT) as connection:
            merge_segments(cluster, connection)
        confirmed = transfer.finish()
        cluster.wait_until("the cluster to be healthy")
    copies = confirmed // len(pieces)
    say(f"{confirmed:,} messages were confirmed: {copies:,} {'copy' if copies == 1 else 'copies'} of the file")
    if not verify(transfer.ledgers, confirmed):
        raise Failure("the verification failed")
    print("OK: every confirmed message arrived, in order and byte for byte.")


def read_pieces(path):
    """Returns the file as message bodies, or exits if it is unusable."""
    try:
        with open(path, "rb") as file:
            data = file.read((MAX_FILE_MIB << 20) + 1)
        if 0 < len(data) <= MAX_FILE_MIB << 20:
            say(f"sending {path}: {len(data):,} bytes, in messages of up to {PIECE_BYTES:,} bytes")
            return [data[start:start + PIECE_BYTES] for start in range(0, len(data), PIECE_BYTES)]
        problem = f"it is larger than {MAX_FILE_MIB} MiB" if data else "it is empty"
    except OSError as error:
        problem = error.strerror.lower()
    print(f"demo: cannot send '{path}': {problem}; choose another file", file=sys.stderr)
    sys.exit(os.EX_IOERR)


def interrupt(*_):
    # A second signal must not interrupt the cleanup.
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    print("\ndemo: interrupted", file=sys.stderr)
    sys.exit(130)


def main():
    parser = argparse.ArgumentParser(prog="./dev demo", description=__doc__)
    parser.add_argument("file", metavar="FILE", nargs="?", default="/var/lib/dpkg/status",
                        help=f"any file of up to {MAX_FILE_MIB} MiB (default: %(default)s)")
    for number in STOP_SIGNALS:
        signal.signal(number, interrupt)
    pieces = read_pieces(parser.parse_args().file)
    with contextlib.ExitStack() as cleanup:
        directory = Path(tempfile.mkdtemp(prefix="segue-demo-"))
        cleanup.callback(shutil.rmtree, directory)
        try:
            run(pieces, directory)
        except BrokenPipeError:
            sys.exit(1)  # the reader of the output has left, as with `| head`
        except Exception as error:
            cleanup.pop_all()
            sys.exit(f"demo: {error}\nThe cluster's data and logs are kept in {directory}")


if __name__ == "__main__":
    main()
