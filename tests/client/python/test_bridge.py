"""The example bridge, with ordinary pyzmq sockets as its producers and workers."""

import contextlib
import re
import select
import subprocess
import sys

import pytest
import segue
import zmq
from cluster import SOURCE, TIMEOUT, eventually
from ports import reserve_port
from python_checks import drain, fill
from python_cluster import PACKAGE, tcp_cluster

# Prints its first job, and never replies.
STUCK_WORKER = """
import sys, time, zmq
worker = zmq.Context().socket(zmq.REP)
worker.connect(sys.argv[1])
print(worker.recv().decode(), flush=True)
time.sleep(600)
"""


class Rig:
    """A bridge process for one queue, and the sockets around it."""

    def __init__(self, installed, queue):
        self.frontend, self.backend = (f"tcp://127.0.0.1:{reserve_port()}" for _ in range(2))
        self._installed, self._queue = installed, queue
        self._context, self._sockets, self._processes = zmq.Context(), [], []

    def start(self, cluster, *options, timeout=600):
        arguments = [self._queue, "--frontend", self.frontend, "--backend", self.backend, f"--timeout={timeout}"]
        environment = {"PYTHONPATH": self._installed, "SEGUE_ROUTER": cluster.endpoint()}
        return self.python(PACKAGE / "examples/bridge.py", *arguments, *options, env=environment)

    def python(self, *arguments, **options):
        self._processes.append(subprocess.Popen([sys.executable, "-B", *arguments], **options))
        return self._processes[-1]

    def socket(self, kind, endpoint=None, **options):
        self._sockets.append(socket := self._context.socket(kind))
        for name, value in {"rcvtimeo": TIMEOUT * 1000, "linger": 0, **options}.items():
            setattr(socket, name, value)
        if endpoint:
            socket.connect(endpoint)
        return socket

    def producer(self):
        return self.socket(zmq.REQ, self.frontend)

    def worker(self, **options):
        return self.socket(zmq.REP, self.backend, **options)

    def close(self):
        for process in self._processes:
            process.kill()
            process.wait()
        self._context.destroy()


@pytest.fixture
def rig(installed, name):
    with contextlib.closing(Rig(installed, name)) as made:
        yield made


def submit(producer, *frames):
    producer.send_multipart(frames)
    return producer.recv()


def work(worker, reply=b"done"):
    frames = worker.recv_multipart()
    worker.send(reply)
    return frames


def first_line(process):
    assert select.select([process.stdout], [], [], TIMEOUT)[0]
    return process.stdout.readline().strip()


def wait_for_counts(connection, queue, **expected):
    eventually(lambda: expected.items() <= vars(connection.queue_status(queue)).items())


def test_the_programs_in_the_guide_work(cluster, queue, rig):
    page = (SOURCE / "docs/how-to/bridge-zeromq-sockets.md").read_text()
    page = page.replace("tcp://127.0.0.1:5559", rig.frontend).replace("tcp://127.0.0.1:5560", rig.backend)
    programs = re.findall(r"(?s)```python\n(.*?)```", page)
    producer, worker = (rig.python("-uc", program, stdout=subprocess.PIPE) for program in programs)
    rig.start(cluster)
    assert producer.communicate(timeout=TIMEOUT)[0] == b"b'OK'\n"
    assert first_line(worker) == b"b'resize photo 7'"


def test_jobs_wait_for_a_worker_and_keep_their_frames(cluster, connection, queue, rig):
    rig.start(cluster)
    jobs = [[b"one"], [b""], [b"", b"a", b"", b"b" * 100_000, b""]]
    producer = rig.producer()
    assert [submit(producer, *job) for job in jobs] == [b"OK"] * 3
    connection.publish(queue, b"native", properties=segue.Properties(headers={"zmq-frame-sizes": ["invalid"]}))
    wait_for_counts(connection, queue, ready=4, unacked=0)

    worker = rig.worker()
    assert [work(worker, reply=bytes(10_000)) for _ in range(4)] == [*jobs, [b"native"]]
    wait_for_counts(connection, queue, ready=0, unacked=0)


