"""Starts the other brokers on free loopback ports."""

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


def make_certificate(directory):
    """Returns the files of a self-signed certificate and of its key, and creates them if necessary."""
    certificate, key = str(directory / "server.crt"), str(directory / "server.key")
    if not os.path.exists(certificate):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=bench",
                        "-out", certificate, "-keyout", key], check=True, capture_output=True)
    return certificate, key


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def server(command, port, directory, environment=None, stop_signal=signal.SIGTERM):
    """Runs a command, from the time at which it listens on `port` until the end of the block."""
    log = directory / f"{Path(command[0]).name}-{port}.log"
    with open(log, "w") as output:
        process = subprocess.Popen(
            command, env=environment, cwd=directory, stdout=output, stderr=output, start_new_session=True
        )
    try:
        deadline = time.monotonic() + START_TIMEOUT
        while not is_listening(port):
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


@contextlib.contextmanager
def rabbitmq(program, directory, nodes=1, port=None, tls=None, management_port=None, stop_signal=signal.SIGTERM):
    """Runs a RabbitMQ cluster with its default settings. Yields the port of its first node.

    `tls` is the port, the certificate file and the key file of a TLS listener. `management_port` enables the
    management and shovel plugins. Both require a single node.
    """
    epmd_port, *ports = (reserve_port() for _ in range(1 + 2 * nodes))
    ports[0] = port or ports[0]
    names = [f"bench{number}@localhost" for number in range(nodes)]
    plugins = "rabbitmq_management, rabbitmq_shovel" if management_port else ""
    (directory / "enabled_plugins").write_text(f"[{plugins}].\n")
    shared = {
        "PATH": f"{program.parent}:{os.environ['PATH']}",
        "HOME": str(directory),
        "LANG": "C.UTF-8",
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(epmd_port),
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(directory / "enabled_plugins"),
        "RABBITMQ_MNESIA_BASE": str(directory / "rabbitmq"),
        "RABBITMQ_LOG_BASE": str(directory),
    }
    with contextlib.ExitStack() as stack:
        # RabbitMQ would otherwise start Erlang's port mapper as a daemon that outlives the benchmark.
        stack.enter_context(server(["epmd"], epmd_port, directory, shared))
        for number, name in enumerate(names):
            config = directory / f"rabbitmq{number}.conf"
            settings = [f"listeners.tcp.1 = 127.0.0.1:{ports[number]}"]
            if tls:
                settings += [f"listeners.ssl.1 = 127.0.0.1:{tls[0]}", f"ssl_options.certfile = {tls[1]}",
                             f"ssl_options.keyfile = {tls[2]}"]
            if management_port:
                settings += ["management.tcp.ip = 127.0.0.1", f"management.tcp.port = {management_port}"]
            if number > 0:
                settings.append("cluster_formation.peer_discovery_backend = classic_config")
                settings += [f"cluster_formation.classic_config.nodes.{i + 1} = {names[i]}" for i in range(number + 1)]
            config.write_text("\n".join(settings) + "\n")
            own = {"RABBITMQ_NODENAME": name, "RABBITMQ_DIST_PORT": str(ports[nodes + number]),
                   "RABBITMQ_CONFIG_FILE": str(config)}
            stack.enter_context(server([program], ports[number], directory, shared | own, stop_signal))
        yield ports[0]


def rabbitmq_version(port):
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection:
        return connection._impl.server_properties["version"]
