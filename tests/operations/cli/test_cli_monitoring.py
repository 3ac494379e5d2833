"""`segue connection`, `segue consumer` and `segue top`."""

import fcntl
import json
import os
import pty
import select
import signal
import struct
import subprocess
import termios

import pytest

from cluster import TIMEOUT, eventually

pytestmark = pytest.mark.slow

HOSTILE = "evil\x1b[2J\x07"


def run(cluster, *arguments):
    """Returns the exit code, the output and the error output of a command."""
    process = cluster.spawn(*arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    output, errors = process.communicate(timeout=TIMEOUT)
    return process.returncode, output, errors


def listed(cluster, kind, *arguments):
    return json.loads(cluster.segue(kind, "list", "--json", *arguments))


def connection_of(consumer):
    return consumer["channel_details"]["connection_name"]


def short_id(router, name):
    return f"{router}/{int(name) % 2**32}"


def top(cluster, *arguments):
    return json.loads(cluster.segue("top", "--json", *arguments))


def test_lists_cover_all_routers_and_name_a_silent_one(make_cluster):
    cluster = make_cluster(routers=2)
    for queue, router in ((HOSTILE, "r1"), ("b", "r2")):
        cluster.segue("queue", "declare", queue)
        cluster.spawn("consume", queue, "--prefetch", 7, "--router", cluster.endpoint(router))
    eventually(lambda: len(listed(cluster, "consumer")) == 2)
    consumers = sorted(listed(cluster, "consumer"), key=lambda consumer: consumer["channel_details"]["node"])
    assert [(c["channel_details"]["node"], c["queue"]["name"], c["prefetch_count"]) for c in consumers] == [
        ("r1", HOSTILE, 7), ("r2", "b", 7)]
    assert [c["queue"]["name"] for c in listed(cluster, "consumer", "b")] == ["b"]
    ids = [short_id(c["channel_details"]["node"], connection_of(c)) + " " for c in consumers]
    eventually(lambda: sorted(short_id(c["node"], c["name"]) + " " for c in listed(cluster, "connection")) == ids)
    code, output, errors = run(cluster, "consumer", "list")
    assert (code, errors) == (0, "") and "evil" in output and "\x1b" not in output

    cluster.pause("r2")
    code, output, errors = run(cluster, "connection", "list")
    assert ids[0] in output and ids[1] not in output and "r2" in errors
    cluster.resume("r2")
    eventually(lambda: ids[1] in run(cluster, "connection", "list")[1])  # fails while r2 is silent
    cluster.pause("r2")
    code, _, errors = run(cluster, "connection", "close", ids[1].strip())
    assert code == 1 and "r2 did not answer" in errors
    cluster.resume("r2")
    eventually(lambda: ids[1] in run(cluster, "connection", "list")[1])
    cluster.segue("connection", "close", ids[1].strip())
    assert ids[1] not in cluster.segue("connection", "list")


def test_show_lists_only_the_consumers_of_one_connection(cluster):
    for queue in "ab":
        cluster.segue("queue", "declare", queue)
        cluster.spawn("consume", queue)
    eventually(lambda: len(listed(cluster, "consumer")) == 2)
    for consumer in listed(cluster, "consumer"):
        shown = json.loads(cluster.segue("connection", "show", connection_of(consumer), "--json"))
        assert shown["name"] == connection_of(consumer)
        short = short_id("r1", shown["name"])
        assert len(short) < 8 and shown["name"] in cluster.segue("connection", "show", short)
        assert cluster.get(f"connections/{short.replace('/', '%2F')}")["name"] == shown["name"]
        for unknown in short.replace("r1", "r9"), short[3:]:
            cluster.segue("connection", "show", unknown, code=1)
        assert shown["consumer_details"] == [consumer] == cluster.get(f"connections/{shown['name']}/consumers")


def test_close_ends_one_connection(cluster):
    cluster.segue("queue", "declare", "q")
    for _ in range(2):
        cluster.spawn("consume", "q")
    eventually(lambda: len(listed(cluster, "consumer")) == 2)
    closed, kept = map(connection_of, listed(cluster, "consumer"))
    outcome = cluster.segue("connection", "close", closed, "--reason", "stuck", "--json")
    assert json.loads(outcome) == {"connection": closed, "outcome": "closed"}
    ids = [connection["name"] for connection in listed(cluster, "connection")]
    assert closed not in ids and kept in ids
    cluster.segue("connection", "close", closed, code=1)
    cluster.segue("connection", "close", f"r1/{kept}")
    for malformed in ("r1/", "/17", "r1/x"):
        cluster.segue("connection", "close", malformed, code=64)


def test_top_orders_queues_and_shows_a_node_that_is_down(cluster):
    for queue, count in (("a", 1), (HOSTILE, 3), ("c", 2)):
        cluster.segue("queue", "declare", queue)
        cluster.segue("publish", "--queue", queue, "--lines", stdin="m\n" * count)
    snapshot = top(cluster, "--sort", "ready", "--limit", 2)
    assert snapshot["queue_count"] == 3
    assert [(queue["name"], queue["messages_ready"]) for queue in snapshot["queues"]] == [
        (HOSTILE, 3), ("c", 2)]
    text = cluster.segue("top")
    assert text.count("cluster test") == 1 and "evil" in text and "\x1b" not in text
    assert len(cluster.segue("top", "--json", "-n", 3, "--interval", "100ms").splitlines()) == 3
    cluster.stop("n2")
    eventually(lambda: [(node["running"], "messages" in node) for node in top(cluster)["nodes"]] == [
        (True, True), (False, False)])
    assert "DOWN" in cluster.segue("top")


def test_top_shows_rates_and_ages(cluster):
    for queue in ("a", "busy"):
        cluster.segue("queue", "declare", queue)

    def rate_of(source):
        return source["message_stats"]["publish_details"]["rate"]

    def shows_traffic():
        cluster.segue("publish", "--queue", "busy", "--lines", stdin="m\n" * 10)
        snapshot = top(cluster)
        first = snapshot["queues"][0]
        return (first["name"] == "busy" and rate_of(first) > 0 and first["head_age_ms"] > 0
                and any(rate_of(node) > 0 for node in snapshot["nodes"]))

    eventually(shows_traffic)


def test_top_redraws_a_terminal_until_interrupted(cluster, monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    for queue in (HOSTILE, "x", "y", "z"):
        cluster.segue("queue", "declare", queue)
    screen, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 10, 80, 0, 0))
    process = cluster.spawn("top", "--interval", "100ms", stdout=terminal)
    output = b""
    while output.count(b"\x1b[H") < 3:
        assert select.select([screen], [], [], TIMEOUT)[0], output
        output += os.read(screen, 65536)
    process.send_signal(signal.SIGINT)
    assert process.wait(TIMEOUT) == 0
    os.close(screen)
    os.close(terminal)
    frame = output.split(b"\x1b[H")[1]
    assert frame.count(b"\n") == 9 and b"showing 2 of 4 queues" in frame
    assert b"evil" in frame and b"\x1b[2J" not in frame and b"\x07" not in frame


def test_user_tags_survive_export_import_and_restart(make_cluster):
    cluster = make_cluster(nodes=1)
    tags = ["monitoring", "administrator", "team-a"]
    document = {"users": [{"name": "ann", "password": "made-up", "tags": tags}]}
    cluster.segue("definitions", "import", stdin=json.dumps(document))
    cluster.login = ("ann", "made-up")
    for name in ("r1", "n1"):
        cluster.stop(name)
    cluster.start_all()
    assert listed(cluster, "user")[0]["tags"] == tags
    exported = json.loads(cluster.segue("definitions", "export", "--all-vhosts"))
    assert exported["users"][0]["tags"] == tags
    exported["users"][0]["tags"] = ["administrator"]
    cluster.segue("definitions", "import", "--update", stdin=json.dumps(exported))
    assert listed(cluster, "user")[0]["tags"] == ["administrator"]
