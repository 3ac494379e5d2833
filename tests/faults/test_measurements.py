"""The fault sequence and the reported times."""

from faults import KINDS, plan
from pauses import Pauses
from summary import distribution


def test_the_seed_determines_the_faults():
    faults = plan(1, 500, list(KINDS), 4)
    assert faults[:10] == plan(1, 10, list(KINDS), 4) != plan(2, 10, list(KINDS), 4)
    assert {fault.kind for fault in faults} == set(KINDS)


def test_delays_cover_their_range():
    delays = sorted(fault.slowness for fault in plan(1, 500, ["slow-disk"], 4))
    assert 0.05 <= delays[0] < 0.06 and 2.3 < delays[-1] <= 2.5
    assert max(after / before for before, after in zip(delays, delays[1:])) < 1.1
    assert {fault.slowness for fault in plan(1, 20, ["slow-disk", "kill"], 4, (1.2, 1.2))} == {1.2, None}


def test_a_pause_counts_in_full_for_the_period_in_which_it_ends():
    history = [{"event": "confirm", "queue": "live", "time": time} for time in (0, 1, 4, 5, 6)]
    pauses = Pauses([*history, {"event": "confirm", "queue": "backlog", "time": 2}], ["live"])
    assert pauses.between(0, 1.1)["publish"] == [1]
    assert pauses.between(1.1, 4.5)["publish"] == [3]
    assert pauses.between(4.5, 6) == {"publish": [1], "consume": [1.5], "catalog": 1.5}
    assert pauses.between(5, 10)["publish"] == [4]


def test_distribution():
    assert distribution(range(200, 0, -1)) == {
        "min": 1, "median": 100, "p90": 180, "p99": 198, "max": 200, "over_target": 197}
