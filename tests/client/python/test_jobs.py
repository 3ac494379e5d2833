"""Failing jobs, in both clients. See test_scenarios.py for the commands of the drivers."""

import re
import subprocess
import uuid

import pytest
import segue

import amqp10_client
import amqp_client
from cluster import SOURCE, eventually
from python_checks import drain, fill
from python_cluster import PATIENT, tcp_cluster
from test_scenarios import cluster, counts, link, start  # noqa: F401 (fixtures)

pytestmark = pytest.mark.slow

GROUPS = {"x-message-groups": True}


def declare(connection, name, arguments):
    """Declares a queue whose dead letters go to the queue whose name is returned."""
    dead = connection.declare_queue(name + ".dead").name
    target = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    connection.declare_queue(name, arguments=arguments | target)
    return dead


def submit(connection, queue, bodies):
    """Publishes jobs whose key is their first letter."""
    for body in bodies:
        connection.publish(queue, body, properties=segue.Properties(group_id=body[0]))
    connection.wait_for_confirms()


def errors(connection, queue, count):
    eventually(lambda: connection.queue_status(queue).ready == count)
    letters = [connection.get(queue, no_ack=True) for _ in range(count)]
    return {letter.body.decode(): letter.properties.headers["x-death"][0].get("error") for letter in letters}


def is_finished(connection, queue):
    status = connection.queue_status(queue)
    return status.ready + status.unacked + status.delayed == 0


# Order


@pytest.mark.parametrize("arguments", [{}, {"x-partitions": 4}], ids=["plain", "partitioned"])
def test_a_retried_message_comes_before_the_rest_of_its_key(start, connection, name, arguments):
    declare(connection, name, GROUPS | arguments)
    bodies = [f"{key}{number:03}" for number in range(200) for key in "abc"]
    submit(connection, name, bodies)
    client, done = start().do(f"consume {name}"), []
    while len(done) < len(bodies):
        body = client("receive")
        if body.endswith("7"):  # a redelivery ends with "*"
            client.do("nack")
        else:
            done.append(body.rstrip("*"))
            client.do("ack")
    assert sorted(done, key=lambda body: body[0]) == sorted(bodies)


def test_serve_runs_each_key_in_order_and_the_keys_in_parallel(start, connection, name):
    declare(connection, name, GROUPS)
    submit(connection, name, [f"{key}{number}:{'once' if number == 3 else 'ok'}"
                              for number in range(10) for key in "abcdef"])
    client = start().do(f"serve {name} 4")
    eventually(lambda: is_finished(connection, name))
    log = client("jobs").split()
    for key in "abcdef":
        assert [event for event in log if event[1] == key] == [
            f"{sign}{key}{number}" for number in (0, 1, 2, 3, 3, 4, 5, 6, 7, 8, 9) for sign in "+-"]
    running = [sum(1 if event[0] == "+" else -1 for event in log[:end]) for end in range(len(log))]
    assert 1 < max(running) <= 4


# A worker in one call


def test_serve_retries_with_a_backoff_and_keeps_the_last_error(start, connection, name):
    dead = declare(connection, name, {"x-delivery-limit": 1})
    submit(connection, name, ["a:fail", "b:reject", "c:ok"])
    client = start().do(f"serve {name} 2")
    eventually(lambda: connection.queue_status(name).delayed == 1)
    found = errors(connection, dead, 2)
    assert found["b:reject"] == "unwanted" and found["a:fail"].endswith("attempt 1")
    assert sorted(re.findall(r"\+(.)", client("jobs"))) == ["a", "a", "b", "c"]


def test_serve_leaves_slow_jobs_to_other_workers_and_finishes_its_own_on_a_stop(start, connection, queue):
    submit(connection, queue, [f"{number}:slow" for number in range(30)])
    client = start().do(f"serve {queue} 3")
    eventually(lambda: client("jobs").count("+") >= 3)
    assert counts(connection, queue)[1] <= 6
    client.do("stop", "close")
    log = client("jobs")
    assert log.count("+") == log.count("-")
    assert counts(connection, queue) == (30 - log.count("+"), 0)
    assert connection.get(queue).delivery_count == 0


