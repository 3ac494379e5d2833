"""Fixtures for tests that operate a real cluster from outside."""

import pytest

from amqp_client import Connection
from cluster import DEFAULT_KIND, SOURCE

# The scenarios are tests, so their failed assertions should show the values.
pytest.register_assert_rewrite(*(file.stem for file in SOURCE.glob("tests/operations/support/*_scenarios.py")))


def pytest_addoption(parser):
    parser.addoption("--part", default="1/1", metavar="K/N", help="run every Nth test, starting with number K")


def pytest_collection_modifyitems(config, items):
    part, parts = map(int, config.getoption("part", "1/1").split("/"))
    items[:] = items[part - 1::parts]


@pytest.fixture
def make_cluster(tmp_path):
    """Returns a function that takes the arguments of Cluster, and returns a started cluster."""
    clusters = []

    def make(start=True, kind=DEFAULT_KIND, **options):
        if not options.get("production_defaults"):
            # With the default backoff, each restart of a process would add up to 2 s to the test.
            settings = options.get("settings") or {}
            options["settings"] = settings | {"timeouts": {"reconnect_max": "200ms"} | settings.get("timeouts", {})}
        clusters.append(kind(tmp_path / f"cluster{len(clusters)}", **options))
        if start:
            clusters[-1].start_all()
        return clusters[-1]

    yield make
    for made in clusters:
        made.close()


@pytest.fixture
def cluster(make_cluster):
    return make_cluster()


@pytest.fixture
def replicated(make_cluster):
    """Three nodes that each have a replica of every shard, and their etcd server."""
    return make_cluster(nodes=3, replicas=3, settings={"shards": 4})


@pytest.fixture
def connect(cluster):
    """Returns a function that opens an AMQP connection to `cluster`."""
    return lambda **options: Connection(cluster.address(listener="amqp"), **options)


@pytest.fixture
def channel(connect):
    """An AMQP channel that has declared the durable queue "q"."""
    opened = connect().channel()
    opened.declare("q")
    return opened
