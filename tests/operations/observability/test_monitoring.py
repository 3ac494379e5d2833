"""History, events, publishers, routes and traces: their permissions, limits and behavior under faults."""

import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from pika import spec

from amqp_client import Connection, properties
from cluster import eventually, fetch
from cluster_helpers import outcome
from queue_helpers import interrupt, publish, refusal, status

pytestmark = pytest.mark.slow


def add_user(cluster, name, tags, pattern=None):
    """Adds a user with all rights on the names that match `pattern`, and returns its login."""
    cluster.api("PUT", f"users/{name}", {"password": "secret", "tags": tags})
    cluster.login = cluster.login or (name, "secret")
    if pattern:
        cluster.api("PUT", f"permissions/%2F/{name}", dict.fromkeys(("configure", "write", "read"), pattern))
    return name, "secret"


def declare(cluster, *queues):
    for queue in queues:
        cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})


def trace(cluster, terms, **options):
    return cluster.api("POST", "trace/%2F", terms, **options).json


def peak(cluster, path):
    return max((point["ready"] for point in cluster.get(path)["points"]), default=0)


def test_answers_follow_the_permissions(make_cluster):
    cluster = make_cluster(routers=2)
    root = add_user(cluster, "root", "administrator", ".*")
    application = add_user(cluster, "application", "", "^(team|amq\\.fanout)")
    manager = add_user(cluster, "manager", "management", "^team")
    watcher = add_user(cluster, "watcher", "monitoring", "^team")
    cluster.api("PUT", "vhosts/private", {})
    cluster.api("PUT", "queues/private/payroll", {"durable": True})
    cluster.api("DELETE", "queues/private/payroll/contents")
    declare(cluster, "team", "secret")
    for queue in "team", "secret":
        cluster.api("POST", f"bindings/%2F/e/amq.fanout/q/{queue}", {})
    terms = {"routing_key": "k"}
    terms["id"] = trace(cluster, terms, login=watcher)["id"]
    channel = Connection(cluster.address("r2", "amqp"), login=root).channel()
    channel.publish("k", exchange="amq.fanout")
    eventually(lambda: channel.ready("secret") == channel.ready("team") == 1)
    connection, = [one["name"] for one in cluster.get("connections")]

    assert {event["queue"] for event in trace(cluster, terms, login=watcher)["events"]} == {"team"}
    cluster.api("POST", "trace/%2F", {"routing_key": "k"}, status=401, login=manager)
    for path in "history", "diagnosis", "publishers":
        cluster.get(f"queues/%2F/team/{path}", login=manager)
        cluster.api("GET", f"queues/private/payroll/{path}", status=401, login=manager)
    assert cluster.get("queues/%2F/team/publishers", login=manager) == cluster.get("connections", login=manager) == []
    assert [one["user"] for one in cluster.get("queues/%2F/team/publishers", login=watcher)] == ["root"]
    cluster.api("DELETE", f"connections/{connection}", status=404, login=manager)
    cluster.api("DELETE", f"connections/{connection}", status=401, login=watcher)
    eventually(lambda: "payroll" in str(cluster.get("events")))
    events = str(cluster.get("events", login=manager))
    assert "watcher" not in events and "payroll" not in events
    cluster.api("PUT", "nodes/n1/draining", status=401, login=watcher)
    cluster.api("PUT", "policies/%2F/p?dry_run=true", {"pattern": ".", "definition": {"max-length": 1}},
                status=401, login=manager)

    cluster.login = application
    route = cluster.segue("route", "amq.fanout")
    assert "team" in route and "secret" not in route
    cluster.segue("history", "team")
    for command in ["history"], ["publisher", "list"]:
        assert "ACCESS_REFUSED" in refusal(cluster, *command, "secret")


def listed_and_missing(cluster):
    """Returns the routers whose connections r1 lists, and those that it reports as missing."""
    response = cluster.api("GET", "connections")
    return {one["node"] for one in response.json}, response.headers["Segue-Missing-Routers"]


