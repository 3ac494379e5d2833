"""An operator sees why a job waits, selects jobs by their state, and retries or cancels them."""

import contextlib
import json
import subprocess
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from cluster import TIMEOUT, Cluster, eventually, running_cluster
from native_session import Session
from openapi import COMPONENTS
from queue_helpers import bodies, open_channel, pending, publish, refusal, status, take
from relays import start_behind_relays

pytestmark = pytest.mark.slow

BACKOFF_MS = 600_000
REASON = b"Timeout \x1b[2J"


@pytest.fixture(scope="module")
def broker() -> Iterator[Cluster]:
    with running_cluster(nodes=2) as cluster:
        yield cluster


def filled(cluster: Cluster, count: int, **arguments: object) -> str:
    """Returns a queue with a long backoff. The bodies of its messages are numbers, which are also their ids."""
    queue = uuid.uuid4().hex
    cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": {
        "x-" + name.replace("_", "-"): value for name, value in {"retry_delay": BACKOFF_MS, **arguments}.items()}})
    publish(cluster, queue, [b"%d" % n for n in range(count)], lambda body: {"message_id": body.decode()})
    return queue


def checked(schema: str, answer: Any) -> Any:
    jsonschema.validate(answer, {"$ref": f"#/components/schemas/{schema}", "components": COMPONENTS})
    return answer


def browse(cluster: Cluster, queue: str, expression: str = "") -> Any:
    query = f"&filter={expression}" if expression else ""
    return checked("Browsed", cluster.get(f"queues/%2F/{queue}/messages?count=1000{query}"))["items"]


def payloads(cluster: Cluster, queue: str, expression: str = "") -> list[str]:
    return [item["payload"] for item in browse(cluster, queue, expression)]


def fail(cluster: Cluster, queue: str, reasons: list[bytes]) -> None:
    with contextlib.closing(Session(cluster.endpoint(), "/", ("", ""))) as worker:
        worker.fail(queue, reasons)
        eventually(lambda: [item["state"] for item in browse(cluster, queue)].count("backoff") == len(reasons))


def run(cluster: Cluster, *arguments: str, code: int = 0) -> Any:
    return json.loads(cluster.segue(*arguments, "--json", code=code))


@pytest.fixture
def mixed(broker: Cluster) -> Iterator[str]:
    """A queue in which 0 and 1 are in backoff, 2 is running, 3 is ready and 4 is delayed."""
    queue = filled(broker, 4)
    fail(broker, queue, [REASON, b"disk full"])
    broker.segue("publish", "--queue", queue, "--body", "4", "--delay", "1h")
    worker = open_channel(broker)
    worker.get(queue, no_ack=False)
    yield queue
    worker.connection.close()


def test_a_message_in_backoff_shows_its_failure_and_its_next_attempt(broker: Cluster, mixed: str) -> None:
    text = broker.segue("browse", mixed, "--filter", "error=Timeout")
    assert "backoff  delivery count 1  next attempt 20" in text
    assert text.endswith("\n  last failure: Timeout \\x1b[2J\n  0\n")
    lines = broker.segue("browse", mixed, "--ndjson")
    for first, second, *others in map(json.loads, lines.splitlines()), browse(broker, mixed):
        assert (first["failure_reason"], second["failure_reason"]) == (REASON.decode(), "disk full")
        assert 0 < first["next_attempt_ms"] - time.time() * 1000 < 2 * BACKOFF_MS
        assert not any("failure_reason" in other or "next_attempt_ms" in other for other in others)
    assert payloads(broker, mixed, "error=disk") == ["1"]
    broker.segue("publish", "--queue", filled(broker, 0), "--ndjson", stdin=lines)


def test_filters_select_by_state(broker: Cluster, mixed: str) -> None:
    for expression, expected in {"state=backoff": "01", "state=unsettled": "2", "state=ready": "3",
                                 "state=delayed": "4", "state!=backoff": "23"}.items():
        lines = broker.segue("browse", mixed, "--ndjson", "--filter", expression).splitlines()
        assert [json.loads(line)["payload"] for line in lines] == payloads(broker, mixed, expression) == list(expected)
    broker.segue("browse", mixed, "--filter", "state=running", code=64)
    refused = broker.api("GET", f"queues/%2F/{mixed}/messages?filter=state=running", status=400)
    assert "ready, unsettled, backoff, delayed" in refused.json["reason"]

    [delayed] = browse(broker, mixed, "state=delayed")
    assert delayed["state"] == "delayed" and delayed["due_ms"] > time.time() * 1000
    broker.api("POST", f"queues/%2F/{mixed}/redrive", {"id": delayed["id"], "to_queue": filled(broker, 0)}, status=400)
    assert broker.api("POST", f"queues/%2F/{mixed}/remove", {"id": delayed["id"]}).json["delayed"] == 1
    assert run(broker, "queue", "purge", mixed, "--filter", "state=backoff", "--running")["messages"] == 2
    assert payloads(broker, mixed) == ["2", "3"]


def test_a_stream_has_no_states(broker: Cluster) -> None:
    stream = uuid.uuid4().hex
    broker.api("PUT", f"queues/%2F/{stream}", {"durable": True, "arguments": {"x-queue-type": "stream"}})
    publish(broker, stream, [b"event"])
    for command in ["browse"], ["export"], ["move", "--copy", "--to-queue", filled(broker, 0)], ["queue", "retry"]:
        assert "is a stream" in refusal(broker, *command, stream, "--filter", "state!=backoff")
    assert "is a stream" in broker.api("POST", f"queues/%2F/{stream}/retry", {}, status=400).json["reason"]


