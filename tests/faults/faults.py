"""The kinds of fault, and the sequence of faults that a seed selects."""

import math
import random
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True)
class Victims:
    node: str
    peer: str  # another replica of the same shard
    third: str  # the shard's remaining replica
    member: str  # of etcd


@dataclass(frozen=True)
class Kind:
    inject: Callable  # takes a Testbed, Victims and, if `slowness` is set, the delay
    weight: int = 2
    #: If set, the fault is healed after a random time in this range, in seconds. Otherwise it lasts until
    #: the cluster has served every client in spite of it.
    duration: tuple[float, float] | None = None
    #: The range of the delay that the fault adds, in seconds. Each order of magnitude in it is equally likely.
    slowness: tuple[float, float] | None = None
    #: How many of these delays a cluster may need before it serves again, because it cannot avoid the slow part.
    unavoidable_delays: int = 0
    #: Further seconds that it may need, because a replica must catch up or be rebuilt first.
    catch_up: float = 0
    #: False if a round often takes more than a few seconds.
    quick: bool = True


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


def _slow_disks(bed, _, seconds):
    for node in bed.nodes:
        bed.delay_syncs(node, seconds)


def _slow_etcd(bed, _, seconds):
    bed.network.delay(bed.etcd_members, bed.nodes, seconds, both_ways=False)


def _slow_etcd_and_kill(bed, victims, seconds):
    _slow_etcd(bed, victims, seconds)
    bed.kill(victims.node)


def _leave_behind(bed, node):
    """Stops a node, and waits until the shards have continued without it."""
    assert bed.stop(node) == 0, f"{node} did not stop cleanly"
    bed.wait_for_shards(lambda shard: shard["available"] and node not in shard["in_sync"])


def _kill_while_behind(bed, victims):
    _leave_behind(bed, victims.third)
    bed.kill(victims.node)
    bed.start(victims.third, wait=False)


def _shut_down(bed, victims):
    # The order does not depend on the roles, so the node that stays away may stop before or after its peer.
    _leave_behind(bed, victims.third)
    for node in bed.nodes:
        assert node == victims.third or bed.stop(node) == 0, f"{node} did not stop cleanly"
    for node in set(bed.nodes) - {victims.node}:
        bed.start(node, wait=False)


def _slow(inject, weight, slowness, unavoidable_delays=0):
    return Kind(inject, weight, slowness=slowness, unavoidable_delays=unavoidable_delays, quick=False)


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
    "kill-while-behind": Kind(_kill_while_behind, catch_up=10, quick=False),
    "shutdown-without-one": Kind(_shut_down, catch_up=10, quick=False),
    "slow-disk": _slow(lambda bed, victims, seconds: bed.delay_syncs(victims.node, seconds), 3, (0.05, 2.5)),
    "slow-disks": _slow(_slow_disks, 1, (0.01, 0.3), 20),
    "slow-link": _slow(lambda bed, victims, seconds: bed.network.delay([victims.node], [victims.peer], seconds),
                       1, (0.02, 1.5)),
    "slow-links": _slow(lambda bed, victims, seconds: bed.network.delay([victims.node], bed.nodes, seconds),
                        1, (0.02, 1.5)),
    "slow-etcd": _slow(_slow_etcd, 1, (0.1, 1.5), 10),
    "slow-etcd-and-kill": _slow(_slow_etcd_and_kill, 2, (0.1, 1.5), 10),
}
#: Names that --kinds accepts for several kinds.
GROUPS = {"quick": [name for name, kind in KINDS.items() if kind.quick],
          "slow": [name for name, kind in KINDS.items() if kind.slowness]}


@dataclass(frozen=True)
class Fault:
    """A fault whose victims are given by role, because leaders depend on timing."""

    kind: str
    shard: int
    hits_leader: bool  # of the shard; otherwise a follower
    hits_etcd_leader: bool
    delay: float  # seconds before the injection
    duration: float | None
    slowness: float | None  # the seconds that the fault adds to each sync or packet

    def inject(self, bed, victims):
        KINDS[self.kind].inject(bed, victims, *([] if self.slowness is None else [self.slowness]))

    def victims(self, shards, etcd_members, etcd_leader):
        leader = shards[self.shard]["node"]
        follower, third = sorted(set(shards[self.shard]["in_sync"]) - {leader})[:2]
        member = etcd_leader if self.hits_etcd_leader else min(set(etcd_members) - {etcd_leader})
        node, peer = (leader, follower) if self.hits_leader else (follower, leader)
        return Victims(node, peer, third, member)


def plan(seed, rounds, kinds, shards, slowness=None):
    """Returns `rounds` faults of the given kinds. More rounds with the same seed extend the sequence.

    `slowness` replaces the range of delays of each slow kind.
    """
    generator = random.Random(seed)

    def choose():
        [kind] = generator.choices(kinds, [KINDS[kind].weight for kind in kinds])
        duration = KINDS[kind].duration and generator.uniform(*KINDS[kind].duration)
        delays = KINDS[kind].slowness and (slowness or KINDS[kind].slowness)
        seconds = delays and round(math.exp(generator.uniform(*map(math.log, delays))), 3)
        return Fault(kind, generator.randrange(shards), generator.random() < 0.8, generator.random() < 0.5,
                     generator.uniform(0, 0.5), duration, seconds)

    return [choose() for _ in range(rounds)]
