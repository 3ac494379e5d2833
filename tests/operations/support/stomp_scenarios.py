"""STOMP's destinations, headers, acknowledgements and transactions.

test_stomp_messages.py runs the class LikeRabbitMq on Segue, and tests/compat/test_stomp.py on RabbitMQ. A condition on
`site.is_segue` marks an intended difference.
"""

import re
import uuid

import pytest
from pika import spec

from cluster import eventually
from stomp_client import Refused, frame
from stomp_fixtures import bodies

all_versions = pytest.mark.parametrize("version", ["1.0", "1.1", "1.2"])

# Each STOMP header that is an AMQP property: its value, and the property's name and value.
PROPERTIES = {
    "content-type": ("text/plain", "content_type", "text/plain"),
    "content-encoding": ("gzip", "content_encoding", "gzip"),
    "persistent": ("true", "delivery_mode", 2),
    "priority": ("3", "priority", 3),
    "correlation-id": ("c1", "correlation_id", "c1"),
    "reply-to": ("/queue/replies", "reply_to", "/queue/replies"),
    "expiration": ("600000", "expiration", "600000"),
    "amqp-message-id": ("m1", "message_id", "m1"),
    "timestamp": ("1700000000", "timestamp", 1700000000),
    "type": ("order", "type", "order"),
    "user-id": ("guest", "user_id", "guest"),
    "app-id": ("shop", "app_id", "shop"),
}
AS_HEADERS = {header: text for header, (text, _, _) in PROPERTIES.items()}
AS_PROPERTIES = {name: value for _, name, value in PROPERTIES.values()}
OF_DELIVERY = {"subscription", "destination", "message-id", "redelivered", "ack", "content-length"}


def own_headers(message):
    """Returns the headers that belong to the message, and not to its delivery."""
    return {name: value for name, value in message.headers.items() if name not in OF_DELIVERY}


def set_properties(message):
    return {name: value for name, value in vars(message.properties).items() if value not in (None, {})}


def until_end(client):
    """Returns the bodies before the next message with the body "end"."""
    return list(iter(lambda: client.message().body.decode(), "end"))


def holding(site, count, version="1.2", **headers):
    """Returns a subscriber of the queue "q", and the messages "0", "1", ... that it has not acknowledged."""
    site.send("/queue/q", *range(count))
    client = site.subscriber("/queue/q", version, **headers)
    return client, client.messages(count)


def left_by(site, client, count):
    """Disconnects a subscriber, and returns the `count` messages that are then in the queue "q"."""
    client.disconnect()
    return site.take("q", count)


