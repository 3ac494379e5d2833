"""Presence, retained values and subscriptions after random faults. See support/mqtt_state.py.

SEGUE_SEED repeats a run's faults and operations, and SEGUE_MQTT_ROUNDS sets its length.
"""

import os
import time

import pytest

from mqtt_state import run_rounds
from relays import start_behind_relays

pytestmark = [pytest.mark.slow, pytest.mark.separate_processes]

SOAK = os.environ.get("SEGUE_SOAK") == "1"


@pytest.mark.parametrize("replicas", [None, 3] if SOAK else [None])
def test_the_state_matches_a_model_after_random_faults(make_cluster, replicas):
    nodes = [f"n{number + 1}" for number in range(replicas or 2)]
    cluster = make_cluster(start=False, nodes=len(nodes), replicas=replicas, routers=2, mqtt=True, slow_disks=True,
                           settings={"shards": 4})
    relays = start_behind_relays(cluster, {"r1": nodes, "r2": nodes})
    links = {"r1": relays[:len(nodes)], "r2": relays[len(nodes):]}
    seed = int(os.environ.get("SEGUE_SEED", time.time_ns() % 1_000_000 if SOAK else 1))
    run_rounds(cluster, links, seed, int(os.environ.get("SEGUE_MQTT_ROUNDS", 60 if SOAK else 6)))