def test_serve_repeats_no_job_when_its_router_stops(start):
    with tcp_cluster(routers=2, timeouts=PATIENT) as cluster, segue.connect(cluster.endpoint("r2")) as connection:
        connection.declare_queue("q")
        submit(connection, "q", [f"{number}:slow" for number in range(8)])
        client = start(f"{cluster.endpoint('r1')},{cluster.endpoint('r2')}").do("serve q 4")
        eventually(lambda: "+" in client("jobs"))
        cluster.stop("r1")
        eventually(lambda: is_finished(connection, "q"))
        assert sorted(re.findall(r"\+(.)", client("jobs"))) == list("01234567")


def test_serve_finishes_the_job_of_a_lost_session_before_it_runs_its_key_again(start, connection, name, link):
    declare(connection, name, GROUPS)
    submit(connection, name, ["a0:slow", "a1:ok"])
    client = start(link.endpoint).do(f"serve {name} 4")
    eventually(lambda: client("jobs"))
    link.disconnect()
    eventually(lambda: is_finished(connection, name))
    assert re.fullmatch(r"(\+a0 -a0 )+(\+a1 -a1 ?)+", client("jobs"))


def test_serve_reports_a_deleted_queue_and_refuses_a_stream(start, connection, queue):
    client = start().do(f"serve {queue} 2")
    eventually(lambda: connection.queue_status(queue).consumers == 1)
    connection.delete_queue(queue)
    assert client("served") == "NOT_FOUND"
    connection.declare_queue(queue, arguments={"x-queue-type": "stream"})
    assert client.do(f"serve {queue} 2")("served") == "PRECONDITION_FAILED"


@pytest.mark.parametrize("arguments", [{}, {"x-retry-delay": 200}, {"x-partitions": 4}],
                         ids=["plain", "backoff", "partitioned"])
def test_only_the_job_that_crashes_a_pool_is_dead_lettered(start, connection, name, arguments):
    dead = declare(connection, name, {"x-delivery-limit": 1} | arguments)
    for number in range(200):
        connection.publish(name, f"{number}:{'crash' if number == 100 else 'ok'}")
    client = start().do(f"serve {name} 4")

    def supervise():
        nonlocal client
        if client.process.poll() is not None:
            client = start()
            client.send(f"serve {name} 4")
        return is_finished(connection, name)

    connection.wait_for_confirms()
    eventually(supervise)
    assert list(errors(connection, dead, 1)) == ["100:crash"]


# Reasons


