"""Packaged and generated configurations let no other local process reach a node or etcd."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from cluster import BIN, SOURCE, TIMEOUT
from test_up_replicas import Up

pytestmark = pytest.mark.slow


def has_open_node(config):
    """Returns true if the text of a configuration has a node port, but no key."""
    settings = re.sub(r"#.*", "", config)
    nodes = re.search(r"^nodes:\n((?:\s.*\n)*)", settings, re.MULTILINE)[1]
    return bool(re.search("tcp://|ipc://@", nodes)) and "cluster_key_file" not in settings


@pytest.mark.parametrize("name", ["debian/cluster.yaml", "cluster.example.yaml", "config/cluster.yaml",
                                  "config/cluster.ha.yaml"])
def test_shipped_configurations_are_closed(name):
    assert not has_open_node((SOURCE / "deploy" / name).read_text())


def test_the_environment_can_name_the_cluster_key(tmp_path, make_cluster, monkeypatch):
    subprocess.run([BIN / "segue", "keygen", tmp_path / "cluster.key"], check=True, capture_output=True)
    monkeypatch.setenv("SEGUE_CLUSTER_KEY_FILE", str(tmp_path / "cluster.key"))
    cluster = make_cluster(nodes=1)
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    assert cluster.stop("r1") == 0
    assert "node_port_open" not in cluster.log("r1")
    monkeypatch.delenv("SEGUE_CLUSTER_KEY_FILE")
    cluster.start("r1", wait=False)
    cluster.wait_for_log("r1", "compare security.cluster_key_file")


def test_warns_of_open_ports_once_there_are_users(make_cluster):
    cluster = make_cluster(nodes=1)
    assert "node_port_open" not in cluster.log("n1") + cluster.log("r1")
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    for name in ("n1", "r1"):
        cluster.wait_for_log(name, "WARN event=node_port_open")
        cluster.restart(name)
        cluster.wait_for_log(name, "WARN event=node_port_open")


def listens_on_tcp(pid):
    sockets = {os.path.realpath(path).rpartition(":")[2] for path in Path(f"/proc/{pid}/fd").iterdir()}
    rows = [line.split() for table in Path(f"/proc/{pid}/net").glob("tcp*") for line in table.read_text().splitlines()]
    return any(row[3] == "0A" and f"[{row[9]}]" in sockets for row in rows)


@pytest.mark.parametrize("name", ["data", "too-long-for-a-socket" * 5])
def test_segue_up_is_closed(tmp_path, name):
    up = Up(tmp_path, name)
    try:
        up.start("--nodes", "2", "--replicas", "2", umask=0)
        assert not has_open_node((up.data / "cluster.yaml").read_text())
        assert not listens_on_tcp(up.pid("etcd"))
        private = [path for path in up.data.iterdir() if path.is_socket() or path.suffix == ".key"]
        assert len(private) >= 3 and not any(path.stat().st_mode & 0o077 for path in private)
    finally:
        up.stop()


@pytest.mark.parametrize("url, security, code", [("http://10.0.0.1:2379", {}, 78), ("http://127.0.0.1:2379", {}, 0),
                                                 ("https://10.0.0.1:2379", {}, 0),
                                                 ("http://10.0.0.1:2379", {"insecure": True}, 0)])
def test_the_password_for_etcd_is_not_sent_in_clear(make_cluster, url, security, code):
    etcd = {"endpoints": [url], "user": "segue", "password": "secret"}
    cluster = make_cluster(start=False, settings={"replication": {"etcd": etcd}, "security": security})
    result = subprocess.run([*cluster.command("n1"), "--check"], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == code, result.stderr
    assert ("unencrypted" in result.stderr) == bool(code)
