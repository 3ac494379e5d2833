"""`segue check` and `segue restore` accept a cluster's backup only if it has every node, from one run."""

import json
import re
import shutil
import subprocess

import pytest

from cluster import TIMEOUT
from cluster_helpers import back_up_online

pytestmark = [pytest.mark.slow, pytest.mark.separate_processes]


def stop(cluster):
    for name in list(cluster.processes):
        cluster.kill(name)


def backup_ids(output):
    return re.findall(r"as of [-0-9]+ [:0-9]+ UTC \(backup id ([0-9a-f]{16})\)", output)


def expect_refusal(cluster, backup, text):
    """Expects both commands to refuse `backup` with `text`, and returns the output of the check."""
    restore = cluster.spawn("restore", backup, cluster.directory / "refused", stderr=subprocess.PIPE)
    assert text in restore.communicate(timeout=TIMEOUT)[1]
    assert restore.returncode == 1
    assert not (cluster.directory / "refused").exists()
    output = cluster.segue("check", backup, code=1)
    assert text in output and "1 problem," in output
    return output


@pytest.mark.parametrize("replicas, is_online", [(None, True), (None, False), (3, True), (3, False)])
def test_an_incomplete_or_mixed_backup_is_refused(make_cluster, replicas, is_online):
    cluster = make_cluster(nodes=3, replicas=replicas, settings={"shards": 3})
    cluster.segue("queue", "declare", "q")
    monday, tuesday = backups = [cluster.directory / "monday", cluster.directory / "tuesday"]
    if is_online:
        for backup in backups:
            back_up_online(cluster, backup)
    cluster.stop("n2")  # a kill could come before its first write of catalog.db, which lists the nodes
    stop(cluster)
    if not is_online:
        for backup in backups:
            cluster.segue("backup", cluster.directory / "data", backup)
    ids = backup_ids(cluster.segue("check", monday))
    assert ids == [ids[0]] * 3
    assert backup_ids(cluster.segue("restore", monday, cluster.directory / "complete")) == ids

    # Without a shared volume, each machine has only its own node's part.
    for node in ("n1", "n3"):
        shutil.rmtree(monday / node)
    assert str(monday / "n2") in expect_refusal(cluster, monday, "has no backup of nodes n1, n3.")
    assert backup_ids(cluster.segue("check", monday / "n2")) == ids[:1]
    assert json.loads(cluster.segue("check", monday / "n2", "--json"))["backups"][0]["backup_id"] == ids[0]
    assert backup_ids(cluster.segue("restore", monday / "n2", cluster.directory / "one/n2")) == ids[:1]
    assert "0 problems" in cluster.segue("check", cluster.directory / "one")  # a data directory, not a backup

    (tuesday / "n1").rename(monday / "n1")
    (tuesday / "n3").rename(monday / "n3")
    assert len(set(backup_ids(expect_refusal(cluster, monday, "mixes different backups: n1 as of")))) == 2


def test_an_online_backup_prints_the_id_that_its_nodes_record(cluster):
    printed = re.search("backup id (.*)", cluster.segue("backup", "--online", cluster.directory / "backup"))[1]
    assert set(backup_ids(cluster.segue("check", cluster.directory / "backup"))) == {printed}