def test_a_paused_router_delays_no_list_for_long(make_cluster):
    cluster = make_cluster(routers=2)
    clients = [Connection(cluster.address(router, "amqp")) for router in ("r1", "r2")]
    assert listed_and_missing(cluster) == ({"r1", "r2"}, None)
    cluster.pause("r2")
    assert listed_and_missing(cluster) == ({"r1"}, "r2")
    overview = cluster.get("overview")
    assert "r2" in overview["silent_routers"] + [alarm["node"] for alarm in overview["alarms"]]
    cluster.resume("r2")
    eventually(lambda: len(cluster.get("connections")) == len(clients))


def test_a_list_names_a_router_that_has_not_yet_reached_a_restarted_node(make_cluster):
    cluster = make_cluster(nodes=1, routers=2)
    clients = [Connection(cluster.address(router, "amqp")) for router in ("r1", "r2")]
    with cluster.paused("r2"):
        cluster.restart("n1")
        code, output = outcome(cluster, "connection", "list")
        assert code == 1 and "router r2 did not answer" in output
        assert listed_and_missing(cluster) == ({"r1"}, "r2")
        # The missing router does not matter for a connection of another one.
        code, output = outcome(cluster, "connection", "show", re.search(r"r1/\d+", output)[0])
        assert code == 0 and "r2" not in output
    cluster.wait_until_ready()
    assert listed_and_missing(cluster) == ({"r1", "r2"}, None)
    for client in clients:
        client.close()


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_a_list_is_complete_without_a_router_that_has_ended(make_cluster, how):
    cluster = make_cluster(routers=2)
    cluster.stop("r2", how)
    eventually(lambda: listed_and_missing(cluster) == (set(), None))
    cluster.start("r2")
    client = Connection(cluster.address("r2", "amqp"))
    assert listed_and_missing(cluster) == ({"r2"}, None)
    client.close()


def test_the_next_router_continues_the_history(make_cluster):
    cluster = make_cluster(routers=2)
    declare(cluster, "q")
    cluster.kill("r1")
    channel = Connection(cluster.address("r2", "amqp")).channel()
    channel.publish("q")
    eventually(lambda: any(point["ready"] == 1 for point in cluster.get("history", router="r2")["points"]))


def test_history_survives_a_restart_of_everything_but_not_damage(make_cluster):
    cluster = make_cluster(nodes=1)
    declare(cluster, "q")
    publish(cluster, "q", [b"x"] * 9)
    eventually(lambda: peak(cluster, "queues/%2F/q/history") == 9)
    cluster.segue("queue", "purge", "q")
    for name in "r1", "n1":
        assert cluster.stop(name) == 0
    cluster.start_all()
    assert peak(cluster, "queues/%2F/q/history") == peak(cluster, "nodes/n1/history?seconds=86400") == 9

    assert cluster.stop("n1") == 0
    file = cluster.data_dir("n1") / "history"
    file.write_bytes(file.read_bytes()[:-1])
    cluster.start("n1")
    cluster.wait_for_log("n1", "event=history_discarded")


def test_a_trace_that_is_not_collected_drops_events_and_says_so(cluster):
    declare(cluster, "q")
    terms = {"routing_key": "q"}
    terms["id"] = trace(cluster, terms)["id"]
    publish(cluster, "q", [b"x"] * 1900)  # more than a process buffers, and fewer than a node follows
    answer = trace(cluster, terms | {"stop": True})
    assert 0 < len(answer["events"]) <= 2000
    assert len(answer["events"]) + answer["dropped"] + answer["unexamined"] == 2 * 1900


