"""SIGHUP reloads the configuration of running routers and nodes."""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess

import pytest

from cluster import BIN, TIMEOUT, eventually, make_certificate
from ports import reserve_port

pytestmark = pytest.mark.slow

OUTCOME = r"event=config_(?:not_)?reloaded .*\n"


def reload(cluster, *names):
    """Writes the configuration, reloads the processes, and returns what the last one logged."""
    cluster.write_config()
    for name in names:
        start = len(cluster.log(name))
        cluster.processes[name].send_signal(signal.SIGHUP)
        eventually(lambda: re.search(OUTCOME, cluster.log(name)[start:]))
    return cluster.log(name)[start:]


def make_keys(directory, *names):
    for name in names:
        subprocess.run([BIN / "segue", "keygen", directory / name], check=True, capture_output=True)
    return [str(directory / name) for name in names]


def consumer_connections(cluster, *options):
    consumers = json.loads(cluster.segue("consumer", "list", "--json", *options))
    return [consumer["channel_details"]["connection_name"] for consumer in consumers if consumer["active"]]


def assert_refused(cluster, *options):
    cluster.segue("queue", "list", "--timeout", "300ms", *options, code=69)


def test_log_level(cluster):
    cluster.config["logging"] = {"level": "debug"}
    assert "changed=logging.level\n" in reload(cluster, "n1", "r1")
    cluster.segue("status")
    cluster.wait_for_log("r1", " DEBUG ")
    cluster.config["logging"] = {"level": "error"}
    reload(cluster, "n1")
    assert cluster.stop("n1") == 0
    assert "node_stopping" not in cluster.log("n1")


def test_limits_change_under_a_live_session(cluster):
    cluster.segue("queue", "declare", "q")
    consumer = cluster.spawn("consume", "q", "--count", 1)
    connections = eventually(lambda: consumer_connections(cluster))
    limits = cluster.config["limits"]
    limits["max_sessions"] = 1
    reload(cluster, "n1", "n2", "r1")
    cluster.segue("queue", "list", "--timeout", "300ms", code=1)
    limits.update(max_sessions=100, max_message_bytes="1KiB")
    reload(cluster, "r1")
    publish = ("publish", "--queue", "q", "--body", "x" * 2000)
    cluster.segue(*publish, code=1)
    limits["max_message_bytes"] = "2MiB"
    assert "config_needs_restart keys=limits.max_message_bytes\n" in reload(cluster, "r1")
    assert consumer_connections(cluster) == connections
    cluster.segue(*publish)
    assert consumer.wait(TIMEOUT) == 0


def test_free_disk_limit(make_cluster):
    cluster = make_cluster(nodes=1)
    for limit, blocked in (("16TiB", True), ("0", False)):
        cluster.config["storage"]["free_disk_limit"] = limit
        reload(cluster, "n1")
        eventually(lambda: cluster.spawn("status").wait() == blocked)
        assert blocked == ("free_disk_limit" in cluster.segue("status", "--json", code=int(blocked)))
        assert [alarm["resource"] for alarm in cluster.get("overview")["alarms"]] == ["disk"] * blocked
        assert cluster.get("nodes/n1")["disk_free_alarm"] == blocked


def test_other_keys_are_named_and_not_applied(cluster, tmp_path):
    (key,) = make_keys(tmp_path, "key")
    cluster.config["limits"]["max_frame_bytes"] = "3MiB"
    cluster.config["routers"][0]["memory_limit"] = "300MiB"
    cluster.config["nodes"][0]["memory_limit"] = "300MiB"
    cluster.config["security"] = {"router_key_file": key, "cluster_key_file": key}
    shared = {"limits.max_frame_bytes", "security.router_key_file", "security.cluster_key_file"}
    for name, own in (("r1", {"routers[].memory_limit"}), ("n1", {"nodes[].memory_limit"}),
                      ("n2", set()), ("n2", set())):
        keys = re.search(r'config_needs_restart keys="?([^"\n]+)', reload(cluster, name))[1]
        assert set(keys.split(",")) == shared | own
    cluster.segue("status")


@pytest.mark.parametrize("broken, reason", [({"shards": "many"}, "shards"),
                                            ({"security": {"cluster_key_file": "lost"}}, "lost")])
