"""Fixtures that start RabbitMQ and Segue. `./dev compat` runs these tests in their own network namespace."""

import contextlib
import sys
from pathlib import Path

import pytest

SOURCE = Path(__file__).resolve().parents[2]
sys.path += [str(SOURCE / "tests/operations/support"), str(SOURCE / "tests/bench")]

import servers  # noqa: E402
from cluster import running_cluster  # noqa: E402

# The scenarios are tests, so their failed assertions should show the values.
pytest.register_assert_rewrite(*(file.stem for file in SOURCE.glob("tests/operations/support/*_scenarios.py")))


@pytest.fixture
def rabbitmq(tmp_path):
    """Returns a context manager that runs RabbitMQ on a port, by default a free one, and yields its address."""

    @contextlib.contextmanager
    def run(port=None, management_port=None):
        (tmp_path / "rabbitmq").mkdir()
        with servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path / "rabbitmq", port=port,
                              management_port=management_port) as bound:
            yield f"127.0.0.1:{bound}"

    return run


@pytest.fixture
def segue(tmp_path):
    """Returns a context manager that runs three nodes with RabbitMQ's default user, and yields their Cluster."""

    @contextlib.contextmanager
    def run(port=0):
        listener = {"amqp_listen": f"127.0.0.1:{port}"}
        with running_cluster(tmp_path, nodes=3, router=listener, production_defaults=True) as cluster:
            cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
            cluster.login = ("guest", "guest")
            yield cluster

    return run
