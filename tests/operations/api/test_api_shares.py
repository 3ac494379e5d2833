"""One user's scans, waiting requests and polls cost the other users of the API little."""

import base64
import http.client
import json
import signal

import pytest

from cluster import TIMEOUT, eventually
from monitoring import Scrape, wait_for
from native_session import Session, protocol

pytestmark = pytest.mark.slow

ROOT, EVE, BOB = (("root", "secret"), ("eve", "secret of eve"), ("bob", "secret of bob"))
RIGHTS = dict.fromkeys(("configure", "write", "read"), ".*")
MESSAGE = {"routing_key": "q", "payload": "x", "payload_encoding": "string", "properties": {}}


def add_teams(cluster):
    """Gives eve and bob a virtual host each, which has their name."""
    cluster.api("PUT", "users/root", {"password": ROOT[1], "tags": "administrator"})
    cluster.login = ROOT
    for name, password in EVE, BOB:
        cluster.api("PUT", f"vhosts/{name}")
        cluster.api("PUT", f"users/{name}", {"password": password, "tags": "management"})
        cluster.api("PUT", f"permissions/{name}/{name}", RIGHTS)


def begin(cluster, method, path, body=None, login=None):
    """Sends a request, and returns its connection without waiting for the response."""
    connection = http.client.HTTPConnection(cluster.address(), timeout=TIMEOUT)
    headers = {"Authorization": "Basic " + base64.b64encode(":".join(login).encode()).decode()} if login else {}
    connection.request(method, "/api/" + path, body and json.dumps(body), headers)
    return connection


def fill(cluster, count):
    cluster.segue("queue", "declare", "q")
    cluster.segue("publish", "--queue", "q", "--lines", stdin="x\n" * count)


def begin_redrive(cluster):
    """Returns the connection of a redrive that waits for the stalled disk in the first of its two steps."""
    caller = begin(cluster, "POST", "queues/%2F/q/redrive", {"to_queue": "target"})
    eventually(lambda: Scrape(cluster, "r1")("segue_router_unconfirmed_messages"))
    return caller


@pytest.fixture
def backlog(make_cluster):
    cluster = make_cluster(nodes=1, slow_disks=True)
    fill(cluster, 5000)
    cluster.segue("queue", "declare", "target")
    return cluster


def test_a_scan_ends_when_its_caller_has_left(backlog):
    with backlog.stalled_disk("n1"):
        begin_redrive(backlog).close()
        backlog.get("whoami")  # the HTTP thread has now seen the close
    eventually(lambda: "out of queue q" in backlog.segue("events"))
    left, moved = (backlog.get(f"queues/%2F/{queue}")["messages"] for queue in ("q", "target"))
    assert left > 0 and left + moved == 5000


def test_a_scan_answers_early_when_the_router_stops(backlog):
    with backlog.stalled_disk("n1"):
        caller = begin_redrive(backlog)
        backlog.processes["r1"].send_signal(signal.SIGTERM)
        backlog.wait_for_log("r1", "event=router_stopping")
    answer = json.load(caller.getresponse())
    assert answer["more"] and answer["unknown"] == 0
    assert backlog.processes.pop("r1").wait(TIMEOUT) == 0
    backlog.start("r1")
    rest = backlog.api("POST", "queues/%2F/q/redrive", {"to_queue": "target", "after": answer["next"]}).json
    assert backlog.get("queues/%2F/target")["messages"] == answer["moved"] + rest["moved"] > answer["moved"]


@pytest.mark.parametrize("has_users", [True, False])
def test_one_team_leaves_a_thread_to_the_others(make_cluster, has_users):
    cluster = make_cluster(slow_disks=True)
    if has_users:
        add_teams(cluster)
    for vhost in "eve", "bob":
        cluster.api("PUT", f"vhosts/{vhost}")
    for path in "eve/q", "bob/q", "bob/r", "bob/s":
        cluster.api("PUT", f"queues/{path}", {"durable": True})
    node = cluster.get("queues/eve/q")["node"]
    elsewhere = next(queue["name"] for queue in cluster.get("queues/bob") if queue["node"] != node)
    eve, bob = (EVE, BOB) if has_users else (None, None)
    with cluster.stalled_disk(node):
        waiting = [begin(cluster, "POST", "exchanges/eve/amq.default/publish", MESSAGE, eve) for _ in range(30)]
        wait_for(cluster, "segue_router_unconfirmed_messages", 3, "r1")
        assert cluster.get(f"queues/bob/{elsewhere}/messages", login=bob)["items"] == []
        assert Scrape(cluster, "r1")("segue_router_unconfirmed_messages") == 3
    assert [connection.getresponse().status for connection in waiting] == [200] * 30


def test_the_totals_of_many_queues_are_cached_but_follow_the_permissions(make_cluster):
    def totals(login):
        overview = cluster.get("overview", login=login)
        return overview["object_totals"]["queues"], overview["queue_totals"]["messages"]

    def misses_a_publish():
        before = totals(EVE)
        cluster.api("POST", "exchanges/eve/amq.default/publish", MESSAGE)
        return totals(EVE) == before

    cluster = make_cluster(nodes=1)
    add_teams(cluster)
    queues = [{"vhost": "eve", "name": name, "durable": True} for name in ["q", *map(str, range(1999))]]
    cluster.api("POST", "definitions", {"queues": [*queues, {"vhost": "bob", "name": "q", "durable": True}]})
    eventually(misses_a_publish)
    published = cluster.get("queues/eve/q")["messages"]
    eventually(lambda: totals(EVE) == (2000, published))
    assert totals(BOB) == (1, 0)

    cluster.api("PUT", "permissions/eve/bob", RIGHTS)
    assert totals(BOB) == (2001, published)
    cluster.api("DELETE", "permissions/eve/eve")
    assert totals(EVE) == (0, 0)


def test_the_next_request_of_a_session_ends_its_reservation(make_cluster):
    def reserve(number, **changes):
        wanted = {"queue": "q", "lane": page.lane, "generation": page.generation, "reservation": number,
                  "positions": [{"first": number, "last": number}]}
        return protocol.Request(take_messages=wanted | changes)

    def ready():
        return session.request([protocol.Request(queue_status={"name": "q"})])[0].queue_status_ok.queue.ready

    cluster = make_cluster(nodes=1)
    fill(cluster, 100)
    session = Session(cluster.endpoint(), "/", ("", ""))
    page = session.request([protocol.Request(browse={"queue": "q"})])[0].browse_ok
    replies = session.request([reserve(number) for number in range(1, 51)])
    assert all(reply.take_messages_ok.taken for reply in replies)
    assert ready() == 99
    for changes in {"queue": "absent"}, {"generation": page.generation + 1}, {"lane": page.lane + 1000}:
        session.request([reserve(50)])
        assert ready() == 99
        session.request([reserve(50, **changes)])
        assert ready() == 100
    session.close()