def test_an_invalid_file_changes_nothing(cluster, broken, reason):
    cluster.config["limits"]["max_message_bytes"] = "1KiB"
    cluster.config |= broken
    for name in ("n1", "r1"):
        assert re.search(f"config_not_reloaded .*{reason}", reload(cluster, name))
    cluster.segue("queue", "declare", "q")
    cluster.segue("publish", "--queue", "q", "--body", "x" * 2000)


def test_a_signal_during_startup_is_handled_afterwards(make_cluster):
    cluster = make_cluster(start=False)
    # A new node cannot finish starting before it has reached the catalog leader.
    cluster.start("n2", wait=False)
    node = cluster.processes["n2"]
    eventually(lambda: len(os.listdir(f"/proc/{node.pid}/task")) > 1)
    node.send_signal(signal.SIGHUP)
    cluster.start("n1", wait=False)
    cluster.wait_for_log("n2", r"(?s)event=node_ready.*event=config_reloaded")


def test_a_revoked_client_is_disconnected_and_others_stay(make_cluster, tmp_path):
    router, ann, bob, eve = make_keys(tmp_path, "router", "ann", "bob", "eve")
    clients = tmp_path / "clients.pub"

    def admit(*keys):
        clients.write_text("".join(open(key + ".pub").read() for key in keys))

    def using(key):
        return "--router-key-file", router + ".pub", "--client-key-file", key

    admit(ann, eve)
    cluster = make_cluster(
        settings={"security": {"router_key_file": router, "client_keys_file": str(clients)}})
    cluster.segue("queue", "declare", "q", *using(ann))
    cluster.spawn("consume", "q", *using(ann))
    kept = eventually(lambda: consumer_connections(cluster, *using(ann)))
    cluster.spawn("consume", "q", *using(eve))
    eventually(lambda: len(consumer_connections(cluster, *using(ann))) == 2)
    assert_refused(cluster, *using(bob))
    admit(ann, bob)
    assert "changed=security.client_keys_file\n" in reload(cluster, "r1")
    eventually(lambda: consumer_connections(cluster, *using(bob)) == kept)
    assert_refused(cluster, *using(eve))


@pytest.mark.parametrize("transport", ["abstract", "file", "tcp"])
def test_router_key_rotation(make_cluster, tmp_path, transport):
    old, new, live = make_keys(tmp_path, "old", "new", "live")
    shutil.copy(old, live)
    both = tmp_path / "both.pub"
    both.write_text(open(old + ".pub").read() + open(new + ".pub").read())
    entry = {"abstract": {},
             "file": {"endpoint": f"ipc://{tmp_path}/r"},
             "tcp": {"endpoint": f"tcp://127.0.0.1:{reserve_port()}"}}[transport]
    plain = f"ipc://{tmp_path}/p"
    cluster = make_cluster(nodes=1, settings={"security": {"router_key_file": live}},
                           router=entry | {"plain_listen": plain})
    cluster.segue("queue", "declare", "q", "--router-key-file", old + ".pub")
    consumer = cluster.spawn("consume", "q", "--count", 1, "--router-key-file", both)
    eventually(lambda: consumer_connections(cluster, "--router", plain))
    shutil.copy(new, live)
    assert "changed=security.router_key_file\n" in reload(cluster, "r1")
    cluster.segue("publish", "--queue", "q", "--body", "x", "--router-key-file", new + ".pub")
    assert consumer.wait(TIMEOUT) == 0
    cluster.segue("status", "--router", plain)
    assert_refused(cluster, "--router-key-file", old + ".pub")


