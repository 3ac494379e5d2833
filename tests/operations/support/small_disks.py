"""A fixture for clusters whose disks can fill. Each node gets a small tmpfs, which needs permission to mount."""

import subprocess

import pytest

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
