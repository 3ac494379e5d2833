"""The listeners of `segue up`."""

import re
import ssl
import subprocess

import pytest

from cluster import BIN, TIMEOUT, eventually, fetch
from mqtt_client import Client

# In its own network namespace, the test can use the default ports.
OCCUPY_PORTS = """
import fcntl, os, socket, struct, sys
fcntl.ioctl(socket.socket(), 0x8914, struct.pack("16sH14x", b"lo", 1))  # SIOCSIFFLAGS, IFF_UP
held = [socket.create_server(("127.0.0.1", int(port))) for port in sys.argv[1].split()]
for listener in held:
    listener.set_inheritable(True)
os.execv(sys.argv[2], sys.argv[2:])
"""


@pytest.fixture
def up(tmp_path):
    """Returns a function that runs `segue up` after a prefix, and returns its output once ready."""
    processes = []

    def run(prefix, *arguments):
        output = tmp_path / "output"
        with open(output, "w") as file:
            processes.append(subprocess.Popen(
                [*prefix, BIN / "segue", "up", "--nodes", "1", "--data-dir", tmp_path / "data", *arguments],
                stdout=file, stderr=file))
        eventually(lambda: "Ctrl-C" in output.read_text() or processes[-1].poll() is not None)
        return output.read_text()

    yield run
    for process in processes:
        process.terminate()
        process.wait(TIMEOUT)


def isolated(occupied_ports):
    prefix = ["unshare", "--net", "--map-root-user"]
    if subprocess.run([*prefix, "true"], check=False).returncode != 0:
        pytest.skip("network namespaces are not available")
    return [*prefix, "/usr/bin/python3", "-c", OCCUPY_PORTS, occupied_ports]


def test_printed_urls_work(up, tmp_path):
    output = up([], "--endpoint", f"ipc://{tmp_path}/r")
    console = re.search(r"Console: http://(\S+)/\n", output)[1]
    assert fetch(console, "GET", "/api/overview").json["cluster_name"] == "local"
    assert b"<title>" in fetch(console, "GET", "/").body
    metrics = re.findall(r"http://(\S+)/metrics", output)
    assert [fetch(address, "GET", "/healthz").status for address in metrics] == [200, 200]
    trusting = ssl.create_default_context(cafile=tmp_path / "data/tls.crt")
    Client(re.search(r" mqtt://(\S+)/\n", output)[1]).disconnect()
    Client(re.search(r" mqtts://(\S+)/\n", output)[1], tls=trusting).disconnect()
    for scheme, tls in ("ws", None), ("wss", trusting):
        assert b"only WebSocket" in fetch(re.search(rf" {scheme}://(\S+)/ws\n", output)[1], "GET", "/", tls=tls).body


def test_default_ports(up):
    output = up(isolated(""))
    for expected in ("Console: http://127.0.0.1:15672/\n", ":15692/metrics", ":15693/metrics",
                     "mqtt://127.0.0.1:1883/\n", ":8883/\n", "ws://127.0.0.1:15675/ws\n", ":15676/ws\n"):
        assert expected in output
    assert "new cluster" not in output and "STOMP" not in output


def test_a_port_in_use_is_replaced(up):
    output = up(isolated("15672 15693 1883"), "--stomp")
    for expected in "STOMP:   stomp://127.0.0.1:61613/\n", ":61614/\n", "ws://127.0.0.1:15674/ws\n", ":15673/ws\n":
        assert expected in output
    assert re.search(r"MQTT: +mqtt://127.0.0.1:\d{5}/ \(port 1883 is in use\)", output)
    port = re.search(r"Console: http://127.0.0.1:(\d+)/ \(port 15672 is in use\)", output)[1]
    assert port not in ("0", "15672") and ":15693/" not in output


def test_a_new_cluster_beside_another_one_is_announced(up, tmp_path):
    output = up(isolated("5680"))
    assert f"starting a new cluster in {tmp_path}/data" in output and "--data-dir" in output
