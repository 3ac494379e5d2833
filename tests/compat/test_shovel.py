"""Moves a backlog with the shovel definition from the migration guide."""

import json
import re
from pathlib import Path

from pika import spec

from amqp_client import Connection, properties
from cluster import eventually, fetch, free_ports

GUIDE = Path(__file__).resolve().parents[2] / "docs/tutorial/from-rabbitmq.md"
MESSAGES = 2000


def channel_with_topology(address):
    """Binds two queues to one key, so that a message that is routed again shows up as a duplicate."""
    channel = Connection(address).channel()
    for queue in "books", "audit":
        channel.declare(queue, arguments={"x-queue-type": "quorum"})
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key="#"))
    return channel


def test_the_documented_shovel_moves_each_message_once(rabbitmq, segue):
    shovel = json.loads(re.search(r"file: shovel.json -->\n```json(.*?)```", GUIDE.read_text(), re.DOTALL)[1])
    [management_port] = free_ports(1)
    with rabbitmq(management_port=management_port) as reference, segue() as cluster:
        source, target = map(channel_with_topology, [reference, cluster.address(listener="amqp")])
        for number in range(MESSAGES):
            source.publish("eu.books", b"%d" % number, "amq.topic", properties(message_id=str(number)))
        eventually(lambda: source.ready("books") == MESSAGES)

        shovel["dest-uri"] = f"amqp://guest:guest@{cluster.address(listener='amqp')}"
        api, path, login = f"127.0.0.1:{management_port}", "/api/parameters/shovel/%2F/books", ("guest", "guest")
        assert fetch(api, "PUT", path, {"value": shovel}, login=login).status == 201
        eventually(lambda: fetch(api, "GET", path, login=login).status == 404)

        assert (source.ready("books"), target.ready("books"), target.ready("audit")) == (0, MESSAGES, 0)
        for number in range(MESSAGES):
            message = target.get("books")
            assert (message.body, message.properties.message_id) == (b"%d" % number, str(number))
