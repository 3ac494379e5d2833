"""Refused results, revoked jobs and cancel_job(), in both clients.

These commands of the drivers add to those in test_scenarios.py:

    get QUEUE, unsubscribe      fetch a delivery, or close the consumer
    revoked [TIME]              waits until the last delivery is revoked, and returns the reason or "no"
    confirm                     acknowledges the last delivery, and waits for the broker
    cancel QUEUE [ID]           returns the numbers of delayed, ready, backed-off and running messages
    finish                      lets the jobs with `hold` return, and makes later ones wait for nothing

The job NAME:watch waits for its revocation, and logs NAME=REASON. NAME:hold then also waits for `finish`.
NAME:HOW>TARGET publishes a result. HOW is one of:

    publish, unread             ignores the outcome, which with `unread` arrives before the handler returns
    store, wait                 receives the outcome; `wait` logs "refused"
    ack                         then acknowledges the job
    thread                      publishes on another thread
    mandatory                   publishes a mandatory message to the exchange TARGET
"""

import re
import uuid
from collections.abc import Callable

import pytest
import segue

from cluster import eventually
from python_checks import drain, fill
from test_jobs import declare, errors, is_finished, submit
from test_scenarios import REJECTS, Client, Link, cluster, counts, link, start  # noqa: F401 (fixtures)

pytestmark = pytest.mark.slow

Start = Callable[..., Client]
STRICT = {"x-strict-order": True}


def limited_queue(connection: segue.Connection, length: int) -> str:
    return connection.declare_queue(uuid.uuid4().hex, arguments=REJECTS | {"x-max-length": length}).name


def submit_with_ids(connection: segue.Connection, queue: str, *bodies: str) -> None:
    """Publishes jobs whose id is their name, and whose key is its first letter."""
    for body in bodies:
        properties = segue.Properties(message_id=body.partition(":")[0], group_id=body[0])
        connection.publish_confirmed(queue, body, properties=properties)


def await_log(client: Client, event: str) -> None:
    eventually(lambda: event in client("jobs").split())


# Results


@pytest.mark.parametrize("how", ["publish", "unread"])
def test_exactly_the_jobs_whose_results_are_refused_fail(
        start: Start, connection: segue.Connection, name: str, how: str) -> None:
    dead, results = declare(connection, name, {"x-delivery-limit": 0}), limited_queue(connection, 10)
    submit(connection, name, bodies := [f"{number}:{how}>{results}" for number in range(50)])
    client = start().do(f"serve {name} 8")
    failed = errors(connection, dead, 40)
    assert all("QUEUE_FULL" in error for error in failed.values())
    eventually(lambda: is_finished(connection, name))
    assert sorted([*failed, *(body.decode() for body in drain(connection, results))]) == sorted(bodies)
    client.do("stop", "close")


@pytest.mark.parametrize("how, closed", [("store", "ok"), ("wait", "ok"), ("ack", "QUEUE_FULL"),
                                         ("thread", "QUEUE_FULL")])
def test_a_refusal_does_not_fail_a_job_that_has_seen_it_is_settled_or_does_not_own_it(
        start: Start, connection: segue.Connection, name: str, how: str, closed: str) -> None:
    dead, results = declare(connection, name, {"x-delivery-limit": 0}), limited_queue(connection, 1)
    fill(connection, results, 1)
    submit(connection, name, [f"a:{how}>{results}"])
    client = start().do(f"serve {name} 1")
    await_log(client, "-a")
    assert client.do("stop")("close") == closed
    assert is_finished(connection, name) and is_finished(connection, dead)


def test_a_wait_reports_no_refusal_of_another_job(start: Start, connection: segue.Connection, name: str) -> None:
    dead, results = declare(connection, name, {"x-delivery-limit": 0}), limited_queue(connection, 100)
    submit(connection, name, [f"{number}:{job}" for number in range(30)
                              for job in ("publish>missing", f"wait>{results}")])
    client = start().do(f"serve {name} 4")
    assert all(body.endswith("missing") for body in errors(connection, dead, 30))
    eventually(lambda: is_finished(connection, name))
    assert "refused" not in client("jobs")


def test_a_returned_result_fails_its_job_but_a_lost_reply_does_not(
        start: Start, connection: segue.Connection, name: str) -> None:
    dead = declare(connection, name, {"x-delivery-limit": 0})
    connection.declare_exchange(exchange := uuid.uuid4().hex)
    submit(connection, name, ["a:publish>amq.gen-gone", returned := f"b:mandatory>{exchange}"])
    start().do(f"serve {name} 1")
    eventually(lambda: is_finished(connection, name))
    assert "NO_ROUTE" in errors(connection, dead, 1)[returned]


# Revocation


