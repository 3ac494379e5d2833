"""AMQP 1.0, frame by frame: the behaviour that Segue shares with RabbitMQ, and the frames of RabbitMQ's clients."""

import contextlib

import pytest

from amqp10_client import ACCEPTED, message
from amqp10_scenarios import LikeRabbitMq, Site
from cluster import running_cluster

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def broker():
    with running_cluster(nodes=2) as cluster:
        cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        yield cluster


@pytest.fixture
def site(broker):
    with contextlib.closing(Site("segue", broker.address(listener="amqp"), broker.address())) as made:
        yield made


class TestSegue(LikeRabbitMq):
    def test_a_sender_without_a_target_is_the_anonymous_relay(self, site):
        assert site.session.sender(None, target=None).send(message(to="/queues/q")) == ACCEPTED
