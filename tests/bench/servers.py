"""Starts RabbitMQ on free loopback ports."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pika

from cluster import eventually
from ports import reserve_port

START_TIMEOUT = 180


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def server(command, port, directory, environment=None, stop_signal=signal.SIGTERM, wait=True):
    """Runs a command until the end of the block. With `wait`, the block starts once the command listens on `port`."""
    log = directory / f"{Path(command[0]).name}-{port}.log"
    with open(log, "w") as output:
        process = subprocess.Popen(
            command, env=environment, cwd=directory, stdout=output, stderr=output, start_new_session=True
        )
    try:
        deadline = time.monotonic() + START_TIMEOUT
        while wait and not is_listening(port):
            if process.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"error: {command[0]} did not start:\n{log.read_text()}")
            time.sleep(0.02)  # no backoff, because the migration test must reconnect as soon as the port opens
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, stop_signal)
        process.wait()
        # RabbitMQ's start script can exit before the server does.
        eventually(lambda: not is_listening(port))


class RabbitMq:
    """A RabbitMQ cluster with its default settings, which runs within a `with` block.

    `ports` are the nodes' AMQP ports, of which `port` selects the first. `management_port` gives the first node the
    management and shovel plugins. Every node also gets the `plugins`, and the lines of rabbitmq.conf in `settings`.
    """

    def __init__(self, program, directory, nodes=1, port=None, management_port=None,
                 stop_signal=signal.SIGTERM, plugins=(), settings=()):
        self._plugins, self._settings = plugins, settings
        self._program, self._directory, self._stop_signal = program, directory, stop_signal
        self._management_port = management_port
        self._epmd_port = reserve_port()
        self.ports = [port or reserve_port(), *(reserve_port() for _ in range(nodes - 1))]
        self._distribution_ports = [reserve_port() for _ in range(nodes)]
        self._nodes = [contextlib.ExitStack() for _ in range(nodes)]
        self._stack = contextlib.ExitStack()
        self._environment = {
            "PATH": f"{program.parent}:{os.environ['PATH']}",
            "HOME": str(directory),
            "LANG": "C.UTF-8",
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(self._epmd_port),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
            "RABBITMQ_MNESIA_BASE": str(directory / "rabbitmq"),
            "RABBITMQ_LOG_BASE": str(directory),
        }

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            # RabbitMQ would otherwise start Erlang's port mapper as a daemon that outlives the benchmark.
            stack.enter_context(server(["epmd"], self._epmd_port, self._directory, self._environment))
            for number, node in enumerate(self._nodes):
                stack.enter_context(node)
                self.start(number)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def start(self, number, wait=True):
        names = [f"bench{peer}@localhost" for peer in range(number + 1)]
        settings = [f"listeners.tcp.1 = 127.0.0.1:{self.ports[number]}", *self._settings]
        plugins = ["rabbitmq_management_agent"] if self._management_port else []
        if number > 0:
            settings.append("cluster_formation.peer_discovery_backend = classic_config")
            settings += [f"cluster_formation.classic_config.nodes.{i + 1} = {name}" for i, name in enumerate(names)]
        if number == 0 and self._management_port:
            settings += ["management.tcp.ip = 127.0.0.1", f"management.tcp.port = {self._management_port}"]
            plugins = ["rabbitmq_management", "rabbitmq_shovel"]
        config, enabled = self._directory / f"rabbitmq{number}.conf", self._directory / f"enabled_plugins{number}"
        config.write_text("\n".join(settings) + "\n")
        enabled.write_text(f"[{', '.join([*plugins, *self._plugins])}].\n")
        own = {"RABBITMQ_NODENAME": names[-1], "RABBITMQ_DIST_PORT": str(self._distribution_ports[number]),
               "RABBITMQ_CONFIG_FILE": str(config), "RABBITMQ_ENABLED_PLUGINS_FILE": str(enabled)}
        self._nodes[number].enter_context(server(
            [self._program], self.ports[number], self._directory, self._environment | own, self._stop_signal, wait))

    def stop(self, number):
        self._nodes[number].close()


@contextlib.contextmanager
def rabbitmq(*arguments, **options):
    """Runs a RabbitMq. Yields the port of its first node."""
    with RabbitMq(*arguments, **options) as cluster:
        yield cluster.ports[0]


def rabbitmq_version(port):
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection:
        return connection._impl.server_properties["version"]
