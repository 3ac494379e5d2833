"""Checks that one expensive tenant leaves a cluster within its limits, and usable for a second tenant."""

import contextlib
import re
import threading
import time
from pathlib import Path

from pika import spec

from amqp_client import Connection
from cluster import eventually, fetch
from monitoring import Scrape


def add_administrator(cluster):
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    cluster.login = ("admin", "admin")


def add_tenant(cluster, name, limits):
    """Creates a virtual host, and a policymaker whose name and password are also `name`."""
    cluster.api("PUT", f"vhosts/{name}", {"limits": limits})
    if fetch(cluster.address(), "GET", f"/api/users/{name}", login=cluster.login).status == 404:
        cluster.api("PUT", f"users/{name}", {"password": name, "tags": "policymaker"})
    cluster.api("PUT", f"permissions/{name}/{name}", dict.fromkeys(("configure", "write", "read"), ".*"))


def memory_mib(process, measure):
    return int(re.search(rf"{measure}:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) / 1024


def resident_mib(cluster):
    return sum(memory_mib(process, "VmRSS") for process in cluster.processes.values())


def loop_cpu_ns(cluster, name):
    """Returns the CPU time of the process's main thread, which runs its event loop."""
    return int(Path(f"/proc/{cluster.processes[name].pid}/schedstat").read_text().split()[0])


@contextlib.contextmanager
def repeating(turn, pause):
    """Calls `turn` on a thread, at least once, and with `pause` seconds between calls. Fails if it raises."""
    stop, errors = threading.Event(), []

    def work():
        try:
            turn()
            while not stop.wait(pause):
                turn()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert not errors, f"the second tenant failed: {errors[0]!r}"


def confirming_channel(cluster):
    channel = Connection(cluster.address(listener="amqp"), login=cluster.login).channel()
    channel.call(spec.Confirm.Select())
    return channel


def second_tenant(cluster, waits):
    """Declares, publishes and consumes in another virtual host. Appends the time of each turn to `waits`."""
    channel = confirming_channel(cluster)
    # The broker leaves room only for a virtual host that is in use.
    channel.declare("kept")

    def turn():
        began, name = time.monotonic(), f"q{len(waits)}"
        channel.declare(name)
        channel.publish(name, b"x")
        assert isinstance(channel.receive(), spec.Basic.Ack)
        channel.call(spec.Basic.Consume(queue=name, consumer_tag=name, no_ack=True))
        assert channel.receive().body == b"x"
        channel.call(spec.Basic.Cancel(consumer_tag=name))
        channel.call(spec.Queue.Delete(queue=name))
        waits.append(time.monotonic() - began)

    return repeating(turn, 0.1)


def watching_confirms(cluster, delays):
    """Publishes in another virtual host. Appends to `delays` the most CPU seconds that a loop used during each confirm.

    The queue is transient, so that the speed of the disk does not count.
    """
    channel = confirming_channel(cluster)
    channel.declare("watched", durable=False)

    def turn():
        before = {name: loop_cpu_ns(cluster, name) for name in cluster.processes}
        channel.publish("watched")
        assert isinstance(channel.receive(), spec.Basic.Ack)
        delays.append(max(loop_cpu_ns(cluster, name) - before[name] for name in before) / 1e9)

    return repeating(turn, 0.01)


class Measurements:
    """The longest loop iteration in CPU seconds and the peak memory in MiB, each with the name of its process."""

    def __init__(self, cluster, limit_mib):
        self.cluster, self.limit_mib = cluster, limit_mib
        self.iteration = self.memory = (0, "")
        self.waits = []  # of the second tenant
        self._phase = ""

    def take(self):
        """Fails if a process has ended, or has ever exceeded the memory limit."""
        for name, process in self.cluster.processes.items():
            assert process.poll() is None, self.cluster.log(name)[-2000:]
            self.memory = max(self.memory, (round(memory_mib(process, "VmHWM")), name + self._phase))
            assert self.memory[0] <= self.limit_mib, f"{self.memory[1]} used {self.memory[0]} of {self.limit_mib} MiB"
            seconds = Scrape(self.cluster, name)("segue_longest_loop_iteration_seconds")
            self.iteration = max(self.iteration, (seconds, name + self._phase))

    def restart_and_delete(self, vhost):
        """Kills and restarts all processes. Then deletes the virtual host, while the second tenant works."""
        cluster = self.cluster
        self.take()
        names = list(cluster.processes)
        for name in names:
            cluster.kill(name)
        self._phase = ", restarted"
        cluster.start_all()
        # A large catalog reaches the router some time after the nodes have connected.
        eventually(lambda: fetch(cluster.address(), "GET", "/api/whoami", login=cluster.login).status == 200)
        with second_tenant(cluster, self.waits):
            eventually(lambda: fetch(cluster.address(), "DELETE", f"/api/vhosts/{vhost}",
                                     login=cluster.login).status == 404)
        self.take()