def test_cluster_key_rotation_loses_nothing(make_cluster, tmp_path):
    old, new = make_keys(tmp_path, "old", "new")
    cluster = make_cluster(settings={"security": {"cluster_key_file": old}})
    cluster.segue("exchange", "declare", "all", "--type", "fanout")
    queues = [f"q{i}" for i in range(6)]
    for queue in queues:
        cluster.segue("queue", "declare", queue)
        cluster.segue("binding", "create", "all", queue)
    publisher = cluster.spawn("publish", "--exchange", "all", "--lines", stdin=subprocess.PIPE)
    for keys in ([old, new], [new, old], [new]):
        cluster.config["security"]["cluster_key_file"] = keys
        for name in ("n1", "n2", "r1"):
            print("message\n" * 100, end="", file=publisher.stdin, flush=True)
            assert "changed=security.cluster_key_file\n" in reload(cluster, name)
    publisher.stdin.close()
    assert publisher.wait(TIMEOUT) == 0

    def counts():
        listed = json.loads(cluster.segue("queue", "list", "--json"))
        assert {queue["node"] for queue in listed} == {"n1", "n2"}
        return [queue.get("messages_ready") for queue in listed]

    eventually(lambda: counts() == [900] * len(queues))
    # A process that starts with only the new key is accepted by the reloaded ones.
    assert cluster.stop("n2") == 0
    cluster.start("n2")
    eventually(lambda: counts() == [900] * len(queues))
    cluster.config["security"]["cluster_key_file"] = old
    cluster.write_config()
    cluster.stop("r1")
    cluster.start("r1", wait=False)
    cluster.wait_for_log("r1", "failed the handshake")


def test_certificate_and_allowed_hosts(make_cluster, tmp_path):
    def issue(name):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj",
                        f"/CN={name}", "-out", f"{name}.crt", "-keyout", f"{name}.key"],
                       cwd=tmp_path, check=True, capture_output=True)
        return (tmp_path / f"{name}.crt").read_text()

    def served():
        host, port = cluster.address(listener="https").split(":")
        return ssl.get_server_certificate((host, int(port)), timeout=TIMEOUT)

    old, new = issue("live"), issue("new")
    files = {"certificate_file": str(tmp_path / "live.crt"), "key_file": str(tmp_path / "live.key")}
    cluster = make_cluster(nodes=1, settings={"tls": files}, router={"https_listen": "127.0.0.1:0"})
    named = {"headers": {"Host": "broker.example"}}
    cluster.config["http"] = {"allowed_hosts": ["broker.example"]}
    cluster.config["limits"]["max_sessions"] = 1
    shutil.copy(tmp_path / "new.crt", tmp_path / "live.crt")
    assert "config_not_reloaded" in reload(cluster, "r1")
    assert served() == old
    cluster.api("GET", "overview", status=421, **named)
    shutil.copy(tmp_path / "new.key", tmp_path / "live.key")
    assert "changed=limits.max_sessions,http.allowed_hosts" in reload(cluster, "r1").replace('"', "")
    assert served() == new
    cluster.api("GET", "overview", **named)


def test_replication_settings(make_cluster, tmp_path):
    cluster = make_cluster(nodes=1)
    etcd = {"endpoints": ["https://127.0.0.1:1"], "user": "u", "password": "hunter2",
            "ca_file": str(tmp_path / "absent")}
    cluster.config["replication"] = {"etcd": etcd}
    assert "config_reloaded" in reload(cluster, "r1")
    assert "cannot read replication.etcd.ca_file" in reload(cluster, "n1")
    del etcd["ca_file"]
    assert "changed=replication.etcd.endpoints," in reload(cluster, "n1")
    del cluster.config["replication"]
    assert "config_reloaded" in reload(cluster, "r1")
    assert "replication cannot be turned off" in reload(cluster, "n1")
    assert "hunter2" not in cluster.log("n1") + cluster.log("r1")


def test_a_renewed_certificate_is_served_without_a_signal(make_cluster, tmp_path):
    def served():
        host, port = cluster.address(listener="https").rsplit(":", 1)
        return ssl.get_server_certificate((host, int(port)), timeout=TIMEOUT)

    live, renewed = (make_certificate(tmp_path, name) for name in ("live", "renewed"))
    cluster = make_cluster(nodes=1, router={"https_listen": "127.0.0.1:0"}, settings={"tls": live})
    old = served()
    cluster.config["logging"] = {"level": "error"}
    cluster.write_config()
    shutil.copy(renewed["certificate_file"], live["certificate_file"])
    cluster.wait_for_log("r1", "WARN .*event=certificate_not_loaded .*live.key")
    assert served() == old
    shutil.copy(renewed["key_file"], live["key_file"])
    eventually(lambda: served() == (tmp_path / "renewed.crt").read_text())
    assert "config_reloaded" not in cluster.log("r1")
