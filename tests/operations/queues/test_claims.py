"""A native worker claims its running jobs through another router, and never gets or removes anything else."""

import contextlib
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import pytest
from pika import spec

from amqp_client import Channel, Closed
from cluster import TIMEOUT, Cluster, eventually, running_cluster
from cluster_helpers import back_up_online, heal
from native_session import protocol
from native_worker import STRICT, Worker, cancel, declare, send
from queue_helpers import bodies, interrupt, open_channel, pending, status, take

pytestmark = pytest.mark.slow

# No test waits this long, so a job that returns has not waited for the grace period or for the end of a drain.
TIMEOUTS = {"claim_grace": "1h", "shutdown": "1h", "reconnect_max": "200ms"}
LAYOUTS = pytest.mark.parametrize("partitions", [{}, {"partitions": 4}], ids=["whole", "partitioned"])
FAILED = ("CLAIM_FAILED", [1])


class Job(NamedTuple):
    id: str
    tag: int
    ticket: dict[str, int]
    is_redelivered: bool
    delivery_count: int


class Claimant:
    """A consumer's sessions, which share a secret. Each of them is a higher attempt."""

    def __init__(self, cluster: Cluster, queue: str, sessions: contextlib.ExitStack, **terms: object) -> None:
        self.cluster, self.queue, self.sessions, self.terms = cluster, queue, sessions, terms
        self.secret, self.attempt = os.urandom(16), 1

    def claim(self, running: Sequence[Job] = (), acked: Sequence[Job] = (), router: str = "r1",
              login: tuple[str, str] | None = None, **changes: object) -> Worker:
        self.attempt += 1
        claim = {"secret": self.secret, "attempt": self.attempt, "running": [job.ticket for job in running],
                 "acked": [job.ticket for job in acked]} | changes
        worker = Worker(self.cluster, self.queue, router, login, claim=claim, **self.terms)
        return self.sessions.enter_context(contextlib.closing(worker))

    def start(self, count: int = 1) -> list[Job]:
        """Subscribes on r2, and returns the first jobs."""
        self.first = self.claim(router="r2")
        assert self.first.consume_ok.claim_grace_ms > 0
        return receive(self.first, count)


MakeClaimant = Callable[..., Claimant]


@pytest.fixture(scope="module")
def shared() -> Iterator[Cluster]:
    with running_cluster(routers=2, settings={"shards": 4, "timeouts": TIMEOUTS}) as cluster:
        yield cluster


@pytest.fixture
def broker(shared: Cluster) -> Cluster:
    heal(shared)
    return shared


@pytest.fixture
def make_claimant() -> Iterator[MakeClaimant]:
    with contextlib.ExitStack() as sessions:
        yield lambda cluster, queue, **terms: Claimant(cluster, queue, sessions, **terms)


def receive(worker: Worker, count: int = 1) -> list[Job]:
    jobs: list[Job] = []
    while len(jobs) < count:
        frame = worker.next("deliver")
        batch = frame.batch
        for index, header in enumerate(batch.messages.headers):
            ticket = {"source": frame.source, "first": frame.first_ticket + index, "count": 1}
            jobs.append(Job(header.properties.message_id, frame.first_tag + index, ticket,
                            bool(batch.redelivered and batch.redelivered[index]),
                            batch.delivery_count[index] if batch.delivery_count else 0))
    return jobs


def ids(jobs: Sequence[Job]) -> list[str]:
    return [job.id for job in jobs]


def kill_router(cluster: Cluster) -> None:
    """Kills r2, and waits until each node has noticed that."""
    def losses(node: str) -> int:
        return int(cluster.log(node).count("event=peer_down kind=router peer=r2"))

    before = {node["id"]: losses(node["id"]) for node in cluster.config["nodes"]}
    cluster.kill("r2")
    eventually(lambda: all(losses(node) > count for node, count in before.items()))


