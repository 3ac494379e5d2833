"""`segue shovel`, and the parts of `segue migrate` that do not depend on consumers."""

import contextlib
import json
import os
import re
import signal
import socket
import struct
import subprocess
import threading
import time
from pathlib import Path

import pytest
from pika import spec

from amqp_client import HEADER, Closed, Connection, frame, method_frame, properties
from cluster import BIN, TIMEOUT, eventually, make_certificate
from identity_provider import EVERYTHING, Provider
from ports import reserve_port
from processes import pause_process
from protocol_migration import check_migration
from two_brokers import (LOGIN, amqp_url, api_url, bodies_in, drain, fill, length, make_broker, migrate,  # noqa: F401
                         numbered, open_channel, source, target)

pytestmark = pytest.mark.slow(parts=3)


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
    channel.call(spec.Basic.Qos(prefetch_count=1))
    tag, first = channel.consume("work"), channel.receive()
    channel.call(spec.Basic.Cancel(tag))
    channel.send(spec.Basic.Reject(first.method.delivery_tag, requeue=False))
    eventually(lambda: channel.ready("dead") == 1)

    assert "nothing was changed" in cluster.segue("migrate", "--from", api_url(source), "--check")
    assert cluster.get("queues") == []
    assert "10 messages moved, 0 counted as left" in cluster.segue(*migrate(source))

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
        assert "1 message moved" in target.segue(*migrate(source), code=1)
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
    report = target.segue(*migrate(source), code=1)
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
    # A return does not identify its message, so each equal message that was in flight is sent once more.
    moved = [message.properties.headers for message in drain(target, "q")]
    assert moved in [[{"route": True}] * (2 + duplicates) for duplicates in (0, 1, 2)]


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
    # A quorum queue of RabbitMQ counts as empty until it has recovered.
    channel = open_channel(source)
    channel.call(spec.Queue.Delete(queue="q"))
    channel.declare("q")
    process.send_signal(signal.SIGCONT)
    eventually(lambda: "connected to the source" in log.read_text())
    fill(source, "q", numbered(recovered))
    assert process.wait(TIMEOUT) == 0, log.read_text()
    assert [body for body in bodies_in(target, "q") if body != b"old"] == numbered(recovered)


def test_headers_that_fill_a_frame_stop_no_other_message(source, target):
    fill(source, "q", [b"1"])
    fill(source, "q", [b"large"], encoded=properties(headers={"h": "x" * 131_020}))
    fill(source, "q", [b"2"])
    assert "do not fit" in target.segue(*migrate(source), code=1)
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
    target = make_broker(settings={"tls": server}, amqps_listen="127.0.0.1:0")
    fill(source, "q", [b"1"])
    for host, files, code in ("127.0.0.1", other, 1), ("localhost", server, 1), ("127.0.0.1", server, 0):
        url = amqp_url(target, "amqps").replace("127.0.0.1", host) + "?cacertfile=" + files["certificate_file"]
        target.segue("shovel", "--from", amqp_url(source), "-q", "q", "--to", url, "--once", code=code)
    assert bodies_in(target, "q") == [b"1"]


def test_mistakes_are_refused(source, target):
    target.segue(*shovel(source, source), code=64)
    target.segue("migrate", "--from", amqp_url(source), code=64)
    target.segue(*migrate(target), code=1)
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
    cluster.api("PUT", "exchanges/%2F/old", {"type": "direct", "durable": True})
    report = cluster.api("POST", "definitions?dry_run=true", document, 200).json
    notes = report["notes"]
    printed = cluster.segue("definitions", "import", "--dry-run", "--json", stdin=json.dumps(document), code=1)
    assert json.loads(printed)["notes"] == notes
    assert json.loads(printed)["refusals"] == report["refusals"] != []
    assert notes[0]["text"].endswith(
        r"segue shovel --from amqp://USER@SEGUE_HOST/%2F --queue 'it'\''s' --to amqps://ann@b:5671/v --to-exchange x")
    assert notes[1]["object"] == "queue 'jobs'" and "single copy" in notes[1]["text"]
    assert cluster.get("queues") == []