def test_a_dead_letter_has_the_start_of_the_last_reason(start, connection, name):
    dead = declare(connection, name, {"x-delivery-limit": 1})
    submit(connection, name, ["twice", "earlier", "long", "none"])
    client = start().do(f"consume {name} 1")
    for command in "nack first", "nack second", "nack first", "reject", "reject " + "\u20ac" * 1000, "reject":
        client("receive")
        client.do(command)
    assert errors(connection, dead, 4) == {"twice": "second", "earlier": "first", "long": "\u20ac" * 166, "none": None}


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_a_reason_outlasts_a_restart_while_its_dead_letter_waits(stop):
    with tcp_cluster(timeouts=PATIENT) as cluster, segue.connect(cluster.endpoint()) as connection:
        connection.declare_queue("dead", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
        connection.declare_queue("q", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
        fill(connection, "dead", 1)
        fill(connection, "q", 4)
        jobs = [connection.get("q") for _ in range(4)]
        for job, reason in zip(jobs, ["one", "two", "one"], strict=False):
            job.reject(reason)
        connection.ack_confirmed(jobs[3])
        getattr(cluster, stop)("n1")
        cluster.start("n1")
        with connection.consume("dead") as consumer:
            letters = [consumer.receive(60) for _ in range(4)][1:]
        assert [letter.properties.headers["x-death"][0]["error"] for letter in letters] == ["one", "two", "one"]


# Defaults


@pytest.mark.parametrize("limit", [{"x-max-length": 10}, {"x-max-length-bytes": 50}, {"x-message-ttl": 50},
                                   {"x-max-length": 10, "x-partitions": 2}], ids=str)
def test_an_idle_consumer_gets_a_whole_burst_from_a_tight_queue(start, connection, limit):
    queue = connection.declare_queue(arguments=limit).name
    client = start().do(f"consume {queue}")
    bodies = fill(connection, queue, 1000)
    assert sorted(client("repeat 1000 work 10").encode().split()) == sorted(bodies)


@pytest.mark.parametrize("limit", [{"x-max-length": 500, "x-message-ttl": 60_000},
                                   {"x-max-length": 10, "x-overflow": "reject-publish"},
                                   {"x-max-length": 10, "x-consumer-timeout": 60_000}], ids=str)
def test_other_limits_keep_the_default_prefetch_small(start, connection, limit):
    queue = connection.declare_queue(arguments=limit).name
    start().do(f"consume {queue}")
    fill(connection, queue, 10)
    eventually(lambda: counts(connection, queue) == (9, 1))


def test_a_retry_returns_no_other_message_to_a_tight_queue(start, connection, name):
    connection.declare_queue(name, arguments=GROUPS | {"x-max-length": 10})
    client = start().do(f"consume {name}")
    submit(connection, name, bodies := [f"{key}{number}" for number in range(25) for key in "abcd"])
    client("receive")
    assert sorted(client.do("nack")("repeat 100 work 10").replace("*", "").split()) == sorted(bodies)


def test_a_publish_to_a_missing_queue_fails_but_a_reply_does_not(start, connection, queue):
    client = start()
    assert client("store missing x") == "NO_ROUTE"
    assert client.do(f"publish {queue} 1", "publish missing x", f"publish {queue} 2")("wait") == "NO_ROUTE"
    assert drain(connection, queue) == [b"1", b"2"]
    connection.publish_confirmed(queue, "request", properties=segue.Properties(reply_to="missing"))
    assert client.do(f"consume {queue}")("receive") == "request"
    client.do("reply x", "publish amq.gen-gone x", "wait", "close")


def test_a_reply_keeps_a_binary_correlation_id(start, cluster, connection):
    queue, replies = (connection.declare_queue(uuid.uuid4().hex).name for _ in range(2))
    binary = bytes(range(240, 256))
    client = start().do(f"consume {queue}")
    channel = amqp_client.Connection(cluster.address(listener="amqp")).channel()
    channel.publish(queue, b"x", encoded=amqp_client.properties(
        content_type=b"\xff", headers={}, priority=0, correlation_id=binary, reply_to=replies, message_id=b"\xfe"))
    client("receive")
    client.do("reply y", "wait")
    properties = channel.get(replies).properties
    assert (properties.correlation_id, properties.content_type, properties.message_id) == (binary, None, None)

    session = amqp10_client.Connection(cluster.address(listener="amqp")).session()
    session.sender(f"/queues/{queue}").send(amqp10_client.message(b"x", correlation_id=binary, reply_to=replies))
    client("receive")
    client.do("reply y", "wait")
    (receiver := session.receiver(f"/queues/{replies}")).flow(1)
    reply = receiver.receive()
    assert reply.properties.correlation_id == binary
    assert "x-correlation-id" in reply.annotations  # where RabbitMQ puts that header


def test_the_recipe_changes_a_password_without_a_failed_request(start, tmp_path, monkeypatch):
    page = (SOURCE / "docs/how-to/manage-users.md").read_text().partition("## Change a password under load")[2]
    change, replace = re.findall(r"^    (.*)", page, re.MULTILINE)[:2]
    (tmp_path / "password").write_text("\ufeffthe old password\r\n")
    (tmp_path / "new-password").write_text("the new password\n")
    monkeypatch.setenv("SEGUE_ADMIN_USER", "shop")
    monkeypatch.setenv("SEGUE_ADMIN_PASSWORD", "the old password")
    with tcp_cluster(security={"require_login": True}) as cluster:
        cluster.login = ("shop", "the old password")
        cluster.segue("queue", "declare", "q")
        client = start(cluster.endpoint(), login=f"shop {tmp_path / 'password'}")
        cluster.segue(*change.split()[1:-1], tmp_path / "new-password")
        cluster.login = ("shop", "the new password")
        client.do("store q before")
        cluster.kill("r1")
        client.send("repeat 20 store q during")
        cluster.start("r1")
        eventually(lambda: "audit_login_failed" in cluster.log("r1"))
        subprocess.run(replace.split(), cwd=tmp_path, check=True)
        assert client.answer().split() == ["ok"] * 20
        assert client("ready q") == "21"