def test_a_rejected_job_gets_an_error(cluster, connection, name, rig):
    connection.declare_queue(name, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    rig.start(cluster)
    producer = rig.producer()
    assert submit(producer, b"first") == b"OK"
    assert submit(producer, b"second").startswith(b"ERROR QUEUE_FULL")
    assert submit(producer, bytes(1 << 20)).startswith(b"ERROR CONTENT_TOO_LARGE")
    connection.delete_queue(name)
    assert submit(producer, b"third").startswith(b"ERROR NO_ROUTE")


def test_a_stuck_worker_holds_one_job_until_it_is_killed(cluster, connection, queue, rig):
    jobs = fill(connection, queue, 50)
    bound = rig.socket(zmq.REP)
    bound.bind(endpoint := f"tcp://127.0.0.1:{reserve_port()}")
    rig.start(cluster, "--worker", endpoint)
    done = bound.recv_multipart()
    stuck = rig.python("-c", STUCK_WORKER, rig.backend, stdout=subprocess.PIPE)
    held = first_line(stuck)
    bound.send(b"done")
    done += [work(bound)[0] for _ in range(48)]
    assert done == [job for job in jobs if job != held]
    stuck.kill()
    assert work(bound) == [held]
    wait_for_counts(connection, queue, ready=0, unacked=0)


def test_a_job_is_requeued_after_the_timeout_and_a_late_reply_acknowledges_nothing(cluster, connection, queue, rig):
    fill(connection, queue, 2)
    rig.start(cluster, timeout=0.5)
    slow = rig.worker()
    assert slow.recv() == b"0"
    wait_for_counts(connection, queue, ready=2, unacked=0, consumers=0)
    slow.send(b"late")
    assert slow.recv() == b"0"
    wait_for_counts(connection, queue, ready=2, unacked=0, consumers=0)


def test_a_reply_to_a_killed_bridge_does_not_acknowledge_another_job(cluster, connection, queue, rig):
    bridge = rig.start(cluster)
    worker, producer = rig.worker(), rig.producer()
    assert [submit(producer, job) for job in (b"first", b"second")] == [b"OK"] * 2
    assert worker.recv() == b"first"
    bridge.kill()
    wait_for_counts(connection, queue, ready=2, consumers=0)
    connection.get(queue).ack()  # as if another worker had taken over
    rig.start(cluster)
    wait_for_counts(connection, queue, ready=0, unacked=1)
    worker.send(b"first is done")
    assert worker.recv() == b"second"
    worker.close(linger=TIMEOUT * 1000)
    wait_for_counts(connection, queue, ready=1, unacked=0)


def test_a_worker_with_heartbeats_gets_answers(cluster, connection, queue, rig):
    rig.start(cluster)
    worker = rig.worker(heartbeat_ivl=50, heartbeat_timeout=2000)
    disconnects = worker.get_monitor_socket(zmq.EVENT_DISCONNECTED)
    wait_for_counts(connection, queue, consumers=1)
    assert not disconnects.poll(2500)


def test_jobs_are_confirmed_only_once_stored_and_survive_a_router_restart(name, rig):
    with tcp_cluster() as cluster, segue.connect(cluster.endpoint()) as connection:
        connection.declare_queue(name)
        rig.start(cluster)
        worker = rig.worker()
        assert submit(rig.producer(), b"held") == b"OK"
        assert worker.recv() == b"held"

        # The bridge keeps 1,000 unconfirmed jobs, and refuses further ones.
        cluster.kill("r1")
        pipeline = rig.socket(zmq.DEALER, rig.frontend, rcvhwm=0)
        jobs = [b"%d" % number for number in range(1001)]
        pipeline.send(b"a request without a delimiter is dropped")
        for job in jobs:
            pipeline.send_multipart([job, b"", job])
        refused, _, reply = pipeline.recv_multipart()
        assert refused == jobs.pop() and reply.startswith(b"ERROR WINDOW_FULL")

        worker.send(b"done")  # this acknowledgement reaches the broker after the restart
        cluster.start("r1")
        assert sorted(pipeline.recv_multipart() for _ in jobs) == sorted([job, b"", b"OK"] for job in jobs)
        done = {work(worker)[0] for _ in range(20)}
        worker.close()
        wait_for_counts(connection, name, consumers=0, unacked=0)
        assert done | set(drain(connection, name)) == set(jobs)
