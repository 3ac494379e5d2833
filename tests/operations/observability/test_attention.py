"""The list of the queues that need attention, in the HTTP API and in `segue status`."""

import json

import pytest

from cluster import eventually

pytestmark = pytest.mark.slow


def declare(cluster, *names, vhost="/", **arguments):
    cluster.api("POST", "definitions", {"vhosts": [{"name": vhost}], "queues": [
        {"name": name, "vhost": vhost, "durable": True, "arguments": arguments} for name in names]})


def publish(cluster, queue, count, vhost="/"):
    cluster.segue("publish", "--vhost", vhost, "--queue", queue, "--lines", stdin="x\n" * count)


def status_json(cluster, *arguments):
    """Repeats `segue status` until it has the list, for which it waits only a second."""
    return eventually(lambda: (status := json.loads(cluster.segue("status", "--json", *arguments)))["attention"]
                      and status)


def listed(cluster, **options):
    return [(queue["vhost"], queue["name"]) for queue in cluster.get("attention", **options)["items"]]


def test_lists_each_queue_once_to_the_users_who_may_see_it(cluster):
    declare(cluster, *(f"idle-{i}" for i in range(600)))  # more than two steps of the scan
    declare(cluster, "retry", **{"x-message-ttl": 3_600_000, "x-dead-letter-exchange": ""})
    declare(cluster, "log", **{"x-queue-type": "stream"})
    declare(cluster, "split", **{"x-partitions": 4})
    declare(cluster, "mine", "secret", vhost="shop")
    for queue in "retry", "log":
        publish(cluster, queue, 5)
    publish(cluster, "split", 40)
    publish(cluster, "secret", 30, "shop")
    publish(cluster, "mine", 20, "shop")
    everything = [("/", "split"), ("shop", "secret"), ("shop", "mine")]
    eventually(lambda: listed(cluster) == everything)

    [split] = cluster.get("attention?limit=1")["items"]
    assert cluster.get("attention?limit=0")["total_count"] == 3
    diagnosis = cluster.get("queues/%2F/split/diagnosis")
    assert (split["cause"], split["text"], split["messages_ready"]) == ("no_consumer", diagnosis["text"], 40)
    text = eventually(lambda: "Queues that need attention: 3" in (text := cluster.segue("status")) and text)
    assert diagnosis["text"] in text
    status = status_json(cluster)
    assert status["healthy"] and status["attention"]["items"][0] == split

    cluster.api("POST", "definitions", {
        "users": [{"name": name, "password": "p", "tags": tags} for name, tags in
                  (("admin", "administrator"), ("watcher", "monitoring"), ("manager", "management"), ("app", ""))],
        "permissions": [{"user": user, "vhost": "shop", "configure": "", "write": "", "read": "^mine$"}
                        for user in ("manager", "app")]})
    assert listed(cluster, login=("watcher", "p")) == everything
    assert listed(cluster, login=("manager", "p")) == everything[1:]
    cluster.login = ("app", "p")
    own = status_json(cluster, "--vhost", "shop")["attention"]
    assert (own["total_count"], [queue["name"] for queue in own["items"]]) == (1, ["mine"])

    cluster.login = ("admin", "p")
    cluster.segue("queue", "purge", "split")
    eventually(lambda: listed(cluster) == everything[1:])


@pytest.mark.separate_processes
def test_counts_the_queues_of_a_failed_node(cluster):
    declare(cluster, *"abcdefgh")
    nodes = [queue["node"] for queue in cluster.get("queues")]
    cluster.pause("n2")
    process = cluster.spawn("status")  # must end although n2 is silent
    assert process.wait(60) in (0, 1)
    cluster.kill("n2")
    eventually(lambda: cluster.get("attention")["unavailable"] == nodes.count("n2"))
    assert listed(cluster) == []
    eventually(lambda: f"Not checked: {nodes.count('n2')} unavailable queue" in cluster.segue("status", code=1))
    cluster.kill("n1")
    eventually(lambda: cluster.get("attention")["unavailable"] == 8)
    cluster.start("n1")
    cluster.start("n2")
    eventually(lambda: cluster.get("attention")["unavailable"] == 0)
