"""Short runs of the tenants that need no exploration. tests/bench/tenants.py has the long ones."""

import pytest

from tenant_generator import run_shape, run_wire_round
from tenant_shapes import SHAPES

pytestmark = pytest.mark.slow(parts=2)


@pytest.mark.parametrize("protocol, seed", [("mqtt", 1), ("mqtt", 2), ("amqp10", 1), ("stomp", 1)])
def test_the_cluster_stays_within_its_limits_with_a_tenant_of_another_protocol(protocol, seed, tmp_path):
    run_wire_round(protocol, seed, tmp_path, seconds=0.5)


@pytest.mark.parametrize("shape", SHAPES)
def test_work_that_adds_up_takes_turns_with_another_tenant(shape, tmp_path):
    # The target is half of this. The loops also run while the watching thread waits for a CPU.
    assert run_shape(shape, tmp_path, nodes=1) < 0.5
