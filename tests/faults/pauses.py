"""Measures from a history how long the clients were not served."""

import bisect
from collections import defaultdict


class Pauses:
    """The intervals between consecutive successes of each activity. They include the clients' own pacing.

    `live_queues` names the queue of each shard that is consumed without delay.
    """

    def __init__(self, history, live_queues):
        self._shards = range(len(live_queues))
        self._times = defaultdict(list)
        for event in history:
            if event["event"] in ("declare", "delete"):
                self._times["catalog"].append(event["time"])
            elif event["event"] in ("confirm", "ack") and event["queue"] in live_queues:
                self._times[event["event"], live_queues.index(event["queue"])].append(event["time"])

    def _longest(self, activity, start, end):
        times = self._times[activity]
        first, last = bisect.bisect_left(times, start), bisect.bisect_left(times, end)
        times = times[max(first - 1, 0):last] + ([end] if last == len(times) else [])
        return round(max((after - before for before, after in zip(times, times[1:])), default=end - start), 3)

    def between(self, start, end):
        """Returns the full length in seconds of each activity's longest pause that ends in a period."""
        return {"publish": [self._longest(("confirm", shard), start, end) for shard in self._shards],
                "consume": [self._longest(("ack", shard), start, end) for shard in self._shards],
                "catalog": self._longest("catalog", start, end)}
