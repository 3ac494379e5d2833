"""Runs Mosquitto, the broker with which the MQTT tests compare Segue."""

import contextlib
import shutil
import socket
import subprocess

from cluster import eventually
from ports import reserve_port

PROGRAM = shutil.which("mosquitto") or shutil.which("mosquitto", path="/usr/sbin")


@contextlib.contextmanager
def running_mosquitto(directory, more_settings="", port=None):
    """Yields the host:port of a Mosquitto that admits everyone and stores nothing."""
    port = port or reserve_port("127.0.0.1")
    settings = directory / "mosquitto.conf"
    settings.write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\nset_tcp_nodelay true\n"
                        "max_queued_messages 0\nqueue_qos0_messages true\nmax_inflight_messages 1000\n"
                        "allow_duplicate_messages true\n" + more_settings)
    with open(directory / "mosquitto.log", "w") as log:
        process = subprocess.Popen([PROGRAM, "-c", settings], stdout=log, stderr=log)

    def listens():
        assert process.poll() is None, (directory / "mosquitto.log").read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        eventually(listens)
        yield f"127.0.0.1:{port}"
    finally:
        process.kill()
        process.wait()
