"""STOMP together with failures of nodes and routers, and with Segue's queue features and limits."""

import contextlib
import signal
from urllib.parse import quote

import pytest
from pika import spec

from cluster import eventually, running_cluster
from stomp_client import Closed, Refused, frame
from stomp_fixtures import Site, add_guest, addresses_of, bodies, shared_cluster  # noqa: F401 (a fixture)

pytestmark = pytest.mark.slow

BURST = 100


@pytest.fixture
def site(shared_cluster):
    """Also starts the processes that an earlier test has stopped."""
    for name in "n1", "n2", "r1":
        shared_cluster.resume(name) if name in shared_cluster.processes else shared_cluster.start(name)
    shared_cluster.wait_until_ready()
    with contextlib.closing(Site(addresses_of(shared_cluster))) as opened:
        yield opened


def send_all(client, destination, numbers):
    """Sends messages whose bodies are also their receipt ids, and does not wait."""
    client.write(b"".join(frame("SEND", number, destination=destination, receipt=f"m{number}") for number in numbers))


def receipts(client):
    return [one["receipt-id"] for one in client.pending if one.command == "RECEIPT"]


def check_traffic(site, disturbances):
    """Sends a burst before and after each disturbance, while a subscriber holds unacknowledged messages."""
    sender, subscriber = site.connect(), site.subscriber("/queue/q", ack="client-individual", prefetch_count=10)
    seen, total = set(), 0
    for disturb in disturbances:
        numbers = range(total, total := total + 2 * BURST)
        send_all(sender, "/queue/q", numbers[:BURST])
        subscriber.pending.insert(0, subscriber.message())
        disturb(site.queue("q"))
        send_all(sender, "/queue/q", numbers[BURST:])
        for number in numbers:
            sender.expect("RECEIPT", f"m{number}")
        while len(seen) < total:
            message = subscriber.message()
            assert int(message.body) not in seen or message["redelivered"] == "true"
            seen.add(int(message.body))
            subscriber.send("ACK", id=message["ack"])
    assert seen == set(range(total)) and sender.pending == []


@pytest.mark.separate_processes
def test_clients_stay_connected_through_a_crash_and_a_shard_move(shared_cluster, site):
    def crash(queue):
        shared_cluster.kill(queue["node"])
        shared_cluster.start(queue["node"])

    def move(queue):
        shared_cluster.segue("shard", "move", queue["shard"], "n1" if queue["node"] == "n2" else "n2", "--wait")

    check_traffic(site, [crash, move])


@pytest.mark.separate_processes
def test_clients_stay_connected_through_a_failover():
    with running_cluster(nodes=3, replicas=3, stomp=True, settings={"shards": 4}) as cluster:
        add_guest(cluster)
        with contextlib.closing(Site(addresses_of(cluster))) as site:
            check_traffic(site, [lambda queue: cluster.kill(queue["node"])])


