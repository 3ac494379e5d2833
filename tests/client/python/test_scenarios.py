"""One table of scenarios, which the Python client and the C++ client must both pass against real brokers.

Each client runs in a driver from ../scenario. A driver reads one command per line, and answers with one line: the
result, "ok", or the name of an error code. Times are in seconds, and default to for ever.

    connect ROUTERS kept|shuffled [USER PASSWORD_FILE], close
    events                      lists the states, failed attempts and blocks so far; "!" marks a state with an error
    ready QUEUE                 asks the broker for the number of ready messages
    publish QUEUE BODY, wait    publish, and wait for all confirms
    store QUEUE BODY            publishes, and waits for that message's confirm
    race QUEUE                  runs `publish` and `wait` 25 times in each of 8 threads, and lists the successes
    call QUEUE BODY TIME        sends a request, and returns the reply
    consume QUEUE [no_ack|exclusive|PREFETCH], subscribe EXCHANGE KEY
    receive [TIME]              returns a body, with "*" if it is redelivered, and after "gap " if on_gap was called
    ack, work [TIME]            acknowledge all deliveries; `work` receives one first
    nack [REASON], reject [REASON], reply BODY      act on the last delivery
    serve QUEUE CONCURRENCY     starts to serve jobs with the bodies NAME:ok, slow, once, fail, reject or crash
    jobs                        lists the starts of jobs as +NAME, and their ends as -NAME
    stop, served                wait until `serve` returns; the first stops it
    ended                       returns whether the session of the last delivery has ended
    poll TIME                   waits for the consumer's descriptor
    memory                      returns the number of allocated bytes
    repeat COUNT COMMAND, thread COMMAND
    fork, exit                  a child serves the commands until it exits; the parent then returns its status
"""

import contextlib
import os
import select
import signal
import socket
import subprocess
import sys
import time

import pytest
import segue

from cluster import BIN, SOURCE, TIMEOUT, SingleProcess, eventually, running_cluster
from ports import reserve_port
from python_checks import drain, fill
from python_cluster import PATIENT, Proxy, tcp_cluster

pytestmark = pytest.mark.slow

DRIVERS = {
    "python": [sys.executable, SOURCE / "tests/client/scenario/driver.py"],
    "cpp": [BIN / "segue_scenario_driver"],
}
UNSHARE = ["unshare", "--mount", "--map-root-user"]
REJECTS = {"x-overflow": "reject-publish"}


class Client:
    """A running driver. Calling it sends a command and returns the answer."""

    def __init__(self, command, environment):
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        text=True, start_new_session=True)

    def __call__(self, command):
        self.send(command)
        return self.answer()

    def send(self, command):
        print(command, file=self.process.stdin, flush=True)

    def answer(self):
        assert select.select([self.process.stdout], [], [], TIMEOUT)[0], "the driver does not answer"
        line = self.process.stdout.readline()
        assert line, f"the driver has exited with status {self.process.wait()}"
        return line.strip()

    def do(self, *commands):
        for command in commands:
            assert self(command) == "ok", command
        return self

    def await_event(self, event):
        eventually(lambda: self("events").endswith(event))

    def kill(self):
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.communicate()


class Link(Proxy):
    """A proxy that can refuse connections, and can hide the end of a connection from the router."""

    down = False
    half_open = None  # if this is a list, it collects the router's sockets and so keeps them open

    def _forward(self, client, router):
        if not self.down:
            try:
                super()._forward(client, router)
            finally:
                if self.half_open is not None:
                    self.half_open.append(router.dup())

    def cut(self):
        self.down = True
        self.disconnect()

    @contextlib.contextmanager
    def outage(self, client):
        """Runs the body while `client` knows that it is disconnected, and then waits for the reconnect."""
        self.cut()
        client.await_event("failed")
        yield
        self.down = False
        client.await_event("connected")


@pytest.fixture(scope="module")
def cluster():
    with tcp_cluster(routers=2, timeouts=PATIENT) as started:
        yield started


@pytest.fixture
def link(cluster):
    with Link(cluster.endpoint()) as started:
        yield started


