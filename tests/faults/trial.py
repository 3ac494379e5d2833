"""Runs rounds of faults against one new cluster. run.py starts this program in private namespaces."""

import dataclasses
import itertools
import json
import sys
import time
import traceback
from datetime import datetime, timezone
from pathlib import Path

import checker
from clients import Clients
from cluster import TIMEOUT, eventually
from faults import KINDS, plan
from pauses import Pauses
from testbed import ETCD_MEMBERS, SHARDS, Testbed

# The least time for which a lasting fault stays. It exceeds the failure timeout, so that the nodes have reacted.
HOLD = 2.0


def log(text):
    print(f"{datetime.now(timezone.utc):%FT%T.%f}"[:-3] + "Z", text, flush=True)


def declare_queues(bed):
    """Declares queues until each shard has two, and returns the pairs of names."""
    queues = [[] for _ in range(SHARDS)]
    for number in itertools.count():
        queue = json.loads(bed.segue("queue", "declare", f"q{number}", "--json", "--timeout", "60s"))
        queues[queue["shard"]].append(queue["name"])
        if all(len(names) >= 2 for names in queues):
            return [names[:2] for names in queues]


def wait_until_served(bed, clients, when):
    """Waits until every client has completed an operation that begins from now on."""
    since = time.monotonic()

    def probe():
        bed.check_processes()
        waiting = clients.waiting(since)
        assert not waiting or time.monotonic() < since + TIMEOUT / 2, f"not served {when}: {waiting}"
        return not waiting

    eventually(probe)


def run_round(bed, clients, fault, shards):
    """Injects and heals a fault. Returns the round's record, and the shards once they are in sync again."""
    victims = fault.victims(shards, ETCD_MEMBERS, bed.etcd_leader())
    time.sleep(fault.delay)
    record = dataclasses.asdict(fault) | dataclasses.asdict(victims) | {"leaders": [each["node"] for each in shards]}
    log(f"injecting {json.dumps(record)}")
    record["injected"] = time.monotonic()
    KINDS[fault.kind].inject(bed, victims)
    time.sleep(HOLD if fault.duration is None else fault.duration)
    if fault.duration is None:
        wait_until_served(bed, clients, f"during {fault.kind}")
    log("healing")
    record["healed"] = time.monotonic()
    bed.heal()
    # The in-sync sets are current only after each shard has committed something.
    wait_until_served(bed, clients, f"after {fault.kind}")
    shards = bed.wait_until_in_sync()
    record["in_sync"] = time.monotonic()
    return record, shards


def run(directory, seed, rounds, nodes, kinds):
    """Returns the trial's result. The rounds stop at the first one from which the cluster does not recover."""
    bed = Testbed(directory / "cluster", nodes)
    bed.heal()
    bed.wait_until_connected()
    shards = bed.wait_until_in_sync()
    queues = declare_queues(bed)
    history = directory / "history.ndjson"
    clients = Clients([bed.endpoint(router) for router in bed.routers], queues, history)
    records, violations = [], []
    try:
        wait_until_served(bed, clients, "at the start")
        for fault in plan(seed, rounds, kinds, SHARDS):
            record, shards = run_round(bed, clients, fault, shards)
            records.append(record)
    except AssertionError as error:
        traceback.print_exc()
        bed.spawn("shard", "list", "--json", stdout=None).wait()
        violations.append(checker.Violation("no recovery", f"round {len(records) + 1}: {error}"))
        bed.heal()
    log("draining")
    ended = time.monotonic()
    clients.finish(TIMEOUT / 2)
    try:
        bed.close()
    except AssertionError as error:
        violations.append(checker.Violation("crash", str(error)[-2000:]))

    found, counts = checker.check(checker.read(history))
    violations += found
    if violations:
        bed.save_disks()
    pauses = Pauses(checker.read(history), [live for live, _ in queues])
    for record, end in zip(records, [record["injected"] for record in records[1:]] + [ended]):
        record["pauses"] = pauses.between(record["injected"], end)
    return {"seed": seed, "rounds": records, "counts": counts, "violations": [each._asdict() for each in violations]}


if __name__ == "__main__":
    trial_directory = Path(sys.argv[1])
    result = run(trial_directory, **json.loads(sys.argv[2]))
    (trial_directory / "result.json").write_text(json.dumps(result))
