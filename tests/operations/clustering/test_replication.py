"""Replication and failover, with real processes and a real etcd.

A busy machine can cause a failover at any time, so only tests that raise the failure timeout assume that there is none.
"""

import base64
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import threading

import pytest

from cluster import TIMEOUT, eventually, fetch

pytestmark = pytest.mark.slow(parts=3)

NODES = ["n1", "n2", "n3"]


@pytest.fixture
def make(make_cluster):
    """Returns a function that makes a cluster with a shard per node. Other arguments are `replication` settings."""

    def make(nodes=3, replicas=3, start=True, settings=None, **replication):
        settings = {"shards": nodes} | (settings or {})
        if replicas:
            settings["replication"] = {"failure_timeout": "750ms"} | replication
        return make_cluster(nodes=nodes, replicas=replicas, start=start, settings=settings)

    return make


def attempt(cluster, *arguments):
    """Runs the `segue` command, and returns its exit code, output and errors."""
    process = cluster.spawn(*arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    output, errors = process.communicate(timeout=TIMEOUT)
    return process.returncode, output, errors


def logged(cluster, event):
    return any(f"event={event} " in cluster.log(node) for node in NODES)


class Queues:
    """One queue on each shard, and the messages that were confirmed for each of them."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.messages = []
        self.names = {}
        for number in itertools.count():
            queue = json.loads(cluster.segue("queue", "declare", f"q{number}", "--json"))
            self.names.setdefault(queue["shard"], queue["name"])
            if len(self.names) == cluster.config["shards"]:
                break

    def publish(self, size=0):
        added = [f"message-{len(self.messages) + i:06}".ljust(size, ".") for i in range(100)]
        for name in self.names.values():
            self.cluster.segue("publish", "--queue", name, "--lines", stdin="\n".join(added) + "\n")
        self.messages += added

    def check(self):
        """Asserts that each queue has exactly the confirmed messages, in order."""
        for name in self.names.values():
            def browse():
                code, output, _ = attempt(self.cluster, "browse", name, "--ndjson", "--count", 100000)
                return code == 0 and [output]

            [output] = eventually(browse)
            assert [json.loads(line)["payload"] for line in output.splitlines()] == self.messages


class Traffic:
    """A producer and a consumer for each queue, which run until finish()."""

    def __init__(self, queues):
        cluster = queues.cluster
        self.sent = 0
        self._outputs = [cluster.directory / f"{name}.out" for name in queues.names.values()]
        self._producers, self._consumers = [], []
        for name, path in zip(queues.names.values(), self._outputs):
            self._producers.append(cluster.spawn("publish", "--queue", name, "--lines", stdin=subprocess.PIPE))
            with open(path, "w") as output:
                self._consumers.append(cluster.spawn("consume", name, stdout=output))
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._feed, daemon=True)
        self._thread.start()
        self.wait_for_progress()

    def _feed(self):
        while not self._stop.wait(0.005):
            for producer in self._producers:
                print(self.sent, file=producer.stdin, flush=True)
            self.sent += 1

    def _received(self):
        return [list(map(int, path.read_text().split("\n")[:-1])) for path in self._outputs]

    def _wait_for(self, number):
        eventually(lambda: all(number in numbers for numbers in self._received()))

    def wait_for_progress(self):
        self._wait_for(self.sent + 1)

    def finish(self):
        """Asserts that no client has failed, and returns the numbers that each consumer received."""
        self.wait_for_progress()
        self._stop.set()
        self._thread.join()
        for producer in self._producers:
            producer.stdin.close()
            assert producer.wait(TIMEOUT) == 0
        self._wait_for(self.sent - 1)
        assert all(consumer.poll() is None for consumer in self._consumers)
        return self._received()


def wait_until_replaced(cluster, node):
    return cluster.wait_for_shards(lambda shard: shard["available"] and node not in shard["in_sync"])


def wait_until_at_home(cluster):
    return cluster.wait_for_shards(lambda shard: shard["available"] and shard["node"] == shard["home"])


def test_a_crash_of_all_nodes_needs_no_snapshot_of_the_catalog(make, tmp_path):
    cluster = make()

    def crash(meanwhile):
        for node in NODES:
            cluster.kill(node)
        meanwhile()
        for node in NODES:
            cluster.start(node)
        cluster.wait_until_in_sync()

    def copy_catalog(source, target):
        for path in target.glob("catalog.db*"):
            path.unlink()
        for path in source.glob("catalog.db*"):
            shutil.copy(path, target)

    # An earlier catalog.db stands for one whose last changes were not yet written.
    crash(lambda: copy_catalog(cluster.data_dir("n3"), tmp_path))
    queues = Queues(cluster)
    queues.publish()
    cluster.wait_until_in_sync()
    crash(lambda: copy_catalog(tmp_path, cluster.data_dir("n3")))
    cluster.segue("queue", "declare", "later")
    queues.check()
    assert not logged(cluster, "catalog_replaced")


def test_a_cluster_converts_to_three_replicas_under_load(make):
    cluster = make(replicas=None)
    traffic = Traffic(Queues(cluster))
    cluster.segue("queue", "declare", "backlog")
    cluster.segue("publish", "--queue", "backlog", "--body", "from before")
    owner = json.loads(cluster.segue("queue", "show", "backlog", "--json"))["node"]
    cluster.config["replication"] = {"failure_timeout": "750ms"}
    cluster.configure_replication(3)
    for process in cluster.processes.values():
        process.send_signal(signal.SIGHUP)
    cluster.wait_until_in_sync()
    traffic.wait_for_progress()
    cluster.wipe(owner)
    for numbers in traffic.finish():
        assert list(dict.fromkeys(numbers)) == list(range(traffic.sent))
    assert cluster.segue("get", "backlog").strip() == "from before"


def test_a_directory_from_before_the_conversion_waits_for_etcd_and_does_not_lead(make):
    cluster = make(replicas=None)
    queues = Queues(cluster)
    assert cluster.stop("n1") == 0
    image = shutil.copytree(cluster.data_dir("n1"), cluster.directory / "image")
    cluster.start("n1")
    cluster.wait_for_log("n1", "event=node_ready ")
    cluster.config["replication"] = {"failure_timeout": "750ms"}
    cluster.configure_replication(3)
    for process in cluster.processes.values():
        process.send_signal(signal.SIGHUP)
    cluster.wait_until_in_sync()
    queues.publish()

    cluster.etcd.kill()
    cluster.wipe("n1")
    shutil.copytree(image, cluster.data_dir("n1"))
    cluster.start("n1", wait=False)
    cluster.wait_for_log("n1", "event=etcd_unreachable ")
    cluster.etcd.start()
    cluster.wait_for_log("n1", "event=joining_replicated_cluster ")
    wait_until_at_home(cluster)
    queues.check()


def test_definitions_are_loaded_by_whichever_node_leads_the_catalog(make, tmp_path):
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps({"queues": []}))
    cluster = make(settings={"definitions": [str(path)]})
    cluster.stop("n1")  # the default `catalog.leader`
    wait_until_replaced(cluster, "n1")
    path.write_text(json.dumps({"queues": [{"name": "added", "vhost": "/", "durable": True}]}))
    for node in ("n2", "n3"):
        cluster.kill(node)
    for node in ("n2", "n3"):
        cluster.start(node)
    eventually(lambda: attempt(cluster, "queue", "show", "added")[0] == 0)


def test_a_rolling_restart_redelivers_nothing(make):
    cluster = make(failure_timeout="5s")
    queues = Queues(cluster)
    traffic = Traffic(queues)
    for node in NODES:
        cluster.restart(node)
        cluster.wait_for_log(node, "event=node_ready ")
        traffic.wait_for_progress()
        cluster.wait_until_in_sync()
    for numbers in traffic.finish():
        assert numbers == list(range(traffic.sent))


def test_traffic_and_declares_continue_while_etcd_is_down(make):
    cluster = make(failure_timeout="3s")
    cluster.etcd.kill()
    eventually(lambda: logged(cluster, "etcd_unreachable"))
    queues = Queues(cluster)
    queues.publish()
    queues.check()
    # The failover waits for etcd.
    cluster.kill(cluster.shards()[0]["node"])
    cluster.etcd.start()
    queues.publish()
    queues.check()


def test_too_few_replicas_refuse_work_and_give_the_reason(make):
    cluster = make(settings={"timeouts": {"shard_unavailable_timeout": "1s", "reconnect_max": "200ms"}})
    queue = json.loads(cluster.segue("queue", "declare", "q", "--json"))
    first, second = set(NODES) - {cluster.shards()[queue["shard"]]["node"]}
    cluster.kill(first)
    wait_until_replaced(cluster, first)
    cluster.kill(second)
    publish = ("publish", "--queue", "q", "--body", "x")

    def refused_with_reason():
        code, _, errors = attempt(cluster, *publish)
        assert code != 0
        return "too few replicas" in errors

    eventually(refused_with_reason)
    cluster.start(second)
    eventually(lambda: attempt(cluster, *publish)[0] == 0)


def leave_n3_behind(cluster):
    """Stops n3, and returns queues whose last messages only n1 and n2 have."""
    queues = Queues(cluster)
    queues.publish()
    cluster.wait_until_in_sync()
    assert cluster.stop("n3") == 0
    wait_until_replaced(cluster, "n3")
    queues.publish()
    return queues


def test_the_survivor_takes_over_while_the_third_replica_is_empty(make):
    cluster = make()
    queues = leave_n3_behind(cluster)
    leader = cluster.shards()[0]["node"]  # of the catalog
    cluster.kill(leader)
    shutil.rmtree(cluster.data_dir("n3"))
    cluster.start("n3")
    wait_until_replaced(cluster, leader)
    queues.publish()
    queues.check()


@pytest.mark.parametrize("together, returning", [(False, "n1"), (False, "n2"), (True, "n1")])
def test_two_nodes_serve_after_a_shutdown_of_all_three(make, together, returning):
    cluster = make(failure_timeout="1500ms")
    queues = leave_n3_behind(cluster)
    if together:
        cluster.processes["n1"].send_signal(signal.SIGTERM)
    assert cluster.stop("n2") == 0
    assert cluster.stop("n1", 0 if together else signal.SIGTERM) == 0
    cluster.start(returning)
    cluster.start("n3")
    cluster.wait_for_shards(lambda shard: shard["available"] and shard["in_sync"] == [returning, "n3"])
    queues.publish()
    queues.check()


def test_an_emptied_etcd_freezes_placement_until_it_is_recovered(make):
    cluster = make(failure_timeout="3s")
    queues = Queues(cluster)
    cluster.etcd.wipe()
    cluster.etcd.start()
    for node in NODES:
        cluster.wait_for_log(node, "event=placement_frozen .*segue cluster recover")
    queues.publish()
    assert cluster.etcd.etcdctl("get", "--prefix", "--keys-only", "/segue/test/shards/") == ""
    eventually(lambda: "Done" in cluster.segue("cluster", "recover"))
    cluster.kill(cluster.shards()[0]["node"])
    queues.publish()
    queues.check()


def test_a_record_with_an_earlier_epoch_freezes_placement(make):
    cluster = make(failure_timeout="3s")
    queues = Queues(cluster)
    cluster.restart(wait_until_at_home(cluster)[1]["node"])
    cluster.wait_until_in_sync()
    wait_until_at_home(cluster)

    def call(method, **fields):
        fields = {name: base64.b64encode(value).decode() for name, value in fields.items()}
        return fetch(cluster.etcd.url.removeprefix("http://"), "POST", f"/v3/kv/{method}", fields).json

    key = b"/segue/test/shards/1"
    record = base64.b64decode(call("range", key=key)["kvs"][0]["value"])
    # The last occurrence of a protobuf field wins. These bytes set `version` to 127 and `epoch` to 1.
    call("put", key=key, value=record + b"\x10\x7f\x28\x01")
    eventually(lambda: logged(cluster, "placement_frozen"))
    queues.publish()
    queues.check()


def test_a_returning_node_catches_up_from_the_wal_of_restarted_nodes(make):
    cluster = make(settings={"storage": {"checkpoint_interval": "1s"}})
    queues = Queues(cluster)
    queues.publish(size=20_000)
    assert cluster.stop("n3") == 0
    queues.publish(size=20_000)

    def held():
        return [path for node in NODES for path in cluster.data_dir(node).glob("wal/*.held")]

    eventually(held)
    # The restart empties the memory, so the missed entries are left only in the WAL.
    for node in "n1", "n2":
        assert cluster.stop(node) == 0
        cluster.segue("check", cluster.data_dir(node))
    for node in NODES:
        cluster.start(node)
    cluster.wait_until_in_sync()
    assert logged(cluster, "replica_catching_up") and not logged(cluster, "replica_rebuilding")
    eventually(lambda: not held())
    cluster.wait_for_shards(lambda shard: shard["available"] and shard["node"] == shard["home"])
    queues.check()


def test_the_replicas_of_a_lost_node_are_rebuilt_on_another(make):
    cluster = make(nodes=4, replace_after="2s")
    queues = Queues(cluster)
    queues.publish()
    original = cluster.wait_until_in_sync()[1]["in_sync"]
    cluster.wipe(original[0])
    [spare] = set(cluster.wait_until_in_sync()[1]["in_sync"]) - set(original)
    cluster.segue("shard", "move", 1, spare)
    cluster.wait_for_shards(lambda shard: shard["shard"] != 1 or shard["node"] == spare)
    queues.check()


def test_replicas_are_in_different_zones(make):
    cluster = make(nodes=5, start=False, settings={"shards": 8})
    zones = {"n1": "a", "n2": "a", "n3": "a", "n4": "b", "n5": "c"}
    for node in cluster.config["nodes"]:
        node["zone"] = zones[node["id"]]
    cluster.write_config()
    cluster.start_all()
    cluster.wait_for_shards(lambda shard: sorted(zones[node] for node in shard["in_sync"]) == ["a", "b", "c"])


SEGMENTS = "shards/1/**/*.data"


class DamagedQueue(Queues):
    """A queue with 200 messages on shard 1, and ways to damage its copies on stopped nodes."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.names = {1: self.names[1]}
        self.publish()
        self.publish()  # so that damage to the first batch does not look like an interrupted write
        self.home = cluster.wait_until_in_sync()[1]["home"]
        self.followers = [node for node in NODES if node != self.home]

    def _find(self, node, files, text):
        return next(path for path in sorted(self.cluster.data_dir(node).glob(files)) if text in path.read_bytes())

    def flip(self, node, files=SEGMENTS, text=b"message-000050"):
        path = self._find(node, files, text)
        content = bytearray(path.read_bytes())
        content[content.index(text)] ^= 1
        path.write_bytes(content)

    def delete(self, node):
        self._find(node, SEGMENTS, b"message-000050").unlink()

    def truncate(self, node, files=SEGMENTS):
        path = self._find(node, files, b"message-000050")
        os.truncate(path, path.read_bytes().index(b"message-000050"))

    def stop_all(self):
        self.publish()  # tells the followers that the earlier messages are committed
        self.cluster.etcd.pause()  # keeps the in-sync set as it is
        for node in NODES:
            assert self.cluster.stop(node) == 0
        self.cluster.etcd.resume()

    def start_all(self):
        for node in NODES:
            self.cluster.start(node, wait=False)
        for node in NODES:
            self.cluster.wait_for_log(node, "event=node_ready ")
        self.cluster.wait_until_in_sync()

    def consume(self, expected):
        """Asserts that the first deliveries are `expected`, and that all replicas return."""
        output = self.cluster.directory / "consumed"
        with open(output, "w") as file:
            self.cluster.spawn("consume", self.names[1], stdout=file)
        eventually(lambda: expected[-1] in output.read_text().split())
        assert list(dict.fromkeys(output.read_text().split())) == expected
        self.cluster.wait_until_in_sync()


@pytest.mark.parametrize("how, damage, event", [
    (signal.SIGTERM, DamagedQueue.flip, "copy_damaged"),
    (signal.SIGTERM, DamagedQueue.delete, "copy_damaged"),
    (signal.SIGTERM, DamagedQueue.truncate, "copy_damaged"),
    (signal.SIGKILL, lambda queue, node: queue.truncate(node, "wal/*.wal"), "data_set_aside"),
    (signal.SIGTERM, lambda queue, node: queue.flip(node, "shards/1/checkpoint", queue.names[1].encode()),
     "data_set_aside"),
    (signal.SIGKILL, lambda queue, node: queue.flip(node, "wal/*.wal"), "data_set_aside"),
], ids=["segment", "deleted-segment", "short-segment", "short-wal", "checkpoint", "wal"])
def test_damage_is_healed_from_another_replica(make, how, damage, event):
    cluster = make()
    queue = DamagedQueue(cluster)
    cluster.stop(queue.home, how)
    assert attempt(cluster, "check", cluster.data_dir(queue.home))[0] == 0
    damage(queue, queue.home)
    cluster.start(queue.home)
    cluster.wait_for_log(queue.home, "event=node_ready ")
    eventually(lambda: "event=shard_serving shard=1 " in cluster.log(queue.home))
    queue.consume(queue.messages)
    assert f"event={event} " in cluster.log(queue.home) and not logged(cluster, "messages_lost")
    assert "messages_lost" not in cluster.log(queue.home) and "from a backup" not in cluster.log(queue.home)
    assert cluster.stop(queue.home) == 0
    assert attempt(cluster, "check", cluster.data_dir(queue.home))[0] == 0


def test_the_scrubber_has_a_followers_copy_rebuilt(make):
    cluster = make()
    queue = DamagedQueue(cluster)
    cluster.segue("publish", "--queue", queue.names[1], "--lines", stdin=("x" * 100_000 + "\n") * 15)  # fills a segment
    queue.publish()
    follower = queue.followers[0]
    assert cluster.stop(follower) == 0
    queue.flip(follower)
    cluster.start(follower)
    cluster.wait_for_log(follower, r"(?s)event=copy_damaged shard=1 .*event=shard_dropped shard=1")
    cluster.wait_until_in_sync()
    assert cluster.stop(follower) == 0
    assert attempt(cluster, "check", cluster.data_dir(follower))[0] == 0


def test_the_only_intact_copy_heals_the_others(make):
    cluster = make()
    queue = DamagedQueue(cluster)
    queue.stop_all()
    queue.flip(queue.home)
    queue.flip(queue.followers[1], text=b"message-000150")  # the next leader, which must not be the source
    queue.start_all()
    wait_until_at_home(cluster)
    queue.consume(queue.messages)
    assert not logged(cluster, "messages_lost")


@pytest.mark.parametrize("damage", [DamagedQueue.flip, DamagedQueue.delete])
def test_messages_that_no_copy_has_are_given_up(make, damage):
    cluster = make()
    queue = DamagedQueue(cluster)
    queue.stop_all()
    for node in NODES:
        damage(queue, node)
    queue.start_all()
    lost = ["message-000050"]
    if damage is DamagedQueue.delete:
        # A follower that had not learned of the last batch's commit still has that batch in its WAL.
        report = eventually(lambda: re.search(r"event=messages_lost .* messages=(200|300) ",
                                              "".join(map(cluster.log, NODES))))
        lost = queue.messages[:int(report[1])]
    queue.publish()
    queue.consume([text for text in queue.messages if text not in lost])
    assert logged(cluster, "messages_lost")


def test_a_repaired_directory_is_replaced(make):
    cluster = make()
    queue = DamagedQueue(cluster)
    cluster.kill(queue.home)
    queue.flip(queue.home, "wal/*.wal")
    assert attempt(cluster, "check", cluster.data_dir(queue.home), "--repair")[0] == 4
    cluster.start(queue.home)
    cluster.wait_for_log(queue.home, r"(?s)event=data_set_aside .*event=shard_serving shard=1 ")
    queue.consume(queue.messages)


def test_damaged_data_is_kept_while_a_shard_depends_on_it(make):
    cluster = make(failure_timeout="300ms")
    queue = DamagedQueue(cluster)
    for node in NODES:
        cluster.pause(node)
    for node in NODES:
        cluster.kill(node)
    queue.flip(queue.home, "wal/*.wal")
    cluster.start(queue.home)
    assert cluster.processes.pop(queue.home).wait(TIMEOUT) == 71
    assert "still in the in-sync set" in cluster.log(queue.home)
    assert not (cluster.data_dir(queue.home) / "damaged").exists()


def test_etcd_with_tls_and_credentials(make):
    cluster = make(replicas=None, start=False)
    cluster.config["replication"] = {"failure_timeout": "750ms"}
    cluster.configure_replication(3, secure=True)
    cluster.config["replication"]["etcd"]["password"] = "not-the-password"
    cluster.write_config()
    cluster.start("n1", wait=False)
    cluster.wait_for_log("n1", "event=etcd_unreachable .*(authentication|password)")
    assert "not-the-password" not in cluster.log("n1")
    cluster.kill("n1")

    cluster.configure_replication(3)
    cluster.start_all()
    queues = Queues(cluster)
    # A restart invalidates the nodes' tokens.
    cluster.etcd.kill()
    cluster.etcd.start()
    cluster.kill(cluster.shards()[0]["node"])
    queues.publish()
    queues.check()
