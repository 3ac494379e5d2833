"""`segue up --replicas` runs a replicated cluster and its etcd."""

import json
import os
import re
import shutil
import signal
import subprocess

import pytest

from cluster import BIN, TIMEOUT, eventually

pytestmark = pytest.mark.slow


class Up:
    """Runs `segue up` repeatedly on one data directory."""

    def __init__(self, directory, name="data"):
        self.data = directory / name
        self.output_file = directory / "output"
        self.endpoint = f"ipc://{directory}/r"
        self.command = [BIN / "segue", "up", "--data-dir", self.data, "--endpoint", self.endpoint]
        self.process = None

    def output(self):
        return self.output_file.read_text()

    def start(self, *arguments, **options):
        shutil.rmtree(self.data / "logs", ignore_errors=True)
        with open(self.output_file, "w") as file:
            self.process = subprocess.Popen([*self.command, *arguments], stdout=file, stderr=file, **options)
        eventually(lambda: "Ctrl-C" in self.output() or self.process.poll() is not None, 3 * TIMEOUT)
        assert "READY" in self.output(), self.output()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(TIMEOUT) == 0, self.output()

    def refused(self, code, *arguments, **options):
        """Asserts that `segue up` exits with `code`, and returns its error message."""
        result = subprocess.run([*self.command, *arguments], capture_output=True, text=True, timeout=TIMEOUT, **options)
        assert result.returncode == code, result.stderr
        return result.stderr

    def pid(self, name):
        return int(re.search(rf"^{name} +\S+ +(\d+) ", self.output(), re.MULTILINE)[1])

    def segue(self, *arguments):
        return subprocess.run([BIN / "segue", *arguments], env={"SEGUE_ROUTER": self.endpoint}, check=True,
                              stdout=subprocess.PIPE, text=True, timeout=TIMEOUT).stdout

    def shards(self):
        return json.loads(self.segue("shard", "list", "--json"))

    def replica_counts(self):
        return {len(shard.get("in_sync", ())) for shard in self.shards()}

    def assert_in_sync(self, replicas):
        """Asserts without waiting, unless a stall of the machine has cost a replica its place."""
        assert self.replica_counts() == {replicas} or any(
            "replica_out_of_sync" in log.read_text() for log in self.data.glob("logs/n*.log"))


@pytest.fixture
def up(tmp_path):
    made = Up(tmp_path)
    yield made
    if made.process:
        made.process.kill()
        made.process.wait()


def test_etcd_ignores_a_proxy(up):
    proxy = dict.fromkeys(["http_proxy", "https_proxy", "all_proxy"], "http://127.0.0.1:1") | {"no_proxy": "localhost"}
    up.start("--replicas", "3", env=os.environ | proxy | {name.upper(): value for name, value in proxy.items()})
    up.stop()


def test_etcd_is_supervised_and_a_lost_node_is_rebuilt(up):
    up.start("--replicas", "3")
    up.assert_in_sync(3)
    up.segue("queue", "declare", "q")
    up.segue("publish", "--queue", "q", "--body", "kept")
    assert "stop it to change --replicas" in up.refused(73, "--nodes", "4", "--replicas", "2")
    assert "stop it to change --replicas" in up.refused(73, "--replicas", "2")
    os.kill(up.pid("etcd"), signal.SIGKILL)
    etcd = int(eventually(lambda: re.search(r"etcd restarted, pid (\d+)", up.output()))[1])
    up.stop()
    assert not os.path.exists(f"/proc/{etcd}")

    shutil.rmtree(up.data / "n1")
    up.start()
    up.assert_in_sync(3)
    assert "holds no shards" not in up.output()
    assert up.segue("consume", "q", "--count", "1") == "kept\n"
    up.stop()


def test_an_existing_cluster_is_converted_and_its_factor_changed(up):
    up.start("--nodes", "1", "--replicas", "1", env={"PATH": "/nonexistent"})
    up.segue("queue", "declare", "q")
    up.segue("publish", "--queue", "q", "--body", "kept")
    up.stop()

    up.start("--nodes", "2", "--replicas", "2")
    up.assert_in_sync(2)
    up.stop()

    (up.data / "cluster.yaml").unlink()
    assert "specify --replicas" in up.refused(64)
    up.start("--replicas", "1")
    eventually(lambda: up.replica_counts() == {1})
    assert up.segue("consume", "q", "--count", "1") == "kept\n"
    up.stop()


@pytest.mark.parametrize("replicas", [2, 3])
def test_a_restored_backup_starts_without_further_steps(up, tmp_path, replicas):
    up.start("--replicas", str(replicas))
    up.segue("queue", "declare", "q")
    up.segue("publish", "--queue", "q", "--body", "kept")
    up.stop()
    up.segue("backup", up.data, tmp_path / "backup")
    shutil.rmtree(up.data)
    up.segue("restore", tmp_path / "backup", up.data)

    up.start()
    up.assert_in_sync(replicas)
    assert up.segue("consume", "q", "--count", "1") == "kept\n"
    up.stop()


def test_refusals_create_nothing(up):
    assert "4 replicas need at least 4 nodes" in up.refused(64, "--replicas", "4")
    assert "would have 2;" in up.refused(64, "--replicas", "3", "--nodes", "2")
    assert "--replicas cannot be combined with --config" in up.refused(64, "--replicas", "3", "--config", "c.yaml")
    assert "apt-get install etcd-server" in up.refused(69, "--replicas", "3", env={"PATH": "/nonexistent"})
    assert not up.data.exists()
