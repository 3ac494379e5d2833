"""Runs the container's start script and configuration without a container.

tests/deploy/standalone-test.sh tests the image.
"""

import contextlib
import json
import os
import re
import signal
import subprocess

import pytest

from cluster import BIN, SOURCE, TIMEOUT, eventually, fetch
from ports import reserve_port


class Container:
    """A copy of deploy/standalone whose paths are in `root`, and whose ports are free loopback ports."""

    def __init__(self, root):
        self.root, self.volume = root, root / "volume"
        self.login_file = self.volume / ".config/segue/config.json"
        self.ports = {port: str(reserve_port("127.0.0.1")) for port in ("5680", "5672", "15672", "15692")}
        paths = {"/var/lib/segue": self.volume, "/etc/segue": root, "/etc/resolv.conf": root / "resolv.conf",
                 "/dev/shm": root / "memory", "/backup": root, "ipc:///tmp/n1.sock": f"ipc://@segue-{self.ports['5680']}",
                 "[::]": "127.0.0.1"}
        for name in "start.sh", "cluster.yaml":
            text = (SOURCE / "deploy/standalone" / name).read_text()
            text = re.sub(r"(?m)^ *# .*\n", "", text)  # comments name further ports
            text = re.sub(r"(?<=:)\d{4,5}\b", lambda port: self.ports[port[0]], text)
            (root / name).write_text(re.sub("|".join(map(re.escape, paths)), lambda path: str(paths[path[0]]), text))
        self.volume.mkdir()
        (root / "memory").mkdir()
        self.environment = {"PATH": f"{BIN}:{os.environ['PATH']}", "HOME": str(self.volume),
                            "SEGUE_ROUTER": f"tcp://127.0.0.1:{self.ports['5680']}", "SEGUE_MEMORY_LIMIT": "512MiB"}

    @contextlib.contextmanager
    def running(self, **variables):
        """Yields the output up to the end of the start."""
        log = self.root / "log"
        with open(log, "w") as output:
            script = subprocess.Popen(["bash", self.root / "start.sh"], env=self.environment | variables,
                                      stdout=output, stderr=output, start_new_session=True)
        try:
            eventually(lambda: script.poll() is not None or "Server startup complete" in log.read_text())
            assert script.poll() is None, log.read_text()
            yield log.read_text()
            script.terminate()
            assert script.wait(TIMEOUT) == 0
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(script.pid, signal.SIGKILL)
            script.wait()

    def is_logged_in(self):
        return subprocess.run([BIN / "segue", "user", "list"], env=self.environment, capture_output=True).returncode == 0

    def stores(self, password):
        return subprocess.run(["grep", "-rqF", password, self.volume]).returncode == 0

    def status_for(self, host):
        address = "127.0.0.1:" + self.ports["15672"]
        return fetch(address, "GET", "/api/whoami", headers={"Host": host + ":15672"}, login=("guest", "guest")).status


@pytest.fixture
def container(tmp_path):
    return Container(tmp_path)


def test_the_volume_keeps_no_supplied_password(container, tmp_path):
    password = "LOOKS2LIKE3A4GENERATED55"
    (tmp_path / "password").write_text(password)
    with container.running(SEGUE_ADMIN_PASSWORD_FILE=str(tmp_path / "password")):
        assert container.is_logged_in() and not container.stores(password)
    with container.running():
        assert password not in "".join(file.read_text() for file in (tmp_path / "memory").iterdir())

    # Earlier images stored the password. It is removed even if it is no longer supplied.
    for stored, variables in (password, {"SEGUE_ADMIN_PASSWORD": password}), ("an earlier password", {}):
        container.login_file.unlink()
        container.login_file.write_text(json.dumps({"user": "admin", "password": stored}))
        with container.running(**variables) as output:
            assert container.is_logged_in() == bool(variables) and not container.stores(stored)
            assert "is ignored" not in output


def test_the_generated_login_outlasts_a_restart(container):
    with container.running() as output:
        assert "Log in as 'admin'" in output
    with container.running(SEGUE_ADMIN_PASSWORD="another password") as output:
        assert "the login in the environment is ignored" in output
        assert container.is_logged_in() and not container.stores("another password")


def test_a_hostile_page_cannot_log_in_as_guest(container, tmp_path):
    (tmp_path / "resolv.conf").write_text("search team.svc.cluster.local svc.cluster.local cluster.local\n")
    with container.running(RABBITMQ_DEFAULT_PASS="guest", SEGUE_ALLOWED_HOST="mq.example.com"):
        for host in "evil.example", "evil.example.", "mq.svc.evil.example", "evil.notlocal", "evil.mq.example.com":
            assert container.status_for(host) == 421, host
        for host in ("localhost", "10.1.2.3", "[::1]", "rabbitmq", "shop_rabbitmq_1", "host.docker.internal", "mq.team",
                     "mq.team.svc", "mq.team.svc.cluster.local", "mq-0.mq.team.svc.cluster.local.", "mq.example.com"):
            assert container.status_for(host) == 200, host