class LikeRabbitMq:
    # Connections and frames

    @pytest.mark.parametrize("offer, version", [(None, "1.0"), ("1.0", "1.0"), ("1.1,1.0", "1.1"),
                                                ("1.0,1.2,1.1", "1.2"), ("1.1,2.0", "1.1")])
    def test_the_highest_common_version_is_chosen(self, site, offer, version):
        connected = site.connect(accept_version=offer).connected
        assert set(connected.headers) == {"server", "session", "heart-beat", "version"}
        assert (connected["version"], connected["heart-beat"]) == (version, "0,0")
        assert connected["server"].startswith("RabbitMQ/") and connected["session"].startswith("session-")

    @pytest.mark.parametrize("offer, answer", [("10000,0", "0,10000"), ("0,20000", "20000,0"),
                                               ("5000,7000", "7000,5000"), ("0,1", "1000,0")])
    def test_heartbeats_are_negotiated(self, site, offer, answer):
        assert site.connect(heart_beat=offer).connected["heart-beat"] == answer

    def test_frames_may_use_crlf_and_arrive_in_any_pieces(self, site):
        client = site.connect(connect=False)
        data = (frame("STOMP", accept_version="1.2", login="guest", passcode="guest", host=site.vhost) + b"\n\r\n"
                + frame("SUBSCRIBE", destination="/queue/q", id=1)
                + frame("SEND", b"a\0\r\n\0", destination="/queue/q", key="a:b").replace(b"\n", b"\r\n", 5))
        for byte in data:
            client.write(bytes([byte]))
        message = client.message()
        assert (message.body, message["key"]) == (b"a\0\r\n\0", "a:b")

    @pytest.mark.parametrize("body", [b"", b"\n\n", bytes(range(256)) * 2000], ids=["empty", "line ends", "large"])
    def test_a_body_is_unchanged(self, site, body):
        client = site.subscriber("/queue/q")
        client.publish("/queue/q", body)
        message = client.message()
        assert (message.body, message.headers.get("content-length")) == (body, str(len(body)) if body else None)

    @pytest.mark.parametrize("version", ["1.1", "1.2"])
    def test_headers_are_escaped(self, site, version):
        client = site.subscriber("/queue/q", version)
        client.publish("/queue/q", headers={"a:b": "c\\d\ne:\rf", "é": "ü", "empty": ""})
        message = client.message()
        assert b"\na\\cb:c\\\\d\\ne\\c\\rf\n" in message.head + b"\n"
        assert (message["é"], message["empty"]) == ("ü", "")

    def test_version_1_0_and_escapes(self, site):
        client = site.subscriber("/queue/q", "1.0")
        site.publish("q", headers={"key": "a:b\\c\nforged:d"})
        # The specification has no escapes, so its clients would show RabbitMQ's to their applications.
        line = rb"key:a:b\c\nforged:d" if site.is_segue else rb"key:a\cb\\c\nforged\cd"
        assert line in client.message().head.split(b"\n")

    @all_versions
    def test_the_first_header_wins_and_only_version_1_0_trims_values(self, site, version):
        client = site.subscriber("/queue/q", version)
        client.write(b"SEND\ndestination:/queue/q\ndestination:/queue/other\nkey: a:b \nkey:second\n\n\0")
        message = client.message()
        assert message["key"] == ("a:b " if version == "1.0" else " a:b ") and b"second" not in message.head

    def test_a_password_may_contain_a_colon(self, site):
        user = uuid.uuid4().hex
        site.api("PUT", f"users/{user}", {"password": "a:b", "tags": ""})
        site.api("PUT", "permissions/{}/" + user, {"configure": "", "write": "", "read": ""})
        site.connect(login=user, passcode="a:b")
        site.connect(login=user, passcode="a\\cb")

    def test_each_frame_gets_its_receipt(self, site):
        client = site.connect()
        frames = [("SUBSCRIBE", {"destination": "/topic/a", "id": "s"}), ("BEGIN", {"transaction": "t"}),
                  ("COMMIT", {"transaction": "t"}), ("UNSUBSCRIBE", {"id": "s"}), ("DISCONNECT", {})]
        client.write(b"".join(frame(command, receipt=f"a:{command}", **headers) for command, headers in frames))
        assert client.wait_closed() is None
        assert [one.headers for one in client.pending] == [{"receipt-id": f"a:{command}"} for command, _ in frames]

    def test_messages_before_a_disconnect_are_published(self, site):
        client = site.connect()
        client.write(b"".join(frame("SEND", number, destination="/queue/q") for number in range(50)))
        client.disconnect()
        assert site.take("q", 50) == [str(number) for number in range(50)]

    # Destinations

    @all_versions
    def test_the_headers_of_a_delivery(self, site, version):
        client = site.connect(version)
        for mode in "auto", "client":
            client.subscribe(f"/queue/{mode}", id=mode, ack=mode)
            site.publish(mode, b"body")
            message = client.message()
            assert re.fullmatch(rf"T_{mode}@@{client.connected['session']}@@\d+", message["message-id"])
            assert message.headers == {
                "subscription": mode, "destination": f"/queue/{mode}", "message-id": message["message-id"],
                "redelivered": "false", "content-length": "4",
            } | ({"ack": message["message-id"]} if (version, mode) == ("1.2", "client") else {})

    def test_a_subscription_without_id_is_named_by_its_destination(self, site):
        client, [message] = holding(site, 1, "1.0", id=None, ack="client")
        assert "subscription" not in message.headers and message["message-id"].startswith("Q_/queue/q@@")
        client.ack(message)
        client.call("UNSUBSCRIBE", destination="/queue/q")
        site.publish("q", b"later")
        assert left_by(site, client, 1) == ["later"]

    @pytest.mark.parametrize("source, target, shown", [
        ("/queue/q", "/queue/q", "/queue/q"), ("q", "/amq/queue/q", "/queue/q"), ("/queue/a%2Fb", None, None),
        ("/amq/queue/existing", "existing", "/queue/existing"), ("/topic/a.*.#", "/topic/a.b.c.d", "/topic/a.b.c.d"),
        ("/topic/a", "/exchange/amq.topic/a", "/topic/a"), ("/exchange/amq.topic/#", "/topic/a%2Fb", "/topic/a%2Fb"),
        ("/exchange/amq.direct/key", None, None), ("/exchange/amq.fanout", None, None),
        ("/exchange/amq.fanout/a", "/exchange/amq.fanout/", "/exchange/amq.fanout"),
        ("/topic/#", "/topic/a b%20", "/topic/a b%2520")])
    def test_a_message_arrives(self, site, source, target, shown):
        site.channel.declare("existing")
        client = site.subscriber(source)
        site.send(target or source, "hello")
        message = client.message()
        assert (message.body, message["destination"]) == (b"hello", shown or source)

    def test_a_routing_key_is_percent_encoded_in_the_destination(self, site):
        client = site.subscriber("/topic/#")
        site.publish("é/%\t", exchange="amq.topic")
        assert client.message()["destination"] == "/topic/%C3%A9%2F%25%09"

    def test_a_queue_is_shared_and_a_topic_is_copied(self, site):
        workers = [site.subscriber("/queue/q", ack="client", prefetch_count=1) for _ in range(2)]
        site.send("/queue/q", "a", "b")
        assert sorted(worker.message().body for worker in workers) == [b"a", b"b"]
        site.send("/topic/a", "too early")
        listeners = [site.subscriber("/topic/a") for _ in range(2)]
        site.send("/topic/b", "other")
        site.send("/topic/a", "copied", "end")
        assert [until_end(listener) for listener in listeners] == [["copied"]] * 2

    @pytest.mark.parametrize("destination, headers, flags", [
        ("/queue/q", {}, "durable"), ("/queue/q", {"auto_delete": True}, "durable auto_delete"),
        ("/queue/q", {"durable": False}, "auto_delete exclusive"),
        ("/queue/q", {"durable": False, "exclusive": False, "auto_delete": False}, ""),
        ("/topic/a", {}, "auto_delete"), ("/topic/a", {"exclusive": True}, "auto_delete exclusive"),
        ("/topic/a", {"durable": True}, "durable auto_delete"),
        ("/topic/a", {"persistent": True, "auto_delete": False}, "durable"),
        ("/exchange/amq.direct/a", {}, "auto_delete exclusive"),
        ("/exchange/amq.direct/a", {"durable": True, "auto_delete": False, "exclusive": False}, "durable")])
    def test_the_flags_of_a_declared_queue(self, site, destination, headers, flags):
        site.subscriber(destination, **headers)
        [(name, queue)] = site.queues().items()
        assert name == "q" if destination == "/queue/q" else re.fullmatch(r"stomp-subscription-[\w-]{22}", name)
        assert " ".join(flag for flag in ("durable", "auto_delete", "exclusive") if queue[flag]) == flags

    @pytest.mark.parametrize("command, destination", [("SEND", "/queue/q"), ("SUBSCRIBE", "/queue/q"),
                                                      ("SUBSCRIBE", "/topic/a")])
    def test_headers_become_queue_arguments(self, site, command, destination):
        arguments = {"x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": "7", "x-expires": 600_000,
                     "x-max-length": 5, "x-max-length-bytes": 1000, "x-max-priority": 4, "x-message-ttl": 500_000}
        site.connect().call(command, destination=destination, headers=arguments | {"x-other": 1}, x_queue_name="q")
        declared = site.queue("q")["arguments"]
        declared.pop("x-queue-type", None)
        assert declared == arguments

    @pytest.mark.parametrize("destination", ["/topic/a", "/exchange/amq.direct/a"])
    @pytest.mark.parametrize("end", ["unsubscribe", "disconnect", "abort"])
    def test_a_private_queue_ends_with_its_subscription(self, site, destination, end):
        client = site.subscriber(destination, id="s")
        [name] = site.queues()
        client.unsubscribe("s") if end == "unsubscribe" else getattr(client, end)()
        eventually(lambda: not site.exists(name))

    def test_a_failed_subscription_leaves_no_queue(self, site):
        with pytest.raises(Refused, match="not_found"):
            site.subscriber("/exchange/none/a", exclusive=False)
        eventually(lambda: not site.queues())

    @pytest.mark.parametrize("destination, subscription, name", [
        ("/topic/a.b", "s", "PO4vLDWGBa2OYsoJpy4B3g"), ("/topic/é%2F", "ü" * 100, "5Fx3Z1_JBWndSX7j4XZXGQ"),
        ("/topic/€", "", "w63cTTwr2CE5w6ljhSy4PQ"), ("/exchange/amq.fanout", "s", "5qIFX4hlX83eDhRACQnKzw"),
        ("/exchange/amq.direct/key", "s", "2bAvEgyqpB204JtM9_mcIQ")], ids=range(5))
    def test_the_queue_of_a_durable_subscription_has_the_name_that_rabbitmq_generates(self, site, destination,
                                                                                     subscription, name):
        site.subscriber(destination, id=subscription, durable=True)
        assert list(site.queues()) == [f"stomp-subscription-{name}"]

    @pytest.mark.parametrize("name", [None, "chosen"])
    def test_a_durable_subscription_collects_messages_until_a_durable_unsubscribe(self, site, name):
        durable = {"id": "s", "durable": True, "auto_delete": False, "x_queue_name": name}
        site.subscriber("/topic/a", **durable).disconnect()
        site.send("/topic/a", "while disconnected")
        client = site.subscriber("/topic/a", **durable)
        assert client.message().body == b"while disconnected"
        client.unsubscribe("s")
        site.send("/topic/a", "while unsubscribed")
        client.subscribe("/topic/a", **durable)
        assert client.message().body == b"while unsubscribed"
        [queue] = site.queues()
        assert name in (None, queue)
        client.call("UNSUBSCRIBE", **durable)
        assert not site.exists(queue)

    def test_a_durable_unsubscribe_does_not_delete_a_shared_queue(self, site):
        site.subscriber("/queue/q", id="s").unsubscribe("s", durable=True)
        assert site.exists("q")

    def test_replies_arrive_through_temporary_queues(self, site):
        server, client = site.subscriber("/queue/q"), site.connect()
        for name in "a", "b", "a":
            client.publish("/queue/q", reply_to=f"/temp-queue/{name}")
        first, second, third = (request["reply-to"] for request in server.messages(3))
        assert first == third != second and first.startswith("/reply-queue/amq.gen-")
        server.publish(second, "answer")
        reply, queue = client.message(), second.removeprefix("/reply-queue/")
        assert (reply.body, reply["subscription"]) == (b"answer", "/temp-queue/b")
        assert reply["destination"] == f"/queue/{queue}" and "ack" not in reply.headers
        client.disconnect()
        eventually(lambda: not site.exists(queue))

    def test_requests_and_replies_cross_between_the_protocols(self, site):
        client = site.subscriber("/queue/to-stomp")
        client.publish("/queue/to-amqp", reply_to="/temp-queue/a")
        site.publish(site.get("to-amqp").properties.reply_to, b"from AMQP")
        assert client.message().body == b"from AMQP"
        site.channel.declare("a/b")
        site.publish("to-stomp", reply_to="a/b")
        client.publish(client.message()["reply-to"], "from STOMP")
        assert site.take("a/b", 1) == ["from STOMP"]

    def test_a_reply_reaches_an_amqp_client_that_uses_direct_reply_to(self, site):
        server, caller = site.subscriber("/queue/q"), site.amqp.channel()
        caller.consume("amq.rabbitmq.reply-to", no_ack=True)
        caller.publish("q", encoded=b"".join(spec.BasicProperties(reply_to="amq.rabbitmq.reply-to").encode()))
        server.publish(server.message()["reply-to"], "answer")
        assert caller.receive().body == b"answer"

    def test_deleting_a_queue_cancels_only_its_subscription(self, site):
        client = site.subscriber("/queue/q", id="s")
        client.subscribe("/queue/other")
        site.channel.call(spec.Queue.Delete(queue="q"))
        error = client.expect("ERROR")
        assert (error["message"], error["subscription"]) == ("Server cancelled subscription", "s")
        client.subscribe("/topic/a", id="s")
        client.publish("/queue/other", "still open")
        assert client.message().body == b"still open"

    # Headers and properties

    def test_headers_become_properties(self, site):
        client = site.connect()
        client.send("SEND", "body", destination="/queue/q", headers=AS_HEADERS | {"count": 5, "x-custom": "é"})
        client.publish("/topic/none")
        assert set_properties(site.get("q")) == AS_PROPERTIES | {"headers": {"count": "5", "x-custom": "é"}}

    def test_properties_become_headers(self, site):
        client = site.subscriber("/queue/q")
        site.publish("q", **AS_PROPERTIES, headers={"text": "é", "small": -5, "large": 1 << 40})
        assert own_headers(client.message()) == AS_HEADERS | {"text": "é", "small": "-5", "large": str(1 << 40)}

    def test_headers_pass_between_stomp_clients(self, site):
        client = site.subscriber("/topic/a")
        client.send("SEND", destination="/topic/a", headers=AS_HEADERS | {"key": "value"})
        assert own_headers(client.message()) == AS_HEADERS | {"key": "value"}

    def test_zero_and_empty_properties(self, site):
        client = site.subscriber("/topic/a")
        site.channel.declare("q")
        headers = {"priority": "0", "timestamp": "0", "type": "", "correlation-id": ""}
        values = {"priority": 0, "timestamp": 0, "type": "", "correlation_id": ""}
        for destination in "/topic/a", "/amq/queue/q":
            client.send("SEND", destination=destination, headers=headers)
        received = set_properties(site.get("q"))
        site.publish("a", exchange="amq.topic", **values)
        if site.is_segue:  # Only the priority means something else than its absence.
            headers, values = {"priority": "0"}, {"priority": 0}
        assert received == values
        assert [own_headers(message) for message in client.messages(2)] == [headers] * 2

    def test_a_message_without_headers_gets_none(self, site):
        client = site.subscriber("/topic/a")
        client.send("SEND", destination="/topic/a")
        assert own_headers(client.message()) == {}
        site.channel.declare("q")
        client.send("SEND", destination="/amq/queue/q", persistent=False)
        assert set_properties(site.get("q")) == {}

    def test_headers_without_a_text_form_are_left_out(self, site):
        client = site.subscriber("/queue/q")
        site.publish("q", headers={"table": {"a": 1}, "list": ["a"], "none": None, "flag": True})
        assert own_headers(client.message()) == {}

    def test_the_headers_of_the_send_frame_itself(self, site):
        client = site.connect()
        client.call("BEGIN", transaction="t")
        client.send("SEND", "body", destination="/queue/q", receipt="r", transaction="t", content_length=4)
        client.call("COMMIT", transaction="t")
        assert site.get("q").properties.headers == {"receipt": "r", "transaction": "t", "content-length": "4"}

    def test_a_publisher_cannot_forge_the_headers_of_a_delivery(self, site):
        client = site.subscriber("/queue/q", id="s", ack="client")
        site.publish("q", b"body", headers=dict.fromkeys(OF_DELIVERY, "1"))
        message = client.message()
        assert message.body == b"body" and "1" not in [message[name] for name in OF_DELIVERY]

    def test_priorities_order_messages(self, site):
        for priority in 1, 3, 2:
            site.send("/queue/q", priority, priority=priority, x_max_priority=3)
        assert bodies(site.subscriber("/amq/queue/q").messages(3)) == ["3", "2", "1"]

    def test_the_subscriber_with_the_highest_priority_is_served_first(self, site):
        site.subscriber("/queue/q")
        preferred = site.subscriber("/queue/q", x_priority=5)
        site.send("/queue/q", *"abcd")
        assert bodies(preferred.messages(4)) == list("abcd")

    # Acknowledgements

    @all_versions
    @pytest.mark.parametrize("mode, left", [("client", "23"), ("client-individual", "023")])
    def test_ack(self, site, version, mode, left):
        client, messages = holding(site, 4, version, ack=mode)
        client.ack(messages[1])
        assert left_by(site, client, len(left)) == list(left)

    def test_automatic_acknowledgement_leaves_nothing(self, site):
        client, _ = holding(site, 3)
        assert left_by(site, client, 0) == []

    @all_versions
    @pytest.mark.parametrize("mode, again", [("client", "01"), ("client-individual", "1")])
    def test_nack_requeues(self, site, version, mode, again):
        client, messages = holding(site, 3, version, ack=mode)
        client.nack(messages[1])
        repeated = client.messages(len(again))
        assert bodies(repeated) == list(again) and {message["redelivered"] for message in repeated} == {"true"}
        site.publish("q", b"end")
        assert until_end(client) == []

    def test_nack_without_requeue_makes_a_dead_letter(self, site):
        dead = site.subscriber("/exchange/amq.fanout")
        client = site.subscriber("/queue/q", ack="client", x_dead_letter_exchange="amq.fanout")
        site.publish("q", b"bad")
        client.nack(client.message(), requeue=False)
        letter = dead.message()
        assert (letter.body, letter["destination"]) == (b"bad", "/exchange/amq.fanout/q")
        assert (letter["x-first-death-reason"], letter["x-first-death-queue"]) == ("rejected", "q")

    def test_a_cumulative_ack_and_other_subscriptions(self, site):
        client, _ = holding(site, 1, ack="client")
        client.subscribe("/queue/other", ack="client")
        site.publish("other")
        client.ack(client.message())
        # RabbitMQ also acknowledges the earlier messages of other subscriptions, which loses them.
        left = ["0"] if site.is_segue else []
        assert left_by(site, client, len(left)) == left

    def test_a_second_ack_closes_the_connection(self, site):
        client, [message] = holding(site, 1, ack="client-individual")
        client.ack(message)
        client.send("ACK", id=message["ack"])
        assert client.wait_closed()["message"] == "precondition_failed"

    def test_prefetch_count_limits_the_unacknowledged_messages(self, site):
        site.send("/queue/q", *range(5))
        client = site.subscriber("/queue/q", ack="client-individual", prefetch_count=2)
        first, _ = client.messages(2)
        assert site.channel.ready("q") == 3
        client.ack(first)
        assert client.message().body == b"2" and site.channel.ready("q") == 2

    def test_prefetch_count_also_applies_to_later_subscriptions(self, site):
        site.send("/queue/q", *range(3))
        client = site.subscriber("/queue/other", ack="client", prefetch_count=1)
        client.subscribe("/queue/q", ack="client")
        client.message()
        assert site.channel.ready("q") == 2

    def test_messages_that_are_unacknowledged_at_an_unsubscribe(self, site):
        client, messages = holding(site, 2, id="s", ack="client-individual")
        client.unsubscribe("s")
        with pytest.raises(Refused, match="Subscription not found"):
            client.ack(messages[0])
        # RabbitMQ holds the messages until the connection closes, although the client can no longer settle them.
        eventually(lambda: site.channel.ready("q") == (2 if site.is_segue else 0))
        assert left_by(site, client, 2) == ["0", "1"]

    def test_a_lost_connection_requeues_its_messages(self, site):
        client, _ = holding(site, 2, ack="client")
        client.abort()
        messages = site.subscriber("/queue/q").messages(2)
        assert [(message.body, message["redelivered"]) for message in messages] == [(b"0", "true"), (b"1", "true")]

    # Transactions

    def test_transactions_publish_at_their_commit(self, site):
        client = site.subscriber("/queue/q")
        for name in "first", "second", "aborted":
            client.send("BEGIN", transaction=name)
            for number in range(2):
                client.send("SEND", f"{name} {number}", destination="/queue/q", transaction=name)
        client.publish("/queue/q", "outside")
        for command, name in ("ABORT", "aborted"), ("COMMIT", "second"), ("COMMIT", "first"):
            client.call(command, transaction=name)
        client.publish("/queue/q", "end")
        assert until_end(client) == ["outside", "second 0", "second 1", "first 0", "first 1"]

    def test_the_receipt_of_a_send_waits_for_the_commit(self, site):
        client = site.connect()
        for name in "committed", "aborted":
            client.send("BEGIN", transaction=name)
            client.send("SEND", name, destination="/queue/q", transaction=name, receipt=name)
        client.publish("/queue/q", "outside")
        assert client.pending == []
        client.send("ABORT", transaction="aborted")
        client.send("COMMIT", transaction="committed")
        client.expect("RECEIPT", "committed")
        client.disconnect()
        assert client.pending == [] and site.take("q", 2) == ["outside", "committed"]

    @pytest.mark.parametrize("end, left", [("COMMIT", "2"), ("ABORT", "012"), (None, "012")])
    def test_acknowledgements_in_a_transaction(self, site, end, left):
        client, messages = holding(site, 3, ack="client-individual")
        client.call("BEGIN", transaction="t")
        client.ack(messages[0], transaction="t")
        client.nack(messages[1], transaction="t", requeue=False)
        if end:
            client.call(end, transaction="t")
        assert left_by(site, client, len(left)) == list(left)

    def test_an_aborted_acknowledgement_can_be_repeated(self, site):
        client, [message] = holding(site, 1, ack="client")
        client.call("BEGIN", transaction="t")
        client.ack(message, transaction="t")
        client.call("ABORT", transaction="t")
        client.ack(message)
        assert left_by(site, client, 0) == []

    def test_a_disconnect_aborts_a_transaction(self, site):
        client = site.connect()
        client.send("BEGIN", transaction="t")
        client.send("SEND", destination="/queue/q", transaction="t")
        client.publish("/queue/q", "outside")
        assert left_by(site, client, 1) == ["outside"]

    # Streams

    def test_stream_offsets(self, site):
        stream = {"x_queue_type": "stream", "x_max_age": "1h", "x_stream_max_segment_size_bytes": 1 << 20}
        site.send("/queue/s", *"abc", **stream)
        starts = {"first": 0, "offset=1": 1, "timestamp=0": 0, "next": 3, None: 3}
        readers = {start: site.subscriber("/queue/s", ack="client", prefetch_count=1, x_stream_offset=start, **stream)
                   for start in starts}
        site.send("/amq/queue/s", "d")
        for start, reader in readers.items():
            for offset in range(starts[start], 4):
                message = reader.message()
                assert (message.body.decode(), message["x-stream-offset"]) == ("abcd"[offset], str(offset))
                reader.ack(message)

    @pytest.mark.parametrize("unfiltered, expected", [(None, ["red", "blue"]), (True, ["red", "None", "blue"])])
    def test_stream_filters(self, site, unfiltered, expected):
        for value in "red", "green", None, "blue":
            site.send("/queue/s", str(value), x_queue_type="stream", x_stream_filter_value=value)
        reader = site.subscriber("/amq/queue/s", ack="client", prefetch_count=10, x_stream_offset="first",
                                 x_stream_filter="red,blue", x_stream_match_unfiltered=unfiltered)
        assert bodies(reader.messages(len(expected))) == expected

    # Permissions

    @pytest.mark.parametrize("command, destination, configure, write, read", [
        ("SEND", "/queue/q", "^q$", "^amq.default$", None), ("SEND", "/topic/a", None, "^amq.topic$", None),
        ("SUBSCRIBE", "/queue/q", "^q$", None, "^q$"),
        ("SUBSCRIBE", "/topic/a", "^stomp-subscription-", "^stomp-subscription-", "^stomp-subscription-|^amq.topic$")])
    def test_the_rights_that_a_frame_needs(self, site, command, destination, configure, write, read):
        user, needed = uuid.uuid4().hex, {"configure": configure, "write": write, "read": read}
        site.api("PUT", f"users/{user}", {"password": "guest", "tags": ""})

        def attempt(rights):
            site.api("PUT", "permissions/{}/" + user, {name: pattern or "^$" for name, pattern in rights.items()})
            site.connect(login=user).call(command, destination=destination)

        for right in filter(needed.get, needed):
            with pytest.raises(Refused, match="^access_refused"):
                attempt(needed | {right: None})
        attempt(needed)
