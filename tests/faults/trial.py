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
from clients import Clients, ShardQueues
from cluster import TIMEOUT, eventually
from faults import KINDS, plan
from pauses import Pauses
from testbed import ETCD_MEMBERS, SHARDS, Testbed

# The least time for which a lasting fault stays. It exceeds the failure timeout, so that the nodes have reacted.
HOLD = 2.0
# A slow fault stays longer, so that the nodes have also had time to compare their speeds.
SLOW_HOLD = 8.0
# The time within which every client must be served while a lasting fault stays. It is several times what a failover
# takes, so that a busy machine does not exceed it.
LIVENESS_BOUND = 12


class NotServed(AssertionError):
    """The clients were not served in time, although a fault had left enough healthy nodes."""


def log(text):
    print(f"{datetime.now(timezone.utc):%FT%T.%f}"[:-3] + "Z", text, flush=True)


def declare_queues(bed):
    """Returns the ShardQueues of each shard."""

    def declare(prefix, count, *options):
        """Declares queues until each shard has `count`."""
        queues = [[] for _ in range(SHARDS)]
        for number in itertools.count():
            queue = json.loads(bed.segue("queue", "declare", f"{prefix}{number}", *options, "--json", "--timeout=60s"))
            queues[queue["shard"]].append(queue["name"])
            if all(len(names) >= count for names in queues):
                return [names[:count] for names in queues]

    return [ShardQueues(*plain, *active) for plain, active in
            zip(declare("q", 4), declare("active", 1, "--argument", "x-single-active-consumer=true"))]


def wait_until_served(bed, clients, when, bound=TIMEOUT / 2, error=AssertionError):
    """Waits until every client has completed an operation that begins from now on."""
    since = time.monotonic()

    def probe():
        bed.check_processes()
        waiting = clients.waiting(since)
        if waiting and time.monotonic() > since + bound:
            raise error(f"not served for {bound:.0f} s {when}: {waiting}")
        return not waiting

    eventually(probe, bound + TIMEOUT)


def check_liveness(bed, clients, fault):
    """Keeps a lasting fault for its time, and fails if any client is not served for too long meanwhile."""
    kind = KINDS[fault.kind]
    bound = LIVENESS_BOUND + kind.catch_up + kind.unavoidable_delays * (fault.slowness or 0)
    end = time.monotonic() + (SLOW_HOLD if fault.slowness else HOLD)
    when = f"during {fault.kind}" + (f" with {fault.slowness} s" if fault.slowness else "")
    while True:
        is_last = time.monotonic() >= end
        wait_until_served(bed, clients, when, bound, NotServed)
        if is_last:
            return


def run_round(bed, clients, fault, shards):
    """Injects and heals a fault. Returns the round's record, and the shards once they are in sync again."""
    victims = fault.victims(shards, ETCD_MEMBERS, bed.etcd_leader())
    time.sleep(fault.delay)
    record = dataclasses.asdict(fault) | dataclasses.asdict(victims) | {"leaders": [each["node"] for each in shards]}
    log(f"injecting {json.dumps(record)}")
    record["injected"] = time.monotonic()
    clients.repeats_catalog_requests = not KINDS[fault.kind].quick
    fault.inject(bed, victims)
    if fault.duration is None:
        check_liveness(bed, clients, fault)
    else:
        time.sleep(fault.duration)
    log("healing")
    record["healed"] = time.monotonic()
    bed.heal()
    bed.restart_relapsed_nodes()
    # The in-sync sets are current only after each shard has committed something.
    wait_until_served(bed, clients, f"after {fault.kind}")
    shards = bed.wait_until_in_sync()
    record["in_sync"] = time.monotonic()
    return record, shards


def run(directory, seed, rounds, nodes, kinds, slowness):
    """Returns the trial's result. The rounds stop at the first one from which the cluster does not recover."""
    bed = Testbed(directory / "cluster", nodes)
    bed.heal()
    bed.wait_until_ready()
    shards = bed.wait_until_in_sync()
    queues = declare_queues(bed)
    history = directory / "history.ndjson"
    clients = Clients([bed.endpoint(router) for router in bed.routers], bed.amqp_addresses, queues, history)
    records, violations = [], []
    try:
        wait_until_served(bed, clients, "at the start")
        for fault in plan(seed, rounds, kinds, SHARDS, slowness):
            record, shards = run_round(bed, clients, fault, shards)
            records.append(record)
    except AssertionError as error:
        traceback.print_exc()
        bed.spawn("shard", "list", "--json", stdout=None).wait()
        rule = "liveness" if isinstance(error, NotServed) else "no recovery"
        violations.append(checker.Violation(rule, f"round {len(records) + 1}: {error}"))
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
    pauses = Pauses(checker.read(history), [shard.live for shard in queues])
    for record, end in zip(records, [record["injected"] for record in records[1:]] + [ended]):
        record["pauses"] = pauses.between(record["injected"], end)
    return {"seed": seed, "rounds": records, "counts": counts, "violations": [each._asdict() for each in violations]}


if __name__ == "__main__":
    trial_directory = Path(sys.argv[1])
    result = run(trial_directory, **json.loads(sys.argv[2]))
    (trial_directory / "result.json").write_text(json.dumps(result))
