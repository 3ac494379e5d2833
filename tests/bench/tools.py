#!/usr/bin/python3
"""Times the operator's tools through the `segue` command and the HTTP API. Prints JSON for report.py."""

import argparse
import json
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import SOURCE, SingleProcess, running_cluster  # noqa: E402

ROUNDS = 3
SIZES = {"small": (100, 10), "large": (100_000, 10_000)}  # messages and queues
DESCRIPTION = (
    "Milliseconds for one operation on `segue-server`, including the start of the `segue` command. Small is {:,} "
    "messages of 100 B or {:,} queues, and large is {:,} messages or {:,} queues. A filter matches every tenth message."
).format(*SIZES["small"], *SIZES["large"])
FILTER = "text=match"


def timed(function, *arguments, **options):
    began = time.monotonic()
    function(*arguments, **options)
    return 1000 * (time.monotonic() - began)


def time_messages(cluster, directory, count):
    lines = "".join(("other" if number % 10 else "match").ljust(100, ".") + "\n" for number in range(count))
    (directory / "lines").write_text(lines)
    archive = directory / "export"

    def call(action, **body):
        while (answer := cluster.api("POST", f"queues/%2F/from/{action}", body).json)["more"]:
            body["after"] = answer["next"]

    def export():
        with archive.open("w") as output:
            assert cluster.spawn("export", "from", stdout=output).wait() == 0

    def import_archive():
        with archive.open() as source:
            assert cluster.spawn("import", "to", stdin=source).wait() == 0

    # Each operation comes with the number of messages that it leaves in both queues.
    tenth = count // 10
    operations = {
        "move: command": (lambda: cluster.segue("move", "from", "--to-queue", "to"), 0, count),
        "move: HTTP": (lambda: call("redrive", to_queue="to"), 0, count),
        "move with a filter: command": (
            lambda: cluster.segue("move", "from", "--to-queue", "to", "--filter", FILTER), count - tenth, tenth),
        "move with a filter: HTTP": (lambda: call("redrive", to_queue="to", filter=[FILTER]), count - tenth, tenth),
        "delete with a filter: command": (
            lambda: cluster.segue("queue", "purge", "from", "--filter", FILTER), count - tenth, 0),
        "delete with a filter: HTTP": (lambda: call("remove", filter=[FILTER]), count - tenth, 0),
        "export messages: command": (export, count, 0),
        "import messages: command": (import_archive, count, count),
    }
    for title, (operation, *left) in operations.items():
        for queue in "from", "to":
            cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
        cluster.segue("publish", "--queue", "from", "--lines", directory / "lines")
        yield title, timed(operation)
        for queue, expected in zip(("from", "to"), left):
            assert cluster.get(f"queues/%2F/{queue}")["messages"] == expected, title
            cluster.api("DELETE", f"queues/%2F/{queue}")


def time_queues(cluster, directory, count):
    def definitions(vhost):
        return {"vhosts": [{"name": vhost}],
                "queues": [{"vhost": vhost, "name": f"q{number}", "durable": True} for number in range(count)]}

    file = directory / "definitions.json"
    file.write_text(json.dumps(definitions("command")))
    yield "import definitions: command", timed(cluster.segue, "definitions", "import", file)
    yield "import unchanged definitions with `--prune`: command", timed(
        cluster.segue, "definitions", "import", file, "--update", "--prune", "--yes")
    yield "list queues: command", timed(cluster.segue, "queue", "list", "--vhost", "command")
    yield "list queues: HTTP", timed(cluster.api, "GET", "queues/command")
    yield "list two columns of the queues: HTTP", timed(cluster.api, "GET", "queues/command?columns=name,messages")
    yield "import definitions: HTTP", timed(cluster.api, "POST", "definitions", definitions("http"))


def main():
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    parser.add_argument("benchmark", choices=["tools"])
    parser.parse_args()
    rows = {}
    (SOURCE / "build/bench").mkdir(parents=True, exist_ok=True)
    for _ in range(ROUNDS):
        for size, (messages, queues) in SIZES.items():
            with tempfile.TemporaryDirectory(dir=SOURCE / "build/bench") as name, running_cluster(
                    Path(name), SingleProcess, production_defaults=True) as cluster:
                for title, milliseconds in (*time_messages(cluster, Path(name), messages),
                                            *time_queues(cluster, Path(name), queues)):
                    rows.setdefault(title, {}).setdefault(size, []).append(milliseconds)
    print(json.dumps({"name": "tools", "description": DESCRIPTION, "rows": rows}))


if __name__ == "__main__":
    main()
