#!/usr/bin/python3
"""Records the nodes' loads while automatic balancing relieves a hot node. Prints JSON for report.py."""

import argparse
import itertools
import json
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import Cluster  # noqa: E402
from mixed_load import BATCH, BODY_BYTES, MixedLoad  # noqa: E402
from plots import load_plot  # noqa: E402
from quotas import cluster_for_quotas  # noqa: E402

QUEUES = {"n1": 4, "n2": 1, "n3": 1}
PERCENT = 10
PERIOD = "10s"
SECONDS = 75
DESCRIPTION = (
    f"Three nodes without replicas have `moves.automatic: {PERIOD}` and {PERCENT} % of a core each. Six queues on "
    f"different shards share {{rate:,}} messages a second equally, in batches of {BATCH} messages of {BODY_BYTES} B. "
    "Four of them start on n1. The loads are those of `segue node list`, in percent, before the first move and after "
    f"{SECONDS} s. Requires root."
)


def declare_queues(cluster: Cluster) -> list[str]:
    """Declares queues until each node has its number of QUEUES on different shards, and returns those."""
    chosen: dict[str, dict[int, str]] = {node: {} for node in QUEUES}
    for number in itertools.count():
        cluster.api("PUT", f"queues/%2F/q{number}", {"durable": True})
        queue = cluster.get(f"queues/%2F/q{number}")
        if len(chosen[queue["node"]]) < QUEUES[queue["node"]]:
            chosen[queue["node"]][queue["shard"]] = queue["name"]
        if all(len(chosen[node]) == count for node, count in QUEUES.items()):
            break
    return [name for shards in chosen.values() for name in shards.values()]


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    parser.add_argument("benchmark", choices=["balancing"])
    parser.add_argument("--rate", type=int, default=33_000,
                        help="the total messages per second, which must keep n1 over 50 %% busy; default: 33,000")
    options = parser.parse_args()
    loads: dict[str, list[float]] = {node: [] for node in QUEUES}
    moves: list[int] = []
    with cluster_for_quotas([PERCENT] * len(QUEUES), automatic=PERIOD) as cluster:
        weights = dict.fromkeys(declare_queues(cluster), 1.0)
        cluster.limit()
        placement = [shard["node"] for shard in cluster.shards()]
        with MixedLoad(cluster.endpoint(), weights, options.rate, options.rate):
            start = time.monotonic()
            for second in range(SECONDS):
                time.sleep(max(0, start + second - time.monotonic()))
                for node in json.loads(cluster.segue("node", "list", "--json")):
                    loads[node["name"]].append(node["load"])
                previous, placement = placement, [shard["node"] for shard in cluster.shards()]
                moves += [second for old, new in zip(previous, placement, strict=True) if old != new]
    if not moves:
        sys.exit(f"error: no shard has moved, and n1 had a load of {loads['n1'][-1]:.0%}; try another --rate")
    rows = {node: {"before": [100 * values[moves[0] - 1]], "after": [100 * values[-1]]}
            for node, values in loads.items()}
    print(json.dumps({"name": "balancing", "description": DESCRIPTION.format(rate=options.rate), "rows": rows,
                      "plot": load_plot("The load of each node. Dashed lines: automatic moves.", loads, moves)}))


if __name__ == "__main__":
    main()
