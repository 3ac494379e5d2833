"""`segue migrate` and `segue shovel`. A second Segue cluster is the source; tests/compat uses RabbitMQ."""

import json
import signal
import subprocess

import pytest
from pika import spec

from amqp_client import Closed, Connection, properties
from cluster import BIN, TIMEOUT, eventually, make_certificate
from identity_provider import EVERYTHING, Provider
from ports import reserve_port
from processes import pause_process

LOGIN = ("admin", "p@ss")


def amqp_url(cluster, listener="amqp"):
    return f"{listener}://admin:p%40ss@{cluster.address(listener=listener)}/%2F"


def api_url(cluster):
    return f"http://admin:p%40ss@{cluster.address()}"


def open_channel(cluster, **options):
    return Connection(cluster.address(listener="amqp"), login=LOGIN, **options).channel()


def fill(cluster, queue, bodies, **options):
    channel = open_channel(cluster)
    channel.call(spec.Confirm.Select())
    for body in bodies:
        channel.publish(queue, body, **options)
    assert not channel.await_confirms(range(1, len(bodies) + 1))
    channel.connection.close()


def numbered(count):
    return [b"%d" % number for number in range(count)]


def drain(cluster, queue, **options):
    channel = open_channel(cluster, **options)
    count = channel.ready(queue)
    channel.consume(queue, no_ack=True)
    return [channel.receive() for _ in range(count)]


def bodies_in(cluster, queue):
    return [message.body for message in drain(cluster, queue)]


def length(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}", login=LOGIN)["messages"]


@pytest.fixture
def make_broker(make_cluster):
    """Returns a function that starts a cluster with an administrator and the queue "q"."""
    password_hash = subprocess.check_output([BIN / "segue", "user", "hash"], input=LOGIN[1], text=True).strip()

    def make(settings=None, **router):
        router["amqp_listen"] = f"127.0.0.1:{reserve_port()}"  # stays the same after a restart
        made = make_cluster(nodes=1, router=router, settings=settings)
        made.api("PUT", "users/admin", {"password_hash": password_hash, "tags": "administrator,impersonator"})
        made.login = LOGIN
        made.api("PUT", "queues/%2F/q")
        return made

    return make


@pytest.fixture
def source(make_broker):
    return make_broker()


@pytest.fixture
def target(make_broker):
    return make_broker()


def shovel(source, target, *options):
    return "shovel", "--from", amqp_url(source), "--queue", "q", "--to", amqp_url(target), *options


