#!/usr/bin/python3
"""Measures the rate that nodes under CPU quotas keep up with, before and after balancing. Prints JSON for report.py."""

import argparse
import contextlib
import json
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
from cluster import eventually  # noqa: E402
from mixed_load import BATCH, BODY_BYTES, MixedLoad  # noqa: E402
from plots import bar_plot  # noqa: E402
from quotas import LimitedCluster, cluster_for_quotas  # noqa: E402

MIXES = {"16 equal queues": [1.0] * 16, "64 equal queues": [1.0] * 64,
         "200 Zipf queues": [1 / rank for rank in range(1, 201)]}
# The limit on undelivered messages. They must outlast the pauses that the quotas impose.
WINDOW = 128_000
WARM_UP_MESSAGES = 150_000
WARM_UP_SECONDS = 3
# A step counts only if the busiest node has used this share of its quota. Otherwise something else was the limit.
SATURATED = 0.9
ATTEMPTS = 4
REBALANCES = 3
STAGES = ["before", "after"]
DESCRIPTION = (
    "The highest total rate that eight nodes keep up with, as a multiple of one node's rate with the same queues and "
    "CPU quota. The last row instead compares three nodes with unequal quotas to three with equal ones. Each queue "
    f"gets a fixed share of the messages, which have {BODY_BYTES} B and are published in batches of {BATCH}. A "
    "node has {percent} % of a core, or {replicated_percent} % in the runs with replicas. A measurement takes "
    "{seconds} s. Requires root."
)


@dataclass(frozen=True)
class Case:
    """A cluster, and the one that it is compared with. Each is a list of quotas, in percent of a core."""

    row: str
    rates: list[float]
    percents: list[int]
    reference: list[int]
    replicas: int | None = None


def cases(percent: int, replicated_percent: int) -> list[Case]:
    return [*(Case(mix, rates, [percent] * 8, [percent]) for mix, rates in MIXES.items()),
            Case("64 equal queues, quotas 4/4/2 against 4/4/4", MIXES["64 equal queues"], [4, 4, 2], [4, 4, 4]),
            *(Case(mix, rates, [replicated_percent] * 8, [replicated_percent], 3) for mix, rates in MIXES.items())]


def log(text: str) -> None:
    print(text, file=sys.stderr)


def capacity(shares: Iterable[float], percents: Iterable[int]) -> float:
    """Returns the quota that nodes with these shares of the work can use before the first one is saturated."""
    return min(percent / share for share, percent in zip(shares, percents, strict=True) if share)


def best_capacity(shards: Iterable[float], percents: list[int]) -> float:
    """Returns the capacity() after placing the shards, busiest first, each on the node where it causes least load."""
    nodes = [0.0] * len(percents)
    for share in sorted(shards, reverse=True):
        loads = [(used + share) / percent for used, percent in zip(nodes, percents, strict=True)]
        nodes[loads.index(min(loads))] += share
    return capacity(nodes, percents)


class Run:
    """A cluster under the highest load that it keeps up with."""

    def __init__(self, cluster: LimitedCluster, load: MixedLoad, weights: dict[str, float]) -> None:
        self.cluster, self.load = cluster, load
        self._shares: dict[int, float] = Counter()
        for queue, weight in weights.items():
            self._shares[load.shards[queue]] += weight / sum(weights.values())

    def capacity(self) -> float:
        nodes = dict.fromkeys(self.cluster.percents, 0.0)
        for shard in self.cluster.shards():
            nodes[shard["node"]] += self._shares[shard["shard"]]
        return capacity(nodes.values(), self.cluster.percents.values())

    def best_capacity(self) -> float:
        return best_capacity(self._shares.values(), list(self.cluster.percents.values()))

    def rebalance(self) -> int:
        """Returns the number of moves, once they have finished."""
        command = self.cluster.spawn("rebalance", "--apply", "--wait", "--json", stdout=subprocess.PIPE)
        output, _ = command.communicate(timeout=600)
        assert command.returncode == 0, output
        return len(json.loads(output)["moves"])


