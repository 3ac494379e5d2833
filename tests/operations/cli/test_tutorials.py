"""Checks the README, and runs the tutorials that use Python. tests/guide runs the other tutorials."""

import os
import re
import shlex
import signal
import subprocess
import sys

import pytest

from cluster import BIN, SOURCE, TIMEOUT, eventually
from python_package import install_client

pytestmark = pytest.mark.slow

BLOCK = re.compile(r"^(?:<!-- file: (\S+) -->\n)?```([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)

# The values that "Scale one queue" says can differ. Positions below 100 count only as early.
VARYING = [(r"shard \d+ on node n\d", "shard N"), (r" +\d+  n\d ", " N "), (r"delivery \d\d?\b", "delivery early")]
# The loads and moves that "Relieve a hot node" says will differ. Each node must still get a queue.
LOADS = [(r"(?m)^(n\d) .*", r"\1"), (r"(?m)^ +\d+  n1 +n[23] .*\n", ""), (r"move [2-5] shards.*", "move some shards"),
         (r"on node n\d", "on node N"), (r"(?m)^ +[1-4] n", "some n"), (r" +", " ")]


class Terminals:
    """The reader's two terminals. The first runs `segue up` on free ports, and the second runs all other commands."""

    def __init__(self, home):
        self.directory = home / "guide"
        self.directory.mkdir()
        (home / "python3").symlink_to(sys.executable)
        self.environment = {key: value for key, value in os.environ.items() if not key.startswith("SEGUE_")}
        self.environment |= {"PATH": f"{BIN.absolute()}:{home}:{os.environ['PATH']}", "SEGUE_ROUTER": f"ipc://{home}/r"}
        self.up = None

    def start(self, command):
        """Stops the previous `segue up`, starts `command`, and waits until the cluster is ready."""
        self.stop()
        log = self.directory / "up.log"
        with open(log, "w") as file:
            self.up = subprocess.Popen([*shlex.split(command), "--endpoint", self.environment["SEGUE_ROUTER"]],
                                       cwd=self.directory, env=self.environment, stdout=file, stderr=file)
        eventually(lambda: "Ctrl-C" in log.read_text() or self.up.poll() is not None)
        assert "READY" in log.read_text()
        self.environment["AMQP_URL"] = "amqp://" + re.search(r"AMQP.*?(127\.0\.0\.1:\d+)", log.read_text())[1]
        self.environment["MQTT_PORT"] = re.search(r"MQTT.*?127\.0\.0\.1:(\d+)", log.read_text())[1]

    def stop(self):
        if self.up:
            self.up.send_signal(signal.SIGINT)
            assert self.up.wait(TIMEOUT) == 0

    def run(self, command):
        """Returns the output of a shell command, which must succeed."""
        result = subprocess.run(command, shell=True, cwd=self.directory, env=self.environment, text=True, check=False,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT)
        assert result.returncode == 0, f"{command}\n{result.stdout}"
        return result.stdout


@pytest.fixture
def terminals(tmp_path_factory):
    opened = Terminals(tmp_path_factory.mktemp("home"))
    yield opened
    opened.stop()


def assert_matches(command, printed, expected, varying):
    """Compares two outputs after the substitutions in `varying`. "..." in `expected` matches any text in a line."""
    for pattern, replacement in varying:
        printed, expected = re.sub(pattern, replacement, printed), re.sub(pattern, replacement, expected)
    assert re.fullmatch(".*".join(map(re.escape, expected.split("..."))), printed), f"$ {command}\n{printed}"


@pytest.mark.parametrize("page, varying", [("first-steps.md", []), ("scale-one-queue.md", VARYING),
                                           ("relieve-a-hot-node.md", LOADS),
                                           ("mqtt.md", [(r"^\d\d?:sensors", "early:sensors")]),
                                           ("garbage-collection.md", [(r"on node n\d", "on node N")])])
def test_tutorial_output_matches_the_page(terminals, page, varying):
    blocks = BLOCK.findall((SOURCE / "docs/tutorial" / page).read_text())
    assert len(blocks) >= 8
    if any("import segue\n" in text for _, _, text in blocks):
        install_client(terminals.directory)
    for file, kind, text in blocks:
        if file:
            (terminals.directory / file).write_text(text)
            continue
        assert kind in ("console", "console terminal") and text.startswith("$ "), text
        for command, expected in re.findall(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", text, re.MULTILINE):
            if kind == "console terminal":
                terminals.start(command)
            elif command.startswith("export "):  # the real addresses take precedence
                terminals.environment.setdefault(*shlex.split(command)[1].split("=", 1))
            else:
                assert_matches(command, terminals.run(command), expected, varying)


def test_the_readme_has_a_valid_topology(tmp_path):
    blocks = BLOCK.findall((SOURCE / "README.md").read_text())
    [topology] = [text for _, kind, text in blocks if kind == "yaml"]
    (tmp_path / "cluster.yaml").write_text(topology)
    subprocess.run([BIN.absolute() / "segue-node", "--config", "cluster.yaml", "--id", "n1", "--check"], cwd=tmp_path,
                   check=True)
