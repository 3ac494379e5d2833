#!/usr/bin/python3
"""Writes an archive of data directories for test_old_data.py with the current programs: write_old_data.py ARCHIVE

Run it once for a release that changes a format. Never replace the archive of an earlier release.
"""

import json
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from cluster import eventually, running_cluster  # noqa: E402
from queue_helpers import publish  # noqa: E402

BY_ID = ["x-key-source=correlation-id"]
QUEUES = {"plain": [], "stream": ["x-queue-type=stream"], "priority": ["x-max-priority=5"],
          "quorum": ["x-queue-type=quorum"], "fair": [*BY_ID, "x-fair=true"],
          "partitioned": [*BY_ID, "x-message-groups=true", "x-partitions=4"]}


def send(cluster, numbers):
    """Sends the bodies a1, b1, c1, a2 and so on to each queue. The letter is the key, and c has a high priority."""
    for queue in QUEUES:
        publish(cluster, queue, [f"{key}{number}".encode() for number in numbers for key in "abc"],
                lambda body: {"delivery_mode": 2, "correlation_id": chr(body[0]), "priority": 5 * (b"c" in body)})
    for number in numbers:
        cluster.segue("publish", "-q", "later", "--body", number, "--deliver-at", "2100-01-01T00:00:00Z")
        cluster.segue("publish", "-q", "short", "--body", number, "--expiration", "1ms")
    eventually(lambda: cluster.get("queues/%2F/dead")["messages"] == numbers[-1])


with running_cluster(settings={"shards": 4}) as cluster:
    for queue, arguments in (QUEUES | {"later": [], "short": [], "dead": []}).items():
        cluster.segue("queue", "declare", queue, *(f"--argument={argument}" for argument in arguments))
    cluster.segue("policy", "set", "dead", "--pattern", "^short$", "--definition",
                  json.dumps({"dead-letter-exchange": "amq.fanout"}))
    cluster.api("POST", "bindings/%2F/e/amq.fanout/q/dead", {})
    send(cluster, [1, 2])
    cluster.segue("consume", "stream", "--from", "first", "--reader", "early", "--count", 1)
    eventually(lambda: any(point["ready"] == 6 for point in cluster.get("queues/%2F/plain/history")["points"]))
    for name in ("r1", "n2", "n1"):  # A clean stop moves the messages to segments.
        assert cluster.stop(name) == 0
    cluster.start_all()
    send(cluster, [3])
    cluster.segue("consume", "plain", "--count", 1)
    cluster.segue("consume", "stream", "--from", "first", "--reader", "late", "--count", 2)
    cluster.segue("vhost", "create", "shop")
    cluster.api("PUT", "users/ann", {"password": "secret-password", "tags": "administrator"})
    cluster.login = ("ann", "secret-password")
    cluster.api("PUT", "permissions/shop/ann", {"configure": "", "write": "^c", "read": ""})
    (cluster.directory / "definitions.json").write_text(cluster.segue("definitions", "export"))
    cluster.segue("backup", "--online", cluster.directory / "online")
    for name in ("n2", "n1", "r1"):
        cluster.kill(name)
    subprocess.run(["tar", "--create", "--xz", "--owner=0", "--group=0", "--numeric-owner", "--file", sys.argv[1],
                    "--directory", cluster.directory, "data", "online", "definitions.json"], check=True)
