"""Reads the metrics listeners of a Cluster."""

import json
import re
from collections import defaultdict

from cluster import SOURCE, eventually, fetch

MONITORING = SOURCE / "deploy/monitoring"


def request(cluster, member, path):
    """Returns the status and the text of a response from a member's metrics listener."""
    response = fetch(cluster.address(member, "metrics"), "GET", path)
    return response.status, response.body.decode()


def parse_labels(text):
    return {key: json.loads(value) for key, value in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', text)}


class Scrape:
    """The series of some members at one moment."""

    def __init__(self, cluster, *members):
        # Labels stay text until a metric is selected, because parsing those of thousands of queues takes seconds.
        self._series = defaultdict(list)
        self.types = {}
        for member in members or cluster.processes:
            status, text = request(cluster, member, "/metrics")
            assert status == 200, text
            self.types |= dict(re.findall(r"^# TYPE (\w+) (\w+)$", text, re.M))
            for name, labels, value in re.findall(r"^(\w+)\{(.*)\} (\S+)$", text, re.M):
                self._series[name].append((labels, float(value)))

    def select(self, name, **wanted):
        series = ((parse_labels(labels), value) for labels, value in self._series[name])
        return [(labels, value) for labels, value in series if wanted.items() <= labels.items()]

    def __call__(self, name, **wanted):
        """Returns the sum of the matching series, of which there must be at least one."""
        found = self.select(name, **wanted)
        assert found, f"no series {name} {wanted}"
        return sum(value for _, value in found)


def wait_for(cluster, name, value, *members, **labels):
    """Waits until the matching series add up to `value`, and returns that scrape."""

    def probe():
        scrape = Scrape(cluster, *members)
        return scrape.select(name, **labels) and scrape(name, **labels) == value and scrape

    return eventually(probe)


def publish(cluster, queue, count, *options, **expected):
    cluster.segue("publish", "--queue", queue, "--lines", *options, stdin="body\n" * count,
                  **expected)
