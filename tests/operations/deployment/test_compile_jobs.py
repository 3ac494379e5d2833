"""The build limits its parallel compilers by the available memory. See scripts/cmake/compile_jobs.cmake."""

import subprocess

import pytest

from cluster import SOURCE

GIB = 1 << 30
V1_UNLIMITED = 9223372036854771712


@pytest.mark.parametrize("available_gib, cgroup, limits, jobs", [
    (1, None, {}, 1),
    (4.9, None, {}, 1),
    (5, None, {}, 2),
    (64, "0::/", {}, 31),
    (64, "0::/", {"memory.max": 8 * GIB}, 3),
    (5, "0::/", {"memory.max": 8 * GIB}, 2),
    (64, "0::/a/b", {"a/memory.max": 8 * GIB, "a/b/memory.max": "max", "c/memory.max": GIB}, 3),
    (64, "0::/a/b", {"a/memory.max": 16 * GIB, "a/b/memory.max": 8 * GIB}, 3),
    (64, "5:cpu:/c\n4:memory:/a\n0::/", {"memory/memory.limit_in_bytes": V1_UNLIMITED,
                                         "memory/a/memory.limit_in_bytes": 8 * GIB,
                                         "memory/c/memory.limit_in_bytes": GIB}, 3),
    (64, "4:memory:/docker/not-mounted", {"memory/memory.limit_in_bytes": 8 * GIB}, 3),
])
def test_the_lowest_limit_decides(tmp_path, available_gib, cgroup, limits, jobs):
    files = {f"sys/fs/cgroup/{name}": limit for name, limit in limits.items()}
    files["proc/meminfo"] = f"MemTotal: 999999999 kB\nMemAvailable: {int(available_gib * GIB) // 1024} kB"
    if cgroup:
        files["proc/self/cgroup"] = cgroup
    files["script.cmake"] = f"""include("{SOURCE}/scripts/cmake/compile_jobs.cmake")
                                segue_compile_jobs(jobs "{tmp_path}")
                                message(STATUS ${{jobs}})"""
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{content}\n")
    assert subprocess.check_output(["cmake", "-P", tmp_path / "script.cmake"], text=True) == f"-- {jobs}\n"
