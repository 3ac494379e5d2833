"""Migrates AMQP 1.0 messages and STOMP subscriptions from RabbitMQ."""

import servers
from cluster import SOURCE, eventually, running_cluster
from ports import reserve_port
from protocol_migration import check_migration


def test_amqp10_messages_and_durable_stomp_subscriptions_move(tmp_path):
    stomp, api = reserve_port(), reserve_port()
    (tmp_path / "rabbitmq").mkdir()
    with servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path / "rabbitmq", management_port=api,
                          plugins=["rabbitmq_stomp"], settings=[f"stomp.listeners.tcp.1 = 127.0.0.1:{stomp}"]) as amqp:
        eventually(lambda: servers.is_listening(stomp) and servers.is_listening(api))
        with running_cluster(tmp_path, nodes=1, stomp=True) as cluster:
            check_migration(f"http://127.0.0.1:{api}", f"127.0.0.1:{amqp}", f"127.0.0.1:{stomp}", ("guest", "guest"),
                            cluster)
