"""The values that routers and nodes export."""

import json
import time

from cluster import eventually, fetch
from monitoring import Scrape, publish, wait_for
from mqtt_client import Client as MqttClient
from queue_helpers import open_channel


def declare_many(cluster, count):
    queues = [{"name": f"q{i}"} for i in range(count)]
    cluster.segue("definitions", "import", stdin=json.dumps({"queues": queues}))


def listed_queues(scrape):
    return {labels["queue"] for labels, _ in scrape.select("segue_queue_ready_messages")}


def test_values_match_known_traffic(cluster):
    cluster.segue("queue", "declare", "orders", "-a", "x-max-priority=3")
    publish(cluster, "orders", 60)
    publish(cluster, "orders", 40, "--priority", 2)
    publish(cluster, "orders", 7, "--delay", "1h")
    publish(cluster, "nowhere", 3, code=1)
    cluster.segue("publish", "--exchange", "missing", "--body", "x", code=1)
    cluster.segue("consume", "orders", "--count", 30)
    cluster.segue("get", "orders", "--no-ack")
    cluster.segue("get", "orders", "--requeue")
    cluster.segue("get", "orders", "--reject")

    scrape = wait_for(cluster, "segue_queue_message_bytes", 75 * len("body"))
    for flow, count in {"published": 107, "delivered": 33, "acked": 31}.items():
        assert scrape(f"segue_node_{flow}_messages_total") == count
        assert scrape(f"segue_queue_{flow}_messages_total", vhost="/", queue="orders") == count
    for state, count in {"ready": 68, "unacked": 0, "delayed": 7}.items():
        assert scrape("segue_node_messages", state=state) == count
        assert scrape(f"segue_queue_{state}_messages") == count
    assert scrape("segue_node_discarded_messages_total", reason="rejected") == 1
    assert scrape("segue_node_discarded_messages_total") == 1
    outcomes = {"received": 111, "confirmed": 110, "unroutable": 3, "rejected": 1}
    for outcome, count in outcomes.items():
        assert scrape(f"segue_router_{outcome}_messages_total") == count
    assert scrape("segue_router_confirm_duration_seconds_count") == 107
    assert scrape("segue_router_confirm_duration_seconds_bucket", le="+Inf") == 107
    assert scrape("segue_router_confirm_duration_seconds_sum") > 0
    assert scrape("segue_node_fsync_duration_seconds_count") >= 3
    assert scrape("segue_node_fsync_duration_seconds_sum") > 0
    assert scrape("segue_node_catalog_leader") == 1
    assert scrape("segue_node_links", kind="router") == scrape("segue_router_node_up") == 2
    assert scrape("segue_node_alarm") == scrape("segue_router_alarm") == 0
    wait_for(cluster, "segue_node_shards", 8, state="serving")


def test_delayed_and_dead_messages_are_published_once_per_queue(cluster):
    cluster.segue("queue", "declare", "dead")
    cluster.segue("queue", "declare", "scratch", "--transient")
    cluster.segue("queue", "declare", "short", "-a", "x-max-length=2", "-a",
                  'x-dead-letter-exchange=""', "-a", "x-dead-letter-routing-key=dead")
    publish(cluster, "short", 5, "--delay", "50ms")
    publish(cluster, "scratch", 4, "--delay", "50ms")
    wait_for(cluster, "segue_queue_ready_messages", 3, queue="dead")
    scrape = wait_for(cluster, "segue_queue_ready_messages", 4, queue="scratch")
    for queue, count in {"short": 5, "dead": 3, "scratch": 4}.items():
        assert scrape("segue_queue_published_messages_total", queue=queue) == count
    assert scrape("segue_node_dead_lettered_messages_total") == 3
    assert scrape("segue_node_discarded_messages_total") == 0


def test_totals_survive_moves_and_deletions_and_consumers_follow(cluster):
    cluster.segue("queue", "declare", "orders")
    queue = json.loads(cluster.segue("queue", "show", "orders", "--json"))
    source, target = queue["node"], {"n1": "n2", "n2": "n1"}[queue["node"]]
    cluster.spawn("consume", "orders")
    publish(cluster, "orders", 20)
    scrape = wait_for(cluster, "segue_node_acked_messages_total", 20)
    assert scrape("segue_node_consumers", member=source) == scrape("segue_router_consumers") == 1

    shards = scrape("segue_node_shards", member=source)
    cluster.segue("shard", "move", queue["shard"], target, "--wait")
    publish(cluster, "orders", 5)
    scrape = wait_for(cluster, "segue_node_acked_messages_total", 25)
    assert scrape("segue_node_consumers") == scrape("segue_queue_consumers", member=target) == 1
    wait_for(cluster, "segue_node_shards", shards - 1, source)

    cluster.segue("queue", "delete", "orders")
    scrape = wait_for(cluster, "segue_node_queues", 0)
    assert scrape("segue_node_published_messages_total", member=source) == 20
    assert scrape("segue_node_published_messages_total", member=target) == 5
    assert scrape("segue_node_consumers") == 0
    assert not listed_queues(scrape)


