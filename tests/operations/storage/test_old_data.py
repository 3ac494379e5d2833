"""Data directories and backups of commit ec17856e or later must open, and older formats must be left alone.

write_old_data.py wrote each archive with the programs of its version. An archive has the directories of two killed
nodes, with messages in segments and in the WAL, backups of them, and their exported definitions.
"""

import contextlib
import json
import sqlite3
import subprocess
import tarfile
from pathlib import Path

import pytest

from cluster import TIMEOUT

pytestmark = pytest.mark.slow

VERSIONS = sorted(path.name[len("data_of_"):-len(".tar.xz")] for path in Path(__file__).parent.glob("data_of_*.tar.xz"))


def unpack(make_cluster, version, source="data"):
    """Returns a stopped cluster with the archive's data directories, or else restored from the backup `source`."""
    cluster = make_cluster(start=False, settings={"shards": 4})
    cluster.login = ("ann", "secret-password")
    with tarfile.open(Path(__file__).with_name(f"data_of_{version}.tar.xz")) as archive:
        archive.extractall(cluster.directory)
    if source != "data":
        (cluster.directory / "data").rename(cluster.directory / "unused")
        cluster.segue("restore", cluster.directory / source, cluster.directory / "data")
    return cluster


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def includes(found, expected):
    """Compares JSON values, but allows `found` to have more keys."""
    if isinstance(expected, dict):
        return all(key in found and includes(found[key], value) for key, value in expected.items())
    if isinstance(expected, list):
        return len(found) == len(expected) and all(map(includes, found, expected))
    return found == expected


def in_current_format(definitions):
    """Converts an export in the format that Segue had before it adopted RabbitMQ's schema."""
    if definitions.pop("segue_definitions", None):
        for binding in definitions["bindings"]:
            binding.update(source=binding.pop("exchange"), destination=binding.pop("queue"), destination_type="queue")
        for policy in definitions["policies"]:
            policy["apply-to"] = policy.pop("apply_to")
            if not policy["inherit"]:
                del policy["inherit"]
    return definitions


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("source", ["data", "online"])
@pytest.mark.parametrize("version", VERSIONS)
def test_old_data_opens(make_cluster, version, source, restart):
    old = unpack(make_cluster, version, source)
    before = contents(old.directory / "data")
    old.segue("check", old.directory / "data")
    old.segue("check", "--repair", old.directory / "data")
    assert contents(old.directory / "data") == before
    old.start_all()
    if restart:  # reads the files that this version writes in their place
        for name in ("r1", "n2", "n1"):
            assert old.stop(name) == 0
        old.start_all()
    expected = in_current_format(json.loads((old.directory / "definitions.json").read_text()))
    assert includes(json.loads(old.segue("definitions", "export")), expected)
    assert old.get("permissions/shop/ann")["write"] == "^c"
    # The history is older than a query can reach, so check only that the nodes can read it.
    assert "history_discarded" not in old.log("n1") + old.log("n2")

    def consume(queue, *options):
        return " ".join(old.segue("consume", queue, "--until-empty", *options).split())

    # Messages 1 and 2 are in segments. Message 3, the ack of a1 and the late reader's position are only in the WAL.
    assert consume("plain") == "b1 c1 a2 b2 c2 a3 b3 c3"
    assert consume("stream", "--reader", "early") == "b1 c1 a2 b2 c2 a3 b3 c3"
    assert consume("stream", "--reader", "late") == "c1 a2 b2 c2 a3 b3 c3"
    assert consume("stream", "--from", "first") == "a1 b1 c1 a2 b2 c2 a3 b3 c3"
    assert consume("priority") == "c1 c2 c3 a1 b1 a2 b2 a3 b3"
    assert len(old.get("queues/%2F/partitioned")["partitions"]) == 4
    for queue in ("quorum", "fair", "partitioned"):
        in_order_of_keys = sorted(consume(queue).split(), key=lambda body: body[0])
        assert " ".join(in_order_of_keys) == "a1 a2 a3 b1 b2 b3 c1 c2 c3", queue
    dead = [json.loads(line) for line in old.segue("consume", "dead", "--until-empty", "--ndjson").splitlines()]
    assert [(letter["payload"], letter["properties"]["headers"]["x-first-death-queue"]) for letter in dead] == [
        (body, "short") for body in "123"]
    assert old.get("queues/%2F/later")["messages_delayed"] == 3


@pytest.mark.parametrize("version", VERSIONS)
def test_an_old_backup_is_checked_for_missing_nodes(make_cluster, version):
    old = unpack(make_cluster, version)
    backup = old.directory / "online"
    assert "backup of node n2" in old.segue("check", backup)
    (backup / "n2").rename(old.directory / "elsewhere")
    assert "has no backup of node n2." in old.segue("check", backup, code=1)


def test_an_older_directory_is_refused_and_left_unchanged(make_cluster):
    old = unpack(make_cluster, VERSIONS[0])
    with contextlib.closing(sqlite3.connect(old.data_dir("n1") / "catalog.db")) as catalog:
        catalog.execute("PRAGMA user_version=6")
    before = contents(old.directory / "data")
    node = subprocess.run(old.command("n1"), capture_output=True, text=True, timeout=TIMEOUT)
    assert node.returncode == 73
    assert "catalog.db: has format version 6, but this program reads version 7. Use the earlier Segue" in node.stderr
    assert contents(old.directory / "data") == before

    # The repair must not even fix what it takes for damage.
    (old.data_dir("n1") / "shards/3/checkpoint").write_bytes(b"an unknown format")
    before = contents(old.directory / "data")
    assert "earlier Segue" in old.segue("check", "--repair", old.data_dir("n1"), code=1)
    assert contents(old.directory / "data") == before
