"""Checks that the clients which must survive Segue's restarts also survive those of RabbitMQ and Mosquitto."""

import pika

import servers
from cluster import SOURCE, TIMEOUT, eventually
from mosquitto import running_mosquitto
from ports import reserve_port
from reconnecting_clients import ReconnectingClients


def test_clients_survive_a_restart_of_rabbitmq(tmp_path):
    ports = {name: reserve_port() for name in ("amqp", "mqtt", "stomp")}
    settings = [f"{name}.listeners.tcp.1 = 127.0.0.1:{ports[name]}" for name in ("mqtt", "stomp")]
    with servers.RabbitMq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path, port=ports["amqp"],
                          plugins=["rabbitmq_mqtt", "rabbitmq_stomp"], settings=settings) as broker:
        eventually(lambda: all(map(servers.is_listening, ports.values())))
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", ports["amqp"])) as connection:
            connection.channel().queue_declare("rhea", durable=True)
        with ReconnectingClients(tmp_path / "clients", ports) as clients:
            clients.wait_until_working()
            broker.stop(0)
            # RabbitMQ reports its shutdown as an error that ends this client. It does survive Segue's.
            clients.processes.pop("rhea").wait(TIMEOUT)
            broker.start(0)
            clients.wait_until_working()


def test_clients_survive_a_restart_of_mosquitto(tmp_path):
    port = reserve_port()
    with running_mosquitto(tmp_path, port=port):
        clients = ReconnectingClients(tmp_path / "clients", {"mqtt": port})
        clients.wait_until_working()
    with clients, running_mosquitto(tmp_path, port=port):
        clients.wait_until_working()