@pytest.mark.parametrize("arguments, detail", [({"x-max-length": 0}, "maxlen"), ({"x-message-ttl": 0}, "expired")])
def test_a_trace_reports_discards(cluster, connect, arguments, detail):
    channel = connect().channel()
    channel.declare("q", arguments=arguments)
    terms, events = {"message_id": "m"}, []
    terms["id"] = trace(cluster, terms)["id"]
    channel.publish("q", encoded=properties(message_id="m"))
    eventually(lambda: events.extend(trace(cluster, terms)["events"]) or "discard" in [e["kind"] for e in events])
    assert detail in next(event["detail"] for event in events if event["kind"] == "discard")


def test_traces_need_a_condition_and_are_few(cluster):
    assert "message id" in trace(cluster, {}, status=400)["reason"]
    ids = [trace(cluster, {"routing_key": "k"})["id"] for _ in range(8)]
    refused = cluster.api("POST", "trace/%2F", {"routing_key": "k"}, status=503)
    assert "8 traces are already running" in refused.json["reason"]
    trace(cluster, {"routing_key": "k", "id": ids[0], "stop": True})
    trace(cluster, {"routing_key": "k"})


def test_a_tenant_gets_only_a_share_of_the_traces(make_cluster):
    cluster = make_cluster(nodes=1)
    root = add_user(cluster, "root", "administrator")
    eve, eves_colleague, bob, joe = (add_user(cluster, name, "monitoring") for name in ("eve", "colleague", "bob", "joe"))
    for vhost in "abc":
        cluster.api("PUT", f"vhosts/{vhost}")
    running = []

    def start_all(login, vhost):
        """Starts traces until one is refused, and returns their number."""
        for arguments in running:  # renews the earlier ones
            fetch(*arguments)
        for count in range(9):
            request = cluster.address(), "POST", f"/api/trace/{vhost}"
            response = fetch(*request, {"routing_key": "k"}, login=login)
            if response.status == 503:
                return count
            running.append((*request, {"routing_key": "k", "id": response.json["id"]}, None, login))

    assert start_all(eve, "a") == 3
    assert start_all(eve, "b") == start_all(eves_colleague, "a") == 0
    assert (start_all(bob, "b"), start_all(joe, "c"), start_all(root, "a")) == (2, 1, 2)


def test_a_tenant_gets_only_a_share_of_the_history_reads(make_cluster):
    cluster = make_cluster(nodes=1, settings={"timeouts": {"link_heartbeat": "60s", "request": "120s"}})
    root, eve, bob = add_user(cluster, "root", "administrator"), add_user(cluster, "eve", "", ".*"), add_user(cluster, "bob", "")
    cluster.api("PUT", "vhosts/other")
    cluster.api("PUT", "permissions/other/bob", dict.fromkeys(("configure", "write", "read"), ".*"))
    cluster.pause("n1")  # keeps the reads running
    reads = []
    for login, vhost, share in (eve, "/", 12), (bob, "other", 6), (root, "/", 14):
        cluster.login = login
        own = [cluster.spawn("events", "--vhost", vhost, "--timeout", 120, stderr=subprocess.DEVNULL) for _ in range(share + 1)]
        eventually(lambda: any(read.poll() is not None for read in own))
        reads.append(own)
    cluster.resume("n1")
    assert [[read.wait() == 0 for read in own].count(False) for own in reads] == [1, 1, 1]


def test_the_event_log_describes_pauses_and_garbage_collection(cluster):
    declare(cluster, "q")
    for command in ("queue", "pause", "q"), ("queue", "resume", "q"), ("gc", "pause"):
        cluster.segue(*command)
    for text in "paused queue q", "resumed queue q", "controlled garbage collection: pause":
        eventually(lambda: text in cluster.segue("events"))


