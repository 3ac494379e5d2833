"""The example client in client/examples/javascript."""

import json
import shutil
import subprocess

import pytest

from cluster import SOURCE, TIMEOUT, eventually
from npm_packages import install_packages

pytestmark = [pytest.mark.slow, pytest.mark.not_sanitized("tests a client of the native protocol")]  # needs npm

EXAMPLE = "client/examples/javascript"
PACKAGES = [
    ("zeromq", "6.8.0", "0LBpwZKNn4e6YZRDuHVvzXsSHlCx6nTk2B0O9KWQ2vUe3lau7PYPcmnFpJfOwEUTNcKn39x4GgzVU+dQyIJnNg=="),
    ("cmake-ts", "1.0.2", "5l++JHE7MxFuyV/OwJf3ek7ZZN1aGPFPM5oUz6AnK5inQAPe4TFXRMz5sA2qg2FRgByPWdqO+gSfIPo8GzoKNQ=="),
    ("protobufjs", "8.8.1", "d9e9179bjXSJdpJ3+R9fP8hzXsnKLyxTjHLG1dUzje8a27pPyXCe6PrcRtgx2rjoM3IZzHd2vAs+6J/BsO1k7Q=="),
    ("long", "5.3.2", "mNAgZ1GmyNhD7AuqnTG3/VQ26o760+ZYBPKjPvugO8+nLbYfX6TVpJPseBvopbdY+qpZ/lKUnmEc1LeZYS3QAA=="),
]

# Publishes numbers until its input ends, with up to 200 unconfirmed, and consumes them until the last has arrived.
TRAFFIC = """
    let published = 0, publishing = true;
    process.stdin.on("end", () => publishing = false).resume();
    await client.declareQueue("q");
    await client.declareQueue("copy");
    const consuming = client.consume("q", (message) => {
      console.log(`${message.body} ${message.redelivered}`);
      message.ack();
      if (`${message.body}` === "end") client.close();
    });
    await Promise.all(Array.from({length: 100}, async () => {
      while (publishing) {
        const body = `${published++}`;
        await Promise.all([client.publish("q", body), client.publish("copy", body)]);
      }
    }));
    await client.publish("copy", `${published}`);
    await client.publish("q", "end");
    await consuming;"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A copy of the example, with its packages."""
    root = tmp_path_factory.mktemp("javascript")
    shutil.copytree(SOURCE / EXAMPLE, root / EXAMPLE, ignore=shutil.ignore_patterns("node_modules"))
    (root / "common").symlink_to(SOURCE / "common")
    wanted = json.loads((root / EXAMPLE / "package.json").read_text())["dependencies"]
    assert wanted.items() <= {(name, version) for name, version, _ in PACKAGES}
    install_packages(root / EXAMPLE, PACKAGES)
    return root / EXAMPLE


def command(cluster, script, **hello):
    """Returns the command that runs `script` with a Client named `client`."""
    arguments = json.dumps([[cluster.endpoint()], hello])
    return ["node", "--input-type=module", "-e",
            f'import {{Client}} from "./client.js"; const client = new Client(...{arguments}); {script}']


def run(folder, cluster, script, **hello):
    return subprocess.check_output(command(cluster, script, **hello), cwd=folder, text=True, timeout=TIMEOUT).split()


def test_the_example_prints_what_its_readme_shows(folder, make_cluster):
    cluster = make_cluster(nodes=1, host="127.0.0.1")
    printed = subprocess.check_output(["node", "example.js", cluster.endpoint()], cwd=folder, text=True,
                                      timeout=TIMEOUT)
    assert f"$ node example.js\n{printed}```" in (folder / "README.md").read_text()
    assert cluster.segue("consume", "greetings", "--until-empty") == ""


def test_nothing_is_lost_or_reordered_when_the_router_restarts(folder, make_cluster, tmp_path):
    cluster = make_cluster(nodes=1, host="127.0.0.1")
    output = tmp_path / "received"
    with open(output, "w") as file:
        program = subprocess.Popen(command(cluster, TRAFFIC), cwd=folder, stdin=subprocess.PIPE, stdout=file)
    cluster.clients.append(program)

    def wait_for_progress():
        # More than was in flight, so that both the publisher and the consumer must have resumed.
        target = output.read_text().count("false") + 500
        eventually(lambda: output.read_text().count("false") >= target or program.poll() is not None)
        assert program.poll() is None

    wait_for_progress()
    cluster.pause("n1")  # ensures that messages are unconfirmed when the router dies
    cluster.kill("r1")
    cluster.resume("n1")
    cluster.start("r1")
    wait_for_progress()
    cluster.restart("r1")
    wait_for_progress()
    program.stdin.close()
    assert program.wait(TIMEOUT) == 0

    # Nobody has consumed "copy", so it shows that each message was stored once, and in order.
    *stored, count = cluster.segue("consume", "copy", "--until-empty").split()
    assert stored == [str(number) for number in range(int(count))]
    assert set(output.read_text().split()[::2]) == {*stored, "end"}
    assert cluster.segue("consume", "q", "--until-empty") == ""


def test_publishes_wait_for_credit_and_report_rejections(folder, make_cluster):
    cluster = make_cluster(nodes=1, host="127.0.0.1", settings={"limits": {"publish_credit_bytes": "2MiB"}})
    cluster.segue("queue", "declare", "full", "--argument", "x-max-length=0", "--argument", "x-overflow=reject-publish")
    script = """
        console.warn = console.log;  // a lost session would show in the output
        const outcome = (promise) => promise.then(() => "ok", (error) => error.code);
        await client.declareQueue("q");
        const sizes = [["missing", 1], ["full", 1], ["q", 2 ** 21], ["q", 0], ...Array(8).fill(["q", 2 ** 20])];
        const outcomes = sizes.map(([queue, size]) => outcome(client.publish(queue, Buffer.alloc(size))));
        console.log(...await Promise.all(outcomes), await outcome(client.consume("missing", () => {})));
        await client.close();"""
    assert run(folder, cluster, script) == ["312", "601", "311", *["ok"] * 9, "404"]


def test_a_refused_session_is_not_retried(folder, cluster):
    script = 'await client.publish("q", "").catch((error) => console.log(error.code));'
    assert run(folder, cluster, script, vhost="missing") == ["404"]