@pytest.fixture(params=DRIVERS)
def start(request, cluster, installed):
    """Returns a function that starts a connected client."""
    with contextlib.ExitStack() as clients:

        def start_client(routers=cluster.endpoint(), order="kept", prefix=(), login=""):
            client = Client([*prefix, *DRIVERS[request.param]], os.environ | {"PYTHONPATH": installed})
            clients.callback(client.kill)
            return client.do(f"connect {routers} {order} {login}")

        yield start_client


def numbers(*bounds, suffix=""):
    return [f"{number}{suffix}" for number in range(*bounds)]


def counts(connection, queue):
    status = connection.queue_status(queue)
    return status.ready, status.unacked


# The addresses of a name


@pytest.fixture
def three_addresses(cluster, tmp_path):
    """Returns an endpoint, its addresses in the resolver's order, and a command prefix under which it resolves."""
    if subprocess.run([*UNSHARE, "true"]).returncode != 0:
        pytest.skip("needs mount namespaces")
    network = cluster.endpoint().removeprefix("tcp://").rpartition(".")[0]
    hosts, port = [f"{network}.{number}" for number in (1, 2, 3)], reserve_port("0.0.0.0")
    (tmp_path / "hosts").write_text("".join(f"{host} routers.test\n" for host in hosts))
    prefix = [*UNSHARE, "sh", "-c", f"mount --bind '{tmp_path}/hosts' /etc/hosts && " 'RESOLV_MULTI=on exec "$0" "$@"']
    resolved = subprocess.check_output([*prefix, "getent", "ahosts", "routers.test"], text=True)
    hosts.sort(key=resolved.index)
    return f"routers.test:{port}", [(host, port) for host in hosts], prefix


def test_every_address_of_a_name_is_tried(start, cluster, three_addresses):
    endpoint, (refusing, silent, working), prefix = three_addresses
    with socket.create_server(silent), Link(cluster.endpoint(), working) as last:
        client = start(endpoint, prefix=prefix)
        with Link(cluster.endpoint(), refusing) as first:
            last.cut()
            eventually(lambda: first.connections)
            client.await_event("connected")


def test_addresses_are_shuffled_unless_the_order_is_kept(start, cluster, three_addresses):
    endpoint, addresses, prefix = three_addresses
    with contextlib.ExitStack() as stack:
        links = [stack.enter_context(Link(cluster.endpoint(), address)) for address in addresses]
        client = start(endpoint, prefix=prefix)
        for _ in range(14):
            client.do("close", f"connect {endpoint} kept")
        eventually(lambda: links[0].connections >= 15)
        for _ in range(100):
            client.do("close", f"connect {endpoint} shuffled")
            if all(each.connections for each in links):
                return
        pytest.fail(f"connections per address: {[each.connections for each in links]}")


# Deliveries of a session that has ended


def test_buffered_deliveries_are_dropped_when_the_session_ends(start, connection, queue, link):
    fill(connection, queue, 100)
    client = start(link.endpoint).do(f"consume {queue} 100")
    eventually(lambda: client(f"ready {queue}") == "0")
    assert (client("receive"), client("ended")) == ("0", "no")
    with link.outage(client):
        assert (client("ended"), client("receive 0.1")) == ("no", "TIMEOUT")
        eventually(lambda: counts(connection, queue) == (100, 0))
    eventually(lambda: client("ended") == "yes")  # the router has seen the connection end, so the claim fails
    assert (client("receive"), client("ended")) == ("0*", "no")
    assert client("repeat 99 work").replace("*", "").split() == numbers(1, 100)
    eventually(lambda: counts(connection, queue) == (0, 0))


def test_buffered_no_ack_deliveries_survive_reconnects(start, connection, queue, link):
    fill(connection, queue, 100)
    client = start(link.endpoint).do(f"consume {queue} no_ack")
    eventually(lambda: client(f"ready {queue}") == "0")
    for number in numbers(2):
        with link.outage(client):
            assert client("receive") == number
    eventually(lambda: connection.queue_status(queue).consumers == 1)
    connection.publish(queue, "100")
    assert client("repeat 99 receive").split() == numbers(2, 101)


def test_an_exclusive_consumer_outlasts_its_old_session_on_another_router(start, cluster, connection, queue, link):
    link.half_open = []
    client = start(f"{link.endpoint},{cluster.endpoint('r2')}").do(f"consume {queue} exclusive")
    link.cut()
    assert client("receive 1.5") == "TIMEOUT"
    for old_session in link.half_open:
        old_session.close()
    connection.publish(queue, "job")
    assert client("receive") in ("job", "job*")


