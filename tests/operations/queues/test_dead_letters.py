"""The history, routes and counts of dead letters, as an AMQP application sees them."""

import json

import pytest
from pika import spec

from amqp_client import Connection, properties
from build_settings import SANITIZED
from cluster import eventually
from monitoring import wait_for

pytestmark = pytest.mark.slow


def declare(channel, queue, to=None, **arguments):
    """Declares a queue that dead-letters to the queue `to`."""
    if to:
        arguments |= {"dead_letter_exchange": "", "dead_letter_routing_key": to}
    channel.declare(queue, arguments={"x-" + name.replace("_", "-"): value for name, value in arguments.items()})


def bind(channel, queue, exchange, key):
    channel.declare(queue)
    channel.call(spec.Queue.Bind(queue=queue, exchange=exchange, routing_key=key))


def take(channel, queue, **options):
    return eventually(lambda: channel.get(queue, **options))


def history(message):
    headers = message.properties.headers
    return headers["x-first-death-queue"], [(death["queue"], death["count"]) for death in headers["x-death"]]


def discards(cluster, queue):
    counts = json.loads(cluster.segue("queue", "show", queue, "--json"))["discards"]
    return {reason: (count["dropped"], count["dead_lettered"]) for reason, count in counts.items()}


def test_a_publish_starts_a_new_history(channel):
    declare(channel, "second", to="q", message_ttl=0)
    declare(channel, "first", to="second", message_ttl=0)
    channel.publish("first")
    letter = take(channel, "q")
    assert history(letter) == ("first", [("second", 1), ("first", 1)])
    histories = {"q": history(letter), "first": history(letter), "second": ("second", [("second", 1)])}
    for queue, expected in histories.items():
        channel.publish(queue, encoded=letter.encoded_properties)
        assert history(take(channel, "q")) == expected


def test_at_least_once_keeps_a_letter_until_it_is_routable(cluster, channel):
    for queue, strategy in ("keeps", "at-least-once"), ("drops", "at-most-once"):
        declare(channel, queue, to="later", queue_type="quorum", message_ttl=0, overflow="reject-publish",
                dead_letter_strategy=strategy)
    channel.publish("keeps", b"kept")
    eventually(lambda: "expired" in discards(cluster, "keeps"))
    # The second drop proves that more than the grace period has passed.
    for count in 1, 2:
        channel.publish("drops")
        eventually(lambda: discards(cluster, "drops").get("unroutable_dead_letter") == (count, 0))
    assert discards(cluster, "keeps") == {"expired": (0, 1)}
    channel.declare("later")
    assert take(channel, "later").body == b"kept"


def test_a_letter_leaves_its_queue_although_the_rest_of_its_batch_is_refused(cluster, channel):
    declare(channel, "small", max_length=1, overflow="reject-publish")
    declare(channel, "source", to="small")
    for _ in range(3):
        channel.publish("source")
    last = [channel.get("source", no_ack=False) for _ in range(3)][-1]
    channel.send(spec.Basic.Nack(last.method.delivery_tag, multiple=True, requeue=False))
    eventually(lambda: json.loads(cluster.segue("queue", "show", "source", "--json"))["dead_lettering"] == 2)


def test_moved_and_http_messages_start_a_new_history(cluster, channel):
    declare(channel, "second", to="q", message_ttl=0)
    declare(channel, "first", to="second", message_ttl=0)
    headers = {"x-death": [{"queue": "second", "reason": "expired", "count": 5}]}
    cluster.api("POST", "exchanges/%2F/amq.default/publish",
                {"routing_key": "first", "payload": "", "properties": {"headers": headers}})
    eventually(lambda: channel.ready("q"))
    cluster.segue("move", "q", "--to-queue", "first")
    eventually(lambda: channel.ready("q"))
    assert cluster.api("POST", "queues/%2F/q/redrive", {"to_queue": "first"}).json["moved"] == 1
    assert history(take(channel, "q")) == ("first", [("second", 1), ("first", 1)])


def test_a_retry_is_no_duplicate_of_its_original(channel):
    declare(channel, "once", to="q", deduplication_window=60_000)
    channel.publish("once", encoded=properties(expiration="0", headers={"x-deduplication-id": "1"}))
    channel.publish("once", b"retry", encoded=take(channel, "q").encoded_properties)
    assert take(channel, "once").body == b"retry"


def test_dead_letters_keep_their_cc_and_bcc_routes(cluster, channel):
    for key in "copy", "hidden", "q":
        bind(channel, f"to-{key}", "amq.direct", key)
    declare(channel, "dies", message_ttl=0, dead_letter_exchange="amq.direct")
    declare(channel, "rekeyed", message_ttl=0, dead_letter_exchange="amq.direct", dead_letter_routing_key="q")
    encoded = properties(headers={"CC": ["copy"], "BCC": ["hidden"]})
    channel.publish("rekeyed", b"1", encoded=encoded)
    assert take(channel, "to-q").properties.headers["x-death"][0]["routing-keys"] == ["rekeyed", "copy"]
    channel.publish("dies", b"2", encoded=encoded)
    cluster.api("POST", "exchanges/%2F/amq.default/publish",
                {"routing_key": "dies", "payload": "2", "properties": {"headers": {"CC": ["copy"], "BCC": ["hidden"]}}})
    for queue in ["to-copy", "to-hidden"] * 2:
        letter = take(channel, queue)
        assert letter.body == b"2" and b"hidden" not in letter.encoded_properties
        assert letter.properties.headers["x-death"][0]["routing-keys"] == ["dies", "copy"]


