"""`--check` warns of a valid configuration whose message limit the cluster cannot keep."""

import subprocess

import pytest

from cluster import TIMEOUT, Cluster, SingleProcess

PROGRAMS = [(Cluster, "n1"), (Cluster, "r1"), (SingleProcess, "r1")]


def warnings(make_cluster, kind, name, message_mib, memory_limit):
    room = f"{message_mib + 1}MiB"
    cluster = make_cluster(start=False, kind=kind, nodes=1, settings={
        "memory_limit": memory_limit,
        "limits": {"max_message_bytes": f"{message_mib}MiB", "max_frame_bytes": f"{message_mib}MiB",
                   "publish_credit_bytes": room, "node_publish_window_bytes": room},
        "storage": {"wal_file_bytes": room, "checkpoint_wal_bytes": "2GiB"}})
    result = subprocess.run([*cluster.command(name), "--check"], capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == 0 and " is valid: " in result.stdout, result.stderr
    return result.stderr


@pytest.mark.parametrize("kind, name", PROGRAMS)
def test_a_message_limit_that_is_too_large_for_the_memory(make_cluster, kind, name):
    assert warnings(make_cluster, kind, name, 128, "1GiB") == ""
    text = warnings(make_cluster, kind, name, 128, "512MiB")
    for member in "node n1", "router r1":
        assert f"warning: the memory_limit of {member} (512MiB) is too small" in text
    assert "raise it to 1GiB" in text


def test_a_message_limit_that_is_too_large_for_the_log(make_cluster):
    assert warnings(make_cluster, Cluster, "n1", 1023, "8GiB") == ""
    assert "lower it to 1023MiB" in warnings(make_cluster, Cluster, "n1", 1024, "8GiB")
