"""Steps of an operator that the tests of several folders share."""

import shutil
import subprocess

from cluster import TIMEOUT, eventually


def outcome(cluster, *arguments):
    """Runs the `segue` command, and returns its exit code and all that it printed."""
    process = cluster.spawn(*arguments, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    output = process.communicate(timeout=90)[0]
    return process.returncode, output


def back_up_online(cluster, target):
    """Repeats the backup until it succeeds, because it fails if the replicas change meanwhile."""
    def attempt():
        shutil.rmtree(target, ignore_errors=True)
        return cluster.spawn("backup", "--online", target).wait(timeout=TIMEOUT) == 0

    eventually(attempt)


def add_node(cluster):
    """Starts the next node, adds it to the cluster without a rebalance, and returns its id."""
    node = f"n{len(cluster.config['nodes']) + 1}"
    endpoint = f"{cluster.endpoint('n1')}-{node}"
    cluster.config["nodes"].append({"id": node, "endpoint": endpoint, "metrics_listen": "127.0.0.1:0"})
    cluster.write_config()
    cluster.start(node, wait=False)
    cluster.segue("node", "add", node, endpoint, "--wait")
    return node


def heal(cluster):
    """Resumes or starts each process, and waits until each shard is served."""
    for entry in cluster.config["nodes"] + cluster.config["routers"]:
        cluster.resume(entry["id"]) if entry["id"] in cluster.processes else cluster.start(entry["id"], wait=False)
    cluster.wait_until_ready()
    if cluster.etcd:
        cluster.wait_until_in_sync()
