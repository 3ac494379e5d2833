"""Runs the same AMQP 1.0 frames against RabbitMQ and Segue, and lets RabbitMQ's Erlang client use Segue."""

import contextlib

import pytest

import servers
from amqp10_client import ACCEPTED, ULong, message
from amqp10_scenarios import GUEST, LikeRabbitMq, Site
from cluster import SOURCE, eventually, running_cluster
from ports import reserve_port


@pytest.fixture(scope="module")
def rabbitmq_addresses(tmp_path_factory):
    api = reserve_port()
    with servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path_factory.mktemp("rabbitmq"),
                          management_port=api) as amqp:
        eventually(lambda: servers.is_listening(api))
        yield f"127.0.0.1:{amqp}", f"127.0.0.1:{api}"


@pytest.fixture(scope="module")
def segue_addresses(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("segue"), nodes=3) as cluster:
        cluster.api("PUT", "users/guest", {"password": "guest", "tags": "administrator"})
        yield cluster.address(listener="amqp"), cluster.address()


@pytest.fixture(params=["rabbitmq", "segue"])
def site(request):
    with contextlib.closing(Site(request.param, *request.getfixturevalue(f"{request.param}_addresses"))) as made:
        yield made


class TestBothBrokers(LikeRabbitMq):
    pass


@pytest.mark.parametrize("into_segue", [True, False])
def test_rabbitmqs_shovel_moves_messages_with_amqp_1_0(rabbitmq_addresses, segue_addresses, into_segue):
    """The shovel uses amqp10_client, which is RabbitMQ's Erlang client."""
    with (contextlib.closing(Site("rabbitmq", *rabbitmq_addresses)) as rabbitmq,
          contextlib.closing(Site("segue", *segue_addresses)) as segue):
        source, destination = (rabbitmq, segue) if into_segue else (segue, rabbitmq)
        sender = source.session.sender("/queues/q")
        sent = [bytes([number % 256]) * (200000 if number == 7 else 10) for number in range(500)]
        numbers = [sender.publish(message(body, message_id=ULong(number))) for number, body in enumerate(sent)]
        assert all(sender.outcome(number) == ACCEPTED for number in numbers)
        shovel = {"src-prefetch-count": 50}
        for end, site in {"src": source, "dest": destination}.items():
            uri = f"amqp://{':'.join(GUEST)}@{site.address}?hostname=vhost:{site.vhost}&sasl=plain"
            shovel |= {f"{end}-protocol": "amqp10", f"{end}-uri": uri, f"{end}-address": "/queues/q"}
        rabbitmq.api("PUT", f"parameters/shovel/{rabbitmq.vhost}/move", {"value": shovel})
        receiver = destination.session.receiver("/queues/q", credit=len(sent))
        received = [receiver.receive() for _ in sent]
        assert [(each.properties.message_id, each.body) for each in received] == list(enumerate(sent))
        source.await_ready("q", 0)
