"""A replicated cluster and three etcd members, each process on its own machine."""

import contextlib
import shutil
import subprocess

from cluster import Cluster, eventually, fetch
from network import Network

SHARDS = 4
ETCD_MEMBERS = ["e1", "e2", "e3"]


class Testbed(Cluster):
    """Extends Cluster with a network, a small tmpfs per node, and etcd members that are processes like the others.

    All timeouts have their default values.
    """

    def __init__(self, directory, nodes):
        super().__init__(directory, nodes=nodes, routers=2, slow_disks=True, settings={
            "shards": SHARDS,
            # Small files make checkpoints, WAL recycling and garbage collection frequent.
            "storage": {"wal_file_bytes": "1MiB", "wal_reserve_bytes": "1MiB", "checkpoint_wal_bytes": "4MiB",
                        "segment_bytes": "128KiB", "free_disk_limit": "4MiB"},
            "limits": {"max_message_bytes": "64KiB", "max_frame_bytes": "512KiB"},
            "security": {"insecure": True},
        })
        self.nodes, self.routers = ([entry["id"] for entry in self.config[role]] for role in ("nodes", "routers"))
        self.etcd_members = ETCD_MEMBERS
        self.machines = ETCD_MEMBERS + self.nodes + self.routers
        self.network = Network(self.machines)
        for entry in self.config["nodes"] + self.config["routers"]:
            entry["endpoint"] = f"tcp://{self.network.address[entry['id']]}:5680"
            entry["metrics_listen"] = f"{self.network.address[entry['id']]}:15692"
        self.amqp_addresses = [(self.network.address[name], 5672) for name in self.routers]
        for entry, (host, port) in zip(self.config["routers"], self.amqp_addresses):
            entry["amqp_listen"] = f"{host}:{port}"
        for entry in self.config["nodes"]:
            entry["data_dir"] = str(self.data_dir(entry["id"]))
        self.config["replication"] = {"factor": 3, "etcd": {"endpoints": [self._url(name) for name in ETCD_MEMBERS]}}
        self.write_config()
        for name in ETCD_MEMBERS + self.nodes:
            self._disk(name).mkdir(parents=True)
            size = "96m" if name in self.nodes else "512m"
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", name, self._disk(name)], check=True)

    def _url(self, member, port=2379):
        return f"http://{self.network.address[member]}:{port}"

    def _disk(self, name):
        return self.directory / "disks" / name

    def data_dir(self, name):
        return self._disk(name) / "data"

    def command(self, name):
        if name not in ETCD_MEMBERS:
            return self.network.enter(name) + super().command(name)
        client, peer = self._url(name), self._url(name, 2380)
        members = ",".join(f"{member}={self._url(member, 2380)}" for member in ETCD_MEMBERS)
        return self.network.enter(name) + [
            "etcd", f"--name={name}", f"--data-dir={self.data_dir(name)}", "--logger=zap", "--pre-vote",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={members}"]

    def etcd_leader(self):
        """Waits until all etcd members agree on a leader, and returns its name."""

        def probe():
            with contextlib.suppress(OSError):
                states = {name: fetch(f"{self.network.address[name]}:2379", "POST", "/v3/maintenance/status", {}).json
                          for name in ETCD_MEMBERS}
                leaders = {state.get("leader") for state in states.values()}
                return next((name for name, state in states.items()
                             if "header" in state and leaders == {state["header"]["member_id"]}), None)

        return eventually(probe)

    def fill_disk(self, node):
        with open(self._disk(node) / "filler", "wb", buffering=0) as filler, contextlib.suppress(OSError):
            while filler.write(bytes(1 << 20)):
                pass

    def heal(self):
        """Ends every fault, and starts the processes that are not running. Does not wait for them."""
        self.network.heal()
        for name in self.nodes:
            self.delay_syncs(name, 0)
        for name in self.machines:
            (self._disk(name) / "filler").unlink(missing_ok=True)
            if name in self.processes:
                self.resume(name)
            else:
                self.start(name, wait=False)

    def restart_relapsed_nodes(self):
        """Restarts each node that has been slow twice, because it would otherwise stay out for up to minutes."""
        for node in self.nodes:
            if self.log(node).count("event=node_slow ") > 1:
                self.restart(node, wait=False)

    def check_processes(self):
        """Fails if a process has exited by itself."""
        for name, process in self.processes.items():
            assert process.poll() is None, f"{name} exited with {process.returncode}:\n{self.log(name)[-2000:]}"

    def save_disks(self):
        """Copies the nodes' files out of their tmpfs, which disappears with the mount namespace."""
        for name in self.nodes:
            if self.data_dir(name).exists():
                shutil.copytree(self.data_dir(name), self.directory / "saved" / name)
