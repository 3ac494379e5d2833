"""Follows docs/how-to/migrate-from-rabbitmq.md against a RabbitMQ cluster of three, and kills each party once."""

import collections
import contextlib
import json
import signal
import threading

import pika
import pytest

import servers
from amqp_client import Connection, properties
from cluster import SOURCE, TIMEOUT, eventually, fetch, running_cluster
from ports import reserve_port

GUEST = ("guest", "guest")
WINDOW = 100
TTL_MS = 90_000  # longer than a restart of RabbitMQ
LONG_TIMEOUT = 3 * TIMEOUT
QUORUM = {"x-queue-type": "quorum"}
QUEUES = {
    "billing.jobs": QUORUM | {"x-message-ttl": TTL_MS, "x-dead-letter-exchange": "",
                              "x-dead-letter-routing-key": "billing.dead"},
    "billing.retry": QUORUM | {"x-message-ttl": 1000, "x-dead-letter-exchange": "",
                               "x-dead-letter-routing-key": "billing.jobs", "x-overflow": "reject-publish",
                               "x-dead-letter-strategy": "at-least-once"},
    "billing.dead": {},
    "shipping.jobs": QUORUM,
}


class Client(threading.Thread):
    """A part of an application. It reconnects after failures, and whenever `address` is changed."""

    def __init__(self, address):
        super().__init__(daemon=True)
        self.address, self.seen, self.stopping = address, collections.Counter(), threading.Event()
        self.connected_to = None

    def run(self):
        while not self.stopping.wait(0.2):
            address = self.address
            with contextlib.suppress(pika.exceptions.AMQPError, OSError), pika.BlockingConnection(
                    pika.URLParameters(f"amqp://guest:guest@{address}/shop")) as connection:
                channel = connection.channel()
                channel.confirm_delivery()
                self.subscribe(channel)
                self.connected_to = address
                while address == self.address and not self.stopping.is_set():
                    self.step(channel)
                    connection.process_data_events(0.02)

    def subscribe(self, channel):
        pass

    def step(self, channel):
        pass

    def switch(self, address):
        self.address = address
        eventually(lambda: self.connected_to == address)

    def stop(self):
        self.stopping.set()
        self.join()


class Publisher(Client):
    """Publishes numbered orders and events. Never sends a number twice, and counts those that were confirmed."""

    sent = 0

    def step(self, channel):
        self.sent += 1
        for exchange in "orders", "events":
            channel.basic_publish(exchange, "order.new", str(self.sent),
                                  pika.BasicProperties(delivery_mode=2, expiration=str(TTL_MS)))
        self.seen[self.sent] += 1


class Worker(Client):
    """Processes a queue. If it `retries`, each third job fails once and waits in the retry queue."""

    def __init__(self, address, queue, retries):
        super().__init__(address)
        self.queue, self.retries = queue, retries

    def subscribe(self, channel):
        channel.basic_qos(prefetch_count=10)
        channel.basic_consume(self.queue, self.on_job)

    def on_job(self, channel, method, sent, body):
        if self.retries and int(body) % 3 == 0 and sent.type != "retry":
            channel.basic_publish("", "billing.retry", body, pika.BasicProperties(delivery_mode=2, type="retry"))
        else:
            self.seen[int(body)] += 1
        channel.basic_ack(method.delivery_tag)


class Subscriber(Client):
    def subscribe(self, channel):
        queue = channel.queue_declare("", exclusive=True).method.queue
        channel.queue_bind(queue, "events")
        channel.basic_consume(queue, lambda *delivery: self.seen.update([int(delivery[3])]), auto_ack=True)


