"""Runs programs that use real client libraries with their default settings, and waits until they work again."""

import contextlib
import subprocess
import sys
import time
from pathlib import Path

from cluster import eventually
from npm_packages import RHEA, install_packages

HERE = Path(__file__).parent
PACKAGES = [
    ("mqtt", "5.18.1", "TO1PjNpBXTyOIorixGlY327yBpCnT73Fz68FuIS8dxPMypoJ7gqXz4shJG05dNrToSnAJFQtPi5SNxeuvtMJbg=="),
    ("stompit", "1.0.0", "He+ZV41LyCs4WNpMT9WFAuhQ6cUNhzfa+PsRlf7qxGIfMhDCUncnD9V7Cwvo8tzvpnwVyRB2BDG3R7I2Gbv4Ww=="),
    ("qs", "6.9.7", "IhMFgUmuNpyRfxA90umL7ByLlgRXu6tIfKPpF5TmcfRLlLCckfP/g3IQmju6jjpu+Hh8rA+2p6A27ZSPOOHdKw=="),
    *RHEA]
# By the listener that they use. The queue "rhea" must exist.
NODE_CLIENTS = {"mqtt": ["mqtt_js", "mqtt_js_5", "mqtt_js_kept"], "stomp": ["stompit_queue", "stompit_topic"],
                "amqp": ["rhea"]}
PYTHON_CLIENTS = {"mqtt": ["paho"], "amqp": ["kombu"]}


class ReconnectingClients(contextlib.ExitStack):
    """Starts the clients for each listener in `ports`. Each prints the time at which its messages were sent."""

    def __init__(self, directory, ports):
        super().__init__()
        self.directory, self.processes = directory, {}
        directory.mkdir()
        install_packages(directory, PACKAGES)
        (directory / "client.js").write_text((HERE / "reconnecting_client.js").read_text())
        for listener, port in ports.items():
            for kind in NODE_CLIENTS[listener]:
                self.start(kind, "node", directory / "client.js", kind, port)
            for kind in PYTHON_CLIENTS.get(listener, ()):
                self.start(kind, sys.executable, "-B", HERE / "reconnecting_client.py", kind, port)
        self.start("mosquitto_sub", "mosquitto_sub", "-h", "127.0.0.1", "-p", ports["mqtt"], "-V", "5", "-t", "paho")

    def start(self, name, *command):
        with open(self.directory / f"{name}.out", "w") as output, open(self.directory / f"{name}.err", "w") as errors:
            self.processes[name] = process = subprocess.Popen(list(map(str, command)), stdout=output, stderr=errors)
        self.callback(process.wait)
        self.callback(process.kill)

    def wait_until_working(self):
        """Waits until each client has received a message that was sent after this call began."""
        start_ms = 1000 * time.time()
        for name, process in self.processes.items():
            def has_received():
                assert process.poll() is None, f"{name} has exited:\n" + (self.directory / f"{name}.err").read_text()
                lines = (self.directory / f"{name}.out").read_text().split()
                return any(line.isdigit() and int(line) > start_ms for line in lines)

            eventually(has_received)
