"""The behaviour of ./dev on a system that is not based on Debian, or whose toolchain is too old."""

import json
import os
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
    cluster, tools, tests = (line.strip() for line in result.stderr.splitlines() if "docker " in line)
    readme = (SOURCE / "README.md").read_text()
    assert cluster in readme and tools in readme and tests in readme
    stage = json.loads((SOURCE / ".devcontainer/devcontainer.json").read_text())["build"]["target"]
    assert f" --target {stage} " in tools and f" AS {stage}\n" in (SOURCE / "deploy/Dockerfile").read_text()


@pytest.mark.parametrize("group, program, printed, error", [
    ("build", "g++", "12.2.0", "GCC 16 or later, but g++ on PATH is 12.2.0"),
    ("build", "cmake", "cmake version 4.3.9", "CMake 4.4 or later, but cmake on PATH is 4.3.9"),
    ("build", "cmake", "", "CMake 4.4 or later, but cmake on PATH is missing"),
    ("slow", "node", "v20.19.2", "Node.js 26 or later, but node on PATH is 20.19.2"),
])
def test_an_old_tool_is_named(tmp_path, group, program, printed, error):
    (tmp_path / program).write_text(f"#!/bin/sh\necho {printed}\n")
    (tmp_path / program).chmod(0o755)
    result = subprocess.run([SOURCE / "scripts/deps.sh", group], env={"PATH": f"{tmp_path}:{os.environ['PATH']}"},
                            capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == 1 and error in result.stderr and "scripts/toolchain.sh" in result.stderr
