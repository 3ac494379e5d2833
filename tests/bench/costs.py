"""Measures what running processes cost the machine."""

import contextlib
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path


def thread_counters(pids):
    """Returns the CPU time in microseconds and the number of wake-ups of each thread."""
    counters = {}
    for thread in (task for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(OSError):  # the thread has ended
            nanoseconds = int((thread / "schedstat").read_text().split()[0])
            sleeps = re.search(r"^voluntary_ctxt_switches:\s+(\d+)", (thread / "status").read_text(), re.M)[1]
            counters[thread] = nanoseconds / 1000, int(sleeps)
    return counters


class Costs(contextlib.AbstractContextManager):
    """Counts from its creation until stop(). `traces` adds system calls, if `perf` may trace them."""

    def __init__(self, pids, traces):
        self._pids = pids
        self._perf = traces and shutil.which("perf") and subprocess.Popen(
            ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", ",".join(map(str, pids))],
            stderr=subprocess.PIPE, text=True)
        self._before = thread_counters(pids)
        self._began = time.monotonic()

    def __exit__(self, *error):
        if self._perf:
            self._perf.kill()
            self._perf.wait()

    def stop(self):
        """Returns "cpu_us", "wakeups" and if possible "syscalls", each per second."""
        seconds = time.monotonic() - self._began
        after = thread_counters(self._pids)
        costs = {name: sum(now[index] - self._before.get(thread, (0, 0))[index] for thread, now in after.items()) / seconds
                 for index, name in enumerate(["cpu_us", "wakeups"])}
        if self._perf:
            self._perf.send_signal(signal.SIGINT)
            if count := re.search(r"^(\d+),", self._perf.communicate()[1], re.M):
                costs["syscalls"] = int(count[1]) / seconds
        return costs
