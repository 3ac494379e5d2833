"""How the programs under test were built. Installed programs count as a release build."""

import re

from cluster import BIN


def setting(name, default):
    cache = BIN.parent / "CMakeCache.txt"
    return re.search(rf"^{name}:\w+=(.*)", cache.read_text(), re.MULTILINE)[1] if cache.exists() else default


OPTIMIZED = setting("CMAKE_BUILD_TYPE", "Release") in ("Release", "RelWithDebInfo", "MinSizeRel")
SANITIZED = bool(setting("SEGUE_SANITIZE", ""))
