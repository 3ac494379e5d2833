"""Installs the package, and provides the fixtures."""

import importlib
import sys
import tempfile
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[2] / "operations/support"))
from python_cluster import Proxy, tcp_cluster  # noqa: E402
from python_package import install_client  # noqa: E402

INSTALLED = tempfile.TemporaryDirectory(prefix="segue-python-")
install_client(INSTALLED.name)
sys.path.insert(0, INSTALLED.name)
segue = importlib.import_module("segue")


def pytest_configure(config):
    config.addinivalue_line("markers", "slow: is not in the default set of ./dev test")


def pytest_unconfigure():
    INSTALLED.cleanup()


@pytest.fixture(scope="session")
def installed():
    """The directory that holds the installed package."""
    return INSTALLED.name


@pytest.fixture(scope="session")
def cluster():
    """A cluster for tests that leave its processes alone, and use only their own queues and exchanges."""
    with tcp_cluster() as started:
        yield started


@pytest.fixture
def connection(cluster):
    with segue.connect(cluster.endpoint()) as opened:
        yield opened


@pytest.fixture
def name(request):
    """A name that no other test uses."""
    return request.node.name


@pytest.fixture
def queue(connection, name):
    return connection.declare_queue(name).name


@pytest.fixture
def proxy(cluster):
    with Proxy(cluster.endpoint()) as started:
        yield started
