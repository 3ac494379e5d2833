"""The requests that cancel, inspect and retry jobs, sent without a client library."""

import contextlib
import re
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from cluster import Cluster, eventually, running_cluster
from native_session import Session, protocol
from queue_helpers import bodies, cluster_for, interrupt, open_channel, pending, status, take
from relays import start_behind_relays

pytestmark = pytest.mark.slow

MakeCluster = Callable[..., Cluster]
HOUR_MS = 3_600_000
STATES = ("delayed", "ready", "in_backoff", "running")
KEYED = {"key_source": "correlation-id"}
KINDS = [{}, {"max_priority": 3}, KEYED | {"partitions": 4}, KEYED | {"message_groups": True, "fair": True}]
FILLER = b"x" * 20_000  # a page holds about 50 of these


class Jobs:
    """A queue, and a native session that works with it."""

    def __init__(self, cluster: Cluster, **arguments: object) -> None:
        self.name = uuid.uuid4().hex
        cluster.api("PUT", f"queues/%2F/{self.name}", {
            "durable": True, "arguments": {"x-" + name.replace("_", "-"): value for name, value in arguments.items()}})
        self.session = Session(cluster.endpoint(), "/", cluster.login or ("", ""))

    def ask(self, **operation: dict[str, Any]) -> Any:
        (kind, fields), = operation.items()
        return self.session.request([protocol.Request(**{kind: {"queue": self.name} | fields})])[0]

    def add(self, ids: list[str], body: bytes = b"job", **more: object) -> None:
        """Publishes a message for each id. Their keys and priorities take turns."""
        headers = [{"routing_key": self.name, "properties": {
            "message_id": message_id, "priority": n % 4, "correlation_id": f"c{n % 50}", **more}}
            for n, message_id in enumerate(ids)]
        step = 1 if len(body) > len(FILLER) else 500  # each call has a deadline
        for first in range(0, len(headers), step):
            assert not any(self.session.publish([(header, body) for header in headers[first:first + step]]))

    def fail(self, *reasons: str) -> None:
        """Fails the next jobs. The reply to the browse shows that the node has seen that."""
        self.session.fail(self.name, [reason.encode() for reason in reasons])
        self.browse()

    def browse(self, **options: object) -> Any:
        reply = self.ask(browse=options)
        assert not reply.HasField("error"), reply.error
        return reply.browse_ok

    def take(self, page: Any, action: str, **options: object) -> Any:
        positions = [{"first": span.first, "last": span.last} for span in page.positions]
        return self.ask(take_messages={"lane": page.lane, "generation": page.generation, "positions": positions,
                                       "action": f"ACTION_{action}", **options})

    def scan(self, message_id: str, between_pages: Callable[[], object] = lambda: None) -> tuple[Counter[str], Any]:
        """Returns the numbers of cancelled messages by state, and the last reply."""
        counts: Counter[str] = Counter()
        cursor = b""
        while True:
            reply = self.ask(cancel_job={"message_id": message_id.encode(), "cursor": cursor})
            counts += Counter({state: getattr(reply.cancel_job_ok, state) for state in STATES})
            if not (cursor := reply.cancel_job_ok.cursor):
                return counts, reply
            between_pages()

    def cancel(self, message_id: str, between_pages: Callable[[], object] = lambda: None) -> dict[str, int]:
        counts, reply = self.scan(message_id, between_pages)
        assert not reply.HasField("error"), reply.error
        return dict(counts)


MakeJobs = Callable[..., Jobs]


@pytest.fixture(scope="module")
def broker() -> Iterator[Cluster]:
    with running_cluster(nodes=2) as cluster:
        yield cluster


@pytest.fixture
def make_jobs() -> Iterator[MakeJobs]:
    with contextlib.ExitStack() as stack:
        def make(cluster: Cluster, **arguments: object) -> Jobs:
            jobs = Jobs(cluster, **arguments)
            stack.callback(lambda: jobs.session.close())
            return jobs

        yield make


def add_one_in_each_state(jobs: Jobs) -> None:
    """Adds four jobs, whose ids are the names of their states. Requires a long retry backoff."""
    jobs.add(["in_backoff"])
    jobs.fail("boom")
    jobs.add(["running"], correlation_id="other")
    assert jobs.ask(get={}).get_ok.found
    jobs.add(["ready"])
    jobs.add(["delayed"], delay_ms=HOUR_MS)