def test_a_file_without_an_administrator_loads_beside_the_first_one(make_cluster, tmp_path, monkeypatch):
    (tmp_path / "rabbit.json").write_text(json.dumps({"users": [{"name": "app", "password": "app", "tags": ""}]}))
    monkeypatch.setenv("SEGUE_ADMIN_PASSWORD", "secret")
    cluster = make_cluster(nodes=1, settings={"definitions": [str(tmp_path / "rabbit.json")]})
    assert [user["name"] for user in cluster.get("users", login=("admin", "secret"))] == ["admin", "app"]


def test_a_selection_leaves_everything_else_alone(source, cluster):
    for vhost in "staging", "production":
        source.api("PUT", f"vhosts/{vhost}")
        source.api("PUT", f"users/{vhost}", {"password": "secret", "tags": ""})
        source.api("PUT", f"permissions/{vhost}/{vhost}", dict.fromkeys(("configure", "write", "read"), ".*"))
        channel = open_channel(source, vhost=vhost)
        for queue in "billing.jobs", "prebilling.jobs":
            channel.declare(queue)
            channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
        channel.publish("", b"", "amq.fanout")
        eventually(lambda: channel.ready("billing.jobs") == channel.ready("prebilling.jobs") == 1)
    report = cluster.segue(*migrate(source, "--vhost", "staging", "--queue", "billing.*"))
    assert "'prebilling.jobs' of virtual host 'staging': is not selected" in report and "1 message moved" in report
    cluster.login = LOGIN
    assert [(queue["vhost"], queue["name"]) for queue in cluster.get("queues")] == [("staging", "billing.jobs")]
    assert [user["name"] for user in cluster.get("users")] == ["admin", "staging"]
    assert sum(queue["messages"] for queue in source.get("queues")) == 3


def test_the_default_virtual_host_selects_too(source, target):
    source.api("PUT", "vhosts/staging")
    fill(source, "q", [b"1"])
    result = subprocess.run([BIN / "segue", *migrate(source), "-r", target.endpoint()],
                            env={"SEGUE_VHOST": "staging"}, capture_output=True, timeout=TIMEOUT)
    assert result.returncode == 0 and length(source, "q") == 1


def test_no_option_is_ignored(source, target):
    fill(source, "q", [b"1"])
    check = "migrate", "--from", api_url(source), "--check"
    for arguments in (migrate(source, "--json"), (*check, "--rate", 5), (*check, "--yes"),
                      migrate(source, "--to", "amqp://127.0.0.1/staging"), migrate(source, "--to", api_url(source)),
                      ("migrate", "--to", api_url(source), "--update"), migrate(source, "--moved", "q")):
        target.segue(*arguments, code=64)
    for selection in ("--vhost", "missing"), ("--queue", "q", "--queue", "missing*"), ("--follow", "--moved", "x"):
        target.segue(*migrate(source, *selection), code=1)
    assert length(source, "q") == 1


@pytest.mark.parametrize("answer, left", [(None, 1), ("no", 1), ("yes", 0)])
def test_the_plan_needs_consent(source, target, answer, left):
    fill(source, "q", [b"1"])
    terminal, keyboard = os.openpty()
    os.write(terminal, f"{answer}\n".encode())
    process = target.spawn("migrate", "--from", api_url(source), stdin=keyboard if answer else subprocess.DEVNULL,
                           stdout=subprocess.PIPE)
    plan = process.communicate(timeout=TIMEOUT)[0]
    os.close(terminal), os.close(keyboard)
    assert re.search(r"/ +q +1 +1 B +0 +move\n", plan)
    assert process.returncode == length(source, "q") == left