# Requests and replies


def answer_request(connection, queue):
    request = eventually(lambda: connection.get(queue, no_ack=True))
    connection.reply(request, request.body.upper())


def test_a_call_during_an_outage_is_sent_afterwards_unless_it_has_timed_out(start, connection, queue, link):
    client = start(link.endpoint)
    assert client("call nowhere hello inf") == "NO_ROUTE"
    link.cut()
    client.await_event("failed")
    assert client(f"call {queue} late 0.1") == "TIMEOUT"
    client.send(f"call {queue} patient inf")
    time.sleep(0.2)
    link.down = False
    answer_request(connection, queue)
    assert client.answer() == "PATIENT"
    client.do("close")
    assert counts(connection, queue) == (0, 0)


def test_a_call_that_is_pending_at_a_disconnect_fails(start, connection, queue, link):
    client = start(link.endpoint)
    client.send(f"call {queue} first inf")
    eventually(lambda: connection.get(queue, no_ack=True))
    link.disconnect()
    assert client.answer() == "DISCONNECTED"
    client.send(f"call {queue} second inf")
    answer_request(connection, queue)
    assert client.answer() == "SECOND"


def test_timed_out_calls_leak_nothing(start, queue):
    client = start()

    def bytes_per_call():
        before = int(client("memory"))
        assert set(client(f"repeat 200 call {queue} hello 0.001").split()) == {"TIMEOUT"}
        client.do("wait")
        return (int(client("memory")) - before) / 200

    assert any(bytes_per_call() < 20 for _ in range(40))  # buffers grow only at first, but a leak never stops


# Subscribers and events


def await_gap(client):
    assert eventually(lambda: client("receive 0.05").removesuffix("TIMEOUT")) == "gap "


def test_a_subscriber_survives_a_reconnect_and_is_told_of_the_gap(start, connection, name, link):
    client = start(link.endpoint)
    assert client(f"subscribe {name} news.*") == "NOT_FOUND"
    connection.declare_exchange(name, "topic")
    client.do(f"subscribe {name} news.*")
    connection.publish_confirmed("sports.1", "unwanted", exchange=name)
    connection.publish_confirmed("news.1", "before", exchange=name)
    assert client("poll 60") == "readable"
    with link.outage(client):
        connection.publish_confirmed("news.2", "missed", exchange=name)
    assert client("receive") == "before"
    await_gap(client)
    connection.publish_confirmed("news.3", "after", exchange=name)
    assert client("receive") == "after"


def test_a_subscriber_survives_a_restart_and_waits_for_its_exchange(start):
    with running_cluster(kind=SingleProcess, settings={"shards": 1, "timeouts": PATIENT}) as server:
        server.api("PUT", "exchanges/%2F/news", {"type": "fanout"})
        client = start(server.endpoint()).do("subscribe news #")
        server.api("DELETE", "exchanges/%2F/news")
        server.kill("r1")
        client.await_event("failed")
        server.start_all()
        client.await_event("connected")
        assert client("receive 0.3") == "TIMEOUT"
        with segue.connect(server.endpoint()) as connection:
            connection.declare_exchange("news", "fanout")
            await_gap(client)
            connection.publish("", "after", exchange="news")
        assert client("receive") == "after"


def test_a_subscriber_is_told_of_a_gap_when_only_its_node_restarts(start):
    with tcp_cluster(timeouts=PATIENT) as own, segue.connect(own.endpoint()) as connection:
        client = start(own.endpoint()).do("subscribe amq.fanout #")
        own.kill("n1")
        own.start("n1")
        await_gap(client)
        connection.publish_confirmed("", "after", exchange="amq.fanout")
        assert client("receive") == "after"


def test_connection_events_are_reported(start, link):
    client = start(link.endpoint)
    with link.outage(client):
        pass
    client.do("close").await_event("closed")
    states = [event for event in client("events").split() if event != "failed"]
    assert states == ["connected", "connecting!", "connected", "closed"]


def test_blocked_publishing_is_reported(start):
    with tcp_cluster(timeouts=PATIENT) as own:
        own.segue("queue", "declare", "q")
        client = start(own.endpoint()).do("store q first")
        own.kill("n1")
        client.do("publish q second").await_event(" blocked")
        own.start("n1")
        client.await_event(" unblocked")