def test_messages_keep_their_order_route_and_properties(source, cluster):
    source.api("PUT", "vhosts/a%20b")
    channel = open_channel(source, vhost="a b")
    channel.declare("dead")
    channel.declare("audit", auto_delete=True)
    channel.declare("work", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    for queue in "work", "audit":
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.topic", routing_key="#"))
    sent = [properties(), properties(), properties(headers={}), properties(user_id="someone", app_id="", priority=3),
            properties(headers={"CC": ["dead"], "n": 1, "x-segue-route": ["forged", "forged", False]})]
    for number, encoded in enumerate(sent):
        channel.publish(f"key.{number}", b"x" * 300_000 * (number % 2), "amq.topic", encoded)
    eventually(lambda: channel.ready("work") == len(sent))
    channel.send(spec.Basic.Reject(channel.get("work", no_ack=False).method.delivery_tag, requeue=False))
    eventually(lambda: channel.ready("dead") == 1)

    assert "nothing was changed" in cluster.segue("migrate", "--from", api_url(source), "--check")
    assert cluster.get("queues") == []
    assert "10 messages moved, 0 counted as left" in cluster.segue("migrate", "--from", api_url(source))

    assert [channel.ready(queue) for queue in ("work", "audit", "dead")] == [0, 0, 0]
    audit = drain(cluster, "audit", vhost="a b")
    assert [(one.method.exchange, one.method.routing_key, len(one.body)) for one in audit] == [
        ("amq.topic", f"key.{number}", 300_000 * (number % 2)) for number in range(len(sent))]
    assert [one.encoded_properties for one in audit] == sent[:-1] + [properties(headers={"CC": ["dead"], "n": 1})]
    assert len(drain(cluster, "work", vhost="a b")) == 4
    [dead] = drain(cluster, "dead", vhost="a b")
    assert dead.properties.headers["x-death"][0]["queue"] == "work"


def test_a_migration_publishes_with_the_operators_token(source, make_cluster):
    fill(source, "q", [b"1"])
    with Provider() as provider:
        target = make_cluster(nodes=1, settings={"oauth": {"resource_server_id": "segue", "issuer": provider.issuer}})
        target.login = ("", provider.token(EVERYTHING + " segue.tag:administrator"))
        target.api("PUT", "users/admin", {"password": "differs from the source's", "tags": "administrator"})
        # The exit code reports that the existing user was kept.
        assert "1 message moved" in target.segue("migrate", "--from", api_url(source), code=1)
        provider.shutdown()


def test_only_an_administrator_keeps_a_route(target):
    target.api("PUT", "users/app", {"password": "app", "tags": "impersonator"})
    target.api("PUT", "permissions/%2F/app", dict.fromkeys(("configure", "write", "read"), ".*"))
    for login, route, code in (("app", "app"), ["amq.topic", "key", False], "403"), (LOGIN, "key", "406"):
        channel = Connection(target.address(listener="amqp"), login=login).channel()
        channel.publish("q", b"", "amq.segue.enqueue", properties(headers={"x-segue-route": route}))
        with pytest.raises(Closed, match=code):
            channel.receive()
    assert length(target, "q") == 0


def test_a_refused_message_stays_at_the_source(source, make_broker):
    target = make_broker(settings={"limits": {"max_message_bytes": "1KiB"}})
    large = b"x" * 2000
    fill(source, "q", [b"1", large, b"2"])
    report = target.segue("migrate", "--from", api_url(source), code=1)
    assert "2 messages moved, 1 counted as left" in report and "2000" in report
    assert bodies_in(source, "q") == [large]
    assert list(dict.fromkeys(bodies_in(target, "q"))) == [b"1", b"2"]


def test_unroutable_messages_stay_among_equal_ones_that_move(source, target):
    source.api("POST", "bindings/%2F/e/amq.fanout/q/q", {})
    target.api("POST", "bindings/%2F/e/amq.headers/q/q", {"arguments": {"route": True}})
    for route in True, False, True:
        fill(source, "", [b"same"], exchange="amq.fanout", encoded=properties(headers={"route": route}))
    assert "no queue" in target.segue(*shovel(source, target, "--to-exchange", "amq.headers", "--once"), code=1)
    assert [message.properties.headers for message in drain(source, "q")] == [{"route": False}]
    assert length(target, "q") >= 2


def test_a_shovel_waits_for_a_full_queue_without_redeliveries(source, target, tmp_path):
    source.api("PUT", "policies/%2F/p", {"pattern": "", "definition": {"delivery-limit": 0}})
    target.api("PUT", "policies/%2F/p", {"pattern": "", "definition": {"max-length": 5, "overflow": "reject-publish"}})
    fill(source, "q", numbered(50))
    metrics = tmp_path / "shovel.prom"
    process = target.spawn(*shovel(source, target, "--metrics-file", metrics))
    eventually(lambda: metrics.exists() and 'refused_messages{vhost="/",queue="q"} 45' in metrics.read_text())
    target.api("DELETE", "policies/%2F/p")
    eventually(lambda: 'moved_messages_total{vhost="/",queue="q"} 50' in metrics.read_text())
    process.send_signal(signal.SIGINT)
    assert process.wait(TIMEOUT) == 0
    assert sorted(bodies_in(target, "q")) == sorted(numbered(50))


@pytest.mark.parametrize("victim", ["source", "shovel", "target"])
def test_a_crash_loses_nothing_and_duplicates_at_most_one_window(source, target, victim):
    sent = numbered(3000)
    fill(source, "q", sent)
    target.api("PUT", "policies/%2F/p", {"pattern": "", "definition": {"max-length": 1000, "overflow": "reject-publish"}})
    command = shovel(source, target, "--window", 20)
    process = target.spawn(*command)
    # The target's queue fills up, which keeps the shovel from finishing before the crash.
    eventually(lambda: length(target, "q") == 1000)
    process.send_signal(signal.SIGSTOP)
    target.api("DELETE", "policies/%2F/p")
    if victim == "shovel":
        process.kill()
        target.spawn(*command)
    else:
        broker = source if victim == "source" else target
        broker.kill("r1")
        process.send_signal(signal.SIGCONT)
        broker.start("r1")
        broker.wait_until_connected()
    eventually(lambda: length(source, "q") == 0)
    received = bodies_in(target, "q")
    assert set(received) == set(sent) and len(received) <= len(sent) + 20


@pytest.mark.parametrize("recovered", [0, 10])
def test_a_queue_that_is_empty_after_a_reconnect_gets_time_to_recover(source, target, tmp_path, recovered):
    fill(source, "q", [b"old"] * 50_000)
    log = tmp_path / "log"
    with open(log, "w") as errors:
        process = target.spawn(*shovel(source, target, "--once", "--window", 1), stderr=errors)
    eventually(lambda: length(target, "q") > 0)
    pause_process(process)
    source.restart("r1")
    source.wait_until_connected()
    # A quorum queue of RabbitMQ counts as empty until it has recovered.
    channel = open_channel(source)
    channel.call(spec.Queue.Delete(queue="q"))
    channel.declare("q")
    process.send_signal(signal.SIGCONT)
    eventually(lambda: "connected to the source" in log.read_text())
    fill(source, "q", numbered(recovered))
    assert process.wait(TIMEOUT) == 0, log.read_text()
    assert [body for body in bodies_in(target, "q") if body != b"old"] == numbered(recovered)


def test_follow_moves_new_messages_and_queues_and_names_clients(source, target, tmp_path):
    application = open_channel(source, product="billing")
    log = tmp_path / "log"
    with open(log, "w") as errors:
        process = target.spawn("migrate", "--from", api_url(source), "--follow", stderr=errors, stdout=subprocess.PIPE)
    eventually(lambda: "client 'billing' of user 'admin' at 127.0.0.1" in log.read_text())
    application.declare("new")
    for queue in "q", "new":
        application.publish(queue, b"late")
    application.connection.close()
    eventually(lambda: [queue["messages"] for queue in target.get("queues")] == [1, 1])
    eventually(lambda: "no client is connected" in log.read_text())
    process.send_signal(signal.SIGINT)
    assert "2 messages moved" in process.communicate(timeout=TIMEOUT)[0] and process.returncode == 0


def test_follow_imports_new_objects_but_no_temporary_queues(source, target):
    target.spawn("migrate", "--from", api_url(source), "--follow")
    eventually(lambda: source.get("consumers"))
    subscriber = open_channel(source)
    subscriber.declare("temporary", auto_delete=True)
    subscriber.consume("temporary")
    source.api("POST", "definitions", {
        "vhosts": [{"name": "new"}], "queues": [{"name": "n", "vhost": "new"}],
        "exchanges": [{"name": "x", "vhost": "/", "type": "fanout"}],
        "bindings": [{"source": "x", "vhost": "/", "destination": "q", "destination_type": "queue", "routing_key": ""}]})
    open_channel(source, vhost="new").publish("n", b"")
    eventually(lambda: [binding for binding in target.get("bindings") if binding["source"] == "x"])
    eventually(lambda: {queue["name"]: queue["messages"] for queue in target.get("queues")} == {"q": 0, "n": 1})


@pytest.mark.parametrize("limit", ["expires", "max-length", "message-ttl"])
def test_a_queue_that_discards_messages_is_left_to_its_consumers(source, target, limit):
    source.api("PUT", "policies/%2F/p", {"pattern": "", "definition": {limit: 600_000}})
    fill(source, "q", numbered(5))
    consumer = open_channel(source)
    consumer.call(spec.Basic.Qos(prefetch_count=1))
    consumer.consume("q")
    assert "has 1 consumer at the source" in target.segue("migrate", "--from", api_url(source), code=1)
    assert length(target, "q") == 0
    target.spawn("migrate", "--from", api_url(source), "--follow")
    consumer.connection.close()
    eventually(lambda: length(target, "q") == 5)

    consumer = open_channel(source)
    consumer.consume("q")
    eventually(lambda: len(source.get("consumers")) == 1)
    consumer.publish("q", b"late")
    assert consumer.receive().body == b"late"


def test_messages_that_a_consumer_holds_are_reported(source, target):
    fill(source, "q", numbered(5))
    consumer = open_channel(source)
    consumer.consume("q")
    assert "has 1 consumer at the source" in target.segue("migrate", "--from", api_url(source), code=1)


def test_headers_that_fill_a_frame_stop_no_other_message(source, target):
    fill(source, "q", [b"1"])
    fill(source, "q", [b"large"], encoded=properties(headers={"h": "x" * 131_020}))
    fill(source, "q", [b"2"])
    assert "do not fit" in target.segue("migrate", "--from", api_url(source), code=1)
    assert (bodies_in(source, "q"), bodies_in(target, "q")) == ([b"large"], [b"1", b"2"])


@pytest.mark.parametrize("durable", [False, True])
def test_a_shovel_keeps_an_auto_delete_queue(source, target, durable):
    open_channel(source).declare("a", auto_delete=True, durable=durable, arguments={"x-max-length": 9})
    fill(source, "a", numbered(5))
    command = shovel(source, target, "--queue", "a", "--once")
    assert "5 counted as left" in target.segue(*command, code=1)
    assert length(source, "a") == 5


def test_tls_verifies_the_certificate(source, make_broker, tmp_path):
    server, other = (make_certificate(tmp_path, name) for name in ("server", "other"))
    target = make_broker(settings={"http": server}, amqps_listen="127.0.0.1:0")
    fill(source, "q", [b"1"])
    for host, files, code in ("127.0.0.1", other, 1), ("localhost", server, 1), ("127.0.0.1", server, 0):
        url = amqp_url(target, "amqps").replace("127.0.0.1", host) + "?cacertfile=" + files["certificate_file"]
        target.segue("shovel", "--from", amqp_url(source), "-q", "q", "--to", url, "--once", code=code)
    assert bodies_in(target, "q") == [b"1"]


def test_mistakes_are_refused(source, target):
    target.segue(*shovel(source, source), code=64)
    target.segue("migrate", "--from", amqp_url(source), code=64)
    target.segue("migrate", "--from", api_url(target), code=1)
    target.segue("migrate", "--from", api_url(source).replace("p%40ss", "wrong"), code=1)
    target.segue("shovel", "--from", amqp_url(source).replace("p%40ss", "wrong"), "-q", "q", "--to", amqp_url(target), code=1)
    assert "NOT_FOUND" in target.segue(*shovel(source, target, "--queue", "missing", "--once"), code=1)


def test_both_imports_report_what_will_differ(cluster):
    document = {
        "rabbit_version": "4.2.5",
        "queues": [{"name": "jobs", "vhost": "/", "arguments": {"x-queue-type": "quorum"}}],
        "exchanges": [{"name": "old", "vhost": "/", "type": "fanout"}],
        "parameters": [{"component": "shovel", "name": "s", "vhost": "shop", "value": {
            "src-uri": "amqp://", "src-queue": "it's", "dest-uri": ["amqps://ann:secret@b:5671/v?verify=verify_peer"],
            "dest-exchange": "x"}}]}
    cluster.api("PUT", "exchanges/%2F/old", {"type": "direct"})
    report = cluster.api("POST", "definitions?dry_run=true", document, 200).json
    notes = report["notes"]
    printed = cluster.segue("definitions", "import", "--dry-run", "--json", stdin=json.dumps(document), code=1)
    assert json.loads(printed)["notes"] == notes
    assert json.loads(printed)["refusals"] == report["refusals"] != []
    assert notes[0]["text"].endswith(
        r"segue shovel --from 'amqp://USER@SEGUE_HOST/%2F' --queue 'it'\''s' --to 'amqps://ann@b:5671/v' --to-exchange 'x'")
    assert notes[1]["object"] == "queue 'jobs'" and "single copy" in notes[1]["text"]
    assert cluster.get("queues") == []


def test_a_file_without_an_administrator_loads_beside_the_first_one(make_cluster, tmp_path, monkeypatch):
    (tmp_path / "rabbit.json").write_text(json.dumps({"users": [{"name": "app", "password": "app", "tags": ""}]}))
    monkeypatch.setenv("SEGUE_ADMIN_PASSWORD", "secret")
    cluster = make_cluster(nodes=1, settings={"definitions": [str(tmp_path / "rabbit.json")]})
    assert [user["name"] for user in cluster.get("users", login=("admin", "secret"))] == ["admin", "app"]
