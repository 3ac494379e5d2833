"""A migration of AMQP 1.0 messages and STOMP subscriptions, whose source is RabbitMQ or a Segue that stands in."""

import json
import uuid

import amqp10_client
import stomp_client
from amqp10_client import ULong, message
from cluster import eventually

DURABLE = {"id": "invoices", "durable": True, "auto_delete": False}


def check_migration(api, amqp, stomp, login, target, vhost="/"):
    """`api` is the source's URL with a login, and `amqp` and `stomp` are its addresses. `target` serves STOMP."""
    def connect_stomp(address):
        return stomp_client.Client(address, login=login[0], passcode=login[1], host=vhost)

    def connect_amqp10(address):
        return amqp10_client.Connection(address, login=login, vhost=vhost).session()

    with connect_stomp(stomp) as offline:
        offline.subscribe("/topic/orders.*", **DURABLE)
        offline.disconnect()
    online = connect_stomp(stomp)
    online.subscribe("/topic/orders.*")
    online.publish("/topic/orders.new", b"before", persistent=True, color="red")
    session, id = connect_amqp10(amqp), uuid.uuid4()
    session.management().request("PUT", "/queues/typed", {"durable": True})
    sender = session.sender("/queues/typed")
    for sent in (message(b"data", application_properties={"n": 1}, message_id=id, correlation_id=ULong(5),
                         subject="lost", group_id="g", reply_to="/queues/r", content_type="text/plain"),
                 message({"key": "value"})):
        assert sender.send(sent).kind == "accepted"

    command = "migrate", "--from", api, "--vhost", vhost

    def check():
        report = json.loads(target.segue(*command, "--check", "--json"))  # exits with 1 if a client is left out
        return any("uses AMQP 1.0" in note["text"] for note in report["notes"]) and report

    report = eventually(check)  # RabbitMQ lists a connection with a delay.
    differences = [note["object"] for note in report["differences"]]
    assert "listener 'stomp'" not in differences
    assert [one["name"][:19] for one in report["queues"] if one["name"] != "q"] == ["stomp-subscription-", "typed"]
    assert "3 messages moved" in target.segue(*command, "--yes")
    online.disconnect()
    session.connection.close()

    with connect_stomp(target.address(listener="stomp")) as resumed:
        resumed.publish("/topic/orders.paid", b"after")
        resumed.subscribe("/topic/orders.*", **DURABLE)
        assert [(one["destination"], one.body, one.headers.get("color")) for one in resumed.messages(2)] == [
            ("/topic/orders.new", b"before", "red"), ("/topic/orders.paid", b"after", None)]
    receiver = connect_amqp10(target.address(listener="amqp")).receiver("/queues/typed", credit=2)
    data, value = receiver.receive(), receiver.receive()
    assert (data.body, data.application_properties, value.body) == (b"data", {"n": 1}, {"key": "value"})
    kept = data.properties
    assert (kept.message_id, kept.correlation_id, kept.reply_to, kept.content_type, kept.group_id, kept.subject) == (
        id, "5", "/queues/r", "text/plain", "g", None)