def declare_shop(api, address):
    assert fetch(api, "PUT", "/api/vhosts/shop", {}, login=GUEST).status == 201
    with pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{address}/shop")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.exchange_declare("orders", "topic", durable=True)
        channel.exchange_declare("events", "fanout", durable=True)
        for queue, arguments in QUEUES.items():
            channel.queue_declare(queue, durable=True, arguments=arguments)
        for queue in "billing.jobs", "shipping.jobs":
            channel.queue_bind(queue, "orders", "order.*")
        channel.basic_publish("", "billing.dead", "an old dead letter", pika.BasicProperties(delivery_mode=2))


@pytest.mark.parametrize("ending", ["finish", "go back"])
def test_one_application_moves_while_another_stays(tmp_path, ending):
    management_port, new = reserve_port(), f"127.0.0.1:{reserve_port()}"
    api = f"127.0.0.1:{management_port}"
    with contextlib.ExitStack() as stack:
        rabbitmq = stack.enter_context(servers.RabbitMq(
            SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path, nodes=3, management_port=management_port,
            stop_signal=signal.SIGKILL))
        segue = stack.enter_context(running_cluster(tmp_path, nodes=1, router={"amqp_listen": new},
                                                    production_defaults=True))
        # The applications use the second node, and the migration the first.
        old = f"127.0.0.1:{rabbitmq.ports[1]}"
        declare_shop(api, old)
        billing, shipping = Worker(old, "billing.jobs", True), Worker(old, "shipping.jobs", False)
        publisher, subscriber = Publisher(old), Subscriber(old)
        for client in billing, shipping, subscriber, publisher:
            client.start()
            stack.callback(client.stop)
            client.switch(old)

        def traffic_flows():
            goal = max(publisher.seen, default=0) + 30
            eventually(lambda: max(publisher.seen, default=0) >= goal, LONG_TIMEOUT)
            sent = set(publisher.seen)
            eventually(lambda: sent <= set(billing.seen) and sent <= set(shipping.seen), LONG_TIMEOUT)
            return sent

        def migrate(direction, *options):
            return "migrate", direction, f"http://{api}", "--vhost", "shop", *options

        def follow(direction):
            return segue.spawn(*migrate(direction, "--follow", "--yes"))

        # 1. Check.
        plan = json.loads(segue.segue(*migrate("--from", "--check", "--json")))
        assert {queue["name"]: queue["action"] for queue in plan["queues"]} == {
            "billing.jobs": "skip", "billing.retry": "skip", "billing.dead": "move", "shipping.jobs": "skip"}

        # 2. Link the brokers.
        runs = {"--from": follow("--from")}
        segue.login = GUEST
        eventually(lambda: len(segue.get("bindings")) == len(QUEUES) + 2 and segue.get("permissions"))
        runs["--to"] = follow("--to")
        traffic_flows()
        assert not any(queue["message_stats"]["publish"] for queue in segue.get("queues"))

        # 3. Switch the consumers.
        for client in billing, subscriber:
            client.switch(new)
        heard = set(subscriber.seen)
        first_event = min(eventually(lambda: set(subscriber.seen) - heard))
        runs["--from"].kill()
        runs["--from"] = follow("--from")
        traffic_flows()
        rabbitmq.stop(0)
        rabbitmq.start(0)
        events = {number for number in traffic_flows() if number >= first_event}
        eventually(lambda: events <= set(subscriber.seen), LONG_TIMEOUT)

        # 4. Switch the publishers.
        publisher.switch(new)
        traffic_flows()
        runs["--to"].kill()
        runs["--to"] = follow("--to")
        traffic_flows()
        for name in "r1", "n1":
            segue.kill(name)
        segue.start_all()
        traffic_flows()

        # 5. Finish, or go back.
        if ending == "finish":
            report = segue.segue(*migrate("--from", "--queue", "billing.*", "--yes"))
            assert "0 counted as left" in report
            runs["--from"].send_signal(signal.SIGINT)
        else:
            for client in billing, subscriber, publisher:
                client.switch(old)
            traffic_flows()
            assert "0 counted as left" in segue.segue(*migrate("--to", "--yes"))
            for run in runs.values():
                run.send_signal(signal.SIGINT)
        sent = traffic_flows()

        home = Connection(new if ending == "finish" else old, vhost="shop").channel()
        assert home.get("billing.dead").body == b"an old dead letter"
        for address in old, new:
            assert Connection(address, vhost="shop").channel().get("billing.dead") is None
        for worker in billing, shipping:
            duplicates = sum(worker.seen.values()) - len(worker.seen)
            print(f"{worker.queue}: {len(sent)} jobs, {duplicates} duplicates")
            assert duplicates <= WINDOW