@pytest.mark.parametrize("last", ["SEND", "COMMIT"])
def test_a_rejected_message_causes_an_error_instead_of_a_receipt(site, last):
    site.channel.declare("q", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    client = site.connect()
    client.publish("/amq/queue/q", "accepted")
    client.write(frame("BEGIN", transaction="t")
                 + frame("SEND", destination="/amq/queue/q", transaction="t" if last == "COMMIT" else None,
                         receipt="r" if last == "SEND" else None)
                 + (b"" if last == "SEND" else frame(last, transaction="t", receipt="r")))
    error = client.wait_closed()
    assert "'q'" in error.body.decode() and receipts(client) == []
    assert site.take("q", 1) == ["accepted"]


def test_a_full_queue_drops_a_message_that_asks_for_no_receipt(site):
    site.channel.declare("q", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    client = site.connect()
    client.publish("/amq/queue/q", "accepted")
    client.send("SEND", "dropped", destination="/amq/queue/q")
    client.publish("/queue/other", "later")
    assert site.channel.ready("q") == 1 and site.take("q", 1) == ["accepted"]


def test_the_limits_of_a_virtual_host_close_the_socket_without_an_error(site, shared_cluster):  # noqa: F811
    @contextlib.contextmanager
    def closed_for(reason):
        with pytest.raises(Closed, match=r"after \[\]"):
            yield
        shared_cluster.wait_for_log("r1", f"event=(session_closed|client_refused) .*{reason}")

    site.api("PUT", "vhosts/{}", {"limits": {"max-bytes": 100_000, "max-queues": 1}})
    for command, headers in ("SUBSCRIBE", {}), ("SEND", {"reply_to": "/temp-queue/a"}):
        site.channel.declare("q")
        with closed_for("max_queues"):
            site.connect().call(command, destination="/topic/a", **headers)
    client, accepted = site.connect(), []
    with closed_for("max_bytes"):
        eventually(lambda: accepted.append(client.publish("/queue/q", "x" * 50_000)))
    assert site.channel.ready("q") == len(accepted)
    site.api("PUT", "vhosts/{}", {"limits": {"max-connections": 1}})
    with closed_for("max_sessions"):
        site.connect()


def test_a_message_above_the_size_limit_is_refused(site):
    for length in None, 3 << 19:
        client = site.connect()
        with contextlib.suppress(ConnectionError):
            client.send("SEND", "x" * (3 << 19), destination="/queue/q", content_length=length, receipt="r")
        assert "larger than configured max size" in client.wait_closed().body.decode() and receipts(client) == []


def test_a_consumer_timeout_closes_the_connection(site):
    site.channel.declare("q", arguments={"x-consumer-timeout": 200})
    site.publish("q", b"job")
    client = site.connect()
    client.send("SUBSCRIBE", destination="/amq/queue/q", id="s", ack="client")
    client.message()
    error = client.wait_closed()
    assert error["message"] == "precondition_failed" and b"timed out" in error.body
    assert site.get("q").method.redelivered


def test_a_send_declares_a_deleted_queue_again(site):
    """RabbitMQ declares the queue once per connection, and then sends receipts for messages that it drops."""
    client = site.connect()
    client.publish("/queue/q", "first")
    site.channel.call(spec.Queue.Delete(queue="q"))
    client.publish("/queue/q", "second")
    assert site.exists("q") and site.take("q", 1) == ["second"]


def test_a_subscribe_declares_a_deleted_queue_again(site):
    client = site.subscriber("/queue/q", id="s", ack="client")
    client.publish("/queue/q", "first")
    held = client.message()
    site.channel.call(spec.Queue.Delete(queue="q"))
    assert client.expect("ERROR")["message"] == "Server cancelled subscription"
    with pytest.raises(Refused, match="^Subscription not found"):
        client.ack(held)
    client.subscribe("/queue/q", id="s", ack="client")
    client.publish("/queue/q", "second")
    client.ack(message := client.message())
    assert message.body == b"second"
    eventually(lambda: site.queue("q")["messages"] == 0)


def test_an_operator_closes_a_connection(site):
    client = site.subscriber("/exchange/amq.fanout")
    [row] = [row for row in site.api("GET", "vhosts/{}/connections").json if "STOMP" in row["protocol"]]
    site.api("DELETE", "connections/" + quote(row["name"], safe=""))
    assert client.wait_closed()["message"] == "connection_forced"
    eventually(lambda: not site.queues())


def test_a_transaction_with_a_refused_frame_cannot_be_committed(site):
    site.send("/queue/in", "order")
    client = site.subscriber("/queue/in", ack="client-individual")
    received = client.message()
    client.call("BEGIN", transaction="t")
    with pytest.raises(Refused, match="Invalid header"):
        client.publish("/queue/out", received.body, transaction="t", message_id=received["message-id"])
    client.ack(received, transaction="t")
    with pytest.raises(Refused, match="Bad transaction"):
        client.call("COMMIT", transaction="t")
    client.call("BEGIN", transaction="t")
    client.disconnect()
    assert bodies(site.subscriber("/queue/in").messages(1)) == ["order"]


@pytest.mark.parametrize("name", ["user-id ", " user-id", "\tuser-id", "user-id\u00a0", "\ufeffuser-id", "User-Id"])
def test_a_header_that_a_client_could_take_for_the_user_id_is_not_delivered(site, name):
    # For example, stomp.js trims the names of headers.
    subscriber = site.subscriber("/queue/q")
    site.publish("q", headers={name: "boss", "other-user-id": "kept"})
    received = subscriber.message()
    assert b"boss" not in received.head and received["other-user-id"] == "kept"


def test_an_ack_for_an_earlier_subscription_with_the_same_id_has_no_effect(site):
    site.send("/queue/q", "work")
    client = site.subscriber("/queue/q", id="s", ack="client")
    first = client.message()
    client.unsubscribe("s")
    client.subscribe("/queue/q", id="s", ack="client")
    again = client.message()
    client.ack(first)
    client.nack(again)
    assert bodies([again, client.message()]) == ["work", "work"]
