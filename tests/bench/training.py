#!/usr/bin/python3
"""Runs typical traffic through the servers in $SEGUE_BIN, which write their profiles when they stop.

scripts/optimize.sh calls this. The compiler then favours the code that these workloads run.
"""

import subprocess

from instructions import mqtt_load
from peers import BIN, WORKLOADS, Cluster, SingleProcess, reserve_port, running_cluster

AMQP = ("headline", "50-queues-ids", "work-queue", "fire-and-forget", "confirm-each-1", "confirm-each-50", "rpc-1",
        "rpc-50", "large", "workers-1", "workers-100", "get", "connect")
NATIVE = ("headline", "one-at-a-time")
SECONDS = 1


def run(adapter, address, workload):
    subprocess.run([BIN / "peer_load", adapter, address.rpartition(":")[2], workload.mode, f"seconds={SECONDS}",
                    *workload.settings.split()], check=True, stdout=subprocess.DEVNULL)


def main():
    for kind, replicas in (SingleProcess, None), (Cluster, None), (Cluster, 3):
        with running_cluster(kind=kind, nodes=replicas or 1, replicas=replicas, production_defaults=True, mqtt=True,
                             router={"endpoint": f"tcp://127.0.0.1:{reserve_port()}"}) as cluster:
            for name in AMQP:
                run("classic", cluster.address(listener="amqp"), WORKLOADS[name])
            for name in NATIVE:
                run("segue", cluster.endpoint(), WORKLOADS[name])
            mqtt_load(cluster, messages=1000, batch=1)
            mqtt_load(cluster, messages=10_000, batch=100)
            # A process writes its profile only if it exits normally. The router stops first, to drain its publishes.
            for name in sorted(cluster.processes, reverse=True):
                assert cluster.stop(name) == 0, cluster.log(name)


if __name__ == "__main__":
    main()
