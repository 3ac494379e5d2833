"""Tries everything that an AMQP 1.0 or STOMP client can do, in every role."""

import contextlib
import uuid

import pytest
from pika import spec

import amqp10_client
import amqp_client
import stomp_client
from amqp10_client import SETTLED, Closed, Composite, message
from cluster import SingleProcess, running_cluster
from stomp_client import Refused
from tenant_checks import add_administrator

pytestmark = pytest.mark.slow

# Each role is a user with a one-letter name, in the virtual host "v". "x" is a topic exchange.
#   F  full rights on the queue "q", the exchanges "x" and "amq.topic", and generated queues
#   T  like F, but only for the topic "mine"
#   I  like F, with the tag impersonator
#   C, W, R  only the configure, write or read right on those objects
#   D  write right on the default exchange
#   O  full rights on other objects, and on everything in the virtual host "other"
ROLES = "FTICWRDO"
NAMES = r"^(q|x|amq\.topic|(amq|client)\.gen-.*|stomp-subscription-.*)$"
RIGHTS = ("configure", "write", "read")
PERMISSIONS = dict.fromkeys("FTI", dict.fromkeys(RIGHTS, NAMES)) | {
    "C": {"configure": NAMES}, "W": {"write": NAMES}, "R": {"read": NAMES}, "D": {"write": r"^amq\.default$"},
    "O": dict.fromkeys(RIGHTS, "^other$")}
BINDING = {"source": "x", "destination": "q", "destination_type": "queue", "routing_key": "#", "arguments": {}}
TOPOLOGY = {"queues": [{"name": "q", "durable": True}], "exchanges": [{"name": "x", "type": "topic", "durable": True}],
            "bindings": [BINDING, BINDING | {"source": "amq.topic"}]}


class Broker:
    def __init__(self, cluster):
        self.cluster = cluster
        self.amqp, self.stomp = cluster.address(listener="amqp"), cluster.address(listener="stomp")
        self.channel = amqp_client.Connection(self.amqp, login=cluster.login, vhost="v").channel()
        self.channel.call(spec.Confirm.Select())

    def reset(self):
        """Restores the topology, with one message in a new queue "q"."""
        self.channel.call(spec.Queue.Delete(queue="q"))
        self.cluster.api("POST", "definitions/v", TOPOLOGY)
        self.channel.publish("q", b"secret")
        assert isinstance(self.channel.receive(), spec.Basic.Ack)

    def state(self):
        queue = self.channel.call(spec.Queue.Declare(queue="q", passive=True))
        bindings = [one for one in self.cluster.get("bindings/v") if one["destination"] in ("q", "x")]
        return queue.message_count, queue.consumer_count, bindings

    def connect(self, role, vhost="v"):
        connection = amqp10_client.Connection(self.amqp, login=(role, role), vhost=vhost)
        return contextlib.closing(connection)

    def connect_stomp(self, role, vhost="v"):
        return stomp_client.Client(self.stomp, host=vhost, login=role, passcode=role)


@pytest.fixture(scope="module")
def broker():
    with running_cluster(kind=SingleProcess, stomp=True) as cluster:
        add_administrator(cluster)
        for vhost in ("v", "other"):
            cluster.api("PUT", f"vhosts/{vhost}", {})
        for role, rights in PERMISSIONS.items():
            cluster.api("PUT", f"users/{role}", {"password": role, "tags": "impersonator" if role == "I" else ""})
            cluster.api("PUT", f"permissions/v/{role}", dict.fromkeys(RIGHTS, "") | rights)
        cluster.api("PUT", "permissions/other/O", dict.fromkeys(RIGHTS, ".*"))
        for exchange in ("x", "amq.topic"):
            cluster.api("PUT", "topic-permissions/v/T", {"exchange": exchange, "write": "^mine$", "read": "^mine$"})
        yield Broker(cluster)


def check_row(broker, allowed, attempt):
    """`attempt` takes a role, and returns false if it is refused for lack of a right. That must have no effect."""
    broker.reset()
    before = broker.state()
    assert [role for role in ROLES if role not in allowed and attempt(role)] == []
    assert broker.state() == before
    for role in allowed.replace(".", ""):
        assert attempt(role), role
        broker.reset()


# AMQP 1.0

def send(target, **fields):
    def action(session):
        outcome = session.sender(target).send(message(b"x", **fields))
        if outcome.kind == "rejected":
            raise Closed("message", outcome.error)

    return action


def request(verb, path, body=None):
    def action(session):
        status, answer = session.management().request(verb, path, body)
        assert status < 300, answer

    return action


def bind(key, **destination):
    return request("POST", "/bindings", {"source": "x", "binding_key": key} | destination)


def declare_with(**arguments):
    """Declares a new exclusive queue. As in RabbitMQ's clients, the client generates its name."""
    body = {"exclusive": True, "arguments": {"x-" + name.replace("_", "-"): value for name, value in arguments.items()}}
    return lambda session: request("PUT", f"/queues/client.gen-{uuid.uuid4().hex}", body)(session)