def test_a_delayed_exchange_delays_dead_letters(cluster, channel):
    channel.call(spec.Exchange.Declare(exchange="later", type="x-delayed-message",
                                       arguments={"x-delayed-type": "fanout"}))
    channel.call(spec.Exchange.Bind(destination="later", source="amq.fanout"))
    bind(channel, "due", "later", "")
    bind(channel, "q", "amq.fanout", "")
    declare(channel, "dies", message_ttl=0, dead_letter_exchange="amq.fanout")
    for delay in 600_000, 10:
        channel.publish("dies", str(delay).encode(), encoded=properties(headers={"x-delay": delay}))
        take(channel, "q")
    assert take(channel, "due").body == b"10"
    assert json.loads(cluster.segue("queue", "show", "due", "--json"))["messages_delayed"] == 1


def test_a_full_target_holds_up_only_its_own_letters(channel):
    declare(channel, "full", max_length=1, overflow="reject-publish")
    channel.call(spec.Queue.Bind(queue="full", exchange="amq.direct", routing_key="a"))
    bind(channel, "q", "amq.direct", "b")
    declare(channel, "dies", message_ttl=0, dead_letter_exchange="amq.direct")
    channel.call(spec.Queue.Bind(queue="dies", exchange="amq.fanout"))
    for number in range(6000):
        channel.publish("a", str(number).encode(), "amq.fanout")
    channel.publish("b", b"free", "amq.fanout")
    assert take(channel, "q").body == b"free"
    assert [take(channel, "full").body for _ in range(3)] == [b"0", b"1", b"2"]


def test_counts_discards_by_queue_and_reason(cluster, channel):
    declare(channel, "drops", max_length=2, deduplication_window=60_000)
    for number in "11234":
        channel.publish("drops", encoded=properties(headers={"x-deduplication-id": number}))
    wait_for(cluster, "segue_queue_discarded_messages_total", 2, queue="drops", reason="maxlen")
    channel.send(spec.Basic.Reject(take(channel, "drops", no_ack=False).method.delivery_tag, requeue=False))
    channel.call(spec.Queue.Purge(queue="drops"))
    expected = {"maxlen": (2, 0), "duplicate": (1, 0), "rejected": (1, 0), "purged": (1, 0)}
    eventually(lambda: discards(cluster, "drops") == expected)
    assert "1 rejected, 2 maxlen, 1 duplicate, 1 purged" in cluster.segue("queue", "show", "drops")

    declare(channel, "full", max_length=0, overflow="reject-publish")
    for queue, to in {"lost": "missing", "loop": "loop", "stuck": "full"}.items():
        declare(channel, queue, to=to, message_ttl=0)
        channel.publish(queue)
        wait_for(cluster, "segue_queue_dead_lettered_messages_total", 1, queue=queue, reason="expired")
    channel.publish("full")
    eventually(lambda: discards(cluster, "full") == {"refused": (1, 0)})
    eventually(lambda: discards(cluster, "lost") == {"expired": (0, 1), "unroutable_dead_letter": (1, 0)})
    eventually(lambda: discards(cluster, "loop") == {"expired": (0, 1), "dead_letter_cycle": (1, 0)})
    channel.call(spec.Queue.Delete(queue="stuck"))
    wait_for(cluster, "segue_node_discarded_messages_total", 1, reason="unsent_dead_letter")

    declare(channel, "poison", queue_type="quorum")
    channel.publish("poison")
    for _ in range(21):
        channel.send(spec.Basic.Reject(take(channel, "poison", no_ack=False).method.delivery_tag, requeue=True))
    eventually(lambda: discards(cluster, "poison") == {"delivery_limit": (1, 0)})

    for node in "n1", "n2":
        cluster.stop(node)  # logs the sums that are not yet due
    lines = (cluster.log("n1") + cluster.log("n2")).splitlines()
    warnings = "".join(line for line in lines if "WARN" in line.upper())
    for reason in "unroutable_dead_letter", "dead_letter_cycle", "unsent_dead_letter", "delivery_limit":
        assert f"messages=1 reason={reason}" in warnings
    assert "maxlen" not in warnings


def test_a_tenant_with_many_routes_neither_stalls_nor_repeats_the_letters_of_others(make_cluster):
    # Each pair of queues is a route. In both sizes, the routes must exceed their share of the memory limit.
    # A sanitized node needs several times the CPU time for each route.
    memory_limit, queues = ("64MiB", 160) if SANITIZED else ("128MiB", 300)
    cluster = make_cluster(nodes=1, settings={"memory_limit": memory_limit})
    cluster.api("PUT", "vhosts/greedy")
    modest, greedy = (Connection(cluster.address(listener="amqp"), vhost=name).channel() for name in ("/", "greedy"))
    declare(modest, "full", max_length=0, overflow="reject-publish")
    modest.call(spec.Queue.Bind(queue="full", exchange="amq.fanout"))
    bind(modest, "free", "amq.fanout", "")
    declare(modest, "source", message_ttl=0, dead_letter_exchange="amq.fanout")
    modest.publish("source")
    for number in range(queues):
        declare(greedy, f"target{number}", max_length=0)
        greedy.call(spec.Queue.Bind(queue=f"target{number}", exchange="amq.fanout"))
        declare(greedy, f"source{number}", message_ttl=0, dead_letter_exchange="amq.fanout")
        greedy.call(spec.Queue.Bind(queue=f"source{number}", exchange="amq.direct", routing_key="in"))
    greedy.publish("in", exchange="amq.direct")
    cluster.wait_for_log("n1", "producer_window_shortened")

    for number in range(20):
        greedy.publish("in", exchange="amq.direct")
        modest.declare(f"late{number}")
        declare(modest, f"early{number}", to=f"late{number}", message_ttl=0)
        modest.publish(f"early{number}")
    for number in range(20):
        take(modest, f"late{number}")
    assert modest.ready("free") == 1