@pytest.mark.parametrize("source", ["consumer", "closed consumer", "get"])
@pytest.mark.parametrize("reason", ["TIMED_OUT", "CANCELLED", "QUEUE_DELETED", "SESSION_ENDED"])
def test_the_holder_of_a_delivery_learns_why_it_was_revoked(
        start: Start, connection: segue.Connection, link: Link, source: str, reason: str) -> None:
    queue = connection.declare_queue(uuid.uuid4().hex).name
    submit_with_ids(connection, queue, "job")
    client = start(link.endpoint)
    assert (client(f"get {queue}") if source == "get" else client.do(f"consume {queue} 1")("receive")) == "job"
    if source == "closed consumer":
        client.do("unsubscribe")
    assert client("revoked 0") == "no"
    client.send("revoked")
    if reason == "TIMED_OUT":
        connection.declare_queue(queue, arguments={"x-consumer-timeout": 100}, update=True)
    elif reason == "CANCELLED":
        assert connection.cancel_job(queue, "job").running == 1
    elif reason == "QUEUE_DELETED":
        connection.delete_queue(queue)
    else:
        link.disconnect()
    assert client.answer() == reason
    assert client("ended") == ("yes" if reason == "SESSION_ENDED" else "no")
    assert (client("confirm") == "ok") == (reason == "CANCELLED") or reason == "QUEUE_DELETED"
    assert client("revoked 0") == reason


def test_a_cancelled_job_keeps_its_key_until_it_returns(start: Start, connection: segue.Connection, name: str) -> None:
    dead = declare(connection, name, STRICT)
    submit_with_ids(connection, name, "a0:hold", "a1:ok")
    client = start().do(f"serve {name} 4")
    await_log(client, "+a0")
    assert client(f"cancel {name} a0") == "0 0 0 1"
    await_log(client, "a0=CANCELLED")
    submit_with_ids(connection, name, "b0:ok")
    await_log(client, "-b0")
    client.do("finish")
    await_log(client, "-a1")
    assert client("jobs") == "+a0 a0=CANCELLED +b0 -b0 -a0 +a1 -a1"
    eventually(lambda: is_finished(connection, name))
    assert is_finished(connection, dead)


def test_after_a_reconnect_only_the_keys_of_running_jobs_wait(
        start: Start, connection: segue.Connection, name: str, link: Link) -> None:
    declare(connection, name, STRICT)
    submit(connection, name, ["a0:hold", "a1:ok"])
    client = start(link.endpoint).do(f"serve {name} 4")
    await_log(client, "+a0")
    link.disconnect()
    await_log(client, "a0=SESSION_ENDED")
    submit(connection, name, [f"b{number}:ok" for number in range(20)])
    await_log(client, "-b19")
    client.do("finish")
    eventually(lambda: is_finished(connection, name))
    assert re.findall(r"[+-]a.", client("jobs")) == ["+a0", "-a0", "+a0", "-a0", "+a1", "-a1"]


@pytest.mark.parametrize("threads, arguments", [(1, {}), (1, STRICT), (3, STRICT)], ids=["full", "both", "busy key"])
def test_a_job_past_its_timeout_uses_up_no_further_attempts(
        start: Start, connection: segue.Connection, threads: int, arguments: dict[str, bool]) -> None:
    queue, clock = uuid.uuid4().hex, uuid.uuid4().hex
    dead = declare(connection, queue, arguments | {"x-consumer-timeout": 2000, "x-delivery-limit": 1})
    submit(connection, queue, ["a:hold"])
    client = start().do(f"serve {queue} {threads}")
    await_log(client, "a=TIMED_OUT")
    # A delivery that the worker had kept would time out before this one does.
    connection.declare_queue(clock, arguments={"x-consumer-timeout": 3000})
    fill(connection, clock, 1)
    assert connection.get(clock).wait_revoked(60)
    assert client("jobs") == "+a a=TIMED_OUT"
    assert is_finished(connection, dead)
    client.do("finish")
    eventually(lambda: client("jobs").startswith("+a a=TIMED_OUT -a +a"))


def test_serve_leaves_the_backlog_of_a_tight_queue_in_the_broker(
        start: Start, connection: segue.Connection, name: str) -> None:
    connection.declare_queue(name, arguments={"x-max-length": 50})
    client = start().do(f"serve {name} 2")
    eventually(lambda: connection.queue_status(name).consumers == 1)
    submit(connection, name, [f"{number}:watch" for number in range(20)])
    eventually(lambda: client("jobs").count("+") == 2)
    eventually(lambda: counts(connection, name) == (18, 2))


# Cancelling


def test_a_cancel_finds_every_message_with_its_id(start: Start, connection: segue.Connection, name: str) -> None:
    connection.declare_queue(name, arguments={"x-retry-delay": 3_600_000})
    submit_with_ids(connection, name, "job", "job")
    client = start()
    assert [client(f"get {name}"), client(f"get {name}")] == ["job", "job"]
    client.do("nack")
    eventually(lambda: connection.queue_status(name).delayed == 1)
    for _ in range(2):
        fill(connection, name, 5000)
        submit_with_ids(connection, name, "job")
    connection.publish_confirmed(name, "job", properties=segue.Properties(message_id="job", delay_ms=3_600_000))
    assert client(f"cancel {name} job") == "1 2 1 1"
    assert client(f"cancel {name} other") == "0 0 0 0"
    assert client(f"cancel {name}") == "INVALID_ARGUMENT"
    assert client("cancel missing job") == "NOT_FOUND"
    assert client(f"ready {name}") == "10000"