def test_rabbitmq_accepts_the_definitions_of_a_cluster_that_it_has_never_seen(rabbitmq, segue):
    management_port = reserve_port()
    api = f"127.0.0.1:{management_port}"
    with rabbitmq(management_port=management_port) as address, segue() as cluster:
        everything = dict.fromkeys(("configure", "write", "read"), ".*")
        cluster.api("PUT", "vhosts/shop", {"default_queue_type": "quorum"})
        cluster.api("PUT", "vhost-limits/shop/max-bytes", {"value": 1 << 30})
        cluster.api("PUT", "users/app", {"password": "app", "tags": "management"})
        cluster.api("PUT", "permissions/shop/app", everything)
        cluster.api("PUT", "topic-permissions/shop/app", {"exchange": "amq.topic", "write": "^a", "read": "^a"})
        cluster.api("PUT", "policies/shop/p", {"pattern": "", "definition": {"max-length": 99, "retry-delay": 5}})
        cluster.api("PUT", "policies/shop/own", {"pattern": "x", "definition": {"partitions": 2}})
        cluster.api("PUT", "operator-policies/shop/o", {"pattern": "", "definition": {"expires": 600_000}})
        channel = Connection(cluster.address(listener="amqp"), vhost="shop").channel()
        queues = {"default": {}, "classic": {"x-queue-type": "classic", "x-delivery-limit": 7, "x-fair": True},
                  "quorum": {"x-queue-type": "quorum", "x-max-priority": 5}, "stream": {"x-queue-type": "stream"}}
        for queue, arguments in queues.items():
            channel.declare(queue, arguments=arguments)
            channel.call(pika.spec.Queue.Bind(queue=queue, exchange="amq.headers", arguments={"n": 1}))
        channel.publish("", b"1", "amq.headers", properties(headers={"n": 1}))
        eventually(lambda: all(map(channel.ready, queues)))

        command = "migrate", "--to", f"http://{api}", "--yes"
        report = cluster.segue(*command)
        assert "0 refused" in report and "4 messages moved" in report and "user 'app': has no password" in report
        assert "0 created" in (again := cluster.segue(*command)) and "0 messages moved" in again
        exported = fetch(api, "GET", "/api/definitions", login=GUEST).json
        assert {queue["name"]: queue["arguments"]["x-queue-type"] for queue in exported["queues"]} == {
            "default": "quorum", "classic": "classic", "quorum": "quorum", "stream": "stream"}
        assert [len(exported[section]) for section in ("policies", "topic_permissions")] == [1, 1]
        # Each queue still holds its moved message, so its private exchange stays.
        assert sorted(binding["source"] for binding in exported["bindings"]) == sorted(
            ["amq.headers"] * 4 + [f"{queue}.segue-moved.amq.headers" for queue in queues])
        assert Connection(address, vhost="shop").channel().get("classic").body == b"1"


