"""`segue restore --queue`, which brings one queue of a backup back into the running cluster."""

import hashlib
import json
from subprocess import PIPE

import pytest

pytestmark = pytest.mark.slow


def lines(first, last):
    return "".join(f"{number}\n" for number in range(first, last + 1))


def fingerprint(directory):
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in directory.rglob("*") if path.is_file()}


def bindings(cluster, queue):
    return {(one["source"], one["routing_key"]) for one in cluster.get(f"queues/%2F/{queue}/bindings") if one["source"]}


@pytest.fixture(autouse=True)
def scratch(tmp_path, monkeypatch):
    (tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "scratch"))
    yield
    assert not list((tmp_path / "scratch").iterdir())


@pytest.mark.parametrize("replicas", [None, 3])
def test_a_deleted_queue_returns_with_its_messages_and_bindings(make_cluster, tmp_path, replicas):
    cluster, backup = make_cluster(nodes=3, replicas=replicas), tmp_path / "backup"
    cluster.api("PUT", "queues/%2F/orders", {"durable": True, "arguments": {"x-max-priority": 3}})
    cluster.api("PUT", "exchanges/%2F/gone", {"type": "fanout", "durable": True})
    cluster.segue("binding", "create", "gone", "orders")
    cluster.api("POST", "bindings/%2F/e/amq.topic/q/orders", {"routing_key": "eu.#"})
    cluster.segue("publish", "--exchange", "amq.topic", "--routing-key", "eu.new", "--lines", "--confirm", stdin=lines(1, 500))
    cluster.restart(cluster.get("queues/%2F/orders")["node"])  # moves these messages from the WAL into segments
    if replicas:
        cluster.wait_for_shards(lambda shard: shard["node"] == shard["home"])
        cluster.wait_until_in_sync()
    cluster.segue("publish", "--exchange", "amq.topic", "--routing-key", "eu.new", "--lines", "--confirm", stdin=lines(501, 1000))
    cluster.segue("publish", "--queue", "orders", "--delay", "1h", "--confirm", "--body", "later")
    assert cluster.segue("consume", "orders", "--count", "10", "--ack") == lines(1, 10)
    delayed = json.loads(cluster.segue("browse", "orders", "--delayed", "--ndjson"))
    cluster.segue("backup", "--online", backup)
    before = fingerprint(backup)
    cluster.api("DELETE", "queues/%2F/orders")
    cluster.api("DELETE", "exchanges/%2F/gone")

    process = cluster.spawn("restore", backup, "--queue", "orders", stdout=PIPE, stderr=PIPE)
    output, errors = process.communicate()
    assert process.returncode == 1 and "cannot restore the binding from exchange 'gone'" in errors
    assert output == "restored 991 messages (1 delayed) and 1 binding into the new queue 'orders'\n"
    assert fingerprint(backup) == before
    assert cluster.get("queues/%2F/orders")["arguments"]["x-max-priority"] == 3
    assert bindings(cluster, "orders") == {("amq.topic", "eu.#")}
    restored = json.loads(cluster.segue("browse", "orders", "--delayed", "--ndjson"))
    assert [restored[key] for key in ("payload", "due_ms")] == [delayed[key] for key in ("payload", "due_ms")]
    first = json.loads(cluster.segue("browse", "orders", "--count", "1", "--ndjson"))
    assert (first["exchange"], first["routing_key"]) == ("amq.topic", "eu.new")
    assert cluster.segue("consume", "orders", "--count", "990", "--ack") == lines(11, 1000)


@pytest.mark.parametrize("arguments", [{"x-partitions": 4}, {"x-queue-type": "stream"}, {"x-last-value": True}])
def test_a_queue_that_was_declared_again_keeps_its_own_messages_and_arguments(cluster, tmp_path, arguments):
    cluster.api("PUT", "queues/%2F/orders", {"durable": True, "arguments": arguments})
    for key in range(20):
        cluster.api("POST", "bindings/%2F/e/amq.direct/q/orders", {"routing_key": str(key)})
        cluster.segue("publish", "--exchange", "amq.direct", "--routing-key", key, "--confirm", "--body", key)
    cluster.segue("backup", "--online", tmp_path / "backup")
    cluster.api("DELETE", "queues/%2F/orders")
    cluster.api("PUT", "queues/%2F/orders", {"durable": True, "arguments": {"x-max-length": 100}})
    cluster.segue("publish", "--queue", "orders", "--confirm", "--body", "new")

    assert "20 bindings into the existing queue" in cluster.segue("restore", tmp_path / "backup", "--queue", "orders")
    assert cluster.get("queues/%2F/orders")["arguments"]["x-max-length"] == 100
    new, *restored = cluster.segue("consume", "orders", "--count", "21", "--ack").split()
    assert new == "new" and sorted(map(int, restored)) == list(range(20))
    cluster.segue("restore", tmp_path / "backup", "--queue", "unknown", code=66)


@pytest.mark.parametrize("arguments", [{"x-max-length": 5}, {"x-max-length-bytes": 7}, {"x-last-value": True}])
def test_a_restore_never_displaces_the_current_messages(cluster, tmp_path, arguments):
    cluster.api("PUT", "queues/%2F/orders", {"durable": True, "arguments": arguments})
    cluster.segue("publish", "--queue", "orders", "--lines", "--confirm", stdin=lines(1, 5))
    cluster.segue("backup", "--online", tmp_path / "backup")
    cluster.api("DELETE", "queues/%2F/orders/contents")
    cluster.segue("publish", "--queue", "orders", "--confirm", "--body", "new")
    cluster.segue("restore", tmp_path / "backup", "--queue", "orders", code=1)
    assert cluster.segue("consume", "orders", "--count", "1", "--ack") == "new\n"
    cluster.segue("restore", tmp_path / "backup", "--queue", "orders")


def test_a_purged_queue_does_not_take_its_messages_for_duplicates(cluster, tmp_path):
    cluster.api("PUT", "queues/%2F/orders", {"durable": True, "arguments": {"x-deduplication-window": 3_600_000}})
    cluster.segue("publish", "--queue", "orders", "--header", "x-deduplication-id=a", "--confirm", "--body", "once")
    cluster.segue("backup", "--online", tmp_path / "backup")
    cluster.api("DELETE", "queues/%2F/orders/contents")
    cluster.segue("restore", tmp_path / "backup", "--queue", "orders")
    assert "once" in cluster.segue("browse", "orders")
    (tmp_path / "backup/n2/manifest").write_text("damaged")
    cluster.segue("restore", tmp_path / "backup", "--queue", "orders", code=1)


def test_an_incomplete_restore_says_what_repeating_it_duplicates(cluster, tmp_path):
    cluster.segue("queue", "declare", "orders")
    cluster.segue("publish", "--queue", "orders", "--lines", "--confirm", stdin=lines(1, 20))
    cluster.segue("backup", "--online", tmp_path / "backup")
    cluster.api("DELETE", "queues/%2F/orders")
    cluster.api("PUT", "queues/%2F/orders", {"arguments": {"x-max-length": 5, "x-overflow": "reject-publish"}})
    process = cluster.spawn("restore", tmp_path / "backup", "--queue", "orders", stderr=PIPE)
    assert "It has added 5 messages, which repeating the command will duplicate" in process.communicate()[1]
    assert process.returncode == 1
