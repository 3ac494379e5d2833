"""Limits the CPU time of a cluster's nodes with control groups, so that one machine can stand in for many."""

import contextlib
import ctypes
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cluster import Cluster, running_cluster

HAS_CGROUP2 = Path("/sys/fs/cgroup/cgroup.controllers").exists()
GROUPS = Path("/sys/fs/cgroup" if HAS_CGROUP2 else "/sys/fs/cgroup/cpu")
# Keep the files in memory, because one shared disk would make the nodes wait for each other.
DATA = Path("/dev/shm")
# Cluster's small files remain, because preparing a file of the default size would use a quota for seconds.
SETTINGS = {"shards": 32, "memory_limit": "2GiB", "storage": {"checkpoint_wal_bytes": "16MiB"},
            "limits": {"max_unconfirmed": 1_000_000, "publish_credit_bytes": "128MiB"}}


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process. The counters in /proc are too coarse for a small quota."""
    clock = ctypes.c_int()
    assert ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) == 0, f"process {pid} has exited"
    return time.clock_gettime(clock.value)


class LimitedCluster(Cluster):
    """A cluster with one router, whose nodes may use `percents` of a core after limit()."""

    def __init__(self, directory: Path, percents: list[int], **options: Any) -> None:
        super().__init__(directory, nodes=len(percents), host="127.0.0.1", **options)
        self.percents = {f"n{number}": percent for number, percent in enumerate(percents, 1)}
        self._groups: list[Path] = []

    def limit(self) -> None:
        for node, percent in self.percents.items():
            pid = self.processes[node].pid
            group = GROUPS / f"segue-bench.{pid}"
            group.mkdir()
            self._groups.append(group)
            (group / "cgroup.procs").write_text(str(pid))
            # The quota is in microseconds per period, and the default period is 100 ms.
            (group / ("cpu.max" if HAS_CGROUP2 else "cpu.cfs_quota_us")).write_text(str(1000 * percent))

    def quota_seconds(self) -> dict[str, float]:
        """Returns each node's CPU time, divided by its quota. That grows by 1 per second on a saturated node."""
        return {node: 100 * cpu_seconds(self.processes[node].pid) / percent for node, percent in self.percents.items()}

    def close(self) -> None:
        # Lift the quotas first, because a process needs CPU time to exit.
        for node in list(self.percents)[:len(self._groups)]:
            with contextlib.suppress(OSError):
                (GROUPS / "cgroup.procs").write_text(str(self.processes[node].pid))
        try:
            super().close()
        finally:
            for group in self._groups:
                group.rmdir()


@contextlib.contextmanager
def cluster_for_quotas(percents: list[int], automatic: str = "off", replicas: int | None = None
                       ) -> Iterator[LimitedCluster]:
    """Runs a LimitedCluster. `automatic` is the setting moves.automatic."""
    if not os.access(GROUPS, os.W_OK):
        sys.exit(f"error: cannot write to {GROUPS}: CPU quotas need root and the cgroup controller")
    settings = SETTINGS | {"moves": {"automatic": automatic}}
    with running_cluster(DATA, LimitedCluster, percents=percents, replicas=replicas, settings=settings) as cluster:
        yield cluster
