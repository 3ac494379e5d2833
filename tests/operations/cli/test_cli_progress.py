"""The progress that `segue` prints while it waits for shards to move."""

import json
import subprocess

from cluster import TIMEOUT


def test_the_last_progress_line_counts_every_move(cluster):
    cluster.segue("queue", "declare", "q")
    cluster.segue("publish", "--queue", "q", "--lines", stdin=("x" * 1000 + "\n") * 3000)
    queue = json.loads(cluster.segue("queue", "show", "q", "--json"))
    target = "n2" if queue["node"] == "n1" else "n1"
    process = cluster.spawn("shard", "move", queue["shard"], target, "--wait", "--rate", "1MB", stderr=subprocess.PIPE)
    lines = process.communicate(timeout=TIMEOUT)[1].splitlines()
    assert process.returncode == 0
    assert lines[0].startswith("0 of 1 shard moved") and lines[-1].startswith("1 of 1 shard moved")
