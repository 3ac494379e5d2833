"""Pinned packages from npm. Their archives are fetched once, and kept in build/npm."""

import base64
import hashlib
import shutil
import subprocess
import tarfile

import pytest

from cluster import SOURCE

# A client for AMQP 1.0, and its dependencies.
RHEA = [
    ("rhea", "3.0.5", "Ye1gzqH9DoCGMTaSfLfGmDdoderMshyVU5rdFES+D3N1U5PASZcNCKqhWJJUOOj8INtdrIPOfDALrRcoRRL7jw=="),
    ("debug", "4.4.3", "RGwwWnwQvkVfavKVt22FGLw+xYSdzARwm0ru6DhTVA3umU5hZc28V3kO4stgYryrTlLpuvgI9GiijltAjNbcqA=="),
    ("ms", "2.1.3", "6FlzubTLZG3J2a/NVCAleEhjzq5oxgHyaCU9yYXvcLsvoVaHJq/s5xXI6/XXP6tz7R9xAOtHnSO/tXtF3WRTlA==")]


def open_package(name, version, digest):
    """Returns a package's archive, whose paths start with "package/". `digest` is its SHA-512 in Base64."""
    archive = SOURCE / f"build/npm/{name.lstrip('@').replace('/', '-')}-{version}.tgz"

    def is_intact():
        return archive.exists() and hashlib.sha512(archive.read_bytes()).digest() == base64.b64decode(digest)

    if not is_intact():
        if not shutil.which("npm"):
            pytest.skip("needs npm on PATH")
        archive.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["npm", "pack", "--silent", f"{name}@{version}"], cwd=archive.parent, check=True, timeout=300)
        assert is_intact()
    return tarfile.open(archive)


def install_packages(directory, packages):
    """Unpacks packages into `directory`/node_modules. Each is given by the arguments of open_package()."""
    (directory / "node_modules").mkdir()
    for name, version, digest in packages:
        with open_package(name, version, digest) as package:
            package.extractall(directory)
        (directory / "package").rename(directory / "node_modules" / name)
