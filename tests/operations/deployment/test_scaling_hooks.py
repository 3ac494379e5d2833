"""Runs the script of the chart's scaling Jobs against a local cluster. The nodes are called n-0, n-1 and so on."""

import json
import os
import subprocess

import pytest

from cluster import BIN, SOURCE, TIMEOUT, eventually

pytestmark = pytest.mark.slow


class Release:
    """A cluster of three nodes, beside which two more are running."""

    def __init__(self, cluster, directory):
        self.cluster, self.directory, self.nodes = cluster, directory, cluster.config["nodes"]
        for number, node in enumerate(self.nodes):
            node["id"] = f"n-{number}"
        cluster.config["nodes"] = self.nodes[:3]
        cluster.write_config()
        (directory / "admin-password").write_text("secret")
        cluster.environment["SEGUE_ADMIN_PASSWORD_FILE"] = str(directory / "admin-password")
        cluster.login = ("admin", "secret")
        cluster.start_all()
        cluster.config["nodes"] = self.nodes
        cluster.write_config()
        for name in "n-3", "n-4":
            cluster.start(name, wait=False)

    def run(self, stage, replicas):
        script = (SOURCE / "deploy/helm/segue/scale.sh").read_text()
        for path in "/etc/segue/secrets", "/run/segue/":
            script = script.replace(path, f"{self.directory}/")
        variables = {"PATH": f"{BIN}:{os.environ['PATH']}", "REPLICAS": str(replicas), "NODE_SERVICE": "n",
                     "METRICS_URL": f"http://{self.cluster.address(listener='metrics')}/metrics",
                     "CLUSTER_FILE": json.dumps(self.cluster.config | {"nodes": self.nodes[:replicas]}),
                     "SEGUE_ROUTER": self.cluster.endpoint()}
        # `timeout` ends the script's children too.
        subprocess.run(["timeout", str(TIMEOUT), "sh", "-c", script, "scale.sh", stage], env=variables, check=True)

    def scale(self, replicas):
        for stage in "before", "after":
            self.run(stage, replicas)

    def states(self):
        return {node["name"]: node["draining"] for node in self.cluster.get("nodes")}

    def homes(self):
        return [shard["node"] for shard in self.cluster.shards()]


@pytest.mark.parametrize("replicas", [None, 3])
def test_nodes_leave_and_return_with_their_old_data(make_cluster, tmp_path, replicas):
    release = Release(cluster := make_cluster(start=False, nodes=5, replicas=replicas), tmp_path)
    queues, sent = [f"q{number}" for number in range(8)], ""
    for queue in queues:
        cluster.segue("queue", "declare", queue)
        cluster.segue("binding", "create", "amq.fanout", queue)
    for count in 5, 3, 5:
        release.scale(count)
        eventually(lambda: set(release.homes()) == set(release.states()) == {f"n-{number}" for number in range(count)})
        cluster.segue("publish", "--exchange", "amq.fanout", "--confirm", "--body", count)
        sent += f"{count}\n"
        for name in ("n-3", "n-4") if count == 3 else ():
            assert cluster.processes[name].wait(TIMEOUT) == 0
            (cluster.data_dir(name) / "quarantine").touch()
            cluster.start(name, wait=False)
    assert (cluster.data_dir("n-4") / "quarantine").exists()
    assert [cluster.segue("consume", queue, "--count", "3", "--ack") for queue in queues] == [sent] * len(queues)


def test_only_the_jobs_own_drain_is_cancelled_and_other_releases_need_no_password(make_cluster, tmp_path):
    release = Release(cluster := make_cluster(start=False, nodes=5), tmp_path)
    release.scale(5)
    cluster.segue("node", "drain", "n-2", "--wait")
    # A Job that has timed out leaves its drain behind.
    cluster.config["nodes"] = release.nodes[:3]
    cluster.write_config()
    cluster.api("PUT", "queues/%2F/everywhere", {"durable": True, "arguments": {"x-partitions": 8}})
    cluster.segue("publish", "--queue", "everywhere", "--lines", "--confirm", stdin=("x" * 1000 + "\n") * 2000)
    cluster.segue("cluster", "apply", cluster.config_file, "--automatic", "--rate", "1KiB")
    assert release.states()["n-3"]

    release.scale(5)
    assert [name for name, is_draining in release.states().items() if is_draining] == ["n-2"]
    cluster.segue("shard", "move", release.homes().index("n-3"), "n-0", "--wait")
    homes = release.homes()
    (tmp_path / "admin-password").unlink()
    release.scale(5)
    assert release.homes() == homes and release.states()["n-2"]