@contextlib.contextmanager
def running(percents: list[int], weights: dict[str, float], replicas: int | None = None) -> Iterator[Run]:
    with (cluster_for_quotas(percents, replicas=replicas) as cluster,
          MixedLoad(cluster.endpoint(), weights, WINDOW) as load):
        # Let the processes allocate their memory and files before the quota applies.
        eventually(lambda: load.delivered > WARM_UP_MESSAGES * len(percents) / (replicas or 1))
        cluster.limit()
        yield Run(cluster, load, weights)


def measure_rates(runs: list[Run], seconds: float) -> tuple[list[float], bool]:
    """Returns the messages per second of each run during the same time, and whether the nodes were the limit."""
    time.sleep(WARM_UP_SECONDS)
    for _ in range(ATTEMPTS):
        before = [(run.load.delivered, run.cluster.quota_seconds()) for run in runs]
        start = time.monotonic()
        time.sleep(seconds)
        elapsed, rates, busiest = time.monotonic() - start, [], []
        for run, (delivered, used) in zip(runs, before, strict=True):
            uses = [(now - used[node]) / elapsed for node, now in run.cluster.quota_seconds().items()]
            rates.append((run.load.delivered - delivered) / elapsed)
            busiest.append(max(uses))
            log(f"    {rates[-1]:9,.0f} messages/s with {' '.join(f'{use:.0%}' for use in uses)} of the quotas")
        if min(busiest) >= SATURATED:
            return rates, True
        log("    discarded: no node was saturated, so the load generator, the router or the machine was the limit")
    return rates, False


def rebalance(runs: list[Run], seconds: float) -> None:
    for attempt in range(REBALANCES):
        time.sleep(seconds if attempt else 0)  # lets the nodes measure the new placement
        moves = sum(run.rebalance() for run in runs)
        log(f"    shards moved: {moves}")
        if not moves:
            return


def measure(case: Case, number: int, seconds: float) -> dict[str, float | None]:
    """Returns the columns of one round. The round's `number` selects the names, and so the shards, of the queues."""
    weights = {f"round{number}.queue{index}": rate for index, rate in enumerate(case.rates)}
    columns: dict[str, float | None] = {}
    # Run both clusters at once, so that changes in the machine's speed affect both.
    with running(case.percents, weights, case.replicas) as run, running(case.reference, weights) as reference:

        def record(stage: str) -> None:
            rates, is_valid = measure_rates(runs, seconds)
            columns[f"3 replicas, {stage}" if case.replicas else stage] = rates[0] / rates[1] if is_valid else None
            log(f"    {stage}: the leaders' shares allow {run.capacity() / reference.capacity():.3g}")

        runs = [run, reference]
        record(STAGES[0])
        rebalance(runs, seconds)
        record(STAGES[1])
        if not case.replicas:
            columns["final placement, calculated"] = run.capacity() / reference.capacity()
            columns["best possible, calculated"] = run.best_capacity() / reference.best_capacity()
    return columns


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    parser.add_argument("benchmark", choices=["scaling"])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=8, help="the duration of each measurement; default: 8")
    parser.add_argument("--percent", type=int, default=4, help="each node's share of a core; default: 4")
    parser.add_argument("--replicated-percent", type=int, default=8,
                        help="the same with replicas, whose heartbeats also need CPU time; default: 8")
    parser.add_argument("--only", default="", metavar="REGEX", help="run the cases whose progress lines match")
    options = parser.parse_args()
    rows: dict[str, dict[str, list[float | None]]] = {}
    for number in range(1, options.rounds + 1):
        for case in cases(options.percent, options.replicated_percent):
            title = f"{case.row}, {case.replicas or 'no'} replicas, round {number}"
            if re.search(options.only, title):
                log(f"==> {title}")
                columns = measure(case, number, options.seconds)
                log(f"    {columns}")
                for column, value in columns.items():
                    rows.setdefault(case.row, {}).setdefault(column, []).append(value)
    plot = bar_plot("Eight nodes without replicas, in single nodes. Bars: median. Dots: rounds.",
                    {mix: rows[mix] for mix in MIXES if mix in rows}, STAGES)
    print(json.dumps({"name": "scaling", "description": DESCRIPTION.format(**vars(options)), "rows": rows,
                      "plot": plot}))


if __name__ == "__main__":
    main()
