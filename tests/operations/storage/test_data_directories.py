"""Replacing or deleting a node's data directory must not lose messages silently."""

import json
import shutil
import subprocess

import pytest

from cluster import BIN, TIMEOUT, eventually

pytestmark = pytest.mark.slow


def ready(cluster):
    """Waits until the queue "q" is served and has messages, and returns their number."""
    return eventually(lambda: json.loads(cluster.segue("queue", "show", "q", "--json")).get("messages_ready"))


def publish(cluster, body="message"):
    cluster.segue("publish", "--queue", "q", stdin=body)


def start(cluster, node="n1"):
    cluster.start(node, wait=False)
    cluster.wait_for_log(node, "event=node_ready ")


def put_back(cluster, copy):
    shutil.rmtree(cluster.data_dir("n1"))
    shutil.copytree(copy, cluster.data_dir("n1"))


@pytest.fixture
def single(make_cluster):
    """A cluster of one node, with one message in the queue "q"."""
    cluster = make_cluster(nodes=1, settings={"shards": 1})
    cluster.segue("queue", "declare", "q")
    publish(cluster)
    return cluster


@pytest.mark.parametrize("crash", [False, True])
def test_an_old_copy_is_refused_until_the_loss_is_accepted(single, crash):
    directory = single.data_dir("n1")
    if crash:  # the copy is a snapshot from the run that crashes
        single.pause("n1")
        copy = shutil.copytree(directory, single.directory / "copy")
        single.resume("n1")
    else:
        assert single.stop("n1") == 0
        copy = shutil.copytree(directory, single.directory / "copy")
        start(single)
    publish(single)
    if crash:
        # Each change shows that the previous update, which includes the file beside the directory, has ended.
        for _ in range(3):
            before = (directory / "log_ends").read_text()
            publish(single)
            eventually(lambda: (directory / "log_ends").read_text() != before)
        single.kill("n1")
    else:
        assert single.stop("n1") == 0
    put_back(single, copy)

    for _ in range(2):
        single.start("n1", wait=False)
        single.wait_for_log("n1", "event=node_ready |event=node_not_started ")
        assert "is an old copy" in single.log("n1")
        assert str(directory / "restored") in single.log("n1")
        assert single.processes.pop("n1").wait(TIMEOUT) == 73

    (directory / "restored").touch()
    start(single)
    eventually(lambda: not (directory / "restored").exists())
    single.kill("n1")
    start(single)
    assert ready(single) == 1


def test_a_copy_that_lacks_nothing_starts(single):
    assert single.stop("n1") == 0
    put_back(single, shutil.copytree(single.data_dir("n1"), single.directory / "copy"))
    start(single)
    assert ready(single) == 1


def test_a_restored_backup_starts_without_errors(single):
    single.segue("backup", "--online", single.directory / "backup")
    publish(single)
    assert single.stop("n1") == 0
    shutil.rmtree(single.data_dir("n1"))
    single.segue("restore", single.directory / "backup/n1", single.data_dir("n1"))
    for _ in range(2):
        start(single)
        assert ready(single) == 1
        eventually(lambda: not (single.data_dir("n1") / "restored").exists())
        assert single.stop("n1") == 0
        assert " ERROR " not in single.log("n1")


def test_the_check_of_a_backup_counts_the_messages_in_its_wal(single):
    single.segue("publish", "--queue", "q", "--lines", stdin="message\n" * 499)
    backup = single.directory / "backup"
    single.segue("backup", "--online", backup)
    assert ", 500 messages, " in single.segue("check", backup)
    totals = json.loads(single.segue("check", backup, "--json"))
    assert (totals["messages"], totals["log_messages"]) == (0, 500)


@pytest.fixture
def quarantined(make_cluster):
    """A cluster whose node n2 owns all shards, and has quarantined a message."""
    cluster = make_cluster(settings={"shards": 2})
    for shard in range(2):
        cluster.segue("shard", "move", shard, "n2", "--wait")
    cluster.segue("queue", "declare", "q")
    publish(cluster, "damaged-body")
    publish(cluster)
    assert cluster.stop("n2") == 0
    [segment] = cluster.data_dir("n2").glob("shards/*/queues/*/*.data")
    segment.write_bytes(segment.read_bytes().replace(b"damaged-body", b"DAMAGED-BODY"))
    start(cluster, "n2")
    assert cluster.segue("consume", "q", "--count", 1) == "message\n"
    eventually(lambda: any(node.get("quarantined") for node in json.loads(cluster.segue("status", "--json"))["nodes"]))
    return cluster


def notes(cluster, *arguments):
    """Runs the `segue` command, which must succeed, and returns its standard error."""
    process = cluster.spawn(*arguments, stderr=subprocess.PIPE)
    errors = process.communicate(timeout=TIMEOUT)[1]
    assert process.returncode == 0, errors
    return errors


@pytest.mark.parametrize("apply", [False, True])
def test_removing_a_node_reports_its_quarantine_file(quarantined, apply):
    warning = "n2 has 1 damaged message in the file `quarantine`"
    if apply:
        smaller = quarantined.directory / "smaller.yaml"
        smaller.write_text(json.dumps(quarantined.config | {"nodes": quarantined.config["nodes"][:1]}))
        assert warning in notes(quarantined, "cluster", "apply", smaller, "--wait")
    else:
        assert warning in notes(quarantined, "node", "drain", "n2", "--wait")
        assert warning in notes(quarantined, "node", "remove", "n2")
    assert quarantined.processes.pop("n2").wait(TIMEOUT) == 0
    assert f"event=quarantine_left_behind path={quarantined.data_dir('n2')}/quarantine " in quarantined.log("n2")
    assert "can be deleted" not in quarantined.log("n2")


def test_removing_a_stopped_node_says_to_look_for_a_quarantine_file(cluster):
    assert "quarantine" not in notes(cluster, "node", "drain", "n2", "--wait")
    assert cluster.stop("n2") == 0
    cluster.wait_for_log("r1", "event=node_down node=n2 ")
    assert "n2 is down and may have damaged messages" in notes(cluster, "node", "remove", "n2")


def test_a_file_system_without_hard_links_is_reported_at_startup(make_cluster, monkeypatch):
    cluster = make_cluster(nodes=1)
    assert "event=no_hard_links " not in cluster.log("n1")
    cluster.stop("n1")
    monkeypatch.setenv("LD_PRELOAD", str(BIN.parent / "tests/libsegue_failing_sync.so"))
    monkeypatch.setenv("ASAN_OPTIONS", "verify_asan_link_order=0", prepend=":")
    monkeypatch.setenv("SEGUE_TEST_NO_LINKS", "1")
    start(cluster)
    assert "event=no_hard_links " in cluster.log("n1")
    assert not list(cluster.data_dir("n1").glob("*probe*"))
