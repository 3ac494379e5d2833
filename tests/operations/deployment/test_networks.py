"""Generated settings work with IPv4, IPv6 or both, and with proxy variables in the environment."""

import contextlib
import ctypes
import json
import os
import re
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from amqp_client import Connection
from cluster import BIN, SOURCE, TIMEOUT, eventually, fetch
from ports import reserve_port

pytestmark = pytest.mark.slow  # needs root

CLONE_NEWNET = 0x40000000
V4, V6 = "10.9.0.1", "fd00::1"
HOSTS = f"127.0.0.1 localhost\n{V4} four both\n{V6} six both\n"
PROXY = dict.fromkeys(["http_proxy", "https_proxy", "all_proxy"], "http://127.0.0.1:1") | {"no_proxy": "localhost"}
PROXY |= {name.upper(): value for name, value in PROXY.items()}

# Runs a program as on a kernel without IPv6: a seccomp filter makes socket(AF_INET6, ...) fail with EAFNOSUPPORT.
WITHOUT_IPV6 = """
import ctypes, os, struct, sys
call = {"x86_64": 41, "aarch64": 198}[os.uname().machine]
steps = [(0x20, 0, 0, 0), (0x15, 0, 3, call), (0x20, 0, 0, 16), (0x15, 0, 1, 10), (6, 0, 0, 0x50000 + 97),
         (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
assert ctypes.CDLL(None).prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code))) == 0
os.execvp(sys.argv[1], sys.argv[1:])
"""


class Machine:
    """Starts programs that see the names in HOSTS, with the proxy variables."""

    def __init__(self, directory, stack):
        self.directory, self.stack = directory, stack
        (directory / "hosts").write_text(HOSTS)
        self.prefix = ["unshare", "--mount", "sh", "-ec", f'mount --bind {directory}/hosts /etc/hosts; exec "$@"', "sh"]
        self.addresses = [V4, V6]

    def configure(self, ipv6):
        if ipv6 == "bindv6only":
            Path("/proc/sys/net/ipv6/bindv6only").write_text("1")
        elif ipv6 == "disabled":
            Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("1")
        elif ipv6 == "missing":
            self.prefix += [sys.executable, "-c", WITHOUT_IPV6]
        if ipv6 in ("disabled", "missing"):
            self.addresses = [V4]

    def start(self, *command, **variables):
        process = subprocess.Popen([*self.prefix, *command], env=os.environ | PROXY | variables, cwd=self.directory)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def run(self, *command, **variables):
        return subprocess.run([*self.prefix, *command], env=os.environ | variables, cwd=self.directory, text=True,
                              stdout=subprocess.PIPE, timeout=TIMEOUT, check=True).stdout

    def unpack(self, host):
        """Writes the files of a new cluster's first machine."""
        self.run(BIN / "segue", "cluster", "init", host, "b", "c", "--mqtt", "--stomp")
        for name, text in json.loads((self.directory / f"segue-cluster/{host}.bundle").read_text())["files"].items():
            (self.directory / name).write_text(re.sub(r"/etc/segue|/var/lib/segue(-etcd)?", str(self.directory), text))


