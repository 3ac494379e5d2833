"""A fixture for clusters whose disks can fill. Each node gets a small tmpfs, which needs permission to mount."""

import contextlib
import signal
import subprocess

import pytest

from cluster import eventually

STORAGE = {"free_disk_limit": "16MiB", "checkpoint_wal_bytes": "4MiB"}


@pytest.fixture
def on_disks(make_cluster):
    """Returns a function that starts a cluster whose nodes have disks of the given sizes in MiB."""
    mounted = []

    def make(*sizes, settings=None, **options):
        settings = {"shards": 3, "storage": STORAGE} | (settings or {})
        cluster = make_cluster(start=False, nodes=len(sizes), settings=settings, **options)
        for number, size in enumerate(sizes, 1):
            directory = cluster.data_dir(f"n{number}")
            directory.mkdir(parents=True)
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}m,mode=700", "segue", directory]).returncode:
                pytest.skip("cannot mount a tmpfs")
            mounted.append(directory)
        cluster.start_all()
        return cluster

    yield make
    for directory in mounted:
        subprocess.run(["umount", "--lazy", directory], check=True)


@contextlib.contextmanager
def disk_alarm(cluster, node="n1"):
    """Raises free_disk_limit above the free space, which needs no small disk."""
    def set_limit(limit):
        cluster.config["storage"]["free_disk_limit"] = limit
        cluster.write_config()
        cluster.processes.get(node, cluster.processes["r1"]).send_signal(signal.SIGHUP)
        eventually(lambda: cluster.get(f"nodes/{node}")["disk_free_alarm"] == (limit != "0"))

    set_limit("16TiB")
    try:
        yield
    finally:
        set_limit("0")
