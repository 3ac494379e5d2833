"""A queue reports what it has forgotten or changed, and forgets nothing without need."""

import json
import signal

import pytest

from cluster import eventually
from queue_helpers import status

pytestmark = pytest.mark.slow


def publish_ids(cluster, count):
    messages = ({"payload": "", "properties": {"headers": {"x-deduplication-id": number}}} for number in range(count))
    cluster.segue("publish", "--queue", "q", "--ndjson", stdin="\n".join(map(json.dumps, messages)))


def test_a_deduplication_window_holds_for_its_whole_time(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.segue("queue", "declare", "q", "-a", "x-deduplication-window=3600000")
    publish_ids(cluster, 101_000)
    cluster.restart("n1")
    publish_ids(cluster, 1000)
    assert status(cluster, "q")["messages_ready"] == 101_000
    assert "shortened" not in cluster.segue("queue", "show", "q")


def test_a_window_that_memory_has_shortened_is_reported(make_cluster):
    cluster = make_cluster(nodes=1, start=False)
    cluster.config["nodes"][0]["memory_limit"] = "64MiB"
    cluster.write_config()
    cluster.start_all()
    cluster.segue("queue", "declare", "q", "-a", "x-deduplication-window=3600000")
    publish_ids(cluster, 120_000)
    cluster.wait_for_log("n1", "event=deduplication_windows_full")
    assert "has shortened the deduplication window by" in " ".join(cluster.segue("queue", "show", "q").split())


def test_an_update_lists_the_arguments_that_it_removes(cluster):
    declare = ("queue", "declare", "q", "-a", "x-max-length=5")
    cluster.segue(*declare, "-a", "x-dead-letter-exchange=dead", "-a", "x-message-ttl=9")
    output = cluster.segue(*declare, "-a", "x-message-ttl=10", "--update")
    assert output.splitlines()[1:] == ['removed x-dead-letter-exchange="dead"']
    assert json.loads(cluster.segue(*declare, "--update", "--json"))["removed_arguments"] == ["x-message-ttl"]


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_the_oldest_message_keeps_its_age_through_restarts(make_cluster, how):
    cluster = make_cluster(nodes=1)
    cluster.segue("queue", "declare", "q")
    cluster.segue("publish", "--queue", "q", "--body", "old")
    eventually(lambda: status(cluster, "q")["head_age_ms"] > 2000)
    for stop in signal.SIGTERM, how:
        cluster.segue("publish", "--queue", "q", "--body", "new")
        before = status(cluster, "q")["head_age_ms"]
        cluster.stop("n1", stop)
        cluster.start("n1")
        assert status(cluster, "q")["head_age_ms"] >= before
