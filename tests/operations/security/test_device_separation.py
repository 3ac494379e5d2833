"""A device with its own user cannot read, forge or lock out another one, in any protocol."""

import contextlib
import json
import re
import uuid
from urllib.parse import quote

import pytest
from pika import spec

import amqp10_client
import amqp_client
import mqtt_client
import stomp_client
from amqp_client import properties
from cluster import SOURCE, SingleProcess, eventually, running_cluster
from native_session import Session, protocol
from tenant_checks import add_administrator

pytestmark = pytest.mark.slow

NOT_AUTHORIZED = 0x87
KEPT = {"clean_start": False, "session_expiry": 600}
RIGHTS = ("configure", "write", "read")
ALICES, MALLORYS = "mqtt-subscription-aliceqos1", "mqtt-subscription-malloryqos1"
FOREIGN_KEY, OWN_KEY = "devices.alice.unlock", "devices.mallory.x"


@pytest.fixture(scope="module")
def broker():
    with running_cluster(kind=SingleProcess, mqtt=True, stomp=True) as cluster:
        add_administrator(cluster)
        for user in ("alice", "mallory"):
            cluster.api("PUT", f"users/{user}", {"password": user, "tags": "policymaker"})
        yield cluster


class Site(contextlib.ExitStack):
    """A new virtual host. A user's password is the user's name."""

    def __init__(self, broker):
        super().__init__()
        self.broker, self.name = broker, uuid.uuid4().hex[:12]
        self.api("PUT", "vhosts/{}", {})

    def api(self, method, path, *arguments, **options):
        return self.broker.api(method, path.format(self.name), *arguments, **options)

    def grant(self, user, names=".*", topics=None):
        self.api("PUT", "permissions/{}/" + quote(user), dict.fromkeys(RIGHTS, names))
        if topics is not None:
            self.restrict(user, topics, topics)

    def restrict(self, user, write, read=".*"):
        self.api("PUT", "topic-permissions/{}/" + user, {"exchange": "amq.topic", "write": write, "read": read})

    def mqtt(self, user, client_id=None, **arguments):
        return self.enter_context(mqtt_client.Client(self.broker.address(listener="mqtt"), client_id or user,
                                                     user=f"{self.name}:{user}", password=user, **arguments))

    def stomp(self, user):
        return self.enter_context(stomp_client.Client(self.broker.address(listener="stomp"), host=self.name, login=user,
                                                      passcode=user))

    def amqp(self, user, kind=amqp_client.Connection):
        connection = kind(self.broker.address(listener="amqp"), login=(user, user), vhost=self.name)
        self.callback(connection.disconnect)
        return connection

    def amqp10(self, user):
        return self.amqp(user, amqp10_client.Connection).session()

    def allows(self, user, *steps):
        """Sends AMQP methods, and publishes each tuple. Returns False if the broker refuses a step with 403."""
        channel = self.amqp(user).channel()
        channel.call(spec.Confirm.Select())
        try:
            for step in steps:
                channel.publish(*step) if isinstance(step, tuple) else channel.send(step)
                channel.receive()
            return True
        except amqp_client.Closed as closed:
            assert closed.code == 403, closed
            return False


@pytest.fixture
def site(broker):
    with Site(broker) as made:
        yield made


def queue(name, **arguments):
    return spec.Queue.Declare(queue=name, durable=True,
                              arguments={"x-" + key.replace("_", "-"): value for key, value in arguments.items()})


def fanout(name, alternate=None):
    arguments = {"alternate-exchange": alternate} if alternate else {}
    return spec.Exchange.Declare(exchange=name, type="fanout", arguments=arguments)


# The recipe of the how-to

def follow_recipe(site, user, exchange="amq.topic"):
    page = (SOURCE / "docs/how-to/connect-mqtt-clients.md").read_text().replace(r"amq\.topic", re.escape(exchange))
    values = dict(re.findall(r"^    (\w+)='(.*)'$", page, re.M))
    rights = re.search(r'permission set pump-7 --configure "\$(\w+)" --write "\$(\w+)" --read "\$(\w+)"', page)
    site.api("PUT", "permissions/{}/" + user, {right: values[name] for right, name in zip(RIGHTS, rights.groups())})
    site.api("PUT", "topic-permissions/{}/" + user,
             {"exchange": exchange, "write": values["topics"], "read": values["topics"]})


