"""Turns the raw data of peers.py into a Markdown report and a bar chart."""

import statistics
from html import escape
from typing import NamedTuple

UNITS = {"rate": "messages/s", "bulk_rate": "bulk messages/s", "p50_ms": "p50 in ms", "p99_ms": "p99 in ms",
         "cpu_us": "CPU µs per message", "wakeups": "wake-ups per message", "syscalls": "system calls per message"}
CHART_WORKLOADS = ["headline", "50-queues-ids", "one-at-a-time", "prefetch-1", "backlog", "connections"]


class Target(NamedTuple):
    """A bound on the ratio of Segue's result in `workload` to the result of `broker` in `reference`."""

    workload: str
    broker: str
    reference: str
    bound: float
    metric: str = "rate"  # a rate must reach the bound, and any other metric must stay below it
    subject: str = "segue"


TARGETS = [
    Target("small-ids", "segue", "small", 0.7),
    Target("50-queues", "segue", "one-queue", 0.7),
    Target("50-queues-ids", "segue", "one-queue", 0.55),
    Target("1000-queues", "segue", "one-queue", 0.45),
    Target("one-at-a-time", "quorum", "one-at-a-time", 1.3),
    Target("prefetch-1", "classic", "prefetch-1", 1),
    Target("latency", "quorum", "latency", 1, "p50_ms"),
    Target("latency", "quorum", "latency", 1, "p99_ms"),
    Target("backlog", "classic", "backlog", 1.3),
    Target("connections", "quorum", "connections", 3),
    Target("connections", "amqp", "connections", 0.7),
    *(Target(workload, queue_type, workload, 4, subject="amqp")
      for workload in ("headline", "one-queue", "50-queues", "50-queues-ids", "tls")
      for queue_type in ("classic", "quorum")),
    *(Target(workload, "classic", workload, bound, metric, "amqp") for workload, bound, metric in [
        ("rpc-1", 1.5, "rate"), ("rpc-1", 1, "rate"), ("rpc-50", 4, "rate"), ("work-queue", 4, "rate"),
        ("confirm-each-50", 2.5, "rate"), ("workers-1", 2, "rate"), ("workers-100", 3.5, "rate"), ("get", 0.8, "rate"),
        ("connect", 3, "rate"), ("steady-200", 0.35, "cpu_us"), ("steady-200", 0.6, "cpu_us"),
        ("steady-2000", 0.35, "cpu_us"), ("steady-2000", 0.6, "cpu_us"), ("beside-backlog", 0.25, "p50_ms"),
        ("beside-backlog", 0.5, "p50_ms")]),
    Target("beside-backlog", "amqp", "bulk-alone", 0.8, "bulk_rate", "amqp"),
    *(Target(workload, "classic", workload, bound, subject="single") for workload, bound in [
        ("workers-1", 1.8), ("workers-1", 4.9), ("get", 1.1), ("get", 3.5), ("rpc-1", 1.1), ("rpc-1", 2.4),
        ("rpc-50", 3.9), ("workers-100", 3.7), ("fire-and-forget", 2.2), ("fire-and-forget", 3.5)]),
]


def rounds(data, workload, broker, metric):
    """Returns the value of each round, with None for a failed run. The list is empty if nothing was run."""
    runs = data["workloads"].get(workload, {"runs": {}})["runs"].get(broker, [])
    return [run.get(metric) for run in (runs[:1] if metric == "syscalls" else runs)]  # counted only once


def median(values):
    measured = [value for value in values if value is not None]
    return statistics.median(measured) if measured else None


def number(value):
    return "failed" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def summary(values):
    """Returns the median as text, and mentions failed runs."""
    if not values:
        return "not run"
    failed = values.count(None)
    return number(median(values)) + (f" ({failed} failed)" if 0 < failed < len(values) else "")


def every_round(values):
    return "; ".join(map(number, values))


def table(heading, rows):
    return "\n".join(f"| {' | '.join(row)} |" for row in [heading, ["---"] * len(heading), *rows])


def result_rows(data):
    """Yields the title, the metric and each broker's rounds for every row of the results."""
    for name, workload in data["workloads"].items():
        settings = workload["settings"]
        main = "p50_ms" if "rate=" in settings else "bulk_rate" if "bulk=" in settings else "rate"
        for metric in UNITS:
            results = {broker: rounds(data, name, broker, metric) for broker in data["brokers"]}
            if metric != main:
                # Only some brokers, or none, have this metric.
                results = {broker: each if metric != "rate" and any(each) else [] for broker, each in results.items()}
            if any(results.values()):
                yield f"{workload['title']}, {UNITS[metric]}", metric, results