def rival_for(cluster: Cluster, queue: str) -> Channel:
    """Returns a consumer on r1 whose priority gives it every message that the queue can deliver."""
    channel = open_channel(cluster)
    channel.consume(queue, arguments={"x-priority": 1})
    return channel


def assert_only_other_keys_flow(cluster: Cluster, queue: str, rival: Channel) -> None:
    send(cluster, queue, b"z1")
    assert bodies(take(rival, 1) + pending(rival, queue)) == [b"z1"]


def assert_finishes(worker: Worker, *tags: int) -> None:
    """Asserts that the claim of these tags has succeeded. No frame reports that, but their acks count."""
    assert [worker.settle(tag) for tag in tags] == [0] * len(tags) and not worker.unread["revoked"]


def wait_until_empty(cluster: Cluster, queue: str) -> None:
    eventually(lambda: status(cluster, queue).get("messages") == 0)


def resize(cluster: Cluster, queue: str) -> None:
    cluster.api("PUT", f"policies/%2F/{queue}", {"pattern": queue, "definition": {"partitions": 2}})
    eventually(lambda: len(status(cluster, queue).get("partitions", [])) == 3)


MEANWHILE: dict[str, Callable[[Cluster, str], object]] = {
    "nothing": lambda cluster, queue: None, "resize": resize,
    "move": lambda cluster, queue: interrupt(cluster, queue, "move")}


@pytest.mark.parametrize("event", MEANWHILE)
def test_a_job_and_its_key_wait_for_the_claim(broker: Cluster, make_claimant: MakeClaimant, event: str) -> None:
    queue = declare(broker, **STRICT)
    claimant = make_claimant(broker, queue)
    jobs, rival = claimant.start(), rival_for(broker, queue)
    kill_router(broker)
    MEANWHILE[event](broker, queue)
    send(broker, queue, b"a2")
    assert_only_other_keys_flow(broker, queue, rival)
    worker = claimant.claim(jobs)
    assert worker.settle(1, "OUTCOME_EXTEND") == 0
    assert_only_other_keys_flow(broker, queue, rival)
    assert_finishes(worker, 1)
    assert bodies(take(rival, 1)) == [b"a2"]
    wait_until_empty(broker, queue)


@LAYOUTS
def test_a_claim_keeps_acknowledges_and_releases(broker: Cluster, make_claimant: MakeClaimant,
                                                 partitions: dict[str, int]) -> None:
    queue = declare(broker, [b"%c1" % key for key in b"abcdefghi"], delivery_limit=0, **STRICT, **partitions)
    claimant = make_claimant(broker, queue)
    jobs = claimant.start(9)
    running, acked, unnamed = jobs[0::3][::-1], jobs[1::3], jobs[2::3]
    kill_router(broker)
    worker = claimant.claim(running, acked)
    again = receive(worker, 3)
    assert sorted(ids(again)) == sorted(ids(unnamed))
    assert [(job.tag, job.is_redelivered, job.delivery_count) for job in again] == [(tag, True, 0) for tag in (4, 5, 6)]
    assert worker.settle(1, "OUTCOME_RELEASE") == 0
    assert ids(receive(worker)) == ids(running[:1])  # the tags follow the order of the claim
    assert_finishes(worker, *range(2, 8))
    wait_until_empty(broker, queue)


@pytest.mark.parametrize("rule", ["expires", "auto-delete"])
def test_a_queue_that_awaits_a_claim_is_not_deleted(broker: Cluster, make_claimant: MakeClaimant, rule: str) -> None:
    queue, channel = os.urandom(8).hex(), open_channel(broker)
    channel.declare(queue, durable=True, auto_delete=rule == "auto-delete")
    send(broker, queue, b"a1")
    claimant = make_claimant(broker, queue)
    jobs, rival = claimant.start(), rival_for(broker, queue)

    def expire(name: str, after_ms: int) -> None:
        broker.api("PUT", f"policies/%2F/{name}", {"pattern": name, "definition": {"expires": after_ms}})

    def await_deletions() -> None:
        expire(unused := declare(broker), 600)
        eventually(lambda: unused not in [one["name"] for one in broker.get("queues")])

    kill_router(broker)
    heal(broker)
    await_deletions()  # no queue is deleted while a router is missing
    rival.connection.close()
    if rule == "expires":
        expire(queue, 100)
    await_deletions()
    assert "has lost its router" in broker.get(f"queues/%2F/{queue}/diagnosis")["text"]
    assert_finishes(claimant.claim(jobs), 1)