def test_the_check_names_backlogs_and_differences(source, target):
    channel = open_channel(source)
    channel.declare("retry", arguments={"x-message-ttl": 600_000})
    channel.declare("strict", arguments={"x-queue-type": "quorum", "x-delivery-limit": 1})
    channel.declare("log", arguments={"x-queue-type": "stream"})
    channel.declare("stomp-subscription-sensor")
    channel.declare("stomp-subscription-page", auto_delete=True)
    channel.declare("cache", exclusive=True)
    channel.call(spec.Queue.Bind(queue="cache", exchange="amq.fanout"))
    channel.consume("q")
    fill(source, "retry", [b"123"] * 2)
    report = json.loads(target.segue("migrate", "--from", api_url(source), "--check", "--json"))
    assert [(one["name"], one["messages"], one["message_bytes"], one["action"]) for one in report["queues"]] == [
        ("log", 0, 0, "copy"), ("q", 0, 0, "skip"), ("retry", 2, 6, "move"),
        ("stomp-subscription-sensor", 0, 0, "move"), ("strict", 0, 0, "move")]
    differences = {note["object"]: note["text"] for note in report["differences"]}
    for name, word in ("retry", "time to live"), ("strict", "delivery limit"), ("log", "offset"), ("cache", "mirror"):
        assert word in differences[f"queue '{name}'"]
    assert report["risks"] == [] and "stomp_listen" in differences["listener 'stomp'"]
    assert len(target.get("queues")) == 1


def test_the_check_fails_until_a_worker_may_publish_its_retries(source, target):
    open_channel(source).call(spec.Queue.Bind(queue="q", exchange="amq.direct", routing_key="job"))
    source.api("PUT", "users/worker", {"password": "secret", "tags": ""})

    def check(write, code):
        source.api("PUT", "permissions/%2F/worker", {"configure": "", "read": "^q$", "write": write})
        return target.segue("migrate", "--from", api_url(source), "--check", code=code)

    assert re.search(r"at risk +user 'worker': .*'q.segue-moved.amq.direct'", check("^amq.direct$", code=1))
    assert "at risk" not in check("amq.direct$", code=0)


def test_amqp10_messages_and_durable_stomp_subscriptions_move(make_broker):
    source, target = (make_broker(stomp_listen=f"127.0.0.1:{reserve_port()}") for _ in range(2))
    check_migration(api_url(source), source.address(listener="amqp"), source.address(listener="stomp"), LOGIN, target)


def test_the_rate_covers_all_queues(source, target):
    open_channel(source).declare("other")
    for queue in "q", "other":
        fill(source, queue, numbered(100))
    started = time.monotonic()
    assert "200 messages moved" in target.segue(*migrate(source, "--rate", 100))
    assert time.monotonic() - started > 1.8


@pytest.mark.parametrize("limit", [{"max-length": 30}, {"max-length-bytes": 300}])
def test_the_last_step_respects_the_length_limit(source, target, limit):
    target.api("PUT", "policies/%2F/p", {"pattern": "", "definition": limit})
    sent = [b"%010d" % number for number in range(100)]
    fill(target, "q", sent[:10])
    fill(source, "q", sent[10:])
    report = target.segue(*migrate(source), code=1)
    assert "20 messages moved, 70 counted as left" in report and "no room" in report
    assert bodies_in(target, "q") == sent[:30]
    left = drain(source, "q")
    assert [message.body for message in left] == sent[30:]
    assert "max-length-bytes" in limit or not any(message.method.redelivered for message in left)


def test_a_queue_without_a_leader_is_not_taken_for_empty(make_broker, target):
    source = make_broker(nodes=2)
    channel = open_channel(source)
    name = next(name for name in map(str, range(100))
                if channel.declare(name) and source.get(f"queues/%2F/{name}")["node"] == "n2")
    fill(source, name, [b"1"])
    source.kill("n2")
    eventually(lambda: source.get(f"queues/%2F/{name}?allow_down=true")["state"] == "down")
    assert re.search(rf"/ +{name} +0 +- ", target.segue(*migrate(source, "--queue", name), code=1))


