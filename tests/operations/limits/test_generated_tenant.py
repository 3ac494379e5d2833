"""A short run of the tenant that knows no particular attack. tests/bench/tenants.py has the long one."""

import pytest

from tenant_generator import exploration, run_round, run_shape, run_wire_round
from tenant_shapes import SHAPES

pytestmark = pytest.mark.slow(parts=3)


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


@pytest.mark.parametrize("protocol, seed", [("mqtt", 1), ("mqtt", 2), ("amqp10", 1), ("stomp", 1)])
def test_the_cluster_stays_within_its_limits_with_a_tenant_of_another_protocol(protocol, seed, tmp_path):
    run_wire_round(protocol, seed, tmp_path, seconds=0.5)


@pytest.mark.parametrize("shape", SHAPES)
def test_work_that_adds_up_takes_turns_with_another_tenant(shape, tmp_path):
    # The target is half of this. The loops also run while the watching thread waits for a CPU.
    assert run_shape(shape, tmp_path, nodes=1) < 0.5