def test_a_ticket_stays_valid_for_later_claims(broker: Cluster, make_claimant: MakeClaimant) -> None:
    queue = declare(broker)
    claimant = make_claimant(broker, queue)
    jobs = claimant.start()
    second = claimant.claim(jobs)  # takes over from a session that is still open
    send(broker, queue, b"b1")
    jobs += receive(second)
    third = claimant.claim(jobs, router="r2")
    send(broker, queue, b"c1")
    jobs += receive(third)
    kill_router(broker)
    assert ids(jobs) == ["a1", "b1", "c1"]
    assert_finishes(claimant.claim(jobs), 1, 2, 3)
    wait_until_empty(broker, queue)


def test_a_claimed_job_outlives_a_crash_of_its_node(broker: Cluster, make_claimant: MakeClaimant) -> None:
    queue = declare(broker)
    claimant = make_claimant(broker, queue)
    jobs = claimant.start()
    interrupt(broker, queue, "kill")
    send(broker, queue, b"b1")
    jobs += receive(claimant.first)
    kill_router(broker)
    worker = claimant.claim(jobs)
    send(broker, queue, b"c1")
    assert ids(jobs + receive(worker)) == ["a1", "b1", "c1"]
    broker.start("r2")
    interrupt(broker, queue, "kill")
    assert_finishes(worker, 1, 2, 3)
    wait_until_empty(broker, queue)


def assert_impostor_gets_nothing(cluster: Cluster, claimant: Claimant, **difference: Any) -> None:
    jobs = claimant.start(2)
    kill_router(cluster)
    impostor = claimant.claim(jobs[:1], jobs[1:], **difference)
    if not impostor.refusal.code:
        assert impostor.revoked() == FAILED
        impostor.settle(1)
    assert_finishes(claimant.claim(jobs), 1, 2)
    assert not impostor.unread["deliver"]
    wait_until_empty(cluster, claimant.queue)


@pytest.mark.parametrize("difference", [{"secret": bytes(16)}, {"attempt": 1}], ids=["other secret", "older attempt"])
def test_a_wrong_claim_gets_nothing(broker: Cluster, make_claimant: MakeClaimant, difference: dict[str, Any]) -> None:
    assert_impostor_gets_nothing(broker, make_claimant(broker, declare(broker, [b"a1", b"b1"])), **difference)


def test_another_user_gets_nothing_with_the_right_secret(make_cluster: Any, make_claimant: MakeClaimant) -> None:
    cluster = make_cluster(nodes=1, routers=2, settings={"timeouts": TIMEOUTS})
    for user in "guest", "other":
        cluster.api("PUT", f"users/{user}", {"password": "guest", "tags": "administrator"})
        cluster.login = ("guest", "guest")
        cluster.api("PUT", f"permissions/%2F/{user}", {"configure": ".*", "write": ".*", "read": ".*"})
    claimant = make_claimant(cluster, declare(cluster, [b"a1", b"b1"]))
    assert_impostor_gets_nothing(cluster, claimant, login=("other", "guest"))


def purge(cluster: Cluster, queue: str) -> None:
    cancel(cluster, queue)
    send(cluster, queue, b"a1")


def declare_again(cluster: Cluster, queue: str) -> None:
    cluster.api("DELETE", f"queues/%2F/{queue}")
    cluster.api("PUT", f"queues/%2F/{queue}", {"durable": True})
    send(cluster, queue, b"a1")