def median_rows(data):
    for title, metric, results in result_rows(data):
        medians = [value for value in map(median, results.values()) if value is not None]
        best = (max if metric.endswith("rate") else min)(medians, default=0)
        yield [title, *(f"**{summary(each)}**" if median(each) == best else summary(each) for each in results.values())]


def target_rows(data):
    for target in TARGETS:
        own = rounds(data, target.workload, target.subject, target.metric)
        reference = rounds(data, target.reference, target.broker, target.metric)
        if not own or not reference:
            continue
        ratios = [value / other if value and other else None for value, other in zip(own, reference)]
        is_rate = target.metric.endswith("rate")
        reached = {None if ratio is None else (ratio >= target.bound) == is_rate for ratio in ratios}
        verdict = "met" if reached == {True} else "missed" if reached == {False} else "inconclusive"
        title = f"{data['workloads'][target.workload]['title']}, {UNITS[target.metric]}"
        title = {"amqp": "over AMQP: ", "single": "one process: "}.get(target.subject, "") + title
        against = data["brokers"][target.broker]["title"]
        if target.reference != target.workload:
            against += f", {data['workloads'][target.reference]['title']}"
        bound = f"{'at least' if is_rate else 'below'} {target.bound}"
        yield [title, against, summary(ratios), every_round(ratios), bound, verdict]


def failures(data):
    """Returns a line of text for each failed run."""
    return [f"- {workload['title']}, {data['brokers'][broker]['title']}, round {index + 1}: {run['error']}"
            for workload in data["workloads"].values() for broker, runs in workload["runs"].items()
            for index, run in enumerate(runs) if "error" in run]


def markdown(data, name="peers"):
    brokers = data["brokers"].values()
    heading = ["workload", *(broker["title"] for broker in brokers)]
    blocks = [
        "# Segue compared with other brokers",
        data["title"],
        f"This file is generated from [{name}.json]({name}.json). [README.md](README.md#other-brokers) describes the "
        f"method.\nRounds: {data['rounds']}. Seconds per run: {data['seconds']:g}. "
        f"CPUs, shared by the broker and the load: {data['cpus']}.",
        table(["broker", "version", "durability"], ([b["title"], b["version"], b["durability"]] for b in brokers)),
        "## Medians",
        "Messages are 1 KiB unless stated. The best result in each row is bold.",
        table(heading, median_rows(data)),
    ]
    if targets := list(target_rows(data)):
        blocks += [
            "## Targets",
            "Ratios are computed within each round. A target is inconclusive unless all rounds meet it or all miss it.",
            table(["Segue's workload", "relative to", "median ratio", "every round", "target", "verdict"], targets),
        ]
    rows = ([title, *(every_round(each) or "not run" for each in results.values())]
            for title, _, results in result_rows(data))
    blocks += ["## Every round", table(heading, rows)]
    if failed := failures(data):
        blocks += ["## Failed runs", "\n".join(failed)]
    return "\n\n".join(filter(None, blocks)) + "\n"


def chart(data):
    """Returns an SVG image with a panel of median rates for each of the main workloads. Panels have their own scale."""
    names = CHART_WORKLOADS
    if not set(names) <= set(data["workloads"]):
        names = [name for name in data["workloads"] if "rate=" not in data["workloads"][name]["settings"]]
    panel_width, label_width, bar_width, line = 425, 150, 190, 18
    panel_height = line * (len(data["brokers"]) + 2)
    shapes = []
    for index, name in enumerate(names):
        left, top = 10 + index % 2 * panel_width, 22 + index // 2 * panel_height
        title = escape(f"{data['workloads'][name]['title']}, {UNITS['rate']}")
        shapes.append(f'<text x="{left}" y="{top}" font-weight="bold">{title}</text>')
        results = {broker: rounds(data, name, broker, "rate") for broker in data["brokers"]}
        highest = max(median(values) or 1 for values in results.values())
        for row, (broker, values) in enumerate(results.items(), 1):
            x, y = left + label_width, top + row * line
            length = round(bar_width * (median(values) or 0) / highest, 1)
            color = "#1f6feb" if data["brokers"][broker]["title"].startswith("Segue") else "#9aa4af"
            shapes += [f'<text x="{left}" y="{y}">{escape(data["brokers"][broker]["title"])}</text>',
                       f'<rect x="{x}" y="{y - 11}" width="{length}" height="13" fill="{color}"/>',
                       f'<text x="{x + length + 5:.1f}" y="{y}">{summary(values)}</text>']
    width, height = 2 * panel_width + 10, (len(names) + 1) // 2 * panel_height + 10
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        'font-family="sans-serif" font-size="12" role="img">',
        "<title>Median rates of Segue and other brokers</title>",
        '<rect width="100%" height="100%" fill="white"/>',
        *shapes,
        "</svg>\n",
    ])
