import os
import re
import shutil
import subprocess
import sys

import pytest

from cluster import SOURCE, TIMEOUT
from python_cluster import PACKAGE, tcp_cluster

EXAMPLES = re.findall(r"```python\n(.*?)```", (PACKAGE / "README.md").read_text(), re.DOTALL)


def test_the_readme_examples_run(installed):
    with tcp_cluster() as cluster:
        environment = {"PYTHONPATH": installed, "SEGUE_ROUTER": cluster.endpoint()}
        printed = [
            subprocess.check_output([sys.executable, "-c", example], env=environment, text=True, timeout=TIMEOUT)
            for example in EXAMPLES
        ]
    assert printed == ["", "message 1 is on disk\n", "b'order 1'\nb'order 2'\nb'order 3'\n", "b'desserts'\n"]


def test_the_example_on_the_front_page_prints_what_its_comment_says(installed, cluster):
    [program] = re.findall(r"```python\n(.*?)```", (SOURCE / "README.md").read_text(), re.DOTALL)
    assert "127.0.0.1:5680" in program
    program = program.replace("127.0.0.1:5680", cluster.endpoint().removeprefix("tcp://"))
    printed = subprocess.check_output([sys.executable, "-c", program], env={"PYTHONPATH": installed}, text=True,
                                      timeout=TIMEOUT)
    assert printed.splitlines() == re.findall(r"# prints (.*)", program) == ["order 1"]


@pytest.mark.slow
def test_types(installed, tmp_path):
    """Checks the package and the examples, and that a type checker finds a user's mistakes."""
    shutil.copytree(f"{installed}/segue", tmp_path / "segue")
    assert (tmp_path / "segue/py.typed").exists()
    schema = ["segue/v1/client.proto", "segue/v1/shared.proto", "segue/v1/types.proto"]
    subprocess.run(["protoc", f"-I{SOURCE}/common/proto", f"--mypy_out=quiet:{tmp_path}", *schema], check=True)
    for number, example in enumerate(EXAMPLES):
        (tmp_path / f"example{number}.py").write_text(example)
    shutil.copy(PACKAGE / "examples/bridge.py", tmp_path)
    # In strict mode, each comment is an error unless its line has that mistake.
    (tmp_path / "mistakes.py").write_text(
        "import segue\n"
        "connection = segue.connect(usr='me')  # type: ignore[call-arg]\n"
        "connection.publish('q', bytearray())\n"
        "connection.publish_confirmed('q', memoryview(b''))\n"
        "connection.publish('q', 5)  # type: ignore[arg-type]\n"
        "connection.consume('q').receive().ack()  # type: ignore[union-attr]\n"
    )
    options = [f"--config-file={PACKAGE}/pyproject.toml", f"--cache-dir={os.devnull}"]
    result = subprocess.run([sys.executable, "-m", "mypy", *options, "."], cwd=tmp_path, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
