"""Checks that RabbitMQ's STOMP plugin behaves as the tests in tests/operations expect of Segue."""

import contextlib

import pytest

import servers
from cluster import SOURCE, eventually
from ports import reserve_port
from stomp_error_scenarios import CASES, answer_to
from stomp_fixtures import Site
from stomp_scenarios import LikeRabbitMq


@pytest.fixture(scope="module")
def addresses(tmp_path_factory):
    """Runs RabbitMQ, and yields the addresses of its listeners by name."""
    stomp, http = reserve_port(), reserve_port()
    with servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path_factory.mktemp("rabbitmq"),
                          management_port=http, plugins=["rabbitmq_stomp"],
                          settings=[f"stomp.listeners.tcp.1 = 127.0.0.1:{stomp}"]) as amqp:
        eventually(lambda: servers.is_listening(stomp) and servers.is_listening(http))
        yield {name: f"127.0.0.1:{port}" for name, port in {"amqp": amqp, "stomp": stomp, "http": http}.items()}


@pytest.fixture
def site(addresses):
    with contextlib.closing(Site(addresses, is_segue=False)) as opened:
        yield opened
        opened.api("DELETE", "vhosts/{}")


class TestRabbitMq(LikeRabbitMq):
    pass


@pytest.mark.parametrize("name", CASES)
def test_answer(site, name):
    data, answer = CASES[name]
    assert answer_to(site, data) == answer
