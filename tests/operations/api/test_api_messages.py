"""Publishing, reading and redriving messages through the management API."""

import base64
import contextlib
import signal
from concurrent.futures import ThreadPoolExecutor

from cluster import eventually, fetch


def publish(cluster, queue, payload, status=200, **message):
    message |= {"routing_key": queue, "payload": payload}
    return cluster.api("POST", "exchanges/%2F/amq.default/publish", message, status).json


def take(cluster, queue, ackmode, count=1, **options):
    options |= {"ackmode": ackmode, "count": count}
    return cluster.api("POST", f"queues/%2F/{queue}/get", options).json


def payloads(cluster, queue):
    page = cluster.get(f"queues/%2F/{queue}/messages?count=1000")
    return [message["payload"] for message in page["items"]]


def declare_with_dead_letters(cluster, name, **arguments):
    arguments |= {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    cluster.api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
    cluster.api("PUT", "queues/%2F/dead", {"durable": True})


def test_message_reads_back_equal(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    properties = {"content_type": "text/plain", "message_id": "m", "delivery_mode": 2, "priority": 3,
                  "timestamp": 1700000000, "headers": {"n": 1, "nested": {"list": [True, "x"]}}}
    assert publish(cluster, "q", "héllo", properties=properties) == {"routed": True}
    binary = base64.b64encode(bytes(range(256))).decode()
    publish(cluster, "q", binary, payload_encoding="base64", properties=[])
    assert take(cluster, "q", "ack_requeue_true", truncate=2)[0]["payload"] == "h"
    first, second = take(cluster, "q", "ack_requeue_false", count="5")
    assert (first["payload"], first["properties"], first["message_count"]) == ("héllo", properties, 1)
    assert (second["payload"], second["payload_encoding"]) == (binary, "base64")
    assert take(cluster, "q", "ack_requeue_false") == []


def test_refused_publishes(cluster):
    assert publish(cluster, "nowhere", "x") == {"routed": False}
    cluster.api("PUT", "queues/%2F/full",
                {"durable": True, "arguments": {"x-max-length": 0, "x-overflow": "reject-publish"}})
    publish(cluster, "full", "x", 503)
    publish(cluster, "full", "x" * (2 << 20), 413)
    publish(cluster, "full", "!", 400, payload_encoding="base64")
    publish(cluster, "full", "x", 400, properties={"expiration": "soon"})
    cluster.api("POST", "exchanges/%2F/missing/publish", {"routing_key": "", "payload": ""}, 404)


def test_only_a_rejection_counts_towards_the_delivery_limit(cluster):
    declare_with_dead_letters(cluster, "q", **{"x-delivery-limit": 1})
    publish(cluster, "q", "x")
    for _ in range(4):
        assert len(take(cluster, "q", "ack_requeue_true")) == 1
    for _ in range(2):
        assert len(take(cluster, "q", "reject_requeue_true")) == 1
    eventually(lambda: payloads(cluster, "dead") == ["x"])


def test_browse_pages_without_consuming(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    bodies = [f"{i:01000}" for i in range(250)]
    cluster.segue("publish", "--queue", "q", "--lines", stdin="\n".join(bodies))
    seen, page = [], {"next": 0, "more": True}
    while page["more"]:
        page = cluster.get(f"queues/%2F/q/messages?count=100&after={page['next']}")
        seen += [message["payload"] for message in page["items"]]
    assert seen == bodies
    assert cluster.get("queues/%2F/q")["messages_ready"] == 250


def test_redrive_moves_what_it_can_and_keeps_the_rest(cluster):
    for name in ("a", "b"):
        declare_with_dead_letters(cluster, name)
    publish(cluster, "dead", "never died")
    bodies = [str(i) for i in range(300)]
    cluster.segue("publish", "--queue", "a", "--lines", stdin="\n".join(bodies))
    publish(cluster, "b", "orphan")
    for name in ("a", "b"):
        eventually(lambda: not take(cluster, name, "reject_requeue_false", count=300))
    eventually(lambda: cluster.get("queues/%2F/dead")["messages_ready"] == 302)
    cluster.api("DELETE", "queues/%2F/b")

    def redrive(**options):
        return cluster.api("POST", "queues/%2F/dead/redrive", options).json

    first = redrive(count=11)
    assert (first["moved"], first["skipped"], first["remaining"]) == (10, 1, 291)
    eventually(lambda: redrive()["remaining"] == 0)
    assert payloads(cluster, "a") == bodies
    assert payloads(cluster, "dead") == ["never died", "orphan"]
    assert redrive(to_queue="a")["moved"] == 2
    assert payloads(cluster, "dead") == []


def test_aliveness_test_leaves_no_queue(cluster):
    assert cluster.get("aliveness-test/%2F") == {"status": "ok"}
    eventually(lambda: cluster.get("queues?columns=name") == [])


def test_a_stopping_router_returns_the_messages_that_it_removed(cluster):
    cluster.api("PUT", "queues/%2F/q", {"durable": True})
    cluster.segue("publish", "--queue", "q", "--lines", stdin="x\n" * 20000)
    address, taken = cluster.address(), []

    def take_until_stopped():
        body = {"ackmode": "ack_requeue_false", "count": 20}
        with contextlib.suppress(OSError):
            while (response := fetch(address, "POST", "/api/queues/%2F/q/get", body)).status == 200:
                taken.extend(response.json)

    with ThreadPoolExecutor(3) as pool:
        takers = [pool.submit(take_until_stopped) for _ in range(3)]
        eventually(lambda: len(taken) > 100)
        assert cluster.stop("r1") == 0
    assert [taker.result() for taker in takers] == [None] * 3
    cluster.start("r1")
    assert cluster.get("queues/%2F/q")["messages"] == 20000 - len(taken)


def test_waiting_publishes_do_not_block_other_requests(make_cluster):
    cluster = make_cluster(settings={"timeouts": {"shard_unavailable_timeout": "1h"}})
    cluster.api("POST", "definitions", {"queues": [{"name": f"q{i}"} for i in range(20)]})
    lost = next(queue["name"] for queue in cluster.get("queues") if queue["node"] == "n2")
    cluster.stop("n2", signal.SIGKILL)
    with ThreadPoolExecutor(24) as pool:
        waiting = [pool.submit(publish, cluster, lost, "x") for _ in range(24)]
        eventually(lambda: cluster.get("routers")[0]["unconfirmed"] >= 3)
        cluster.api("PUT", "vhosts/a", status=201)
        assert not any(request.done() for request in waiting)
        cluster.stop("r1", signal.SIGKILL)


def test_a_payload_is_charged_before_it_is_encoded(make_cluster):
    cluster = make_cluster(router={"memory_limit": "64MiB"})
    cluster.api("PUT", "queues/%2F/q", {"durable": True, "arguments": {"x-delivery-limit": 0}})
    cluster.segue("publish", "--queue", "q", "--lines", stdin="\x01" * 1_000_000)
    assert "truncate" in cluster.api("GET", "queues/%2F/q/messages", status=503).json["reason"]
    cluster.api("POST", "queues/%2F/q/get", {"ackmode": "ack_requeue_false"}, 503)
    [message] = eventually(lambda: take(cluster, "q", "ack_requeue_false", truncate=2))
    assert message["payload"] == "\x01\x01"