def test_moves_and_garbage_collection_are_visible(cluster):
    cluster.segue("queue", "declare", "orders")
    queue = json.loads(cluster.segue("queue", "show", "orders", "--json"))
    source, target = queue["node"], {"n1": "n2", "n2": "n1"}[queue["node"]]
    cluster.segue("publish", "--queue", "orders", "--lines", stdin=("x" * 10_000 + "\n") * 500)
    cluster.stop(source)  # writes the messages to segments
    cluster.start(source)
    wait_for(cluster, "segue_node_links", 2, kind="router")
    wait_for(cluster, "segue_router_node_up", 2)
    wait_for(cluster, "segue_node_catalog_current", 2)

    cluster.segue("shard", "move", queue["shard"], target, "--rate", "1KiB")
    wait_for(cluster, "segue_node_moves", 1, source, direction="out")
    wait_for(cluster, "segue_node_moves", 1, target, direction="in")
    eventually(lambda: Scrape(cluster, source)("segue_node_move_remaining_bytes") > 1_000_000)
    cluster.segue("shard", "move", queue["shard"], "--cancel")
    wait_for(cluster, "segue_node_moves", 0)

    assert Scrape(cluster)("segue_queue_disk_used_bytes") > 5_000_000
    cluster.segue("consume", "orders", "--count", 500)
    eventually(lambda: Scrape(cluster)("segue_node_gc_reclaimed_bytes_total") > 3_000_000)
    cluster.segue("gc", "pause")
    wait_for(cluster, "segue_node_gc_paused", 2)


def test_the_age_follows_the_oldest_ready_message(make_cluster):
    cluster = make_cluster(nodes=1)
    cluster.segue("queue", "declare", "orders")

    def assert_arrived_between(earliest, latest):
        # Waiting for a higher age also separates the arrival times of the messages.
        age = "segue_queue_oldest_message_age_seconds"
        at_least = time.time() - latest + 0.3
        scrape = eventually(lambda: (found := Scrape(cluster, "n1"))(age) >= at_least and found)
        assert scrape(age) == scrape("segue_node_oldest_message_age_seconds")
        assert scrape(age) <= time.time() - earliest + 0.01

    times = []
    for _ in range(2):
        times.append(time.time())
        for _ in range(2):
            Scrape(cluster, "n1")  # the node reads its clock between two scrapes
        publish(cluster, "orders", 1)
        assert_arrived_between(times[0], time.time())
    cluster.segue("consume", "orders", "--count", 1)
    assert_arrived_between(times[1], time.time())

    stopped = time.time()
    cluster.stop("n1")
    cluster.start("n1")
    scrape = wait_for(cluster, "segue_queue_ready_messages", 1)
    assert scrape("segue_node_disk_used_bytes", kind="segments") > 0
    assert scrape("segue_node_published_messages_total") == 0
    assert_arrived_between(times[0], stopped)
    cluster.segue("consume", "orders", "--count", 1)
    wait_for(cluster, "segue_node_oldest_message_age_seconds", 0)


def test_the_cap_keeps_the_longest_queues_and_exact_totals(make_cluster):
    cluster = make_cluster(nodes=1, settings={"metrics": {"max_queues": 3}})
    declare_many(cluster, 700)  # more than one step of a snapshot
    for queue, count in {"q1": 1, "q300": 4, "q500": 2, "q699": 3}.items():
        publish(cluster, queue, count)
    scrape = Scrape(cluster, "n1")
    assert listed_queues(scrape) == {"q300", "q500", "q699"}
    assert scrape("segue_node_queues") == 700
    assert scrape("segue_node_omitted_queues") == 697
    assert scrape("segue_node_messages", state="ready") == 10


def test_a_cap_of_zero_exports_no_queues(make_cluster):
    cluster = make_cluster(nodes=1, settings={"metrics": {"max_queues": 0}})
    declare_many(cluster, 2)
    assert not listed_queues(wait_for(cluster, "segue_node_omitted_queues", 2))


def test_a_full_disk_raises_its_alarm(make_cluster):
    cluster = make_cluster(nodes=1, settings={"storage": {"free_disk_limit": "16TiB"}})
    scrape = wait_for(cluster, "segue_node_alarm", 1, alarm="disk_full")
    assert scrape("segue_node_alarm") == 1
    assert 0 < scrape("segue_node_disk_free_bytes") < scrape("segue_node_disk_free_limit_bytes")


def test_private_queues_count_only_in_the_totals(make_cluster):
    cluster = make_cluster(nodes=1, mqtt=True)
    channel = open_channel(cluster)
    for name, exclusive in ("orders", False), ("mine", True), ("", False):
        publish(cluster, channel.declare(name, exclusive=exclusive).queue, 2)
    with MqttClient(cluster.address("r1", "mqtt"), "pump-7") as device:
        device.subscribe("a")
        scrape = Scrape(cluster)
    assert listed_queues(scrape) == {"orders"}
    assert (scrape("segue_node_queues"), scrape("segue_node_messages", state="ready")) == (4, 6)


def test_metrics_on_loopback_check_the_host(make_cluster):
    cluster = make_cluster(nodes=1, settings={"http": {"allowed_hosts": ["broker.example"]}})
    for member in "n1", "r1":
        def status(path, host):
            return fetch(cluster.address(member, "metrics"), "GET", path, headers={"Host": host}).status

        hosts = "localhost:1", "broker.example", "other.example"
        assert [status("/metrics", host) for host in hosts] == [200, 200, 421]
        assert status("/readyz", "other.example") == 200