@pytest.fixture
def fleet(site):
    """Alice and Mallory have the rights of the how-to. Alice is offline, and one command waits for her."""
    for user in ("alice", "mallory"):
        follow_recipe(site, user)
    alice = site.mqtt("alice", **KEPT)
    assert alice.subscribe("devices/alice/#", qos=1) == [1]
    alice.disconnect()
    assert site.mqtt("admin").publish("devices/alice/command", b"genuine", qos=1).reason == 0
    return site


def check_alice(site):
    alice = site.mqtt("alice", **KEPT)
    assert alice.connack.session_present
    assert [message.payload for message in alice.drain(topic="devices/alice/marker")] == [b"genuine"]


# Mallory's queues and exchanges have the only name that she may use, so that a topic permission must stop her.
FORGED = (FOREIGN_KEY, b"forged", MALLORYS)
INTO_HER_QUEUE = [fanout(MALLORYS), spec.Queue.Bind(queue=MALLORYS, exchange=MALLORYS)]
ATTACKS = {
    "get": [spec.Basic.Get(queue=ALICES, no_ack=True)],
    "consume": [spec.Basic.Consume(queue=ALICES, no_ack=True)],
    "purge": [spec.Queue.Purge(queue=ALICES)],
    "delete": [spec.Queue.Delete(queue=ALICES)],
    "bind to her topics": [queue(MALLORYS), spec.Queue.Bind(queue=MALLORYS, exchange="amq.topic", routing_key="#")],
    "bind her queue": [spec.Queue.Bind(queue=ALICES, exchange="amq.topic", routing_key=OWN_KEY)],
    "publish": [(FOREIGN_KEY, b"forged", "amq.topic")],
    "publish to her queue": [(ALICES, b"forged")],
    "exchange binding": [fanout(MALLORYS), spec.Exchange.Bind(source=MALLORYS, destination="amq.topic"), FORGED],
    "alternate exchange": [fanout(MALLORYS, "amq.topic"), FORGED],
    "dead letter": [queue(MALLORYS, message_ttl=0, dead_letter_exchange="amq.topic"), *INTO_HER_QUEUE, FORGED],
    "dead letter with a key": [queue(MALLORYS, message_ttl=0, dead_letter_exchange="amq.topic",
                                     dead_letter_routing_key=FOREIGN_KEY), *INTO_HER_QUEUE, FORGED],
    "dead letter to her queue": [queue(MALLORYS, message_ttl=0, dead_letter_exchange="",
                                       dead_letter_routing_key=ALICES), *INTO_HER_QUEUE, FORGED],
}


@pytest.mark.parametrize("attack", ATTACKS)
def test_the_recipe_stops_attacks_over_amqp(fleet, attack):
    assert not fleet.allows("mallory", *ATTACKS[attack])
    check_alice(fleet)


def test_a_dead_letter_with_a_permitted_key_reaches_no_other_topic(fleet):
    watcher = fleet.mqtt("admin")
    watcher.subscribe("devices/mallory/x")
    assert fleet.allows("mallory", queue(MALLORYS, message_ttl=0, dead_letter_exchange="amq.topic",
                                         dead_letter_routing_key=OWN_KEY), *INTO_HER_QUEUE,
                        (*FORGED, properties(headers={"CC": [FOREIGN_KEY], "BCC": [FOREIGN_KEY]})))
    assert watcher.message().payload == b"forged"
    check_alice(fleet)


def test_the_recipe_protects_a_custom_exchange(site):
    site.api("PUT", "exchanges/{}/iot", {"type": "topic", "durable": True})
    follow_recipe(site, "mallory", "iot")
    assert site.allows("mallory", queue(MALLORYS), spec.Queue.Bind(queue=MALLORYS, exchange="iot", routing_key=OWN_KEY))
    assert not site.allows("mallory", spec.Exchange.Delete(exchange="iot"))