# The default prefetch


def test_slow_jobs_finish_under_a_consumer_timeout(start, connection, name):
    connection.declare_queue(name, arguments={"x-consumer-timeout": 2000})
    fill(connection, name, 20)
    client = start().do(f"consume {name}")
    for _ in range(80):
        if client("receive 1") != "TIMEOUT":
            time.sleep(0.25)
            client.do("ack")
        if counts(connection, name) == (0, 0):
            return
    pytest.fail(f"ready and unacked jobs after 80 runs: {counts(connection, name)}")


def test_a_job_that_crashes_its_worker_is_the_only_dead_letter(start, connection, name):
    dead = connection.declare_queue(f"{name}.dead").name
    connection.declare_queue(name, arguments={"x-delivery-limit": 1, "x-dead-letter-exchange": "",
                                              "x-dead-letter-routing-key": dead})
    fill(connection, name, 200)
    while (job := (client := start().do(f"consume {name}"))("receive")) in ("0", "0*"):
        client.kill()
        eventually(lambda: counts(connection, name)[1] == 0)
    assert [job, *client("repeat 198 work").split()] == numbers(1, 200)
    eventually(lambda: connection.queue_status(dead).ready)
    assert drain(connection, dead) == [b"0"]


def test_a_second_worker_gets_the_next_job(start, connection, queue):
    fill(connection, queue, 100)
    assert [start().do(f"consume {queue}")("receive") for _ in range(2)] == ["0", "1"]
    assert counts(connection, queue) == (98, 2)


def test_idle_workers_share_a_burst_of_slow_jobs(start, cluster, connection, queue):
    workers = [start().do(f"consume {queue}") for _ in range(2)]
    fill(connection, queue, 2)
    assert sorted(worker("work") for worker in workers) == ["0", "1"]
    for worker in workers:
        worker.send("repeat 40 receive 0.05")
    assert [set(worker.answer().split()) for worker in workers] == [{"TIMEOUT"}] * 2
    eventually(lambda: windows(cluster, queue) == [1, 1])
    fill(connection, queue, 20)
    assert sorted(worker("receive") for worker in workers) == ["0", "1"]
    assert counts(connection, queue) == (18, 2)


def windows(cluster, queue):
    return [each["prefetch_count"] for each in cluster.get("consumers") if each["queue"]["name"] == queue]


def test_a_fast_worker_returns_to_one_message_when_it_is_idle(start, cluster, connection, queue):
    fill(connection, queue, 1000)
    client = start().do(f"consume {queue}")
    assert client("repeat 1000 work").split() == numbers(1000)
    eventually(lambda: windows(cluster, queue) == [1])
    fill(connection, queue, 20)
    assert client("receive") == "0"
    assert counts(connection, queue) == (19, 1)


def test_a_worker_that_acknowledges_in_batches_gets_up_to_500(start, connection, queue):
    fill(connection, queue, 600)
    client = start().do(f"consume {queue}")
    assert client("repeat 50 receive").split() == numbers(50)
    assert client.do("ack")("repeat 500 receive").split() == numbers(50, 550)
    assert client("receive 0.2") == "TIMEOUT"
    assert client.do("ack")("repeat 50 receive").split() == numbers(550, 600)


@pytest.mark.parametrize("slow_jobs", ["many", "one"])
def test_jobs_that_turn_slow_go_back_to_the_queue_in_order(start, connection, queue, slow_jobs):
    fill(connection, queue, 3000)
    client = start().do(f"consume {queue}")
    done = []
    while counts(connection, queue)[1] <= 50:
        assert len(done) < 2000, "the window does not grow"
        done += client("repeat 200 work").split()
    done.append(client("receive"))

    def buffer_has_shrunk():
        if slow_jobs == "many":
            time.sleep(0.1)
            done.append(client.do("ack")("receive"))
        return counts(connection, queue)[1] <= (25 if slow_jobs == "many" else 1)

    eventually(buffer_has_shrunk)
    done += client(f"repeat {3000 - len(done)} work").split()
    assert done == numbers(3000)  # and none is flagged as redelivered