def restore(cluster: Cluster, queue: str) -> None:
    back_up_online(cluster, cluster.directory / queue)
    for process in list(cluster.processes):
        cluster.kill(process)
    shutil.rmtree(cluster.directory / "data")
    cluster.segue("restore", cluster.directory / queue, cluster.directory / "data")
    heal(cluster)


def crash_node(cluster: Cluster, queue: str) -> None:
    cluster.start("r2")  # the restarted node would otherwise wait for this router
    interrupt(cluster, queue, "kill")


def assert_matches_nothing(claimant: Claimant, old: list[Job], reason: str = "CLAIM_FAILED") -> None:
    """Requires one ready message. Names the old ticket in each way, also once the same secret holds that message."""
    worker = claimant.claim(old)
    assert worker.revoked() == (reason, [1])
    [new] = receive(worker)
    assert new.tag == 2 and new.ticket != old[0].ticket
    worker.settle(1, was_revoked=True)
    assert ids(receive(claimant.claim(acked=old))) == ["a1"]
    worker = claimant.claim(old)
    assert worker.revoked() == FAILED and ids(receive(worker)) == ["a1"]
    assert worker.settle(2) == 0
    wait_until_empty(claimant.cluster, claimant.queue)


@pytest.mark.parametrize("event", [purge, declare_again, restore, crash_node])
def test_an_old_ticket_matches_no_other_delivery(broker: Cluster, make_claimant: MakeClaimant,
                                                 event: Callable[[Cluster, str], None]) -> None:
    claimant = make_claimant(broker, queue := declare(broker))
    jobs = claimant.start()
    kill_router(broker)
    event(broker, queue)
    assert_matches_nothing(claimant, jobs, "CANCELLED" if event is purge else "CLAIM_FAILED")


def test_the_jobs_and_the_role_pass_on_after_the_grace_period(make_cluster: Any, make_claimant: MakeClaimant) -> None:
    cluster = make_cluster(nodes=1, routers=2, settings={"timeouts": {"claim_grace": "500ms"}})
    claimant = make_claimant(cluster, queue := declare(cluster, delivery_limit=0, single_active_consumer=True))
    jobs, rival = claimant.start(), rival_for(cluster, queue)
    assert claimant.first.consume_ok.claim_grace_ms == 500
    kill_router(cluster)
    assert rival.receive().method.redelivered
    late = claimant.claim(jobs)
    assert late.revoked() == FAILED
    late.settle(1, was_revoked=True)
    assert status(cluster, queue)["messages_unacknowledged"] == 1
    rival.ack(1)
    wait_until_empty(cluster, queue)


def test_an_exclusive_consumer_keeps_its_role(broker: Cluster, make_claimant: MakeClaimant) -> None:
    claimant = make_claimant(broker, queue := declare(broker), exclusive=True)
    jobs, rival = claimant.start(), open_channel(broker)
    kill_router(broker)
    rival.send(spec.Basic.Consume(queue=queue))
    send(broker, queue, b"b1")
    worker = claimant.claim(jobs)
    with pytest.raises(Closed, match="403"):
        rival.receive()
    assert ids(receive(worker)) == ["b1"]
    assert_finishes(worker, 1, 2)


def test_an_idle_active_consumer_keeps_its_role(broker: Cluster, make_claimant: MakeClaimant) -> None:
    claimant = make_claimant(broker, queue := declare(broker, [], single_active_consumer=True))
    claimant.start(0)
    (early := open_channel(broker)).consume(queue)
    kill_router(broker)
    (late := open_channel(broker)).consume(queue)
    send(broker, queue, b"a1")
    assert ids(receive(claimant.claim())) == ["a1"]
    assert not pending(early, queue) and not pending(late, queue)


