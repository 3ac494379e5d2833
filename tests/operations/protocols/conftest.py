"""Marks the tests of this folder that `./dev test asan-smoke` runs against a segue-server with sanitizers."""

import pytest


def pytest_itemcollected(item):
    if opt_out := item.get_closest_marker("not_sanitized"):
        if not opt_out.args:
            raise pytest.UsageError(f"{item.nodeid}: the marker not_sanitized needs a reason as its argument")
    elif not item.get_closest_marker("separate_processes"):
        item.add_marker("sanitized")