def test_a_purge_cancels_running_jobs_only_if_asked(broker: Cluster, mixed: str) -> None:
    purge = "queue", "purge", mixed, "--filter", "state!=backoff"
    broker.segue("queue", "purge", mixed, "--running", code=64)
    assert "--running" in refusal(broker, "queue", "purge", mixed, "--filter", "message-id=2")
    assert broker.segue(*purge, "--running", "--dry-run") == (
        f"3 messages would be purged from {mixed}, including 1 delayed and 1 running\n")
    assert payloads(broker, mixed) == list("0123")
    result = run(broker, *purge, "--running")
    assert [result[name] for name in ("messages", "delayed", "running", "held")] == [3, 1, 1, 0]


def test_a_job_that_the_api_cancels_is_never_redelivered(broker: Cluster) -> None:
    queue, worker = filled(broker, 3, retry_delay=1), open_channel(broker, prefetch=2)
    worker.consume(queue)
    take(worker, 2, ack=False)
    for options, expected in ({}, [0, 0, 1]), ({"running": True, "dry_run": True}, [1, 1, 0]), (
            {"running": True}, [1, 1, 0]):
        answer = broker.api("POST", f"queues/%2F/{queue}/remove", {"filter": ["message-id=0"], **options}).json
        assert [checked("Removed", answer)[name] for name in ("removed", "running", "held")] == expected
    worker.connection.close()
    eventually(lambda: status(broker, queue)["messages_ready"] == 2)
    assert payloads(broker, queue) == ["1", "2"]


def test_a_retry_ends_only_the_backoff_of_its_matches(broker: Cluster, mixed: str) -> None:
    assert broker.segue("queue", "retry", mixed, "--dry-run") == f"2 messages would be retried in {mixed}\n"
    broker.segue("queue", "retry", mixed, "--filter", "error=", code=64)
    assert run(broker, "queue", "retry", mixed, "--filter", "error=disk") == {
        "queue": mixed, "messages": 1, "dry_run": False}
    worker = open_channel(broker)
    worker.consume(mixed)
    assert bodies(take(worker, 2)) == [b"1", b"3"] and pending(worker, mixed) == []
    assert broker.segue("queue", "retry", mixed) == f"1 message retried in {mixed}\n"
    assert bodies(take(worker, 1)) == [b"0"]
    assert run(broker, "queue", "retry", mixed)["messages"] == 0
    assert payloads(broker, mixed, "state=delayed") == ["4"]
    worker.connection.close()
    eventually(lambda: f"messages of queue {mixed}: 1 message, selected by error" in broker.segue("events"))


@pytest.mark.parametrize("arguments", [{}, {"max_priority": 3}, {"partitions": 4}], ids=str)
def test_the_api_continues_a_retry_after_its_cursor(broker: Cluster, arguments: dict[str, object]) -> None:
    queue = filled(broker, 30, **arguments)
    path = f"queues/%2F/{queue}/retry"
    fail(broker, queue, [b""] * 21)
    first = {"id": browse(broker, queue, "state=backoff")[0]["id"]}
    assert broker.api("POST", path, first).json == {"retried": 1}
    broker.api("POST", path, first, status=404)
    broker.api("POST", path + "?filter=key=a", {}, status=400)
    for dry_run in True, False:
        counts, page = [], {"more": True, "next": ""}
        while page["more"]:
            page = broker.api("POST", path, {"count": 7, "after": page["next"], "dry_run": dry_run}).json
            counts.append(checked("Retried", page)["retried"])
        assert (sum(counts), max(counts)) == (20, 7)
    assert status(broker, queue)["messages_ready"] == 30


@pytest.mark.separate_processes
def test_bodies_stay_on_the_node_unless_they_are_needed(make_cluster: Any, tmp_path: Path) -> None:
    size = 1 << 20
    cluster = make_cluster(start=False, nodes=1)
    [relay] = start_behind_relays(cluster, {"r1": ["n1"]})
    queue, target = filled(cluster, 0), filled(cluster, 0)
    publish(cluster, queue, [b"%02d" % n * (size // 2) for n in range(20)],
            lambda body: {"message_id": body[:2].decode()})

    relay.sizes.clear()
    assert run(cluster, "queue", "purge", queue, "--filter", "message-id=07")["messages"] == 1
    assert run(cluster, "queue", "purge", queue, "--filter", "message-id!=19", "--dry-run")["messages"] == 18
    assert run(cluster, "queue", "retry", queue)["messages"] == 0
    assert cluster.api("POST", f"queues/%2F/{queue}/remove", {"filter": ["message-id=08"]}).json["removed"] == 1
    assert cluster.segue("browse", queue, "--headers-only").count(f" {size} B ") == 18
    assert sum(relay.sizes) < size

    assert run(cluster, "move", queue, "--to-queue", target, "--filter", "message-id=12")["moved"] == 1
    assert sum(relay.sizes) < 8 * size
    with (tmp_path / "export").open("wb") as file:
        export = cluster.spawn("export", queue, "--filter", "message-id=15", stdout=file, stderr=subprocess.DEVNULL)
        assert export.wait(TIMEOUT) == 0
    assert b"15" * 1000 in (tmp_path / "export").read_bytes()
    assert payloads(cluster, target) == ["12" * (size // 2)]
    assert run(cluster, "queue", "purge", queue, "--filter", "text=0909")["messages"] == 1
