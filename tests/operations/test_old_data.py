"""Data directories and backups of commit 0e2bdcbc must open, and older ones must be left alone.

That commit's programs wrote the archive. It has the directories of two killed nodes, with messages in segments and in
the WAL, an online and an offline backup of them, and their exported definitions.
"""

import contextlib
import json
import sqlite3
import subprocess
import tarfile
from pathlib import Path

import pytest

from cluster import TIMEOUT

MESSAGES = {"orders": "a\nb\nc\n", "jobs": "a\nb\n", "short": "b\n", "dead": "a\n", "later": "x\n"}


@pytest.fixture
def old(make_cluster):
    """A stopped cluster whose directory holds the contents of the archive."""
    cluster = make_cluster(start=False, settings={"shards": 4})
    cluster.login = ("ann", "secret-password")
    with tarfile.open(Path(__file__).with_name("data_of_0e2bdcbc.tar.xz")) as archive:
        archive.extractall(cluster.directory)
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


@pytest.mark.parametrize("source", ["data", "online", "offline"])
def test_old_data_opens(old, source):
    data = old.directory / "data"
    if source != "data":
        data.rename(old.directory / "unused")
        old.segue("restore", old.directory / source, data)
    before = contents(data)
    old.segue("check", data)
    old.segue("check", "--repair", data)
    assert contents(data) == before

    expected = json.loads((old.directory / "definitions.json").read_text())
    del expected["segue_definitions"]  # the version of the document
    for converted in (False, True):
        old.start_all()
        found = json.loads(old.segue("definitions", "export"))
        assert includes(found, expected), found
        assert old.get("permissions/shop/ann")["write"] == "^c"
        assert old.get("queues/shop/carts")["durable"]
        if converted:
            for queue, bodies in MESSAGES.items():
                assert old.segue("consume", queue, "--until-empty") == bodies
        for name in ("r1", "n2", "n1"):
            assert old.stop(name) == 0
        old.segue("check", data)
        with contextlib.closing(sqlite3.connect(data / "n2/catalog.db")) as catalog:
            assert catalog.execute("PRAGMA user_version").fetchone() == (7,)


def test_an_older_directory_is_refused_and_left_unchanged(old):
    with contextlib.closing(sqlite3.connect(old.data_dir("n1") / "catalog.db")) as catalog:
        catalog.execute("PRAGMA user_version=5")
    before = contents(old.directory / "data")
    node = subprocess.run(old.command("n1"), capture_output=True, text=True, timeout=TIMEOUT)
    assert node.returncode != 0
    assert "catalog.db: has format version 5 from an early Segue" in node.stderr
    assert contents(old.directory / "data") == before

    # The repair must not even fix what it takes for damage.
    (old.data_dir("n1") / "shards/3/checkpoint").write_bytes(b"an unknown format")
    before = contents(old.directory / "data")
    assert "early Segue" in old.segue("check", "--repair", old.data_dir("n1"), code=1)
    assert contents(old.directory / "data") == before