@pytest.mark.not_sanitized("fills a part of the catalog")
@pytest.mark.parametrize("destination", ["queue", "exchange"])
def test_one_device_cannot_fill_the_catalog(fleet, destination):
    terms = {"arguments": {f"{number:024}": "x" * 24 for number in range(1000)}}
    channel = fleet.amqp("mallory").channel()
    channel.call(queue(MALLORYS) if destination == "queue" else fanout(MALLORYS))
    with pytest.raises(amqp_client.Closed, match="506 .*one MQTT session"):
        for number in range(150):
            terms["routing_key"] = f"{OWN_KEY}.{number}"
            channel.call(spec.Queue.Bind(queue=MALLORYS, exchange="amq.topic", **terms) if destination == "queue"
                         else spec.Exchange.Bind(destination=MALLORYS, source="amq.topic", **terms))
    check_alice(fleet)
    fleet.api("DELETE", "vhosts/{}")


@pytest.mark.parametrize("session", [KEPT, KEPT | {"clean_start": True}, {}], ids=["resuming", "replacing", "clean"])
def test_the_recipe_stops_a_device_that_uses_the_client_id_of_another(fleet, session):
    def intrude():
        with contextlib.suppress(mqtt_client.Closed, ConnectionError):
            mallory = fleet.mqtt("mallory", "alice", reason=None, **session)
            assert not mallory.connack.session_present
            assert mallory.subscribe("devices/mallory/#", "devices/alice/#", qos=1) == [NOT_AUTHORIZED] * 2
            mallory.disconnect()

    intrude()
    check_alice(fleet)
    alice = fleet.mqtt("alice", **KEPT)
    intrude()
    assert alice.publish("devices/alice/state", qos=1).reason == 0 and alice.message().topic == "devices/alice/state"


# {username} in name patterns

def test_a_user_name_is_literal_text_and_only_rabbitmqs_format_spells_it_out(broker, site):
    user, pattern = "a.b|c+", "^q-{username}$"
    broker.api("PUT", f"users/{quote(user)}", {"password": user, "tags": ""})
    site.grant(user, pattern)
    names = [f"q-{user}", "q-a.b", "q-axb|c+", "cc", "q-{username}", "q-alice"]
    assert [name for name in names if site.allows(user, queue(name))] == names[:1]
    assert site.allows(user, (names[0], b""), spec.Basic.Get(queue=names[0]))

    [exported] = [one for one in broker.get("definitions")["permissions"] if one["user"] == user]
    for right in RIGHTS:
        assert [name for name in names if re.search(exported[right], name)] == names[:1]
    own = broker.segue("definitions", "export", "--all-vhosts")
    assert own.count(json.dumps(pattern)) == 3
    assert site.api("GET", "permissions/{}/" + quote(user)).json["read"] == pattern


# Routes into a topic exchange

def routes_into(exchange):
    return [spec.Exchange.Bind(source="amq.fanout", destination=exchange), fanout(f"to-{exchange}", exchange),
            queue(f"any-{exchange}", dead_letter_exchange=exchange),
            queue(f"fixed-{exchange}", dead_letter_exchange=exchange, dead_letter_routing_key=FOREIGN_KEY)]


@pytest.mark.parametrize("write, allowed", [(".*", True), ("^.*", True), ("^.*$", True), (".*$", True),
                                            (r"^devices\.{username}\.", False), ("^$", False), ("", False)])
def test_a_route_into_a_topic_exchange_needs_the_right_to_every_topic(site, write, allowed):
    site.api("PUT", "exchanges/{}/other", {"type": "topic"})
    site.grant("mallory")
    site.restrict("mallory", write, read="^$")
    assert [site.allows("mallory", route) for route in routes_into("amq.topic")] == [allowed] * 4
    assert site.allows("mallory", *routes_into("other"))


def test_the_http_api_refuses_the_same_routes(site):
    site.grant("mallory", topics=r"^devices\.{username}\.")
    alternate = {"type": "fanout", "arguments": {"alternate-exchange": "amq.topic"}}
    dead = {"durable": True, "arguments": {"x-dead-letter-exchange": "amq.topic"}}
    for method, path, body in [("POST", "bindings/{}/e/amq.fanout/e/amq.topic", {"routing_key": OWN_KEY}),
                               ("PUT", "exchanges/{}/x", alternate),
                               ("PUT", "queues/{}/q", dead)]:
        site.api(method, path, body, 401, login=("mallory", "mallory"))


