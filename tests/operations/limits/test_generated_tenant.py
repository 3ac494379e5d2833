"""A short run of the tenant that knows no particular attack. tests/bench/tenants.py has the long one."""

import pytest

from tenant_generator import exploration, run_round

pytestmark = pytest.mark.slow  # not in parts, because each would repeat the exploration


@pytest.fixture(scope="module")
def explorer():
    with exploration() as finished:
        yield finished


def test_finds_a_use_for_every_listed_argument_and_policy_key(explorer):
    assert not any(explorer.unused.values())
    found = {slot[-1] for variants in explorer.accepted.values() for slot in variants if slot}
    # Each of these is found in another way. Without them, the rounds would silently test less.
    assert {"x-max-age", "partitions", "ha-params", "alternate-exchange", "group_id"} <= found
    assert ("arguments", "x-stream-automatic-offset-tracking") in explorer.accepted["consume"]


@pytest.mark.parametrize("seed", [3, 4, 5])
def test_the_cluster_stays_within_its_limits_and_restarts(explorer, seed, tmp_path):
    run_round(explorer, seed, tmp_path, seconds=0.5)
