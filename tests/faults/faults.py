"""The kinds of fault, and the sequence of faults that a seed selects."""

import random
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True)
class Victims:
    node: str
    peer: str  # another replica of the same shard
    member: str  # of etcd


@dataclass(frozen=True)
class Kind:
    inject: Callable  # takes a Testbed and Victims
    weight: int = 2
    #: If set, the fault is healed after a random time in this range, in seconds. Otherwise it lasts until
    #: the cluster has served every client in spite of it.
    duration: tuple[float, float] | None = None


def _kill(bed, victims):
    bed.kill(victims.node)


def _pause(bed, victims):
    bed.pause(victims.node)


def _wipe(bed, victims):
    bed.wipe(victims.node)


def _isolate(bed, victims):
    bed.network.cut([victims.node], bed.machines)


def _stop(bed, victims):
    assert bed.stop(victims.node) == 0, f"{victims.node} did not stop cleanly"


def _kill_all(bed, _):
    for node in bed.nodes:
        bed.pause(node)  # so that no node sees another one fail
    for node in bed.nodes:
        bed.kill(node)


def _kill_etcd_and_node(bed, victims):
    bed.kill(victims.member)
    bed.kill(victims.node)


KINDS = {
    "kill": Kind(_kill, 4),
    "kill-briefly": Kind(_kill, duration=(0, 1.6)),
    "pause": Kind(_pause, 3),
    "pause-briefly": Kind(_pause, duration=(0.8, 2)),
    "wipe": Kind(_wipe),
    "wipe-briefly": Kind(_wipe, duration=(0, 1)),
    "full-disk": Kind(lambda bed, victims: bed.fill_disk(victims.node)),
    "restart": Kind(_stop, duration=(0, 0.5)),
    "isolate": Kind(_isolate, 3),
    "isolate-briefly": Kind(_isolate, duration=(0.8, 2)),
    "cut-from-nodes": Kind(lambda bed, victims: bed.network.cut([victims.node], bed.nodes)),
    "cut-one-link": Kind(lambda bed, victims: bed.network.cut([victims.node], [victims.peer])),
    "drop-inbound": Kind(lambda bed, victims: bed.network.cut(bed.machines, [victims.node], both_ways=False)),
    "drop-outbound": Kind(lambda bed, victims: bed.network.cut([victims.node], bed.machines, both_ways=False)),
    "kill-etcd": Kind(lambda bed, victims: bed.kill(victims.member), 1),
    "isolate-etcd": Kind(lambda bed, victims: bed.network.cut([victims.member], bed.machines), 1),
    "kill-etcd-and-node": Kind(_kill_etcd_and_node),
    "isolate-etcd-and-node": Kind(lambda bed, victims: bed.network.cut(
        [victims.member, victims.node], set(bed.machines) - {victims.member, victims.node})),
    "kill-all-nodes": Kind(_kill_all, 1, duration=(0, 0.5)),
}


@dataclass(frozen=True)
class Fault:
    """A fault whose victims are given by role, because leaders depend on timing."""

    kind: str
    shard: int
    hits_leader: bool  # of the shard; otherwise a follower
    hits_etcd_leader: bool
    delay: float  # seconds before the injection
    duration: float | None

    def victims(self, shards, etcd_members, etcd_leader):
        leader = shards[self.shard]["node"]
        follower = min(set(shards[self.shard]["in_sync"]) - {leader})
        member = etcd_leader if self.hits_etcd_leader else min(set(etcd_members) - {etcd_leader})
        return Victims(leader, follower, member) if self.hits_leader else Victims(follower, leader, member)


def plan(seed, rounds, kinds, shards):
    """Returns `rounds` faults of the given kinds. More rounds with the same seed extend the sequence."""
    generator = random.Random(seed)

    def choose():
        [kind] = generator.choices(kinds, [KINDS[kind].weight for kind in kinds])
        duration = KINDS[kind].duration and generator.uniform(*KINDS[kind].duration)
        return Fault(kind, generator.randrange(shards), generator.random() < 0.8, generator.random() < 0.5,
                     generator.uniform(0, 0.5), duration)

    return [choose() for _ in range(rounds)]