def test_messages_that_a_get_holds_are_left(source, target):
    open_channel(source).declare("a", auto_delete=True)
    fill(source, "a", [b"1"])
    holder = open_channel(source)
    assert holder.get("a", no_ack=False)
    assert "1 counted as left" in target.segue(*migrate(source), code=1)


@contextlib.contextmanager
def corrupting_proxy(address, corrupt):
    """Forwards AMQP connections, and passes the header of each delivery with 77 bytes through `corrupt`.

    If that returns None, the client gets an internal error instead.
    """

    def upstream(client, broker):
        with contextlib.suppress(OSError):
            while data := client.recv(65536):
                broker.sendall(data)
        with contextlib.suppress(OSError), broker:
            broker.shutdown(socket.SHUT_RDWR)

    def downstream(client, broker):
        with contextlib.suppress(OSError), client, broker.makefile("rb") as frames:
            while len(head := frames.read(7)) == 7:
                kind, channel, size = struct.unpack(">BHI", head)
                payload = frames.read(size + 1)[:-1]
                marked = kind == HEADER and payload[4:12] == struct.pack(">Q", 77)
                payload = corrupt(payload) if marked else payload
                client.sendall(method_frame(0, spec.Connection.Close(541, "INTERNAL_ERROR", 0, 0)) if payload is None
                               else frame(kind, channel, payload))

    def serve():
        with contextlib.suppress(OSError):
            while True:
                pair = listener.accept()[0], socket.create_connection(("127.0.0.1", int(address.split(":")[1])))
                for direction in upstream, downstream:
                    threading.Thread(target=direction, args=pair, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"amqp://127.0.0.1:{listener.getsockname()[1]}"


def with_header(payload, value):
    table = b"\1h" + value
    return payload[:12] + b"\x20\0" + struct.pack(">I", len(table)) + table


def nested_arrays(levels):
    return b"".join(b"A" + struct.pack(">I", 5 * (levels - 1 - level)) for level in range(levels))


@pytest.mark.parametrize("corrupt, problem", [
    (lambda payload: payload[:4] + struct.pack(">Q", 1 << 62) + payload[12:], "is larger than"),
    (lambda payload: with_header(payload, b"S" + struct.pack(">I", 140_000) + bytes(140_000)), "do not fit"),
    (lambda payload: with_header(payload, nested_arrays(32_000)), "do not fit"),
    (lambda payload: with_header(payload, b"S" + struct.pack(">I", 1 << 20) + bytes(1 << 20)), "oversized"),
    (lambda payload: with_header(payload, b"?"), "malformed or oversized"),
], ids=["endless body", "large header", "nested header", "huge header", "unknown type"])
def test_an_unreadable_message_is_delivered_once_and_stops_no_other_queue(source, target, corrupt, problem):
    open_channel(source).declare("bad", arguments={"x-queue-type": "quorum", "x-delivery-limit": 1})
    fill(source, "bad", [bytes(77)])
    fill(source, "q", numbered(50))
    with corrupting_proxy(source.address(listener="amqp"), corrupt) as url:
        report = target.segue(*migrate(source, "--rabbitmq-amqp", url), code=1)
    assert re.search(rf"/ +bad +0 +1 .*{problem}", report)
    assert set(bodies_in(target, "q")) == set(numbered(50))
    eventually(lambda: open_channel(source).ready("bad") == 1)


def test_a_message_that_crashes_the_source_does_not_use_up_the_delivery_limit(source, target):
    open_channel(source).declare("bad", arguments={"x-queue-type": "quorum", "x-delivery-limit": 3})
    fill(source, "bad", [bytes(77), b"next"])
    with corrupting_proxy(source.address(listener="amqp"), lambda payload: None) as url:
        process = target.spawn(*migrate(source, "--rabbitmq-amqp", url), stderr=subprocess.PIPE)
        assert "keeps closing the connection" in process.communicate(timeout=TIMEOUT)[1] and process.returncode != 0
    eventually(lambda: open_channel(source).ready("bad") == 2)


def test_a_password_is_not_sent_in_clear_to_another_machine(source, make_broker):
    # The address 127.1 reaches this machine, but does not look like it.
    target = make_broker(host="127.0.0.1")
    fill(source, "q", [b"1"])
    remote = "--router", target.endpoint().replace("127.0.0.1", "127.1")
    process = target.spawn(*migrate(source, *remote), stderr=subprocess.PIPE)
    assert "clear text" in process.communicate(timeout=TIMEOUT)[1] and length(source, "q") == 1
    plain = f"amqp://{target.address(listener='amqp')}"
    assert "1 message moved" in target.segue(*migrate(source, *remote, "--to", plain))


def test_passwords_are_hidden_from_the_process_list(source, target):
    process = target.spawn(*shovel(source, target))
    eventually(lambda: source.get("consumers"))
    assert "p%40ss" not in Path(f"/proc/{process.pid}/cmdline").read_text()


def test_a_selected_queue_keeps_its_dead_letter_queue(source, target):
    channel = open_channel(source)
    channel.declare("jobs", arguments={"x-dead-letter-exchange": "amq.fanout"})
    channel.declare("dead")
    channel.call(spec.Queue.Bind(queue="dead", exchange="amq.fanout"))
    for queue in "jobs", "dead":
        fill(source, queue, [queue.encode()])
    target.segue(*migrate(source, "--queue", "jobs"))
    worker = open_channel(target)
    worker.send(spec.Basic.Reject(worker.get("jobs", no_ack=False).method.delivery_tag, requeue=False))
    eventually(lambda: [queue["name"] for queue in target.get("queues") if queue["messages"]] == ["dead"])
    assert (bodies_in(source, "dead"), bodies_in(target, "dead")) == ([b"dead"], [b"jobs"])


@pytest.mark.parametrize("permission, key",
                         [({}, "key"), ({"configure": "^q$"}, "q"), ({"write": "^(q|amq.default)$"}, "q")])
def test_a_shovel_keeps_the_routing_key_or_says_why_not(source, target, permission, key):
    target.api("PUT", "users/app", {"password": "app", "tags": ""})
    target.api("PUT", "permissions/%2F/app", dict.fromkeys(("configure", "write", "read"), "^q") | {
        "write": "^(q|amq.default)"} | permission)
    source.api("POST", "bindings/%2F/e/amq.fanout/q/q", {})
    fill(source, "key", numbered(3), exchange="amq.fanout")
    url = amqp_url(target).replace("admin:p%40ss", "app:app")
    process = target.spawn("shovel", "--from", amqp_url(source), "-q", "q", "--to", url, "--once",
                           stderr=subprocess.PIPE)
    assert process.communicate(timeout=TIMEOUT)[1].count("lose their routing keys") == (key == "q")
    assert [(one.method.routing_key, one.body) for one in drain(target, "q")] == [(key, body) for body in numbered(3)]


def test_an_alternate_exchange_does_not_take_the_messages_of_a_redeclared_queue(source, target):
    target.api("PUT", "policies/%2F/rest", {"pattern": "^q", "apply-to": "exchanges",
                                            "definition": {"alternate-exchange": "amq.fanout"}})
    channel = open_channel(target)
    channel.declare("unrouted")
    channel.call(spec.Queue.Bind(queue="unrouted", exchange="amq.fanout"))
    source.api("POST", "bindings/%2F/e/amq.fanout/q/q", {})
    process = target.spawn(*shovel(source, target))
    fill(source, "key", [b"first"], exchange="amq.fanout")
    eventually(lambda: (length(source, "q"), length(target, "q")) == (0, 1))
    channel.call(spec.Queue.Delete(queue="q"))
    channel.declare("q")
    # The shovel learns at the same time that message 0 was returned, and that later messages have arrived.
    with target.paused("r1"):
        fill(source, "key", [b"0"], exchange="amq.fanout")
        eventually(lambda: source.get("queues/%2F/q")["messages_unacknowledged"] == 1)
        pause_process(process)
    fill(source, "key", [b"1", b"2"], exchange="amq.fanout")
    eventually(lambda: source.get("queues/%2F/q")["messages_unacknowledged"] == 3)
    process.send_signal(signal.SIGCONT)
    eventually(lambda: length(target, "q") + length(target, "unrouted") == 3)
    assert bodies_in(target, "q") == numbered(3)


def test_a_running_shovel_keeps_the_routing_key_once_it_has_the_permission(source, target):
    target.api("PUT", "users/app", {"password": "app", "tags": ""})
    target.api("PUT", "permissions/%2F/app", {"configure": "", "write": ".*", "read": ".*"})
    source.api("POST", "bindings/%2F/e/amq.fanout/q/q", {})
    url = amqp_url(target).replace("admin:p%40ss", "app:app")
    target.spawn("shovel", "--from", amqp_url(source), "-q", "q", "--to", url)
    worker = open_channel(target)
    worker.consume("q", no_ack=True)

    def key_of_next_message():
        fill(source, "key", [b"job"], exchange="amq.fanout")
        return worker.receive().method.routing_key

    assert key_of_next_message() == "q"
    target.api("PUT", "permissions/%2F/app", dict.fromkeys(("configure", "write", "read"), ".*"))
    eventually(lambda: key_of_next_message() == "key")


@pytest.mark.parametrize("options", [(), ("--keep-route",)])
def test_a_missing_queue_causes_no_duplicates_in_the_others(source, target, options):
    channel = open_channel(source)
    channel.declare("gone")
    for queue in "q", "gone":
        channel.call(spec.Queue.Bind(queue=queue, exchange="amq.fanout"))
    fill(source, "key", numbered(100), exchange="amq.fanout")
    target.segue(*shovel(source, target, "--queue", "gone", "--once", *options), code=1)
    assert bodies_in(target, "q") == numbered(100)
    channel = open_channel(target)
    channel.publish("gone", b"", "amq.segue.enqueue", properties(headers={"x-segue-route": ["x", "key", False]}),
                    mandatory=True)
    assert channel.receive().method.routing_key == "gone"


def test_a_quota_in_segue_is_kept(source, target):
    for broker in source, target:
        broker.api("PUT", "vhosts/v")
    target.api("PUT", "vhost-limits/v/max-bytes", {"value": 1 << 30})
    for options in (), ("--update",):
        target.segue(*migrate(source, *options))
    assert target.get("vhost-limits/v")[0]["value"] == {"max-bytes": 1 << 30}


def test_a_message_that_the_source_discards_is_not_counted_as_left(source, make_broker):
    target = make_broker(settings={"limits": {"max_message_bytes": "1KiB"}})
    open_channel(source).declare("strict", arguments={"x-queue-type": "quorum", "x-delivery-limit": 1})
    fill(source, "strict", [bytes(2000)])
    assert "1 counted as left" in target.segue(*migrate(source), code=1)
    report = target.segue(*migrate(source), code=1)
    assert "0 counted as left" in report and "discards 1 message" in report


def test_an_auto_delete_queue_in_use_is_reported(source, target):
    channel = open_channel(source)
    channel.declare("a", auto_delete=True)
    channel.consume("a")
    assert re.search(r"/ +a .*has 1 consumer", target.segue(*migrate(source), code=1))
    assert len(target.get("queues")) == 1


@pytest.mark.parametrize("count", [2, 7])
def test_a_stream_that_was_declared_again_is_not_continued(source, target, count):
    channel = open_channel(source)
    for bodies, code in (numbered(5), 0), ([b"new"] * count, 1):
        channel.call(spec.Queue.Delete(queue="s"))
        channel.declare("s", arguments={"x-queue-type": "stream"})
        fill(source, "s", bodies)
        report = target.segue(*migrate(source), code=code)
    assert "delete its copy" in report and length(target, "s") == 5
