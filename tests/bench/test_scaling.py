"""Tests the calculations of the benchmark `scaling`."""

import itertools
from collections import Counter

import pytest

import scaling  # first, because it extends the search path
from mixed_load import schedule


def test_each_queue_gets_its_share_of_a_short_stretch_of_the_schedule() -> None:
    names = schedule({"a": 1, "b": 1 / 2, "c": 1 / 3})
    for _ in range(5):
        assert Counter(itertools.islice(names, 11)) == {"a": 6, "b": 3, "c": 2}


def test_the_node_with_the_most_work_for_its_quota_limits_a_cluster() -> None:
    assert scaling.capacity([0.5, 0.25, 0.25, 0], [4, 4, 1, 4]) == 4


def test_the_best_placement_keeps_shards_whole_and_follows_the_quotas() -> None:
    assert scaling.best_capacity([0.1] * 10, [4, 4, 2]) == pytest.approx(10)
    assert scaling.best_capacity([0.5, *[0.1] * 5], [1, 1, 1]) == pytest.approx(2)
