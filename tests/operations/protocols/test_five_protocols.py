"""Publishes with each protocol, and receives with each."""

import contextlib
import json

from pika import spec

import amqp10_client
import amqp_client
import mqtt_client
import stomp_client
from cluster import eventually

# Each class publishes to the topic "news", and subscribes to it. A message is its body, its content type, its
# correlation id and the header "from".


class Native:
    def __init__(self, cluster):
        self.cluster = cluster
        bind_queue(cluster, "native")

    def publish(self, body, content_type, correlation_id, sender):
        properties = {"content_type": content_type, "correlation_id": correlation_id, "headers": {"from": sender}}
        line = {"exchange": "amq.topic", "routing_key": "news", "payload": body, "properties": properties}
        self.cluster.segue("publish", "--ndjson", stdin=json.dumps(line))

    def receive(self):
        line = json.loads(self.cluster.segue("consume", "native", "--count", 1, "--ndjson"))
        properties = line["properties"]
        return line["payload"], properties["content_type"], properties["correlation_id"], properties["headers"]["from"]

    def close(self):
        pass


class Amqp091:
    def __init__(self, cluster):
        bind_queue(cluster, "amqp091")
        self.channel = amqp_client.Connection(cluster.address(listener="amqp")).channel()
        self.channel.call(spec.Confirm.Select())
        self.close = self.channel.connection.disconnect

    def publish(self, body, content_type, correlation_id, sender):
        self.channel.publish("news", body.encode(), "amq.topic", amqp_client.properties(
            content_type=content_type, correlation_id=correlation_id, headers={"from": sender}))
        assert not self.channel.await_confirms([1])

    def receive(self):
        message = eventually(lambda: self.channel.get("amqp091"))
        properties = message.properties
        return message.body.decode(), properties.content_type, properties.correlation_id, properties.headers["from"]


class Amqp10:
    def __init__(self, cluster):
        bind_queue(cluster, "amqp10")
        self.session = amqp10_client.Connection(cluster.address(listener="amqp")).session()
        self.receiver = self.session.receiver("/queues/amqp10", credit=10)
        self.close = self.session.connection.disconnect

    def publish(self, body, content_type, correlation_id, sender):
        message = amqp10_client.message(body.encode(), application_properties={"from": sender},
                                        content_type=content_type, correlation_id=correlation_id)
        assert self.session.sender("/exchanges/amq.topic/news").send(message).kind == "accepted"

    def receive(self):
        delivery = self.receiver.receive()
        correlation_id = delivery.properties.correlation_id  # binary if it comes from MQTT
        return (delivery.body.decode(), delivery.properties.content_type,
                correlation_id.decode() if isinstance(correlation_id, bytes) else correlation_id,
                delivery.application_properties["from"])


class Mqtt:
    def __init__(self, cluster):
        self.client = mqtt_client.Client(cluster.address(listener="mqtt"))
        assert self.client.subscribe("news", qos=1) == [1]
        self.close = self.client.abort

    def publish(self, body, content_type, correlation_id, sender):
        assert self.client.publish("news", body, 1, content_type=content_type, correlation_data=correlation_id,
                                   user_properties=[("from", sender)]).reason == 0

    def receive(self):
        message = self.client.message()
        properties = message.properties
        return (message.payload.decode(), properties["content_type"], properties["correlation_data"].decode(),
                dict(properties["user_properties"])["from"])


class Stomp:
    def __init__(self, cluster):
        self.client = stomp_client.Client(cluster.address(listener="stomp"))
        self.client.subscribe("/topic/news")
        self.close = self.client.abort

    def publish(self, body, content_type, correlation_id, sender):
        self.client.publish("/topic/news", body, content_type=content_type, correlation_id=correlation_id,
                            headers={"from": sender})

    def receive(self):
        message = self.client.message()
        return message.body.decode(), message["content-type"], message["correlation-id"], message["from"]


def bind_queue(cluster, queue):
    cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
    cluster.api("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": "news"})


def test_each_protocol_receives_from_each(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True, stomp=True)
    with contextlib.ExitStack() as stack:
        clients = {kind.__name__: stack.enter_context(contextlib.closing(kind(cluster)))
                   for kind in (Native, Amqp091, Amqp10, Mqtt, Stomp)}
        sent = [(f"grüße\0from {name}", f"text/{name}", f"id-{name}", name) for name in clients]
        for client, message in zip(clients.values(), sent):
            client.publish(*message)
        for name, client in clients.items():
            assert [client.receive() for _ in sent] == sent, name
