"""The behaviour of ./dev on a system that is not based on Debian."""

import json
import shutil
import subprocess

import pytest

from cluster import SOURCE, TIMEOUT


@pytest.mark.parametrize("command", ["up", "test", "deps"])
def test_without_apt_it_prints_the_readmes_container_commands(tmp_path, command):
    for program in "bash", "cat", "dirname":
        (tmp_path / program).symlink_to(shutil.which(program))
    result = subprocess.run([SOURCE / "dev", command], env={"PATH": tmp_path}, capture_output=True, text=True,
                            timeout=TIMEOUT)
    assert result.returncode == 1 and "not found" not in result.stderr
    cluster, tests = (line.strip() for line in result.stderr.splitlines() if "docker " in line)
    readme = (SOURCE / "README.md").read_text()
    assert cluster in readme and tests in readme
    image = json.loads((SOURCE / ".devcontainer/devcontainer.json").read_text())["image"]
    assert f" {image.removeprefix('docker.io/library/')} " in tests