def test_deliveries_that_were_left_to_the_timeout_do_not_keep_the_window_large(start, cluster, connection, name):
    dead = connection.declare_queue(f"{name}.dead").name
    arguments = {"x-delivery-limit": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    connection.declare_queue(name, arguments=arguments | {"x-consumer-timeout": 500})
    fill(connection, name, 20)
    client = start().do(f"consume {name}")
    eventually(lambda: client("repeat 20 receive 0.05") and connection.queue_status(dead).ready == 20)
    connection.declare_queue(name, update=True, arguments=arguments | {"x-consumer-timeout": 600_000})
    client("repeat 20 receive 0")
    fill(connection, name, 20)
    eventually(lambda: windows(cluster, name)[0] <= 2 and counts(connection, name)[1] <= 2)


def test_an_explicit_prefetch_never_changes(start, connection, queue):
    fill(connection, queue, 20)
    client = start().do(f"consume {queue} 10")
    assert client("repeat 10 receive").split() == numbers(10)
    assert client("receive 0.2") == "TIMEOUT"
    client.do("ack")
    eventually(lambda: counts(connection, queue) == (0, 10))
    time.sleep(2.5)
    assert counts(connection, queue) == (0, 10)


# The descriptor


def test_the_descriptor_is_readable_until_a_receive_finds_nothing(start, connection, queue):
    client = start().do(f"consume {queue}")
    for body in numbers(3):  # none is acknowledged, so the window must grow
        assert client("poll 0.05") == "TIMEOUT"
        connection.publish(queue, body)
        assert [client(command) for command in ("poll 60", "receive 0", "poll 0", "receive 0")] == [
            "readable", body, "readable", "TIMEOUT"]
    connection.delete_queue(queue)
    assert (client("poll 60"), client("receive 0")) == ("readable", "NOT_FOUND")


# Rejections on a shared connection


@pytest.fixture
def full_queue(connection, name):
    connection.declare_queue(name, arguments=REJECTS | {"x-max-length": 1})
    fill(connection, name, 1)
    return name


def test_a_rejection_reaches_its_thread_although_another_has_waited(start, full_queue):
    client = start().do(f"publish {full_queue} mine")
    assert [client(command) for command in ("thread wait", "wait", "wait", "close")] == ["QUEUE_FULL"] * 2 + ["ok"] * 2


@pytest.mark.parametrize("command", ["wait", "close"])
def test_a_rejection_that_nobody_has_seen_is_reported(start, full_queue, command):
    assert start().do(f"thread publish {full_queue} theirs")(command) == "QUEUE_FULL"


def test_a_rejection_that_a_call_has_returned_is_not_reported_again(start, full_queue):
    client = start()
    assert client(f"store {full_queue} message") == client(f"call {full_queue} request inf") == "QUEUE_FULL"
    client.do("thread wait", "close")


def test_racing_threads_report_only_stored_messages(start, connection, name):
    connection.declare_queue(name, arguments=REJECTS | {"x-max-length": 50})
    reported = start()(f"race {name}").encode().split()
    assert reported and set(reported) <= set(drain(connection, name))


# fork()


@pytest.mark.parametrize("ending", [["close"], []], ids=["closed", "destroyed"])
def test_a_child_cannot_use_or_harm_an_inherited_connection(start, connection, queue, ending):
    fill(connection, queue, 1)
    client = start().do(f"consume {queue}")
    assert (client("call nowhere hello inf"), client("receive")) == ("NO_ROUTE", "0")
    client.do("fork")
    for command in (f"publish {queue} lost", f"store {queue} lost", "wait", f"call {queue} lost inf", f"ready {queue}",
                    f"consume {queue}", "subscribe amq.topic #", "receive", "poll 0"):
        assert client(command) == "NOT_ALLOWED", command
    assert client("ack") in ("NOT_ALLOWED", "ok")  # C++ cannot report an error here
    assert client.do(*ending)("exit") == "0"
    assert (client("ended"), counts(connection, queue)) == ("no", (0, 1))
    assert client.do("ack", f"store {queue} parent")("receive") == "parent"
    assert "connecting!" not in client("events")


def test_a_child_can_open_its_own_connection(start, cluster, connection, queue):
    client = start().do("fork", f"connect {cluster.endpoint()} kept", f"store {queue} child", "close")
    assert client("exit") == "0"
    client.do(f"store {queue} parent")
    assert drain(connection, queue) == [b"child", b"parent"]
