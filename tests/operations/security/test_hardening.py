"""The programs are built with the compiler's and linker's protections against exploits."""

import re
import subprocess

import pytest

from build_settings import OPTIMIZED, SANITIZED
from cluster import BIN


@pytest.mark.parametrize("program", ["segue", "segue-node", "segue-router", "segue-server"])
def test_is_hardened(program):
    elf = subprocess.run(["readelf", "--wide", "--segments", "--dynamic", "--dyn-syms", BIN / program],
                         check=True, capture_output=True, text=True).stdout
    expected = [r"Flags: NOW PIE", r"GNU_RELRO", r"GNU_STACK .* RW "]
    if OPTIMIZED and not SANITIZED:
        expected += [r"__stack_chk_fail", r"__\w+_chk@"]
    assert [pattern for pattern in expected if not re.search(pattern, elf)] == []