def test_no_name_hides_a_change_from_the_event_log(cluster):
    root = add_user(cluster, "root", "administrator", ".*")
    channel = Connection(cluster.address(listener="amqp"), login=root).channel()
    names = [channel.call(spec.Queue.Declare(**flags)).queue
             for flags in ({"exclusive": True}, {"auto_delete": True}, {"durable": True})]
    for name in names + names[:1]:
        channel.call(spec.Queue.Delete(queue=name))
    cluster.api("PUT", "policies/%2F/amq.gen-policy", {"pattern": ".", "definition": {"max-length": 0}})
    add_user(cluster, "amq.gen-user", "administrator", ".*")
    cluster.api("PUT", "vhosts/amq.gen-vhost")
    declare(cluster, "q%20paused")
    cluster.segue("queue", "declare", "q paused", "--update", "-a", "x-max-length=0")
    eventually(lambda: "changed queue q paused" in str(cluster.get("events")))
    events = str(cluster.get("events"))
    for text in "policy amq.gen-policy", "user amq.gen-user", "permissions of amq.gen-user", "host amq.gen-vhost", names[2]:
        assert text in events
    assert names[0] not in events and names[1] not in events


def test_a_message_is_redriven_only_once(cluster, channel):
    declare(cluster, "other")
    publish(cluster, "q", [b"a", b"b", b"c"])
    wanted = {"id": cluster.get("queues/%2F/q/messages")["items"][1]["id"], "to_queue": "other"}
    cluster.api("POST", "queues/%2F/q/redrive", wanted)
    cluster.api("POST", "queues/%2F/q/redrive", wanted, status=404)
    assert [channel.get(queue).body for queue in ("q", "q", "other")] == [b"a", b"c", b"b"]
    assert channel.get("q") is channel.get("other") is None


def test_a_message_that_a_consumer_holds_is_not_copied(cluster, channel):
    declare(cluster, "other")
    publish(cluster, "q", [b"a"])
    wanted = {"id": cluster.get("queues/%2F/q/messages")["items"][0]["id"], "to_queue": "other"}
    channel.get("q", no_ack=False)
    assert "a consumer" in cluster.api("POST", "queues/%2F/q/redrive", wanted, status=404).json["detail"]
    assert channel.get("other") is None


def test_a_redrive_never_removes_the_next_message_at_the_same_position(cluster, channel):
    # The source is on the catalog leader. Another node could not catch up after its crash while the leader is paused.
    source = next(name for name in "stuvwxyz"
                  if channel.declare(name, durable=False) and status(cluster, name)["node"] == "n1")
    target = next(name for name in "abcdefgh" if channel.declare(name) and status(cluster, name)["node"] == "n2")
    publish(cluster, source, [b"old"])
    wanted = {"id": cluster.get(f"queues/%2F/{source}/messages")["items"][0]["id"], "to_queue": target}
    cluster.pause("n2")
    with ThreadPoolExecutor() as pool:
        redrive = pool.submit(cluster.api, "POST", f"queues/%2F/{source}/redrive", wanted, status=400)
        eventually(lambda: cluster.get("routers")[0]["unconfirmed"] == 1)
        cluster.kill("n1")
        cluster.start("n1")
        publish(cluster, source, [b"new"])
        cluster.resume("n2")
        assert "has received a copy" in redrive.result().json["reason"]
    assert channel.get(source).body == b"new"


def test_a_trace_admits_that_it_loses_a_message_in_a_move(cluster):
    declare(cluster, "q")
    terms = {"routing_key": "q"}
    terms["id"] = trace(cluster, terms)["id"]
    publish(cluster, "q", [b"x"])
    interrupt(cluster, "q", "move")
    eventually(lambda: trace(cluster, terms)["dropped"] == 1)


def test_a_trace_is_audited_once_even_with_an_invented_id(cluster):
    add_user(cluster, "root", "administrator")
    for _ in range(2):
        trace(cluster, {"id": "7", "routing_key": "k"})
    cluster.api("GET", "definitions")
    cluster.wait_for_log("r1", "action=export_definitions")
    assert cluster.log("r1").count("action=trace") == 1


def test_a_route_follows_the_header_cc(cluster):
    declare(cluster, "a", "b")
    route = cluster.api("POST", "exchanges/%2F/amq.default/route", {"routing_key": "a", "headers": {"CC": ["b"]}}).json
    assert [step["name"] for step in route["steps"]] == ["", "a", "b"]
