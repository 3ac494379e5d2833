"""Routers and nodes beside a newer release, which the tests imitate."""

import contextlib
import subprocess
import threading

import pytest
import zmq

from cluster import TIMEOUT, eventually
from native_session import Session, peer, protocol

pytestmark = pytest.mark.slow

UNKNOWN_FIELD = b"\xc0\x3e\x01"  # field 1000 is 1
NEWER = "9.0.0 (cluster protocol 99)"


@contextlib.contextmanager
def imitate_node(endpoint, answer):
    """Listens on `endpoint`, and sends the NodeFrame, if any, that `answer` returns for each PeerFrame."""
    stopping = threading.Event()

    def serve():
        sequences = {}
        while not stopping.is_set():
            if not socket.poll(20):
                continue
            route, data, *_ = socket.recv_multipart()
            frame = peer.PeerFrame.FromString(data)
            if (reply := answer(frame)) is not None:
                reply.link.epoch = frame.link.epoch
                reply.link.sequence = sequences[frame.link.epoch] = sequences.get(frame.link.epoch, 0) + 1
                socket.send_multipart([route, reply.SerializeToString()])

    with zmq.Context() as context, context.socket(zmq.ROUTER) as socket:
        socket.linger = 0
        socket.bind(endpoint)
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()


def newer_leader(snapshot):
    """Returns the answers of a catalog leader whose next change is unknown."""

    def answer(frame):
        if frame.HasField("hello"):
            return peer.NodeFrame(hello_ok={"node_id": "n1", "catalog_leader": True, "heartbeat_ms": 60_000,
                                            "state": {"leads_catalog": True, "catalog_term": 1}})
        if not frame.HasField("catalog_follow"):
            return None
        index = frame.catalog_follow.after_index + 1
        reply = peer.NodeFrame(catalog_feed={"catalog_id": frame.catalog_follow.catalog_id, "index": index,
                                             "epochs": [{"id": frame.catalog_follow.epoch}],
                                             "snapshot": snapshot, "snapshot_end": snapshot})
        reply.catalog_feed.entries.add(index=index).changes.add().MergeFromString(UNKNOWN_FIELD)
        return reply

    return answer


def refuse(frame):
    return peer.NodeFrame(version=NEWER, close={"code": 530, "text": "another protocol version"})


def status(cluster):
    process = cluster.spawn("status", stdout=subprocess.PIPE)
    return process.communicate(timeout=TIMEOUT)[0], process.returncode


def assert_stops(cluster, name):
    eventually(lambda: cluster.processes[name].poll() is not None, 20)
    assert cluster.processes.pop(name).returncode == 78
    assert "does not know. Upgrade this program" in cluster.log(name)


@pytest.mark.parametrize("snapshot", [False, True])
def test_members_stop_at_an_unknown_catalog_change_and_keep_their_data(cluster, snapshot):
    queues = [f"q{i}" for i in range(4)]
    for queue in queues:
        cluster.segue("queue", "declare", queue)
        cluster.segue("publish", "-q", queue, "--body", queue)
    cluster.kill("n1")
    with imitate_node(cluster.endpoint("n1"), newer_leader(snapshot)):
        assert_stops(cluster, "r1")
        assert_stops(cluster, "n2")
    cluster.start_all()
    for queue in queues:
        assert cluster.segue("consume", queue, "--count", 1) == queue + "\n"


def test_a_new_node_stops_at_an_unknown_catalog_change(make_cluster):
    cluster = make_cluster(start=False)
    with imitate_node(cluster.endpoint("n1"), newer_leader(snapshot=True)):
        cluster.start("n2", wait=False)
        assert_stops(cluster, "n2")


def test_an_unknown_request_of_a_client_is_refused(cluster):
    with contextlib.closing(Session(cluster.endpoint(), "/", ("", ""))) as session:
        assert session.request([protocol.Request.FromString(UNKNOWN_FIELD)])[0].error.code == 540
    cluster.segue("queue", "declare", "q")


def test_status_shows_a_router_that_is_refused_for_its_version(cluster):
    assert "different versions" not in status(cluster)[0]
    hello = peer.PeerFrame(link={"epoch": 1, "sequence": 1}, hello={
        "protocol_version": 99, "version": NEWER, "cluster": "test", "kind": peer.PEER_KIND_ROUTER, "id": "r9"})
    with zmq.Context() as context, context.socket(zmq.DEALER) as socket:
        socket.linger = 0
        socket.connect(cluster.endpoint("n2"))

        def is_shown():
            socket.send(hello.SerializeToString())
            return f"{NEWER}: r9." in status(cluster)[0]

        eventually(is_shown, 20)
    assert "(cluster protocol 6): n1, n2, r1." in status(cluster)[0]


def test_status_does_not_advise_forcing_a_leader_while_nodes_have_another_version(replicated):
    def reports(text):
        return eventually(lambda: text in (output := status(replicated)[0]) and output)

    replicated.kill("n2")
    replicated.kill("n3")
    replicated.restart("n1")
    reports("force-leader")
    with imitate_node(replicated.endpoint("n2"), refuse), imitate_node(replicated.endpoint("n3"), refuse):
        reports(f"{NEWER}: n2, n3.")
        assert "force-leader" not in reports("Start all nodes with the newest version")
        assert status(replicated)[1] == 1