def receive_replies(session):
    source = Composite("source", dynamic=True, capabilities="rabbitmq:volatile-queue")
    return session.receiver(None, source=source, snd_settle_mode=SETTLED)


AMQP10_ROWS = {
    "attach to a queue": ("FTI.W.D.", lambda session: session.sender("/queues/q")),
    "attach to a bare name": ("FTI.W.D.", lambda session: session.sender("q")),
    "attach to an exchange": ("F.I.W...", lambda session: session.sender("/exchanges/x/k")),
    "attach to a permitted topic": ("FTI.W...", lambda session: session.sender("/exchanges/x/mine")),
    "attach to an internal queue": ("........", lambda session: session.receiver("/queues/amq.mqtt.retained")),
    "attach without a target": ("FTICWRDO", lambda session: session.sender(None)),
    "relay to a queue": ("FTI.W.D.", send(None, to="/queues/q")),
    "relay to another queue": ("......D.", send(None, to="/queues/foreign")),
    "relay to an exchange": ("F.I.W...", send(None, to="/exchanges/x/k")),
    "relay to a permitted topic": ("FTI.W...", send(None, to="/exchanges/x/mine")),
    "copy to another queue": ("......D.", send("/queues/q", annotations={"x-cc": ["foreign"]})),
    "copy to another topic": ("F.I.W...", send("/exchanges/x/mine", annotations={"x-cc": ["k"]})),
    "name the user F": ("F.I.....", send("/queues/q", user_id=b"F")),
    "receive": ("FTI..R..", lambda session: session.receiver("/queues/q", credit=1).receive()),
    "dynamic source": ("FTI.....", lambda session: session.receiver(None, source=Composite("source", dynamic=True))),
    "dynamic target": ("FTIC....", lambda session: session.sender(None, target=Composite("target", dynamic=True))),
    "direct replies": ("FTICWRDO", receive_replies),
    "get a queue": ("FTICWRD.", request("GET", "/queues/q")),
    "put a queue": ("FTIC....", request("PUT", "/queues/q", {})),
    "put a generated queue": ("FTIC....", declare_with()),
    "dead-letter to an exchange": ("F.I.....", declare_with(dead_letter_exchange="x")),
    "dead-letter to a topic": ("F.I.....", declare_with(dead_letter_exchange="x", dead_letter_routing_key="k")),
    "dead-letter to a permitted topic": ("FTI.....", declare_with(dead_letter_exchange="x",
                                                                  dead_letter_routing_key="mine")),
    "dead-letter to another exchange": ("........", declare_with(dead_letter_exchange="amq.fanout")),
    "delete a queue": ("FTIC....", request("DELETE", "/queues/q")),
    "purge a queue": ("FTI..R..", request("DELETE", "/queues/q/messages")),
    "put an exchange": ("FTIC....", request("PUT", "/exchanges/x", {"type": "topic"})),
    "delete an exchange": ("FTIC....", request("DELETE", "/exchanges/x")),
    "bind a queue": ("F.I.....", bind("k", destination_queue="q")),
    "bind a permitted topic": ("FTI.....", bind("mine", destination_queue="q")),
    "bind a topic exchange": ("F.I.....", bind("mine", destination_exchange="amq.topic")),
    "bind another exchange": ("........", bind("mine", destination_exchange="amq.fanout")),
    "unbind": ("F.I.....", request("DELETE", "/bindings/src=x;dstq=q;key=%23;args=")),
}


@pytest.mark.parametrize("name", AMQP10_ROWS)
def test_amqp10(broker, name):
    allowed, action = AMQP10_ROWS[name]

    def attempt(role):
        with broker.connect(role) as connection:
            try:
                action(connection.session())
                return True
            except Closed as closed:
                assert closed.condition == "amqp:unauthorized-access", role
                return False

    check_row(broker, allowed, attempt)


def test_amqp10_lists_only_the_bindings_of_visible_objects(broker):
    broker.reset()

    def sees_binding(role):
        with broker.connect(role) as connection:
            return connection.session().management().request("GET", "/bindings?src=x&dstq=q&key=%23") != (200, [])

    assert "".join(filter(sees_binding, ROLES)) == "FTICWR"


@pytest.mark.parametrize("action", [
    lambda session, name: session.sender(f"/queues/{name}"),
    lambda session, name: session.receiver(f"/queues/{name}"),
    lambda session, name: session.receiver(None, source=Composite("source", address=name, distribution_mode="copy")),
    lambda session, name: session.management().request("GET", f"/queues/{name}")])
def test_an_amqp10_refusal_does_not_reveal_whether_a_queue_exists(broker, action):
    broker.reset()
    for name in ("q", "missing"):
        with broker.connect("O") as connection, pytest.raises(Closed, match="amqp:unauthorized-access"):
            action(connection.session(), name)


