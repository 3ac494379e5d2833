#!/usr/bin/python3
"""Measures the memory of idle MQTT devices, and prints it as JSON for report.py."""

import argparse
import contextlib
import json
import re
import resource
import ssl
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "operations/support"))
import mqtt_client  # noqa: E402
from cluster import SingleProcess, make_certificate, running_cluster  # noqa: E402

DEVICES = {"mqtt": 15_000, "mqtt-tls": 10_000}
# The time in which the broker returns temporary memory to the system.
SETTLE_SECONDS = 8


def describe(devices, has_tls):
    return (f"The resident memory of `segue-server` with {devices:,} MQTT 3.1.1 devices{' over TLS' * has_tls}. "
            "Each has a kept session and a subscription with QoS 1. The kernel's memory for sockets is not included.")


def memory_kib(cluster, field):
    """Returns a field of /proc/PID/status, such as VmRSS."""
    status = Path(f"/proc/{cluster.processes['r1'].pid}/status").read_text()
    return int(re.search(rf"^{field}:\s+(\d+)", status, re.MULTILINE)[1])


def measure(directory, devices, has_tls):
    certificate = make_certificate(directory, "router", for_browser=True)  # P-256, as most devices use
    tls = ssl.create_default_context(cafile=certificate["certificate_file"]) if has_tls else None
    listener = "mqtts" if has_tls else "mqtt"
    router = {"memory_limit": "1GiB"} if has_tls else {}
    with running_cluster(directory, SingleProcess, production_defaults=True, mqtt=[listener], router=router,
                         settings={"tls": certificate}) as cluster, contextlib.ExitStack() as connections:
        address = cluster.address(listener=listener)
        time.sleep(SETTLE_SECONDS)
        empty = memory_kib(cluster, "VmRSS")
        for number in range(devices):
            device = mqtt_client.Client(address, f"device{number}", mqtt_client.V3, tls=tls, clean_start=False)
            connections.enter_context(device).subscribe(f"device/{number}/command", qos=1)
        time.sleep(SETTLE_SECONDS)
        return {"memory per device, KiB": (memory_kib(cluster, "VmRSS") - empty) / devices,
                "peak memory, MiB": memory_kib(cluster, "VmHWM") / 1024}


def main():
    parser = argparse.ArgumentParser(prog="./dev bench", description=__doc__)
    parser.add_argument("benchmark", choices=DEVICES)
    parser.add_argument("--devices", type=int, help="default: 15,000, or 10,000 with TLS")
    options = parser.parse_args()
    devices, has_tls = options.devices or DEVICES[options.benchmark], options.benchmark == "mqtt-tls"
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with tempfile.TemporaryDirectory() as directory:
        rows = {metric: {"Segue": [value]} for metric, value in measure(Path(directory), devices, has_tls).items()}
    print(json.dumps({"name": options.benchmark, "description": describe(devices, has_tls), "rows": rows}))


if __name__ == "__main__":
    main()