def test_a_subscription_without_claims_loses_its_jobs_with_its_router(broker: Cluster) -> None:
    with contextlib.closing(Worker(broker, queue := declare(broker), "r2")) as worker:
        frame, rival = worker.next("deliver"), rival_for(broker, queue)
        assert (worker.consume_ok.claim_grace_ms, frame.source, frame.first_ticket) == (0, 0, 0)
        broker.kill("r2")
        assert rival.receive().method.redelivered


def test_a_claim_is_ignored_if_claims_are_off(make_cluster: Any, make_claimant: MakeClaimant) -> None:
    cluster = make_cluster(nodes=1, routers=2, settings={"timeouts": {"claim_grace": "0s"}})
    claimant = make_claimant(cluster, declare(cluster))
    jobs = receive(claimant.claim(router="r2"))
    cluster.kill("r2")
    worker = claimant.claim([jobs[0]._replace(ticket={"source": 1, "first": 1, "count": 1})])
    assert worker.consume_ok.claim_grace_ms == 0
    assert [(job.tag, job.is_redelivered) for job in receive(worker)] == [(1, True)]


def test_a_claim_is_ignored_without_acks(broker: Cluster, make_claimant: MakeClaimant) -> None:
    worker = make_claimant(broker, declare(broker), no_ack=True).claim()
    assert worker.consume_ok.claim_grace_ms == 0 and ids(receive(worker)) == ["a1"]


@pytest.mark.parametrize("is_draining", [False, True], ids=["running router", "draining router"])
@pytest.mark.parametrize("end", ["dies", "closes"])
def test_the_jobs_of_a_worker_that_ends_return_at_once(broker: Cluster, make_claimant: MakeClaimant, end: str,
                                                       is_draining: bool) -> None:
    claimant = make_claimant(broker, queue := declare(broker))
    jobs, rival = claimant.start(), rival_for(broker, queue)
    if is_draining:
        broker.processes["r2"].terminate()
        claimant.first.next("reconnect")
    claimant.sessions.close() if end == "dies" else claimant.first.leave()
    assert rival.receive().method.redelivered
    if is_draining:
        assert broker.processes.pop("r2").wait(TIMEOUT) == 0
    assert claimant.claim(jobs).revoked() == FAILED


def test_a_router_stops_without_waiting_for_a_job_that_will_be_claimed(broker: Cluster,
                                                                       make_claimant: MakeClaimant) -> None:
    claimant = make_claimant(broker, queue := declare(broker))
    jobs, rival = claimant.start(), rival_for(broker, queue)
    broker.processes["r2"].terminate()
    claimant.first.next("reconnect")
    claimant.first.leave(will_claim=True)
    assert broker.processes.pop("r2").wait(TIMEOUT) == 0
    assert_only_other_keys_flow(broker, queue, rival)
    assert_finishes(claimant.claim(jobs), 1)
    wait_until_empty(broker, queue)


def tickets(count: int, first: int = 1) -> dict[str, int]:
    return {"source": 1, "first": first, "count": count}


INVALID: dict[str, dict[str, object]] = {
    "no secret": {"secret": b""}, "short secret": {"secret": bytes(15)}, "long secret": {"secret": bytes(65)},
    "too many running": {"running": [tickets(65_536), tickets(1, 70_000)]},
    "a count that overflows": {"running": [tickets(2**32 - 1), tickets(2, 2**33)]},
    "too many acked ranges": {"acked": [tickets(1, 2 * number + 1) for number in range(4097)]},
}


@pytest.mark.parametrize("flaw", INVALID)
def test_an_invalid_claim_is_refused(broker: Cluster, flaw: str) -> None:
    claim = {"secret": bytes(16), "attempt": 1} | INVALID[flaw]
    with contextlib.closing(Worker(broker, queue := declare(broker), claim=claim)) as worker:
        assert worker.refusal.code == 406 and "claim" in worker.refusal.text
        [reply] = worker.request([protocol.Request(queue_status={"name": queue})])
        assert (reply.queue_status_ok.queue.consumers, reply.queue_status_ok.queue.ready) == (0, 1)