def test_existing_routes_and_policies_outlive_a_restriction(site):
    site.grant("mallory")
    assert site.allows("mallory", *routes_into("amq.topic"), queue("q"),
                       spec.Queue.Bind(queue="q", exchange="amq.topic", routing_key="#"))
    site.restrict("mallory", "^$", "^$")
    assert site.allows("mallory", *routes_into("amq.topic"), (FOREIGN_KEY, b"x", "amq.fanout"))
    assert site.amqp("mallory").channel().get("q").body == b"x"
    assert not site.allows("mallory", spec.Exchange.Bind(source="amq.direct", destination="amq.topic"))
    assert site.allows("mallory", spec.Exchange.Unbind(source="amq.fanout", destination="amq.topic"))
    assert not site.allows("mallory", routes_into("amq.topic")[0])

    site.api("PUT", "policies/{}/p", {"pattern": "^brief$", "definition": {"dead-letter-exchange": "amq.topic"}})
    assert site.allows("mallory", queue("brief", message_ttl=0), ("brief", b"dead"))
    channel = site.amqp("admin").channel()
    assert eventually(lambda: channel.get("q")).body == b"dead"


# The broker's headers

BROKERS = ["x-death", "x-first-death-queue", "x-first-death-reason", "x-last-death-exchange", "x-opt-deaths",
           "x-delivery-count", "x-stream-offset"]


def publish_natively(site, user, headers):
    with contextlib.closing(Session(site.broker.endpoint(), site.name, (user, user))) as session:
        header = protocol.Publish().batch.headers.add(exchange="amq.topic", routing_key="t")
        for name, value in headers.items():
            header.properties.headers[name].string_value = value
        assert session.publish([(header, b"x")]) == [None]


def publish_in_section(name):
    return lambda site, user, headers: site.amqp10(user).sender("/exchanges/amq.topic/t").send(
        amqp10_client.message(b"x", **{name: headers}))


PUBLISHERS = {
    "amqp": lambda site, user, headers: site.allows(user, ("t", b"x", "amq.topic", properties(headers=headers))),
    "annotations": publish_in_section("annotations"),
    "application properties": publish_in_section("application_properties"),
    "stomp": lambda site, user, headers: site.stomp(user).send("SEND", destination="/topic/t", headers=headers),
    "mqtt": lambda site, user, headers: site.mqtt(user, "forger").publish("t", user_properties=list(headers.items())),
    "http": lambda site, user, headers: site.api("POST", "exchanges/{}/amq.topic/publish", {
        "routing_key": "t", "payload": "x", "payload_encoding": "string", "properties": {"headers": headers}},
        login=(user, user)),
    "native": publish_natively,
}


@pytest.mark.parametrize("user", ["mallory", "admin"])
@pytest.mark.parametrize("publisher", PUBLISHERS)
def test_a_publisher_cannot_forge_the_brokers_headers(site, publisher, user):
    site.grant("mallory", r"^amq\.topic$")
    for name in ("amqp", "amqp10"):
        assert site.allows("admin", queue(name), spec.Queue.Bind(queue=name, exchange="amq.topic", routing_key="t"))
    stomp, mqtt, channel = site.stomp("admin"), site.mqtt("admin"), site.amqp("admin").channel()
    stomp.subscribe("/topic/t")
    mqtt.subscribe("t")
    sent = dict.fromkeys([*BROKERS, "receipt", "x-harmless"], "7")
    PUBLISHERS[publisher](site, user, sent)

    delivery = site.amqp10("admin").receiver("/queues/amqp10", credit=1).receive()
    seen = {"amqp": eventually(lambda: channel.get("amqp")).properties.headers, "amqp10": delivery.annotations,
            "stomp": stomp.message().headers, "mqtt": dict(mqtt.message().properties["user_properties"])}
    assert all(seen[receiver]["x-harmless"] == "7" for receiver in ("amqp", "stomp", "mqtt"))
    forbidden = {("amqp10", "x-opt-deaths"), ("stomp", "x-delivery-count"), ("stomp", "x-stream-offset"),
                 ("stomp", "receipt")}
    if publisher == "mqtt":
        assert seen.pop("mqtt") == sent
        forbidden |= {(receiver, name) for receiver in seen for name in BROKERS}
    elif user == "mallory":
        forbidden |= {(receiver, name) for receiver in seen for name in ("x-death", "x-delivery-count")}
    elif publisher == "amqp":
        assert seen["amqp"]["x-delivery-count"] == "7"  # a shovel keeps it
    assert sorted((receiver, name) for receiver, name in forbidden if name in seen[receiver]) == []
    assert not delivery.header.delivery_count