@pytest.mark.parametrize("exporter", ["api", "cli"])
def test_rabbitmq_and_segue_import_each_others_exports(rabbitmq, segue, exporter):
    management_port = reserve_port()

    def call(method, path, body=None):
        response = fetch(f"127.0.0.1:{management_port}", method, "/api/" + path, body,
                         {"Content-Type": "application/json"}, GUEST)
        assert response.status < 300, response
        return response

    with rabbitmq(management_port=management_port), segue() as cluster:
        shop, policy = {"vhost": "shop"}, {"pattern": "", "definition": {"max-length": 9}}
        cluster.api("POST", "definitions", {
            "vhosts": [{"name": "shop", "description": "text", "tags": ["a"], "default_queue_type": "quorum",
                        "limits": {"max-queues": 9, "max-bytes": 1 << 30}}],
            "users": [{"name": "app", "password": "app", "tags": ["management"], "limits": {"max-channels": 9}}],
            "permissions": [shop | {"user": "app", "read": ".*"}],
            "topic_permissions": [shop | {"user": "app", "exchange": "e", "write": "^a", "read": ""}],
            "policies": [shop | policy | {"name": "p", "inherit": True}],
            "parameters": [shop | {"name": "o", "inherit": True, "component": "operator_policy", "value": policy}],
            "exchanges": [shop | {"name": "e", "type": "topic"}],
            "queues": [shop | {"name": "q", "arguments": {"x-fair": True}}],
            "bindings": [shop | {"source": "amq.topic", "destination": name, "destination_type": kind}
                         for name, kind in (("q", "queue"), ("e", "exchange"))]})
        if exporter == "api":
            everything, one = cluster.get("definitions"), cluster.get("definitions/shop")
        else:
            everything, one = (json.loads(cluster.segue("definitions", "export", *options))
                               for options in (["--all-vhosts"], ["--vhost", "shop"]))
        # RabbitMQ cannot check an Argon2id hash, so importing its own administrator would lock the test out.
        everything["users"] = [user for user in everything["users"] if user["name"] != "guest"]
        call("POST", "definitions", everything)
        call("PUT", "vhosts/copy", {})
        call("POST", "definitions/copy", one)
        if exporter == "api":
            assert call("GET", "vhost-limits/shop").json[0]["value"] == {"max-queues": 9}
            call("DELETE", "parameters/vhost-limits/shop/limits")
        for vhost in "shop", "copy":
            exported = call("GET", f"definitions/{vhost}").json
            sections = "queues", "exchanges", "bindings", "policies", "parameters"
            assert [len(exported[section]) for section in sections] == [1, 1, 2, 1, 1]
        assert call("GET", "users/app/topic-permissions").json[0]["write"] == "^a"
        cluster.api("PUT", "vhosts/copy")
        cluster.segue("definitions", "import", "--vhost", "copy", stdin=json.dumps(exported))
        cluster.api("POST", "definitions?dry_run=true", call("GET", "definitions").json, 200)


def test_gets_on_rabbitmq_count_as_a_consumer(rabbitmq, segue):
    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as address, segue() as cluster:
        old = Connection(address).channel()
        old.declare("q")
        check = "migrate", "--from", f"http://127.0.0.1:{management_port}", "--check", "--json", "--update"

        def action():
            return json.loads(cluster.segue(*check))["queues"][0]["action"]

        eventually(lambda: not old.get("q") and action() == "skip")
        eventually(lambda: action() == "move")
        cluster.spawn("migrate", "--to", f"http://127.0.0.1:{management_port}", "--follow", "--yes")
        new = Connection(cluster.address(listener="amqp")).channel()
        new.declare("q")
        new.publish("q", b"1")
        assert eventually(lambda: old.get("q")).body == b"1"


def test_a_byte_limit_on_rabbitmq_holds_although_its_statistics_lag(rabbitmq, segue):
    management_port = reserve_port()
    with rabbitmq(management_port=management_port) as address, segue() as cluster:
        old, new = (Connection(one).channel() for one in (address, cluster.address(listener="amqp")))
        for channel in new, old:
            channel.declare("q", arguments={"x-max-length-bytes": 10_000})
            for _ in range(80):
                channel.publish("q", bytes(100))
            eventually(lambda: channel.ready("q") == 80)
        cluster.segue("migrate", "--to", f"http://127.0.0.1:{management_port}", "--yes", code=1)
        assert old.ready("q") + new.ready("q") == 160