def test_a_published_header_does_not_carry_its_rights_to_the_next_connection(broker):
    broker.reset()
    with broker.connect("F") as first, broker.connect("O") as second:
        senders = [connection.session().sender(None) for connection in (first, second)]
        assert [one.send(message(b"x", to="/queues/q")).kind for one in senders] == ["accepted", "rejected"]


# STOMP

def publish(destination, **headers):
    return lambda client: client.publish(destination, b"x", **headers)


def subscribe(destination, **headers):
    return lambda client: client.subscribe(destination, **headers)


def publish_in_transaction(client):
    client.call("BEGIN", transaction="t")
    client.send("SEND", destination="/amq/queue/q", transaction="t")
    client.call("COMMIT", transaction="t")


STOMP_ROWS = {
    "send to a declared queue": ("FTI.....", publish("/queue/q")),
    "send to an existing queue": ("FTI.W.D.", publish("/amq/queue/q")),
    "send to a reply queue": ("FTI.W.D.", publish("/reply-queue/q")),
    "send to a topic": ("F.I.W...", publish("/topic/k")),
    "send to a permitted topic": ("FTI.W...", publish("/topic/mine")),
    "send to an exchange": ("F.I.W...", publish("/exchange/x/k")),
    "send to another exchange": ("........", publish("/exchange/amq.fanout")),
    "send in a transaction": ("FTI.W.D.", publish_in_transaction),
    "send with a temporary queue": ("FTI.....", publish("/amq/queue/q", reply_to="/temp-queue/r")),
    "name the user F": ("F.I.....", publish("/amq/queue/q", user_id="F")),
    "subscribe to a declared queue": ("FTI.....", subscribe("/queue/q")),
    "subscribe to an existing queue": ("FTI..R..", subscribe("/amq/queue/q")),
    "subscribe to a reply queue": ("FTI..R..", subscribe("/reply-queue/q")),
    "subscribe to an internal queue": ("........", subscribe("/amq/queue/amq.mqtt.retained")),
    "subscribe to direct replies": ("FTICWRDO", subscribe("/amq/queue/amq.rabbitmq.reply-to")),
    "subscribe to a topic": ("F.I.....", subscribe("/topic/k")),
    "subscribe to a permitted topic": ("FTI.....", subscribe("/topic/mine")),
    "subscribe durably": ("F.I.....", subscribe("/topic/k", durable=True, auto_delete=False)),
    "subscribe to an exchange": ("F.I.....", subscribe("/exchange/x/k")),
    "subscribe to another exchange": ("........", subscribe("/exchange/amq.fanout")),
    "subscribe with a backlog": ("F.I.....", subscribe("/topic/k", x_queue_name="q", durable=True, auto_delete=False)),
    "subscribe with another queue": ("........", subscribe("/topic/mine", x_queue_name="foreign")),
    "dead-letter to an exchange": ("F.I.....", subscribe("/topic/mine", x_dead_letter_exchange="x")),
    "dead-letter to a permitted topic": ("FTI.....", subscribe("/topic/mine", x_dead_letter_exchange="x",
                                                               x_dead_letter_routing_key="mine")),
    "dead-letter to another exchange": ("........", subscribe("/topic/mine", x_dead_letter_exchange="amq.fanout")),
}


@pytest.mark.parametrize("name", STOMP_ROWS)
def test_stomp(broker, name):
    allowed, action = STOMP_ROWS[name]

    def attempt(role):
        with broker.connect_stomp(role) as client:
            try:
                action(client)
                client.disconnect()
                return True
            except Refused as refused:
                assert "access_refused" in refused.text or "user_id property" in refused.text, role
                client.wait_closed()
                return False

    check_row(broker, allowed, attempt)


# Virtual hosts

@pytest.mark.parametrize("vhost", ["other", "missing"])
def test_a_virtual_host_needs_a_permission(broker, vhost):
    with pytest.raises(EOFError):
        with broker.connect("F", vhost) as connection:
            connection.session()
    with pytest.raises(Refused, match=f"Virtual host '{vhost}' access denied"):
        broker.connect_stomp("F", vhost)


@pytest.mark.parametrize("name", ["q", "v%2Fq", "..%2Fv%2Fq"])
def test_no_name_reaches_into_another_virtual_host(broker, name):
    broker.reset()
    before = broker.state()
    with broker.connect("O", "other") as connection:
        session = connection.session()
        for attach in (session.sender, session.receiver):
            with pytest.raises(Closed, match="amqp:not-found"):
                attach(f"/queues/{name}")
        assert session.sender(None).send(message(b"x", to=f"/queues/{name}")).kind == "released"
        management = session.management()
        assert management.request("GET", f"/queues/{name}")[0] == 404
        assert management.request("GET", f"/bindings?src=x&dstq={name}&key=%23") == (200, [])
        management.request("DELETE", f"/queues/{name}")
    with broker.connect_stomp("O", "other") as client:
        client.publish("/topic/k", b"x")
        with pytest.raises(Refused, match="not_found"):
            client.subscribe(f"/amq/queue/{name}")
    assert broker.state() == before