@pytest.mark.parametrize("arguments", [{}, {"max_priority": 3}, KEYED | {"strict_order": True}], ids=str)
def test_a_job_is_cancelled_in_each_state(broker: Cluster, make_jobs: MakeJobs, arguments: dict[str, object]) -> None:
    jobs = make_jobs(broker, retry_delay=HOUR_MS, **arguments)
    add_one_in_each_state(jobs)
    assert jobs.cancel("absent") == {}
    for state in STATES:
        assert jobs.cancel(state) == {state: 1}
        assert jobs.cancel(state) == {}
    assert not jobs.browse().positions and not jobs.browse(delayed=True).positions


@pytest.mark.parametrize("arguments", KINDS, ids=str)
def test_every_match_is_cancelled(broker: Cluster, make_jobs: MakeJobs, arguments: dict[str, object]) -> None:
    jobs = make_jobs(broker, **arguments)
    ids = ["twin" if n % 3 == 0 else str(n) for n in range(300)]
    jobs.add(ids, FILLER)
    jobs.add(ids[:120], FILLER, delay_ms=HOUR_MS)
    assert jobs.cancel("twin") == {"ready": 100, "delayed": 40}
    assert status(broker, jobs.name)["messages_ready"] == 200


def test_a_page_may_have_more_matches_than_one_removal(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs = make_jobs(broker)
    jobs.add(["twin"] * 5000 + ["other"], b"")
    assert jobs.cancel("twin") == {"ready": 5000}
    assert status(broker, jobs.name)["messages_ready"] == 1


def test_a_scan_ends_although_the_queue_grows_faster(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs, pages = make_jobs(broker), iter(range(12))
    jobs.add(["other"] * 120 + ["last"], FILLER)
    assert jobs.cancel("last", lambda: jobs.add([str(next(pages))] * 110, FILLER)) == {"ready": 1}


def test_a_scan_continues_through_a_resize(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs, counts = make_jobs(broker, **KEYED), iter([2, 4])

    def resize() -> None:
        if count := next(counts, 0):
            broker.api("PUT", f"policies/%2F/{jobs.name}", {"pattern": jobs.name, "definition": {"partitions": count}})
            eventually(lambda: any(part["count"] == count for part in status(broker, jobs.name).get("partitions", [])))

    resize()
    jobs.add(["twin", "other"] * 150, FILLER)
    pages = iter(range(1000))
    assert jobs.cancel("twin", lambda: next(pages) == 5 and resize()) == {"ready": 150}
    assert next(counts, None) is None


def test_a_job_that_becomes_due_during_the_scan_is_found(make_cluster: MakeCluster, make_jobs: MakeJobs) -> None:
    cluster = make_cluster(nodes=1, wall_clock=True)
    jobs = make_jobs(cluster)
    jobs.add(["other"] * 120 + ["last"], FILLER, delay_ms=HOUR_MS)

    def make_due() -> None:
        cluster.shift_wall_clock(2 * 3600)
        eventually(lambda: status(cluster, jobs.name)["messages_ready"] >= 120)

    assert sum(jobs.cancel("last", make_due).values()) == 1


@pytest.mark.parametrize("fault", ["kill", "failover"])
def test_a_cancellation_is_durable(make_cluster: MakeCluster, make_jobs: MakeJobs, fault: str) -> None:
    cluster = cluster_for(fault, make_cluster)
    jobs = make_jobs(cluster, retry_delay=HOUR_MS)
    add_one_in_each_state(jobs)
    jobs.add(["kept"], b"kept")
    for state in STATES:
        assert jobs.cancel(state) == {state: 1}
    interrupt(cluster, jobs.name, fault)
    assert list(jobs.browse(omits_bodies=True).body_sizes) == [len(b"kept")]
    assert not jobs.browse(delayed=True).positions


def test_a_job_that_was_just_acknowledged_is_not_held(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs = make_jobs(broker)
    worker = open_channel(broker)
    worker.consume(jobs.name)
    for _ in range(30):
        jobs.add(["done"])
        jobs.cancel("done", lambda: take(worker, 1))
    worker.connection.close()


def test_bodies_stay_on_the_node(make_cluster: MakeCluster, make_jobs: MakeJobs) -> None:
    cluster = make_cluster(start=False, nodes=1, settings={
        "limits": {"max_message_bytes": "4MiB", "max_frame_bytes": "8MiB"},
        "storage": {"wal_file_bytes": "32MiB", "wal_reserve_bytes": "32MiB", "segment_bytes": "16MiB"}})
    link, = start_behind_relays(cluster, {"r1": ["n1"]})
    jobs = make_jobs(cluster)
    jobs.add([str(n) for n in range(60)], bytes(2 << 20))
    before = sum(link.sizes)
    assert jobs.cancel("30") == {"ready": 1}
    assert sum(link.sizes) - before < 1 << 20 < before


@pytest.mark.parametrize("arguments, options", [
    ({}, {}), ({}, {"delayed": True}), ({"queue_type": "stream"}, {}),
    (KEYED | {"last_value": True}, {"key_pattern": b"#"})], ids=str)
def test_a_browse_can_omit_bodies(broker: Cluster, make_jobs: MakeJobs, arguments: dict[str, object],
                                  options: dict[str, object]) -> None:
    jobs = make_jobs(broker, **arguments)
    jobs.add(["a", "b"], b"12345", delay_ms=HOUR_MS if "delayed" in options else 0)
    full, bare = jobs.browse(**options), jobs.browse(omits_bodies=True, **options)
    assert (list(full.batch.sizes), list(full.body_sizes)) == ([5, 5], [])
    assert (list(bare.batch.sizes), list(bare.body_sizes)) == ([0, 0], [5, 5])
    assert bare.batch.headers == full.batch.headers and bare.positions == full.positions


def test_a_browse_shows_the_failures_of_an_outage(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs, reasons = make_jobs(broker, retry_delay=HOUR_MS), [f"{n:0400}" for n in range(1500)]
    jobs.add(["failed"] * len(reasons) + ["fresh"])
    assert not jobs.browse().failure_reasons and not jobs.browse().next_attempt_ms
    earliest_ms = time.time() * 1000 + HOUR_MS - 60_000
    for first in range(0, len(reasons), 100):
        jobs.fail(*reasons[first:first + 100])
    page = jobs.browse()
    assert [reason.decode() for reason in page.failure_reasons] == [*reasons, ""]
    assert min(page.next_attempt_ms[:-1]) > earliest_ms and page.next_attempt_ms[-1] == 0
    assert len(jobs.browse(max_bytes=4000).failure_reasons) < 10


def test_a_retry_ends_only_backoffs(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs = make_jobs(broker, retry_delay=HOUR_MS, strict_order=True, **KEYED)
    add_one_in_each_state(jobs)
    worker = open_channel(broker)
    worker.consume(jobs.name)
    assert pending(worker, jobs.name) == []
    assert not jobs.take(jobs.browse(delayed=True), "RETRY").take_messages_ok.taken
    assert jobs.browse(delayed=True).positions
    retried = jobs.take(jobs.browse(), "RETRY").take_messages_ok
    assert ([(span.first, span.last) for span in retried.taken], retried.in_backoff, retried.held) == ([(1, 1)], 1, 0)
    assert list(jobs.browse().delivery_counts) == [1, 0, 0]
    assert bodies(take(worker, 2)) == [b"job"] * 2
    worker.connection.close()


def test_a_cancel_finds_a_job_whose_publish_is_not_confirmed_yet(make_cluster: MakeCluster,
                                                                 make_jobs: MakeJobs) -> None:
    cluster = make_cluster(nodes=3, replicas=3, settings={"shards": 4}, slow_disks=True)
    cluster.wait_until_in_sync()
    jobs = make_jobs(cluster, max_priority=3)
    for node in "n1", "n2", "n3":
        cluster.delay_syncs(node, 0.1)
    for number, (state, more) in enumerate([("ready", {"priority": 2}), ("delayed", {"delay_ms": HOUR_MS})], 1):
        header = {"routing_key": jobs.name, "properties": {"message_id": "new", **more}}
        publish = protocol.Publish(first_seq=number, batch={"headers": [header], "sizes": [3]})
        jobs.session._send(b"job", publish=publish)
        assert jobs.cancel("new") == {state: 1}


@pytest.mark.parametrize("fault", ["kill", "failover"])
def test_an_ended_backoff_does_not_return(make_cluster: MakeCluster, make_jobs: MakeJobs, fault: str) -> None:
    cluster = cluster_for(fault, make_cluster)
    jobs = make_jobs(cluster, retry_delay=HOUR_MS)
    jobs.add(["failed"])
    jobs.fail("boom")
    assert jobs.take(jobs.browse(), "RETRY").take_messages_ok.taken
    interrupt(cluster, jobs.name, fault)
    page = jobs.browse()
    assert (list(page.next_attempt_ms), list(page.delivery_counts)) == ([], [1])


def test_a_reservation_is_neither_ended_nor_overlooked(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs = make_jobs(broker, retry_delay=HOUR_MS)
    jobs.add(["failed", "reserved"])
    jobs.fail("boom")
    page = jobs.browse()
    assert jobs.take(page, "RESERVE").take_messages_ok.taken
    assert jobs.browse().next_attempt_ms == page.next_attempt_ms
    jobs.add(["reserved"])
    counts, reply = jobs.scan("reserved")
    assert counts == {"ready": 1} and reply.error.code == 405 and "cannot cancel 1 message" in reply.error.text
    purged = jobs.take(page, "PURGE").take_messages_ok
    assert (purged.in_backoff, purged.held) == (1, 0)


def test_bad_requests_are_refused(broker: Cluster, make_jobs: MakeJobs) -> None:
    jobs, other, stream = make_jobs(broker), make_jobs(broker), make_jobs(broker, queue_type="stream")
    assert "without a message id" in jobs.scan("")[1].error.text
    assert "is a stream" in stream.scan("a")[1].error.text
    stream.add(["a"])
    assert "is a stream" in stream.take(stream.browse(), "RETRY").error.text
    assert jobs.ask(cancel_job={"queue": "absent", "message_id": b"a"}).error.code == 404
    cursor = jobs.ask(cancel_job={"message_id": b"a"}).cancel_job_ok.cursor
    for queue, message_id, bad in [(other, b"a", cursor), (jobs, b"b", cursor), (jobs, b"a", cursor[:-1]),
                                   (jobs, b"a", cursor + b"x"), (jobs, b"a", b"\1" + cursor[1:])]:
        assert "empty cursor" in queue.ask(cancel_job={"message_id": message_id, "cursor": bad}).error.text


def test_a_partition_that_is_down_fails_the_scan(make_cluster: MakeCluster, make_jobs: MakeJobs) -> None:
    cluster = make_cluster(settings={"timeouts": {"request": "2s"}})
    jobs = make_jobs(cluster, partitions=8, **KEYED)
    cluster.kill("n2")
    assert jobs.scan("absent")[1].error.code == 600


def test_a_corrupt_message_fails_the_scan_at_its_end(make_cluster: MakeCluster, make_jobs: MakeJobs) -> None:
    cluster = make_cluster(nodes=1)
    jobs = make_jobs(cluster)
    jobs.add(["damaged"], b"a marked body")
    jobs.add(["other"] * 120 + ["last"], FILLER)
    cluster.stop("n1")
    for path in cluster.data_dir("n1").rglob("*.data"):
        path.write_bytes(path.read_bytes().replace(b"a marked body", b"a broken body"))
    cluster.start("n1")
    counts, reply = jobs.scan("last")
    assert counts == {"ready": 1} and "corrupt" in reply.error.text


def test_cancelling_needs_the_right_to_read_and_is_audited(make_cluster: MakeCluster, make_jobs: MakeJobs) -> None:
    cluster = make_cluster(nodes=1)
    cluster.api("PUT", "users/admin", {"password": "admin", "tags": "administrator"})
    cluster.login = "admin", "admin"
    jobs = make_jobs(cluster, retry_delay=HOUR_MS)
    jobs.add(["twin", "other"] * 100, FILLER)
    jobs.fail("boom")
    assert jobs.take(jobs.browse(), "RETRY").take_messages_ok.in_backoff == 1
    for user, read in ("writer", ""), ("reader", ".*"):
        cluster.api("PUT", f"users/{user}", {"password": user, "tags": ""})
        cluster.api("PUT", f"permissions/%2F/{user}", {"configure": "", "write": "" if read else ".*", "read": read})
        jobs.session.close()
        jobs.session = Session(cluster.endpoint(), "/", (user, user))
        counts, reply = jobs.scan("twin")
        assert (counts, reply.error.code) == (({"ready": 100}, 0) if read else ({}, 403))

    def totals(action: str) -> list[int]:
        return [int(n) for n in re.findall(rf"audit_change .*action={action} .*messages=(\d+)", cluster.log("r1"))]

    eventually(lambda: sum(totals("cancel_job")) == 100 and totals("retry_messages") == [1])
    assert 0 not in totals("cancel_job")
