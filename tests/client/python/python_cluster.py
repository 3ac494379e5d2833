"""Real routers and nodes for the Python client's tests, and a proxy that loses traffic."""

import contextlib
import json
import os
import random
import select
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PACKAGE = ROOT / "client" / "python"
#: The seconds to wait for something that must happen.
LONG = 60


def program(name):
    return Path(os.environ.get("SEGUE_BIN", ROOT / "build/release/bin"), name)


def eventually(condition):
    deadline, delay = time.monotonic() + LONG, 0.002
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(delay)
        delay = min(delay * 2, 0.1)


class Cluster:
    """The routers r1, r2, ... and the node n1. `settings` holds further sections of the configuration."""

    def __init__(self, routers=1, environment=None, limits=None, **settings):
        self._directory = tempfile.TemporaryDirectory(prefix="segue-cluster-")
        self._path = Path(self._directory.name)
        self._environment = environment or {}
        self._processes = {}
        # On a loopback address of its own, no other test can take a port while its process is down.
        host = "127." + ".".join(str(random.SystemRandom().randint(1, 254)) for _ in range(3))
        with contextlib.ExitStack() as stack:
            ports = [stack.enter_context(socket.create_server((host, 0))).getsockname()[1] for _ in range(routers + 1)]
        node, *self.routers = [f"tcp://{host}:{port}" for port in ports]
        self.config = {
            "cluster": "test",
            "shards": 2,
            "routers": [{"id": f"r{i + 1}", "endpoint": endpoint} for i, endpoint in enumerate(self.routers)],
            "nodes": [{"id": "n1", "endpoint": node}],
            "storage": {"data_dir": "data", "wal_file_bytes": "4MiB", "wal_reserve_bytes": "4MiB"},
            "limits": {"max_message_bytes": "512KiB", "max_frame_bytes": "1MiB", **(limits or {})},
            "timeouts": {"reconnect_min": "10ms", "reconnect_max": "100ms"},
            **settings,
        }

    def __enter__(self):
        for member in self.config["nodes"] + self.config["routers"]:
            self.start(member["id"])
        eventually(lambda: self.log().count("event=catalog_followed") >= len(self.routers) or self._crashed())
        return self

    def __exit__(self, exception_type, *_):
        crashed = self._crashed()
        for member in list(self._processes):
            self.kill(member)
        if crashed or exception_type:
            print(self.log())
        self._directory.cleanup()
        assert not crashed

    def _crashed(self):
        return [member for member, process in self._processes.items() if process.poll() is not None]

    def start(self, member):
        # Another process may be reading the file, so replace it atomically.
        (self._path / "new.yaml").write_text(json.dumps(self.config))
        (self._path / "new.yaml").rename(self._path / "cluster.yaml")
        # setpriv ends the process if the tests are killed.
        command = ["setpriv", "--pdeathsig", "KILL", program("segue-router" if member[0] == "r" else "segue-node")]
        with open(self._path / "log", "a") as log:
            self._processes[member] = subprocess.Popen(
                [*command, "--config", "cluster.yaml", "--id", member],
                cwd=self._path,
                env=self._environment,
                stdout=log,
                stderr=log,
            )

    def kill(self, member):
        """Ends a process with SIGKILL."""
        process = self._processes.pop(member)
        process.kill()
        process.wait()

    def router_id(self, endpoint):
        return f"r{self.routers.index(endpoint) + 1}"

    def log(self):
        return (self._path / "log").read_text()


class Proxy:
    """Forwards TCP connections to a router, one at a time."""

    def __init__(self, router):
        host, port = router.removeprefix("tcp://").split(":")
        self._router = (host, int(port))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._client = None
        self._thread = threading.Thread(target=self._run)
        self.endpoint = "tcp://127.0.0.1:%d" % self._listener.getsockname()[1]
        self.connections = 0
        #: Discards what the router sends on the current connection.
        self.drop_replies = False
        #: Limits the speed at which the router's bytes are forwarded, in bytes per second.
        self.reply_rate = None

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._listener.shutdown(socket.SHUT_RDWR)
        self.disconnect()
        self._thread.join()
        self._listener.close()

    def disconnect(self):
        with contextlib.suppress(OSError, AttributeError):
            self._client.shutdown(socket.SHUT_RDWR)

    def _run(self):
        with contextlib.suppress(OSError):
            while True:
                self._client = self._listener.accept()[0]
                self.connections += 1
                self.drop_replies = False
                with self._client, contextlib.suppress(OSError), socket.create_connection(self._router) as router:
                    self._forward(self._client, router)

    def _forward(self, client, router):
        while True:
            for source in select.select([client, router], [], [])[0]:
                data = source.recv(1 << 16)
                if not data:
                    return
                if source is client:
                    router.sendall(data)
                elif not self.drop_replies:
                    time.sleep(len(data) / self.reply_rate if self.reply_rate else 0)
                    client.sendall(data)
