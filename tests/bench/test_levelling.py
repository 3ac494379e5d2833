"""The endurance run must accept series that level off, and reject those that keep growing."""

import pytest

from levelling import MEASURES, growing


def samples(measure, value_at):
    """Returns two hours in which `measure` follows `value_at`, and the other measures are constant."""
    return [(minute, name, "n1", value) for minute in range(1, 121) for name in MEASURES
            if (value := value_at(minute) if name == measure else 100) is not None]


@pytest.mark.parametrize("measure", MEASURES)
@pytest.mark.parametrize("value_at", [lambda minute: min(minute, 50), lambda minute: 100 + 20 * (minute % 5),
                                      lambda minute: 9000 if minute == 110 else 100, lambda minute: 200 - minute],
                         ids=["warm-up", "sawtooth", "spike", "falling"])
def test_a_level_series_passes(measure, value_at):
    assert growing(samples(measure, value_at)) == []


@pytest.mark.parametrize("measure, value_at", [
    ("memory", lambda minute: 100 + minute / 2),
    ("memory", lambda minute: 100 + (minute % 10 if minute < 40 else minute - 40)),  # hidden by restarts at first
    ("descriptors", lambda minute: 40 + minute // 2),
    ("disk", lambda minute: 100 + minute + 20 * (minute % 5)),
    ("latency", lambda minute: 5 if minute < 90 else 15),
])
def test_a_growing_series_fails(measure, value_at):
    [problem] = growing(samples(measure, value_at))
    assert problem.startswith(f"{measure} of n1 grows")


@pytest.mark.parametrize("last_minute", [0, 80])
def test_missing_samples_fail(last_minute):
    [problem] = growing(samples("latency", lambda minute: 5 if minute <= last_minute else None))
    assert "no samples" in problem
