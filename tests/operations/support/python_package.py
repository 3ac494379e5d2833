"""Installs Segue's Python client as a user would, so that tests see the current schema."""

import subprocess
import sys

from cluster import SOURCE


def install_client(directory):
    """Creates the package `segue` in `directory`."""
    subprocess.run([sys.executable, "-m", "pip", "--quiet", "--no-cache-dir", "install", "--no-build-isolation",
                    "--no-index", "--root-user-action=ignore", "--no-deps", "--target", directory,
                    SOURCE / "client/python"], check=True)