@pytest.fixture
def machine(tmp_path):
    """Moves the test to a new network namespace, which has the addresses V4 and V6 and no ports in use."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as original, contextlib.ExitStack() as stack:
        if not Path("/proc/sys/net/ipv6").exists() or libc.unshare(CLONE_NEWNET) != 0:
            pytest.skip("needs root, IPv6 and network namespaces")
        stack.callback(libc.setns, original.fileno(), CLONE_NEWNET)
        subprocess.run(["ip", "-batch", "-"], text=True, check=True,
                       input=f"link set lo up\naddress add {V4}/32 dev lo\naddress add {V6}/128 dev lo nodad\n")
        yield Machine(tmp_path, stack)


def accepts(host, port):
    with contextlib.suppress(OSError), socket.create_connection((host, port), TIMEOUT):
        return True
    return False


def authority(host, port):
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@pytest.mark.parametrize("ipv6, name", [
    ("on", "six"), ("bindv6only", "four"), ("disabled", "both"), ("missing", "both")])
def test_a_machine_of_cluster_init(machine, tmp_path, ipv6, name):
    machine.configure(ipv6)
    machine.unpack(name)
    config = yaml.safe_load((tmp_path / "cluster.yaml").read_text())
    router, node = config["routers"][0], config["nodes"][0]
    config |= {"routers": [router], "nodes": [node], "shards": 2}
    config["replication"]["factor"] = 1
    del config["replication"]["etcd"]["endpoints"][1:]
    config["storage"] |= {"wal_file_bytes": "64MiB", "free_disk_limit": "0"}
    (tmp_path / "cluster.yaml").write_text(json.dumps(config))
    etcd = dict(re.findall(r"(?m)^(\w+)=(.*)", (tmp_path / "etcd.env").read_text()))
    machine.start("etcd", **etcd | {"ETCD_INITIAL_CLUSTER": etcd["ETCD_INITIAL_CLUSTER"].split(",")[0]})
    login = json.loads((tmp_path / "cli.json").read_text())
    for role, member in ("node", node), ("router", router):
        machine.start(BIN / f"segue-{role}", "--config", "cluster.yaml", "--id", member["id"],
                      SEGUE_ADMIN_USER=login["user"], SEGUE_ADMIN_PASSWORD=login["password"])

    listeners = [address for member in (router, node) for key, address in member.items() if key.endswith("listen")]
    for address in [*listeners, ":7379", ":7380"]:
        port, is_local = int(address.rsplit(":", 1)[1]), address.startswith("127.")
        eventually(lambda: accepts("127.0.0.1", port))
        assert all(accepts(host, port) != is_local for host in machine.addresses), address
    eventually(lambda: fetch("127.0.0.1:15692", "GET", "/readyz").status == 200)
    machine.run(BIN / "segue", "queue", "declare", "q", "--router", router["endpoint"], SEGUE_CONFIG="cli.json")


@pytest.mark.parametrize("ipv6", ["bindv6only", "missing"])
def test_the_etcd_of_the_image(machine, tmp_path, ipv6):
    machine.configure(ipv6)
    machine.run(BIN / "segue", "keygen", "--etcd", "both", "tls")
    script = (SOURCE / "deploy/start-etcd.sh").read_text()
    script = script.replace("/etc/segue/etcd", f"{tmp_path}/tls").replace("/var/lib/etcd", str(tmp_path))
    machine.start("sh", "-c", script, PATH=f"{BIN}:{os.environ['PATH']}", ETCD_NAME="default",
                  ETCD_INITIAL_CLUSTER="default=https://both:2380")
    tls = ssl._create_unverified_context()
    tls.load_cert_chain(tmp_path / "tls/tls.crt", tmp_path / "tls/tls.key")
    for host in machine.addresses:
        eventually(lambda: all(accepts(host, port) for port in (2379, 2380, 2381)))
        eventually(lambda: fetch(authority(host, 2379), "POST", "/v3/kv/range", {"key": "YQ=="}, tls=tls).status == 200)


def test_a_name_with_both_families_reaches_an_ipv4_listener(machine, make_cluster):
    cluster = make_cluster(start=False, nodes=2, encrypted=True, settings={"security": {"insecure": True}})
    for port, member in enumerate(cluster.config["routers"] + cluster.config["nodes"], 7000):
        member |= {"endpoint": f"tcp://both:{port}", "listen": f"tcp://0.0.0.0:{port}"}
    added = cluster.config["nodes"].pop()
    cluster.write_config()
    command = cluster.command
    cluster.command = lambda name: [*machine.prefix, *command(name)]
    cluster.start_all()
    cluster.config["nodes"].append(added)
    cluster.write_config()
    cluster.start("n2", wait=False)
    eventually(lambda: accepts(V4, 7002))
    machine.run(BIN / "segue", "cluster", "apply", cluster.config_file, SEGUE_ROUTER="both:7000")
    cluster.wait_until_ready()


def test_a_cluster_on_several_hosts_is_created_only_with_a_replication_factor(machine, make_cluster):
    cluster = make_cluster(start=False, nodes=3, encrypted=True, settings={"security": {"insecure": True}})
    first, second, third = cluster.config["nodes"]
    for port, (node, host) in enumerate(zip((first, second, third), (V4, "both", V4)), 7000):
        node |= {"endpoint": f"tcp://{host}:{port}", "listen": f"tcp://0.0.0.0:{port}"}
    cluster.config["nodes"] = [first, second]
    cluster.write_config()
    command = cluster.command
    cluster.command = lambda name: [*machine.prefix, *command(name)]
    cluster.start("n1", wait=False)
    eventually(lambda: cluster.processes["n1"].poll() or accepts(V4, 7000))
    assert cluster.processes["n1"].poll() == 78
    cluster.wait_for_log("n1", "does not set replication.factor")
    assert not cluster.data_dir("n1").exists()

    cluster.config["replication"] = {"factor": 1}
    cluster.write_config()
    cluster.start_all()
    # An existing cluster restarts without the factor, and a node joins it even as the first in the file.
    del cluster.config["replication"]
    cluster.write_config()
    cluster.restart("n1")
    cluster.config["nodes"].insert(0, third)
    cluster.write_config()
    cluster.start("n3", wait=False)
    eventually(lambda: accepts(V4, 7002))
    cluster.segue("cluster", "apply", cluster.config_file)
    cluster.wait_until_ready()


def test_loopback_addresses_are_one_host(make_cluster):
    cluster = make_cluster(start=False)
    for node, host in zip(cluster.config["nodes"], ("127.0.0.1", "127.0.0.2")):
        node["endpoint"] = f"tcp://{host}:{reserve_port(host)}"
    cluster.write_config()
    cluster.start_all()


def test_an_ipv4_peer_keeps_its_plain_address(machine, make_cluster):
    everywhere = {"endpoint": "tcp://127.0.0.1:5680", "listen": "tcp://[::]:5680", "amqp_listen": "[::]:5672",
                  "http_listen": "[::]:15672"}
    cluster = make_cluster(nodes=1, router=everywhere,
                           settings={"security": {"insecure": True, "trusted_proxies": [V4]}})
    guest = ("guest", "guest")
    fetch("127.0.0.1:15672", "PUT", "/api/users/guest", {"password": "guest", "tags": "administrator"})
    cluster.login = guest
    # The user guest may log in only from loopback.
    for host, status in ("127.0.0.1", 200), ("::1", 200), (V4, 401), (V6, 401):
        assert fetch(authority(host, 15672), "GET", "/api/whoami", login=guest).status == status, host
    fetch(f"{V4}:15672", "GET", "/api/whoami", login=("guest", "wrong"), headers={"X-Forwarded-For": "192.0.2.7"})
    cluster.wait_for_log("r1", r"address=192\.0\.2\.7")

    connection = Connection("127.0.0.1:5672")
    listed = cluster.segue("connection", "list", "--json")
    connections = fetch("127.0.0.1:15672", "GET", "/api/connections", login=guest).json
    assert {(each["peer_host"], each["host"]) for each in connections} == {("127.0.0.1", "127.0.0.1")}
    assert "ffff:" not in listed + cluster.log("r1")
    connection.close()
