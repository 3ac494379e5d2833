"""Reads the metrics listeners of a Cluster."""

import json
import re

from cluster import SOURCE, eventually, fetch

MONITORING = SOURCE / "deploy/monitoring"


def request(cluster, member, path):
    """Returns the status and the text of a response from a member's metrics listener."""
    response = fetch(cluster.address(member, "metrics"), "GET", path)
    return response.status, response.body.decode()


class Scrape:
    """The series of some members at one moment."""

    def __init__(self, cluster, *members):
        self.series = []
        self.types = {}
        for member in members or cluster.processes:
            status, text = request(cluster, member, "/metrics")
            assert status == 200, text
            self.types |= dict(re.findall(r"^# TYPE (\w+) (\w+)$", text, re.M))
            for name, labels, value in re.findall(r"^(\w+)\{(.*)\} (\S+)$", text, re.M):
                pairs = re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', labels)
                self.series.append((name, {k: json.loads(v) for k, v in pairs}, float(value)))

    def select(self, name, **wanted):
        return [(labels, value) for found, labels, value in self.series
                if found == name and wanted.items() <= labels.items()]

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
