"""Summarizes the results of the trials as JSON and Markdown."""

import math
from collections import Counter

from faults import KINDS

# The time within which Segue aims to serve again after the loss of a node, in seconds.
TARGET = 3


def distribution(values):
    """Returns nearest-rank percentiles of some times."""
    values = sorted(values)
    ranks = {"min": 0, "median": 50, "p90": 90, "p99": 99, "max": 100}
    return {name: values[max(math.ceil(rank * len(values) / 100) - 1, 0)] for name, rank in ranks.items()} | {
        "over_target": sum(value > TARGET for value in values)}


def summarize(run, trials):
    """Adds the totals, the violations and the distributions per kind of fault to the description of a run."""
    rounds = [each for trial in trials for each in trial["rounds"]]
    kinds = {}
    for kind in KINDS:
        if chosen := [each for each in rounds if each["kind"] == kind]:
            pauses = [each["pauses"] for each in chosen]
            kinds[kind] = {
                "rounds": len(chosen),
                "shards": distribution(max(pause["publish"] + pause["consume"]) for pause in pauses),
                "catalog": distribution(pause["catalog"] for pause in pauses),
                "resync": distribution(round(each["in_sync"] - each["healed"], 3) for each in chosen),
            }
    return run | {
        "completed_rounds": len(rounds),
        "counts": sum((Counter(trial["counts"]) for trial in trials), Counter()),
        "violations": [each | {"seed": trial["seed"]} for trial in trials for each in trial["violations"]],
        "kinds": kinds,
    }


def markdown(summary):
    counts = Counter(summary["counts"])
    violations = Counter(each["rule"] for each in summary["violations"])
    lines = [
        f"Seed {summary['seed']}: {summary['completed_rounds']:,} of {summary['rounds']:,} rounds completed in "
        f"{summary['seconds']:,} s, on {summary['clusters']} clusters of {summary['nodes']} nodes at a time and "
        f"{summary['cpus']} CPUs.",
        "",
        f"- Violations: {', '.join(f'{rule} ({count})' for rule, count in violations.items()) or 'none'}",
        f"- Confirmed: {counts['confirm']:,} messages, {counts['ack']:,} acknowledgements and "
        f"{counts['declare'] + counts['delete']:,} catalog changes",
        f"- Acknowledgements that a fault left unconfirmed: {counts['unconfirmed_ack']:,}",
        f"- Redeliveries: {counts['redeliver']:,}",
    ]
    for key, title in (("shards", "The longest pause of any shard's producer or consumer in a round"),
                       ("catalog", "The longest pause of the catalog in a round"),
                       ("resync", "The time from healing the fault until all replicas were seen in sync")):
        lines += ["", f"{title}, in seconds:", "",
                  f"| Fault | Rounds | Minimum | Median | 90% | 99% | Maximum | Over {TARGET} s |",
                  "| --- |" + " ---: |" * 7]
        for kind, results in summary["kinds"].items():
            *times, over = results[key].values()
            lines.append(f"| {kind} | {results['rounds']} | {' | '.join(f'{time:.2f}' for time in times)} | {over} |")
    return "\n".join(lines) + "\n"
