"""What AMQP 1.0 clients can observe, frame by frame. The same tests run against Segue and against RabbitMQ 4.2.

test_amqp10_frames.py runs them against Segue, and tests/compat/test_amqp10.py against both. Every expectation holds for
both brokers, except those in DIFFERENCES.
"""

import time
import uuid
from typing import NamedTuple
from urllib.parse import quote, quote_plus

import pytest

from amqp10_client import (ACCEPTED, AMQP_HEADER, MIXED, REJECTED, RELEASED, SASL, SASL_HEADER, SETTLED, UNSETTLED,
                           Array, Closed, Composite, Connection, Described, Int, Raw, Symbol, Timestamp, UInt, ULong,
                           frame, message, section)
from cluster import eventually, fetch

GUEST = ("guest", "guest")
DISCONNECTED = "disconnected without a close frame"
OUTCOMES = [f"amqp:{name}:list" for name in ("accepted", "rejected", "released", "modified")]
QUORUM, STREAM = {"x-queue-type": "quorum"}, {"x-queue-type": "stream"}
INVALID, MISSING, UNSUPPORTED = "link amqp:invalid-field", "link amqp:not-found", "link amqp:not-implemented"

# The tests state RabbitMQ's results. These are Segue's where they differ, under the reason for the difference.
DIFFERENCES = {
    "A cluster with users has a default user only with amqp.anonymous_user.": {"anonymous": "sasl 1"},
    "Segue reports a failed handshake, where RabbitMQ only closes the socket.": {
        **dict.fromkeys(["unknown mechanism", "EXTERNAL without TLS", "malformed PLAIN", "open before login",
                         "response before init"], "sasl 1"),
        "begin before open": "connection amqp:illegal-state",
        "too small frames": "connection amqp:invalid-field"},
    "Segue follows the specification, and RabbitMQ does not.": {
        "aborted delivery": ([b"next"], False),
        "authorization identity": "begin",
        "handle in use": "session amqp:session:handle-in-use",
        "handle too large": "connection amqp:connection:framing-error",
        "received": 0,
        "settled without a state": b"0"},
    "Segue names the error, where RabbitMQ reports an internal error.": {
        "unknown performative": "connection amqp:decode-error",
        "invalid offset": "link amqp:precondition-failed",
        **dict.fromkeys(["binding without a destination", "query without a destination", "unknown path",
                         "unknown method"], 400)},
    "An error of one link does not end the others.": {
        "too large": "link amqp:link:message-size-exceeded",
        "receiver's size limit": "link amqp:link:message-size-exceeded",
        "half of a pair": "link amqp:illegal-state"},
    "Segue accepts what it can serve without harm.": {
        "too short idle timeout": "begin",
        "flow from the future": "attach",
        "to q": ("accepted", "accepted"),
        "to /topic/k": ("released", "accepted"),
        **dict.fromkeys(["sender that settles second", "unsettled on a settled link", "transfer that settles second",
                         "settled on an unsettled link"], "accepted"),
        **dict.fromkeys(["receiver that settles second", "unknown outcome"], "/queues/q"),
        "dynamic source without a capability": "/queues/amq.",
        **dict.fromkeys(["queue without a body", "exclusive quorum queue"], 201),
        "unpaired link": "attach",
        "request before credit": "200"},
    "An address never declares a queue or a binding.": {
        "source /topic/k": INVALID,
        **dict.fromkeys(["target new", "source new", "target /queue/new", "source /queue/new"], MISSING)},
    "An orderly close counts only against each consumer's oldest unsettled delivery.": {
        "survivors of orderly closes": [b"1", b"2"]},
    "A delivery that is released while an older one is unsettled may never have reached the application.": {
        "survivors of releases": [b"1", b"2"]},
    "RabbitMQ ignores the option, so that the receiver consumes messages that it has not asked for.": {
        **dict.fromkeys(["queue browser", "JMS selector"], UNSUPPORTED),
        "offset of the wrong type": "link amqp:precondition-failed"},
    "Nodes do not evaluate filter expressions.": dict.fromkeys(["SQL filter", "property filter"], UNSUPPORTED),
    "Segue omits the optional delivery tag from the error.": {
        "settled, without to": ("link", "amqp:precondition-failed", None),
        "settled, to a missing exchange": ("link", "amqp:not-found", None)},
    "Stored messages never change.": {"modified annotations": (False, 0, None)},
    "The router would have to ask a node for this optional field.": {"available": None},
    "As over AMQP 0-9-1, a user learns nothing about a queue without a permission on it.": {
        "get without rights": "session amqp:unauthorized-access"},
    "The catalog does not keep the width of an integer, so a binding is listed with each.": {
        "integer arguments": [int, Int]},
}
SEGUE_RESULTS = {case: result for cases in DIFFERENCES.values() for case, result in cases.items()}


def result_of(action):
    """Returns what `action` returns, or which endpoint the broker has ended with which condition."""
    try:
        return action()
    except Closed as closed:
        return f"{closed.scope} {closed.condition}"
    except (EOFError, ConnectionError):
        return DISCONNECTED


def ended(endpoint):
    raise endpoint.await_end()


def refused(address, payload):
    """Returns an action that publishes, and waits until the broker ends the link."""
    def action(session):
        link = session.sender(address)
        link.publish(payload)
        ended(link)
    return action


def verdict(outcome):
    return f"rejected {outcome.error.condition}" if outcome.kind == "rejected" and outcome.error else outcome.kind


def bodies(deliveries):
    return [delivery.body for delivery in deliveries]


def numbered(*arguments):
    return [b"%d" % number for number in range(*arguments)]


def echo(link, credit):
    """Sets the credit and returns the broker's view of the link."""
    link.received.clear()
    link.flow(credit, echo=True)
    return link.expect("flow")


def described(name, value):
    return {name: Described(Symbol(name), value)}


def dynamic(kind, capability):
    return Composite(kind, dynamic=True, capabilities=[capability], expiry_policy="link-detach")


def reply_link(session, **fields):
    source = dynamic("source", "rabbitmq:volatile-queue")
    return session.receiver(None, **{"source": source, "snd_settle_mode": SETTLED} | fields)


class Site:
    """A new virtual host with the queue "q". `broker` is "rabbitmq" or "segue"."""

    def __init__(self, broker, address, api):
        self.broker, self.address, self.api_address, self.vhost = broker, address, api, uuid.uuid4().hex
        self.connections = []
        self.errors = {}  # the result and the first error text of each case of check() that has one
        self.api("PUT", f"vhosts/{self.vhost}", {})
        self.session = self.connect().session()
        self.request = self.session.management().request
        self.declare("q")

    def close(self):
        for connection in self.connections:
            connection.disconnect()
        self.api("DELETE", f"vhosts/{self.vhost}")

    def api(self, method, path, body=None):
        headers = {"Content-Type": "application/json"}
        assert fetch(self.api_address, method, f"/api/{path}", body, headers, login=GUEST).status < 300

    def user(self, **rights):
        """Returns the login of a new user with these permissions, or without access if there are none."""
        name = uuid.uuid4().hex
        self.api("PUT", f"users/{name}", {"password": "p", "tags": ""})
        if rights:
            nothing = dict.fromkeys(["configure", "write", "read"], "^$")
            self.api("PUT", f"permissions/{self.vhost}/{name}", nothing | rights)
        return name, "p"

    def connect(self, **options):
        self.connections.append(Connection(self.address, open_now=False))
        if options.pop("open_now", True):
            self.connections[-1].open(**{"vhost": self.vhost} | options)
        return self.connections[-1]

    def declare(self, queue, arguments=None, **fields):
        status, info = self.request("PUT", f"/queues/{quote(queue, safe='')}", {"arguments": arguments or {}} | fields)
        assert status == 201, info
        return info

    def bind(self, source, queue, key="", **arguments):
        binding = {"source": source, "destination_queue": queue, "binding_key": key, "arguments": arguments}
        assert self.request("POST", "/bindings", binding) == (204, None)

    def fill(self, queue, count):
        link = self.session.sender(f"/queues/{queue}")
        numbers = [link.publish(message(body)) for body in numbered(count)]
        assert [link.outcome(number) for number in numbers] == count * [ACCEPTED]
        link.close()

    def take(self, queue="q"):
        """Removes and returns the ready messages."""
        link = self.session.receiver(f"/queues/{quote(queue, safe='')}", snd_settle_mode=SETTLED)
        deliveries = link.drain(1000)
        link.close()
        return deliveries

    def await_ready(self, queue, count):
        eventually(lambda: self.request("GET", f"/queues/{queue}")[1]["message_count"] == count)

    def expected(self, case, of_rabbitmq):
        return SEGUE_RESULTS.get(case, of_rabbitmq) if self.broker == "segue" else of_rabbitmq

    def check(self, cases, argument=None):
        """`cases` maps a name to an action and RabbitMQ's result. An action gets a new session, or `argument()`."""
        argument = argument or (lambda: self.connect().session())
        observed = {}
        for case, (action, _) in cases.items():
            first = len(self.connections)
            observed[case] = result_of(lambda: action(argument()))
            if texts := [text for connection in self.connections[first:] for text in connection.error_texts]:
                self.errors[case] = observed[case], texts[0]
        wrong = {case: (observed[case], "instead of", expected) for case, (_, result) in cases.items()
                 if observed[case] != (expected := self.expected(case, result))}
        assert not wrong, "\n".join(f"{case}: {problem}" for case, problem in wrong.items())


class Handshake:
    def test_open_announces_what_rabbitmqs_clients_check(self, site):
        connection = site.connect()
        assert "PLAIN" in connection.mechanisms and type(connection.mechanisms) is Array
        remote = connection.remote
        assert sorted(remote.offered_capabilities) == ["ANONYMOUS-RELAY", "LINK_PAIR_V1_0"]
        assert {(type(key), type(value)) for key, value in remote.properties.items()} == {(Symbol, str)}
        assert remote.properties["product"] == "RabbitMQ" and remote.properties["version"].startswith("4.2.")
        assert remote.properties["cluster_name"] and remote.container_id
        assert (remote.max_frame_size, remote.idle_time_out) == (131072, 30000)
        # With connection affinity, the Java client reconnects until it reaches one of these nodes.
        info = connection.session().management().request("GET", "/queues/q")[1]
        assert info["leader"] == remote.properties["node"] and info["replicas"] == [info["leader"]]
        assert connection.close().error is None

    def test_failures(self, site):
        def opening(**options):
            def action(connection):
                connection.open(**{"vhost": site.vhost} | options)
                return connection.session().remote.kind
            return action

        def before_login(performative, kind):
            def action(connection):
                assert connection.exchange_headers(SASL_HEADER) == SASL_HEADER
                connection.write(frame(0, performative, kind=kind))
                raise Closed("sasl", connection.expect("sasl_outcome").code)
            return action

        def before_open(connection):
            connection.log_in()
            return connection.session()

        cases = {
            "no SASL": (lambda connection: connection.exchange_headers(AMQP_HEADER), SASL_HEADER),
            "TLS header": (lambda connection: connection.exchange_headers(b"AMQP\2\1\0\0"), SASL_HEADER),
            "wrong password": (opening(login=("guest", "wrong")), "sasl 1"),
            "unknown user": (opening(login=("nobody", "p")), "sasl 1"),
            "authorization identity": (opening(response=b"guest\0guest\0guest"), DISCONNECTED),
            "anonymous": (opening(mechanism="ANONYMOUS", response=b""), "begin"),
            "unknown mechanism": (opening(mechanism="ODD"), DISCONNECTED),
            "EXTERNAL without TLS": (opening(mechanism="EXTERNAL", response=b""), DISCONNECTED),
            "malformed PLAIN": (opening(response=b"guest"), DISCONNECTED),
            "open before login": (before_login(Composite("open", container_id="c"), 0), DISCONNECTED),
            "response before init": (before_login(Composite("sasl_response", response=b""), SASL), DISCONNECTED),
            "begin before open": (before_open, DISCONNECTED),
            "no hostname": (opening(vhost=None), "begin"),
            "plain hostname": (opening(hostname="broker.example.com"), "begin"),
            "unknown virtual host": (opening(vhost="none"), DISCONNECTED),
            "forbidden virtual host": (opening(login=site.user()), DISCONNECTED),
            "smallest frames": (opening(max_frame_size=512), "begin"),
            "too small frames": (opening(max_frame_size=511), DISCONNECTED),
            "no idle timeout": (opening(idle_time_out=0), "begin"),
            "too short idle timeout": (opening(idle_time_out=10), DISCONNECTED),
        }
        site.check(cases, lambda: site.connect(open_now=False))

    def test_a_client_may_send_its_whole_handshake_at_once(self, site):
        connection = site.connect(open_now=False)
        init = Composite("sasl_init", mechanism="PLAIN", initial_response=b"\0guest\0guest")
        opening = Composite("open", container_id="c", hostname=f"vhost:{site.vhost}")
        connection.write(SASL_HEADER + frame(0, init, kind=SASL) + AMQP_HEADER + frame(0, opening))
        assert connection.input.read(8) == SASL_HEADER and connection.expect("sasl_outcome").code == 0
        assert connection.input.read(8) == AMQP_HEADER
        connection.remote = connection.expect("open")
        assert connection.session().management().request("GET", "/queues/q")[0] == 200

    def test_the_broker_sends_heartbeats_and_accepts_them(self, site):
        connection = site.connect(idle_time_out=1000)
        connection.write(b"\0\0\0\x08\2\0\0\0")
        connection.wait(lambda: connection.heartbeats)
        assert connection.close().error is None

    def test_protocol_errors(self, site):
        def sending(performative):
            return lambda session: session.send(performative) or ended(session)

        def attaching(**fields):
            return lambda session: session.sender("/queues/q") and session.sender("/queues/q", **fields).remote.kind

        def beyond_channel_max(session):
            return session.connection.session(channel=session.connection.remote.channel_max + 1)

        def oversized(session):
            session.connection.write((session.connection.remote.max_frame_size + 1).to_bytes(4, "big") + b"\2\0\0\0")
            ended(session)

        def stray_detach(session):
            session.send(Composite("detach", handle=7, closed=True))
            return session.sender("/queues/q").remote.kind

        site.check({
            "flow without a link": (lambda session: session.flow(handle=7, link_credit=1) or ended(session),
                                    "session amqp:session:unattached-handle"),
            "transfer without a link": (sending(Composite("transfer", handle=7, delivery_id=0, delivery_tag=b"")),
                                        "session amqp:session:unattached-handle"),
            "detach without a link": (stray_detach, "attach"),
            "handle in use": (attaching(handle=0), "attach"),
            "handle too large": (attaching(handle=2**32 - 1), "session amqp:connection:framing-error"),
            "channel too large": (beyond_channel_max, "connection amqp:connection:framing-error"),
            "frame too large": (oversized, "connection amqp:connection:framing-error"),
            "flow from the future": (lambda session: session.flow(next_incoming_id=9) or attaching()(session),
                                     "session amqp:session:window-violation"),
            "unknown performative": (sending(Described(ULong(0x19), [])), "connection amqp:internal-error"),
            "end with an error": (lambda session: session.close(error=Composite("error", condition="x")).error, None),
        })

    def test_a_channel_and_a_handle_can_be_used_again(self, site):
        connection = site.connect()
        for _ in range(2):
            session = connection.session(channel=5)
            for closed in True, False:
                link = session.sender("/queues/q", handle=3, name="same")
                assert link.send(message()) == ACCEPTED
                assert link.close(closed=closed).error is None and bool(link.expect("detach").closed) == closed
                with pytest.raises(Closed, match="link: amqp:not-found"):
                    session.sender("/queues/none", handle=3, name="same")
            assert session.close().error is None


class Publishing:
    def test_targets(self, site):
        site.declare("a/b c+é")
        site.declare("old")
        site.bind("amq.direct", "q", "k/é +")
        site.bind("amq.direct", "q", "")
        site.request("PUT", "/exchanges/inner", {"internal": True})
        site.declare("private", exclusive=True)

        def sending(address, **fields):
            return lambda session: verdict(session.sender(address, **fields).send(message(subject="other")))

        site.check({f"target {address}": (sending(address), result) for address, result in {
            "/queues/q": "accepted", "/queues/a%2Fb%20c+%C3%A9": "accepted", "/queues/private": "accepted",
            "q": "accepted",
            "/exchanges/amq.direct/k%2F%c3%a9%20%2B": "accepted", "/exchanges/amq.direct": "accepted",
            "/exchanges/amq.direct/": "accepted", "/exchanges/amq.direct/other": "released",
            "/queues/none": MISSING, "/exchanges/none": MISSING, "/exchanges/none/k": MISSING,
            "/exchanges/inner": "link amqp:unauthorized-access",
            "/queues/": INVALID, "/queues/q/x": INVALID, "/queues/%": INVALID, "/queues/%zz": INVALID,
            "/exchanges/": INVALID, "/exchanges//q": INVALID, "/exchanges/amq.default/q": INVALID,
            "/exchanges/amq.direct/a/b": INVALID, "/odd/q": INVALID,
            "/amq/queue/q": "accepted", "/exchange/amq.direct/k": "released", "/topic/k": "released", "new": "accepted",
            "/queue/new": "accepted", "/queue/old": "accepted", "/amq/queue/none": MISSING,
            "/exchange/amq.direct/k%2Fé +": "accepted", "/exchange/none/k": MISSING,
        }.items()} | {
            "transaction": (sending(None, target=Composite("coordinator")), UNSUPPORTED),
            "temporary topic as a target": (sending(None, target=dynamic("target", "temporary-topic")), UNSUPPORTED),
            "resumed link": (sending("/queues/q", unsettled={b"1": None}), UNSUPPORTED),
            "sender that settles second": (sending("/queues/q", rcv_settle_mode=1), UNSUPPORTED),
            "sender without a source": (sending("/queues/q", source=None), "accepted"),
        })
        assert len(site.take("a/b c+é")) == 1

    def test_attach_answers_with_the_clients_termini(self, site):
        source = Composite("source", address="me", expiry_policy="LINK_DETACH", timeout=0, dynamic=False)
        target = Composite("target", address="/queues/q", expiry_policy="SESSION_END", capabilities=["queue"])
        for mode in UNSETTLED, SETTLED, MIXED:
            link = site.session.sender(None, source=source, target=target, snd_settle_mode=mode,
                                       initial_delivery_count=7)
            remote = link.remote
            assert (remote.source, remote.target, remote.snd_settle_mode) == (source, target, mode)
            assert not remote.rcv_settle_mode and remote.max_message_size > 0
            assert link.expect("flow").delivery_count == 7 and link.credit > 0

    def test_anonymous_relay(self, site):
        site.request("PUT", "/exchanges/inner", {"internal": True})
        site.bind("amq.direct", "q", "k")

        def sending(to):
            def action(session):
                link = session.sender(None)
                return verdict(link.send(message(to=to))), verdict(link.send(message(to="/queues/q")))
            return action

        def settled(to):
            def action(session):
                link = session.sender(None)
                link.publish(message(to=to), settled=True, delivery_tag=b"tag")
                closed = link.await_end()
                return closed.scope, closed.condition, closed.error.info
            return action

        malformed, tag = "rejected amqp:precondition-failed", {"delivery-tag": b"tag"}
        site.check({f"to {to}": (sending(to), (result, "accepted")) for to, result in {
            "/queues/q": "accepted", "/exchanges/amq.direct/k": "accepted", "/exchanges/amq.direct": "released",
            "/queues/none": "released", "/exchanges/none": "rejected amqp:not-found", None: malformed, "q": malformed,
            "/exchanges/": malformed, "/topic/k": malformed}.items()} | {
            "to an internal exchange": (refused(None, message(to="/exchanges/inner")), "link amqp:unauthorized-access"),
            "settled, without to": (settled(None), ("link", "amqp:precondition-failed", tag)),
            "settled, to a missing exchange": (settled("/exchanges/none"), ("link", "amqp:not-found", tag)),
        })

    def test_a_fixed_target_ignores_to(self, site):
        assert site.session.sender("/queues/q").send(message(to="/queues/none")) == ACCEPTED
        assert site.take()[0].properties.to == "/queues/none"

    def test_transfers(self, site):
        site.declare("full", {"x-max-length": 0, "x-overflow": "reject-publish"})
        whole = message(b"0123456789")

        def sending(payload=whole, address="/queues/q", mode=None, **fields):
            return lambda session: session.sender(address, snd_settle_mode=mode).send(payload, **fields).kind

        def settled(session):
            link = session.sender("/queues/q", snd_settle_mode=UNSETTLED)
            link.publish(whole, settled=True)
            session.sender("/queues/q")  # RabbitMQ's detach arrives before this answer.
            return ended(link) if link.closed else link.send(whole).kind

        def continued(**fields):
            def action(session):
                link = session.sender("/queues/q")
                link.wait(lambda: link.credit)
                link.transfer(whole[:9], delivery_id=0, delivery_tag=b"", message_format=0, more=True)
                link.transfer(whole[9:], **fields)
                return link.outcome(0).kind
            return action

        def too_large(session):
            link = session.sender("/queues/q")
            return link.send(message(bytes(link.remote.max_message_size)))

        site.check({
            "full queue": (sending(address="/queues/full"), "rejected"),
            "one byte in each frame": (sending(frame_size=1), "accepted"),
            "continuation that repeats the id": (continued(delivery_id=0), "accepted"),
            "continuation with another id": (continued(delivery_id=1), INVALID),
            "unsettled on a settled link": (sending(mode=SETTLED), INVALID),
            "settled on an unsettled link": (settled, INVALID),
            "transfer that settles second": (sending(rcv_settle_mode=1), UNSUPPORTED),
            "no body": (refused("/queues/q", message(Raw(b""), subject="s")), "link amqp:decode-error"),
            "own user id": (sending(message(user_id=b"guest")), "accepted"),
            "too large": (too_large, "session amqp:link:message-size-exceeded"),
        })

    def test_an_aborted_delivery_is_dropped(self, site):
        link = site.session.sender("/queues/q")
        number = link.publish(message(b"aborted"), more=True)
        link.transfer(aborted=True)
        assert link.send(message(b"next")) == ACCEPTED
        assert (bodies(site.take()), number in site.session.outcomes) == site.expected(
            "aborted delivery", ([b"aborted", b"next"], True))

    def test_deliveries_of_two_links_may_interleave(self, site):
        links, payloads = [site.session.sender("/queues/q") for _ in range(2)], [message(b"first"), message(b"second")]
        numbers = [link.publish(payload[:5], more=True) for link, payload in zip(links, payloads)]
        for index in 1, 0:
            links[index].transfer(payloads[index][5:])
            assert links[index].outcome(numbers[index]) == ACCEPTED
        assert bodies(site.take()) == [b"second", b"first"]

    @pytest.mark.parametrize("settled", [False, True])
    def test_credit_and_window_return_while_the_counters_wrap(self, site, settled):
        session = site.connect().session(next_outgoing_id=2**32 - 5)
        link = session.sender("/queues/q", initial_delivery_count=2**32 - 9)
        link.wait(lambda: link.credit)
        sent = numbered(link.credit + 300)
        numbers = [link.publish(message(body), settled=settled) for body in sent]
        assert link.send(message(b"last")) == ACCEPTED
        assert session.outcomes == ({} if settled else dict.fromkeys(numbers, ACCEPTED))
        receiver = site.session.receiver("/queues/q", snd_settle_mode=SETTLED)
        assert bodies(receiver.drain(len(sent))) == sent

    def test_deletion_detaches_the_links_of_a_queue_or_an_exchange(self, site):
        site.request("PUT", "/exchanges/x", {})
        session = site.connect().session()
        to_queue, to_exchange = session.sender("/queues/q"), session.sender("/exchanges/x")
        receiver, paused = session.receiver("/queues/q", credit=5), session.receiver("/queues/q")
        assert to_queue.send(message()) == ACCEPTED and receiver.receive()
        assert site.request("DELETE", "/queues/q")[0] == 200 and site.request("DELETE", "/exchanges/x")[0] == 204
        if site.broker == "segue":  # It detaches a sender only at its next message.
            assert to_queue.send(message()) == RELEASED
        assert to_exchange.send(message()) != ACCEPTED
        assert [result_of(lambda: ended(link)) for link in (receiver, paused, to_queue, to_exchange)] == [
            *3 * ["link amqp:resource-deleted"], MISSING]

    def test_permissions(self, site):
        login = site.user(write="^amq.direct$")
        denied = "session amqp:unauthorized-access"

        def requesting(*request):
            return lambda session: session.management().request(*request)[0]

        binding = {"source": "amq.direct", "destination_queue": "q", "binding_key": "", "arguments": {}}
        site.check({
            "permitted exchange": (lambda session: session.sender("/exchanges/amq.direct").send(message()), RELEASED),
            "forbidden exchange": (lambda session: session.sender("/exchanges/amq.topic"), denied),
            "forbidden target queue": (lambda session: session.sender("/queues/q"), denied),
            "forbidden to": (refused(None, message(to="/queues/q")), denied),
            "foreign user id": (refused("/exchanges/amq.direct", message(user_id=b"guest")),
                                "link amqp:unauthorized-access"),
            "forbidden source": (lambda session: session.receiver("/queues/q"), denied),
            "forbidden dynamic source": (
                lambda session: session.receiver(None, source=dynamic("source", "temporary-queue")), denied),
            "get without rights": (requesting("GET", "/queues/q"), 200),
            "forbidden queue": (requesting("PUT", "/queues/new", {}), denied),
            "forbidden deletion": (requesting("DELETE", "/queues/q"), denied),
            "forbidden purge": (requesting("DELETE", "/queues/q/messages"), denied),
            "forbidden new exchange": (requesting("PUT", "/exchanges/new", {}), denied),
            "forbidden binding": (requesting("POST", "/bindings", binding), denied),
        }, lambda: site.connect(login=login).session())


class Consuming:
    def test_sources(self, site):
        site.declare("private", exclusive=True)
        site.declare("a/b")

        def attaching(address, **fields):
            return lambda session: session.receiver(address, **fields).remote.source.address

        def source(**fields):
            return attaching(None, source=Composite("source", **fields))

        def filtered(filter):
            return lambda session: list(session.receiver("/queues/q", filter=filter).remote.source.filter or {})

        site.check({f"source {address}": (attaching(address), result) for address, result in {
            "/queues/q": "/queues/q", "/queues/a%2Fb": "/queues/a%2Fb", "q": "q", "/queues/none": MISSING,
            "/queues/private": "link amqp:resource-locked", "/queues/%zz": INVALID, "/exchanges/amq.direct/k": INVALID,
            None: INVALID, "/amq/queue/q": "/amq/queue/q", "/topic/k": "/topic/k", "new": "new",
            "/queue/q": "/queue/q", "/queue/new": "/queue/new", "/amq/queue/a%2Fb": "/amq/queue/a%2Fb"}.items()} | {
            "no source": (attaching(None, source=None), INVALID),
            "receiver that settles second": (attaching("/queues/q", rcv_settle_mode=1), UNSUPPORTED),
            "settled receiver that settles second": (
                attaching("/queues/q", snd_settle_mode=SETTLED, rcv_settle_mode=1), "/queues/q"),
            "unknown outcome": (source(address="/queues/q", outcomes=["odd"]), UNSUPPORTED),
            "dynamic source without a capability": (lambda session: source(dynamic=True)(session)[:12], UNSUPPORTED),
            "temporary topic": (attaching(None, source=dynamic("source", "temporary-topic")), UNSUPPORTED),
            "queue browser": (source(address="/queues/q", distribution_mode="copy"), "/queues/q"),
            "JMS selector": (filtered({"jms-selector": Described(ULong(0x468C00000004), "a = 1")}), []),
        })

    def test_attach_answers_with_the_effective_modes(self, site):
        for asked, effective in {UNSETTLED: UNSETTLED, SETTLED: SETTLED, MIXED: UNSETTLED, None: UNSETTLED}.items():
            remote = site.session.receiver("/queues/q", snd_settle_mode=asked).remote
            assert remote.snd_settle_mode == effective and not remote.rcv_settle_mode
            assert remote.initial_delivery_count is not None
        # The Go client asks for the mode "second" on a pre-settled link, and fails if the answer has another.
        link = site.session.receiver("/queues/q", snd_settle_mode=SETTLED, rcv_settle_mode=1)
        assert link.remote.rcv_settle_mode == 1

    def test_outcomes(self, site):
        site.declare("dead")

        def settling(state):
            def action(_):
                name = uuid.uuid4().hex
                site.declare(name, QUORUM | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
                site.fill(name, 1)
                link = site.session.receiver(f"/queues/{name}", credit=1)
                first = link.receive()
                assert not first.transfer.settled and first.header.first_acquirer and not first.header.delivery_count
                link.settle(first, state, settled=False)
                answer = site.session.expect("disposition")
                assert answer.settled and (answer.first, answer.state.kind) == (first.transfer.delivery_id, state.kind)
                if state == ACCEPTED:
                    link.close()
                    return bodies(site.take(name))
                again, = eventually(lambda: link.drain(1) or site.take("dead"))
                return again.annotations.get("x-first-death-reason") or (
                    bool(again.header.first_acquirer), again.header.delivery_count or 0, again.annotations.get("x-a"))
            return action

        def modified(**fields):
            return settling(Composite("modified", **fields))

        site.check({
            "accepted": (settling(ACCEPTED), []),
            "rejected": (settling(REJECTED), "rejected"),
            "rejected with an error": (settling(Composite("rejected", error=Composite("error", condition=""))),
                                       "rejected"),
            "released": (settling(RELEASED), (False, 0, None)),
            "modified": (modified(), (False, 0, None)),
            "failed": (modified(delivery_failed=True), (False, 1, None)),
            "undeliverable": (modified(delivery_failed=True, undeliverable_here=True), "rejected"),
            "modified annotations": (modified(message_annotations={"x-a": "b"}), (False, 0, "b")),
        }, lambda: None)

    def test_what_counts_towards_the_delivery_limit(self, site):
        def survivors(count, give_back):
            def action(session):
                name, dead = uuid.uuid4().hex, uuid.uuid4().hex
                site.declare(dead)
                site.declare(name, QUORUM | {"x-delivery-limit": 0, "x-dead-letter-exchange": "",
                                             "x-dead-letter-routing-key": dead})
                site.fill(name, count)
                link = session.receiver(f"/queues/{name}", credit=count)
                give_back(link, [link.receive() for _ in range(count)])
                eventually(lambda: sum(site.request("GET", f"/queues/{each}")[1]["message_count"]
                                       for each in (name, dead)) == count)
                return sorted(bodies(site.take(name)))
            return action

        def release(link, deliveries):
            for delivery in reversed(deliveries):
                link.settle(delivery, RELEASED)

        site.check({"survivors of orderly closes": (survivors(3, lambda link, _: link.close()), []),
                    "survivors of a release": (survivors(1, release), []),
                    "survivors of releases": (survivors(3, release), [])})

    def test_one_disposition_settles_a_range_across_links(self, site):
        site.declare("other")
        site.fill("q", 3)
        site.fill("other", 3)
        session = site.connect().session()
        first, second = session.receiver("/queues/q"), session.receiver("/queues/other")
        deliveries = first.drain(3) + second.drain(3)
        assert len({delivery.transfer.delivery_tag for delivery in deliveries[:3]}) == 3
        for _ in range(2):  # Settling again has no effect.
            first.settle(deliveries[1], last=deliveries[4].transfer.delivery_id)
        assert session.close().error is None
        site.await_ready("q", 1)
        site.await_ready("other", 1)
        assert (bodies(site.take()), bodies(site.take("other"))) == ([b"0"], [b"2"])

    def test_dispositions_without_an_outcome(self, site):
        def settling(state, settled):
            def action(session):
                name = uuid.uuid4().hex
                site.declare(name)
                site.fill(name, 1)
                link = session.receiver(f"/queues/{name}", credit=1)
                link.settle(link.receive(), state, settled=settled)
                if not settled:
                    return len(link.drain(1))
                link.flow(1)
                return link.receive().body
            return action

        site.check({"settled without a state": (settling(None, True), "session amqp:invalid-field"),
                    "received": (settling(Composite("received", section_number=0, section_offset=0), False),
                                 "session amqp:invalid-field")})

    @pytest.mark.parametrize("end", ["link", "session", "connection"])
    def test_unsettled_deliveries_return_in_order(self, site, end):
        site.fill("q", 4)
        link = site.connect().session().receiver("/queues/q")
        link.settle(link.drain(3)[1])
        echo(link, 0)
        assert {"link": link, "session": link.session, "connection": link.connection}[end].close().error is None
        site.await_ready("q", 3)
        assert [(again.body, bool(again.header.first_acquirer)) for again in site.take()[:2]] == [
            (b"0", False), (b"2", False)]

    @pytest.mark.parametrize("mode", [UNSETTLED, SETTLED])
    def test_only_credit_brings_deliveries(self, site, mode):
        site.fill("q", 9)
        link = site.session.receiver("/queues/q", snd_settle_mode=mode)
        assert echo(link, 0).link_credit == 0 and not link.deliveries
        for expected in numbered(2), numbered(2, 5):
            link.flow(len(expected))
            deliveries = [link.receive() for _ in expected]
            assert bodies(deliveries) == expected and bool(deliveries[0].transfer.settled) == (mode == SETTLED)
            for delivery in deliveries if mode == UNSETTLED else ():
                link.settle(delivery)
            site.await_ready("q", 8 - int(expected[-1]))
            assert echo(link, 0).link_credit == 0 and not link.deliveries
        link.close()
        rest = site.take()
        assert bodies(rest) == numbered(5, 9)
        assert not any(delivery.header.delivery_count for delivery in rest)
        assert all(delivery.header.first_acquirer for delivery in rest)

    def test_credit_counts_from_the_receivers_delivery_count(self, site):
        site.fill("q", 9)
        link = site.session.receiver("/queues/q")
        start = link.delivery_count
        assert len(link.drain(3)) == 3
        link.flow(2, delivery_count=start)
        link.flow(5, delivery_count=start)
        assert bodies([link.receive(), link.receive()]) == numbered(3, 5)
        assert echo(link, 0).delivery_count == start + 5 and not link.deliveries

    @pytest.mark.parametrize("arguments", [{}, QUORUM, STREAM], ids=["classic", "quorum", "stream"])
    def test_credit_that_is_taken_back_pauses_the_link(self, site, arguments):
        site.declare("paused", arguments)
        link = site.session.receiver("/queues/paused", credit=100)
        assert echo(link, 100).link_credit == 100
        flow = echo(link, 0)
        assert (flow.link_credit, flow.delivery_count) == (0, link.remote.initial_delivery_count)
        site.fill("paused", 5)
        assert echo(link, 0).link_credit == 0 and not link.deliveries
        link.flow(2)
        assert bodies([link.receive(), link.receive()]) == numbered(2)
        assert echo(link, 0).link_credit == 0 and not link.deliveries
        link.flow(100)
        assert bodies([link.receive() for _ in range(3)]) == numbered(2, 5)

    def test_a_paused_link_leaves_the_messages_to_others(self, site):
        paused = site.session.receiver("/queues/q", credit=100)
        echo(paused, 0)
        site.fill("q", 10)
        other = site.session.receiver("/queues/q", credit=10)
        assert sorted(other.receive().body for _ in range(10)) == numbered(10) and not paused.deliveries

    @pytest.mark.parametrize("mode", [UNSETTLED, SETTLED])
    def test_drain_returns_the_unused_credit(self, site, mode):
        link = site.session.receiver("/queues/q", snd_settle_mode=mode)
        start = link.delivery_count
        assert link.drain(5) == []
        flow = link.expect("flow")
        assert (flow.delivery_count, flow.link_credit, flow.drain) == (start + 5, 0, True)
        site.fill("q", 600)
        assert echo(link, 0).available == site.expected("available", 600) and not link.deliveries
        assert bodies(link.drain(2)) == numbered(2)
        assert bodies(link.drain(2**31 - 1)) == numbered(2, 600)
        assert link.delivery_count == start + 7 + 2**31 - 1

    def test_the_session_window_counts_frames(self, site):
        body = bytes(range(256)) * 8
        assert site.session.sender("/queues/q").send(message(body)) == ACCEPTED
        session = site.connect(max_frame_size=512).session(incoming_window=0)
        link = session.receiver("/queues/q", credit=1)
        while not link.deliveries:
            # The client fails on a frame that exceeds the window or the frame size.
            session.sender("/queues/q")
            session.flow(incoming_window=2)
            link.wait(lambda: link.deliveries or not session.incoming_window)
        assert link.receive().body == body

    def test_drain_waits_for_the_session_window(self, site):
        site.fill("q", 3)
        session = site.connect().session(incoming_window=1)
        link = session.receiver("/queues/q")
        link.flow(5, drain=True)
        assert link.receive().body == b"0"
        session.sender("/queues/q")
        assert link.credit == 4
        session.flow(incoming_window=10)
        link.wait(lambda: not link.credit)
        assert bodies(link.deliveries) == numbered(1, 3)

    def test_a_message_above_the_receivers_limit_stays_in_the_queue(self, site):
        assert site.session.sender("/queues/q").send(message(bytes(2000))) == ACCEPTED
        site.check({"receiver's size limit": (
            lambda session: session.receiver("/queues/q", credit=1, max_message_size=1000).receive(),
            "session amqp:link:message-size-exceeded")})
        site.await_ready("q", 1)

    def test_the_consumer_with_the_higher_priority_comes_first(self, site):
        low, high = (site.session.receiver("/queues/q", properties={"rabbitmq:priority": Int(n)}) for n in (-1, 5))
        echo(low, 10)
        echo(high, 3)
        site.fill("q", 5)
        assert bodies(high.receive() for _ in range(3)) == numbered(3)
        assert bodies(low.receive() for _ in range(2)) == numbered(3, 5)

    @pytest.mark.parametrize("arguments", [{}, QUORUM], ids=["classic", "quorum"])
    def test_a_single_active_consumer_stays_active_without_credit(self, site, arguments):
        site.declare("single", arguments | {"x-single-active-consumer": True})
        active, waiting = (site.session.receiver("/queues/single", credit=credit) for credit in (2, 10))
        site.fill("single", 4)
        for body in numbered(2):
            active.settle(delivery := active.receive())
            assert delivery.body == body
        # Flow properties report the activity only from RabbitMQ 4.3 on.
        assert echo(active, 0).properties is None and not waiting.deliveries
        active.close()
        assert bodies([waiting.receive(), waiting.receive()]) == numbered(2, 4)

    def test_stream_offsets(self, site):
        site.declare("s", STREAM)
        site.fill("s", 5)
        name = "rabbitmq:stream-offset-spec"

        starts = [(0, described(name, "first")), (0, described(name, Symbol("first"))), (3, described(name, 3)),
                  (2, described(name, ULong(2))), (1, described(name, UInt(1))), (0, described(name, "1h")),
                  (0, described(name, Timestamp(int(time.time() - 3600) * 1000))), (5, described(name, "next")),
                  (5, None), (4, {"any name": Described(Symbol(name), 4)}),
                  (0, {name: "first"})]  # The JavaScript client omits the descriptor.
        links = [(start, site.session.receiver("/queues/s", 10, filter), filter) for start, filter in starts]
        for _, link, _ in links:
            echo(link, 10)
        site.fill("s", 1)
        for start, link, filter in links:
            assert list(link.remote.source.filter or {}) == list(filter or {})
            assert [link.receive().annotations["x-stream-offset"] for _ in range(start, 6)] == list(range(start, 6))

        def filtered(filter):
            return lambda session: list(session.receiver("/queues/s", filter=filter).remote.source.filter or {})

        site.check({
            "invalid offset": (filtered(described(name, "odd")), "session amqp:internal-error"),
            "offset of the wrong type": (filtered(described(name, True)), []),
            "SQL filter": (filtered({"sql-filter": Described(ULong(0x120), "a = 1")}), ["sql-filter"]),
            "property filter": (filtered({"p": Described(ULong(0x173), {Symbol("subject"): "s"})}), ["p"]),
            "settled stream": (lambda session: session.receiver(
                "/queues/s", 1, described(name, "first"), snd_settle_mode=SETTLED).receive().body, b"0"),
        })

    def test_stream_filter_values(self, site):
        site.declare("s", STREAM)
        sender = site.session.sender("/queues/s")
        for value in "a", "b", None, "c", "a":
            annotations = value and {"x-stream-filter-value": value}
            assert sender.send(message(str(value), annotations=annotations)) == ACCEPTED
        first = described("rabbitmq:stream-offset-spec", "first")
        cases = ("a", False, "a a"), (["a", "c"], False, "a c a"), (["a"], True, "a None a")
        for values, unfiltered, expected in cases:
            filter = described("rabbitmq:stream-filter", values)
            filter |= described("rabbitmq:stream-match-unfiltered", unfiltered)
            link = site.session.receiver("/queues/s", 10, first | filter)
            assert link.remote.source.filter == first | filter
            assert [link.receive().body for _ in expected.split()] == expected.split()


class TemporaryQueues:
    @pytest.mark.parametrize("end", ["link", "session", "connection"])
    @pytest.mark.parametrize("terminus", ["source", "target"])
    def test_a_dynamic_queue_lives_as_long_as_its_link(self, site, terminus, end):
        session = site.connect().session()
        attach = session.receiver if terminus == "source" else session.sender
        link = attach(None, **{terminus: dynamic(terminus, "temporary-queue")})
        remote = getattr(link.remote, terminus)
        assert remote.dynamic and remote.address.startswith("/queues/amq.")
        assert (remote.expiry_policy, remote.capabilities) == ("link-detach", ["temporary-queue"])
        status, info = site.request("GET", remote.address)
        assert status == 200 and info["exclusive"]
        if terminus == "source":
            assert site.session.sender(remote.address).send(message(b"reply")) == ACCEPTED
            assert bodies(link.drain(1)) == [b"reply"]
        else:
            assert link.send(message(b"reply")) == ACCEPTED
            # Qpid JMS keeps the link open, and the queue outlives its consumers.
            for _ in range(2):
                receiver = session.connection.session().receiver(remote.address, credit=1)
                assert receiver.receive().body == b"reply" and receiver.close().error is None
        {"link": link, "session": session, "connection": session.connection}[end].close()
        eventually(lambda: site.request("GET", remote.address)[0] == 404)

    def test_direct_reply_to(self, site):
        session = site.connect().session()
        links = [reply_link(session, credit=5) for _ in range(2)]
        addresses = [link.remote.source.address for link in links]
        assert len(set(addresses)) == 2 and addresses[0].startswith("/queues/amq.rabbitmq.reply-to.")
        assert links[0].remote.source.capabilities == ["rabbitmq:volatile-queue"]
        requests, relay = session.sender("/queues/q"), site.session.sender(None)
        for link, address in zip(links, addresses):
            assert requests.send(message(b"ping", reply_to=address)) == ACCEPTED
            reply_to = site.take()[0].properties.reply_to
            # A responder asks whether the requester is still there. The Go client requires each of these fields.
            status, info = site.request("GET", reply_to)
            assert status == 200 and Management.FIELDS.keys() <= info.keys()
            assert relay.send(message(b"pong", to=reply_to)) == ACCEPTED
            assert site.session.sender(reply_to).send(message(address)) == ACCEPTED
            replies = [link.receive(), link.receive()]
            assert bodies(replies) == [b"pong", address] and replies[0].transfer.settled
        links[0].close()
        eventually(lambda: site.request("GET", addresses[0])[0] == 404)
        assert site.request("GET", addresses[1])[0] == 200
        assert result_of(lambda: reply_link(session, snd_settle_mode=UNSETTLED)) == UNSUPPORTED

    def test_direct_reply_to_needs_no_right_to_configure(self, site):
        login = site.user(read="^amq\\.rabbitmq\\.reply-to\\.")
        link = reply_link(site.connect(login=login).session(), credit=1)
        echo(link, 1)
        assert site.session.sender(link.remote.source.address).send(message(b"pong")) == ACCEPTED
        assert link.receive().body == b"pong"


class Management:
    # The Go and .NET clients cast each field to exactly this type.
    FIELDS = {"name": str, "vhost": str, "durable": bool, "auto_delete": bool, "exclusive": bool, "type": str,
              "arguments": dict, "leader": str, "replicas": Array, "message_count": ULong, "consumer_count": UInt}

    def test_a_queue_is_declared_inspected_purged_and_deleted(self, site):
        for kind in "classic", "quorum", "stream":
            arguments = {"x-queue-type": kind, "x-max-length-bytes": 10**9}
            info = site.declare(kind, arguments, durable=True, auto_delete=False, exclusive=False)
            assert {name: type(value) for name, value in info.items()} == self.FIELDS
            assert {type(key) for key in [*info, *info["arguments"], *info["replicas"]]} == {str}
            assert info | {"leader": "", "replicas": []} == {
                "name": kind, "vhost": site.vhost, "durable": True, "auto_delete": False, "exclusive": False,
                "type": kind, "arguments": arguments, "leader": "", "replicas": [], "message_count": 0,
                "consumer_count": 0}
            assert site.request("PUT", f"/queues/{kind}", {"arguments": arguments}) == (200, info)
            assert site.request("GET", f"/queues/{kind}") == (200, info)
        # The JavaScript client understands only this encoding of a boolean.
        response = site.session.management("raw").call("GET", "/queues/q").payload
        assert b"durable\x56\x01" in response and b"exclusive\x56\x00" in response
        site.fill("q", 3)
        site.session.receiver("/queues/classic")
        assert site.request("GET", "/queues/classic")[1]["consumer_count"] == 1
        info = site.request("PUT", "/queues/q", {})[1]
        assert (info["message_count"], info["type"]) == (3, "classic")
        status, purged = site.request("DELETE", "/queues/q/messages")
        assert (status, purged, type(purged["message_count"])) == (200, {"message_count": 3}, ULong)
        site.fill("q", 2)
        assert site.request("DELETE", "/queues/q") == (200, {"message_count": 2})
        assert site.request("DELETE", "/queues/q") == (200, {"message_count": 0})

    def test_exclusive_and_auto_delete_queues_end(self, site):
        session = site.connect().session()
        status, info = session.management().request("PUT", "/queues/mine", {"exclusive": True, "durable": True})
        assert (status, info["exclusive"], info["auto_delete"]) == (201, True, False)
        session.close()
        assert session.connection.session().receiver("/queues/mine")
        session.connection.close()
        assert site.declare("once", auto_delete=True)["auto_delete"]
        site.session.receiver("/queues/once").close()
        eventually(lambda: [site.request("GET", f"/queues/{name}")[0] for name in ("mine", "once")] == [404, 404])

    @pytest.mark.parametrize("kind", ["queue", "exchange"])
    def test_bindings_are_found_and_deleted_by_their_arguments(self, site, kind):
        name, key = "a b+/;=&é", "k +&=;/é"
        for path in "/exchanges/", f"/{kind}s/to":
            assert site.request("PUT", path + quote(name, safe=""), {})[0] in (201, 204)
        variants = [{}, {"s": "t"}, {"b": True, "x-match": "any"}]
        binding = {"source": name, f"destination_{kind}": "to" + name, "binding_key": key}
        for extra in [{"arguments": arguments} for arguments in variants] + [{"arguments": {}, "binding_key": "other"}]:
            assert site.request("POST", "/bindings", binding | extra) == (204, None)
        ends = [("src", name), (f"dst{kind[0]}", "to" + name), ("key", key)]
        query = "/bindings?" + "&".join(f"{field}={quote_plus(value)}" for field, value in ends)
        plain = "/bindings/" + ";".join(f"{field}={quote(value, safe='')}" for field, value in ends) + ";args="

        def listed():
            status, found = site.request("GET", query)
            assert status == 200 and type(found) is list
            return sorted(found, key=lambda entry: len(entry["arguments"]))

        found = listed()
        assert [entry | {"location": ""} for entry in found] == [
            binding | {"arguments": arguments, "location": ""} for arguments in variants]
        assert found[0]["location"] == plain
        for gone in 1, 0, 2:
            for _ in range(2):
                assert site.request("DELETE", found[gone]["location"]) == (204, None)
            variants[gone] = None
            assert [entry["arguments"] for entry in listed()] == [each for each in variants if each is not None]

    def test_a_binding_is_listed_with_the_integer_type_of_its_arguments(self, site):
        # To unbind, the Java and .NET clients look for equal arguments, and an int never equals a long.
        site.bind("amq.headers", "q", n=Int(-1))
        found = site.request("GET", "/bindings?src=amq.headers&dstq=q&key=")[1]
        assert [type(entry["arguments"]["n"]) for entry in found] == site.expected("integer arguments", [Int])
        assert found[-1]["arguments"] == {"n": -1} and site.request("DELETE", found[-1]["location"])[0] == 204
        assert site.request("GET", "/bindings?src=amq.headers&dstq=q&key=") == (200, [])

    def test_status_codes(self, site):
        site.declare("private", exclusive=True)
        site.declare("s", STREAM)
        site.request("PUT", "/exchanges/x", {"type": "topic"})

        def status(method, path, body=None):
            def action(management):
                code, answer = management.request(method, path, body)
                assert type(answer) is str if code >= 400 else code != 204 or answer is None
                return code
            return action

        def queue(**arguments):
            arguments = {"x-" + name.replace("_", "-"): value for name, value in arguments.items()}
            return status("PUT", "/queues/new", {"arguments": arguments})

        def bind(**fields):
            binding = {"source": "x", "destination_queue": "q", "binding_key": "", "arguments": {}} | fields
            return status("POST", "/bindings", {name: value for name, value in binding.items() if value is not None})

        crash = "session amqp:internal-error"
        site.check({
            "get a missing queue": (status("GET", "/queues/none"), 404),
            "get a foreign queue": (status("GET", "/queues/private"), 200),
            "queue without a name": (status("PUT", "/queues/", {}), 400),
            "reserved queue name": (status("PUT", "/queues/amq.q", {}), 403),
            "line feed in a queue name": (status("PUT", "/queues/a%0Ab", {}), 400),
            "unknown queue field": (status("PUT", "/queues/new", {"odd": True}), 400),
            "queue field of the wrong type": (status("PUT", "/queues/new", {"durable": "yes"}), 400),
            "other queue flags": (status("PUT", "/queues/q", {"auto_delete": True}), 409),
            "other queue arguments": (status("PUT", "/queues/q", {"arguments": {"x-max-length": 1}}), 409),
            "other queue type": (status("PUT", "/queues/q", {"arguments": STREAM}), 409),
            "declare a foreign queue": (status("PUT", "/queues/private", {"exclusive": True}), 400),
            "negative TTL": (queue(message_ttl=-1), 409),
            "TTL of the wrong type": (queue(message_ttl="1"), 409),
            "unknown overflow": (queue(overflow="odd"), 409),
            "unknown queue type": (queue(queue_type="odd"), 409),
            "exclusive quorum queue": (status("PUT", "/queues/new", {"exclusive": True, "arguments": QUORUM}), 400),
            "unknown queue argument": (status("PUT", "/queues/odd", {"arguments": {Symbol("x-odd"): UInt(1)}}), 201),
            "purge a missing queue": (status("DELETE", "/queues/none/messages"), 404),
            "purge a foreign queue": (status("DELETE", "/queues/private/messages"), 400),
            "purge a stream": (status("DELETE", "/queues/s/messages"), 400),
            "delete a foreign queue": (status("DELETE", "/queues/private"), 400),
            "new exchange": (status("PUT", "/exchanges/y", {"arguments": {"alternate-exchange": "x"}}), 204),
            "same exchange": (status("PUT", "/exchanges/x", {"type": "topic", "internal": False}), 204),
            "other exchange type": (status("PUT", "/exchanges/x", {}), 409),
            "other exchange flags": (status("PUT", "/exchanges/x", {"type": "topic", "auto_delete": True}), 409),
            "unknown exchange type": (status("PUT", "/exchanges/new", {"type": "odd"}), 400),
            "unknown exchange field": (status("PUT", "/exchanges/new", {"odd": True}), 400),
            "predeclared exchange": (status("PUT", "/exchanges/amq.direct", {}), 204),
            "reserved exchange name": (status("PUT", "/exchanges/amq.x", {}), 403),
            "declare the default exchange": (status("PUT", "/exchanges/", {}), 403),
            "delete an exchange": (status("DELETE", "/exchanges/y"), 204),
            "delete a missing exchange": (status("DELETE", "/exchanges/none"), 204),
            "delete a predeclared exchange": (status("DELETE", "/exchanges/amq.direct"), 403),
            "delete the default exchange": (status("DELETE", "/exchanges/"), 403),
            "bind a missing source": (bind(source="none"), 400),
            "bind a missing queue": (bind(destination_queue="none"), 400),
            "bind a foreign queue": (bind(destination_queue="private"), 400),
            "bind the default exchange": (bind(source=""), 403),
            "unknown binding field": (bind(odd=""), 400),
            "invalid x-match": (bind(source="amq.headers", arguments={"x-match": "odd"}), 400),
            "bindings of a missing exchange": (status("GET", "/bindings?src=none&dstq=q&key="), 200),
            "unbind a missing exchange": (status("DELETE", "/bindings/src=none;dstq=q;key=;args="), 204),
            "unbind a missing queue": (status("DELETE", "/bindings/src=x;dstq=none;key=;args="), 204),
            "malformed binding path": (status("DELETE", "/bindings/src=x"), 400),
            "binding without a destination": (bind(destination_queue=None), crash),
            "query without a destination": (status("GET", "/bindings?src=x&key="), crash),
            "queue without a body": (status("PUT", "/queues/plain"), crash),
            "unknown path": (status("GET", "/odd"), crash),
            "unknown method": (status("PATCH", "/queues/q"), crash),
            "new secret after a login with a password": (status("PUT", "/auth/tokens", b"guest"), 204),
            "line feed in an exchange name": (status("PUT", "/exchanges/a%0Db", {}), 400),
        }, lambda: site.connect().session().management())

    def test_the_queue_limit(self, site):
        site.api("PUT", f"vhost-limits/{site.vhost}/max-queues", {"value": 1})
        site.check({
            "queue above the limit": (lambda session: session.management().request("PUT", "/queues/new", {})[0], 403),
            "dynamic queue above the limit": (
                lambda session: session.receiver(None, source=dynamic("source", "temporary-queue")),
                "link amqp:resource-limit-exceeded")})

    def test_link_pairs(self, site):
        paired = {"snd_settle_mode": SETTLED, "properties": {"paired": True}}
        request = message(Raw(section("value", None)), message_id="m", to="/queues/q", subject="GET", reply_to="$me")

        def half_open(session):
            link = session.sender("/management", **paired)
            link.publish(request, settled=True)
            ended(link)

        def without_credit(session):
            management = session.management()
            management.sender.publish(request, settled=True)
            management.receiver.flow(1)
            return management.receiver.receive().properties.subject

        def two_pairs(session):
            return [pair.request("GET", "/queues/q")[0] for pair in (session.management("a"), session.management("b"))]

        site.check({"unpaired link": (lambda session: session.sender("/management").remote.kind, INVALID),
                    "half of a pair": (half_open, "session amqp:precondition-failed"),
                    "request before credit": (without_credit, "session amqp:precondition-failed"),
                    "two pairs": (two_pairs, [200, 200]),
                    "drained responses": (lambda session: session.management().receiver.drain(5), [])})

    def test_concurrent_requests_are_answered_in_order(self, site):
        management = site.session.management("concurrent")
        management.receiver.flow(100)
        steps = 10 * [("PUT", {}, "201"), ("GET", None, "200"), ("DELETE", None, "200"), ("GET", None, "404")]
        for number, (method, body, _) in enumerate(steps):
            request = message(Raw(section("value", body)), message_id=ULong(number), to="/queues/n", subject=method,
                              reply_to="$me")
            management.sender.publish(request, settled=True)
        responses = [management.receiver.receive().properties for _ in steps]
        assert [(each.correlation_id, each.subject) for each in responses] == [
            (number, status) for number, (_, _, status) in enumerate(steps)]


class Library(NamedTuple):
    """How one of RabbitMQ's clients fills the frames, according to its source code."""

    message_id: object = "a string"
    source: dict = {}  # extra fields of each source and target
    target: dict = {}
    properties: dict = None  # of ordinary links
    header: dict = None
    accepts_responses: bool = False
    number: type = int


LIBRARIES = {
    "Java": Library(uuid.uuid4(), source={"outcomes": OUTCOMES}, header={"durable": True}),
    ".NET": Library(source={"expiry_policy": "LINK_DETACH", "timeout": 0, "dynamic": False, "durable": 0},
                    target={"expiry_policy": "SESSION_END", "timeout": 0, "dynamic": False},
                    accepts_responses=True),
    "Go": Library(source={"expiry_policy": "link-detach"}, properties={"paired": True}, accepts_responses=True),
    "Python": Library(source={"durable": 0, "timeout": 0, "dynamic": False}, properties={"paired": True},
                      header={}),
    "JavaScript": Library(source={"expiry_policy": "LINK_DETACH", "timeout": 0, "dynamic": False, "durable": 0},
                          target={"expiry_policy": "LINK_DETACH", "timeout": 0, "dynamic": False}, header={},
                          accepts_responses=True, number=UInt),
}


class Libraries:
    @pytest.mark.parametrize("name", LIBRARIES)
    def test_the_frames_of_rabbitmqs_client(self, site, name):
        library = LIBRARIES[name]
        connection = site.connect(idle_time_out=60000, max_frame_size=65535, channel_max=65535,
                                  properties={"connection_name": name})

        def attach(session, end, address, mode, **fields):
            termini = {kind: Composite(kind, address=address, **getattr(library, kind))
                       for kind in ("source", "target")}
            link = (session.receiver if end == "source" else session.sender)(
                None, snd_settle_mode=mode, rcv_settle_mode=0, **termini | {"properties": library.properties} | fields)
            # The Go client fails if the broker changes a mode.
            assert (link.remote.snd_settle_mode, link.remote.rcv_settle_mode or 0) == (mode, 0)
            return link

        session = connection.session()
        pair = {"name": "management-link-pair", "properties": {"paired": True}}
        requests, responses = (attach(session, end, "/management", SETTLED, **pair) for end in ("target", "source"))
        responses.flow(100)

        def request(method, path, body=None):
            requests.publish(message(Raw(section("value", body)), library.header, message_id=library.message_id,
                                     to=path, subject=method, reply_to="$me"), settled=True)
            response = responses.receive()
            assert response.properties.correlation_id == library.message_id and response.transfer.settled
            assert response.application_properties == {"http:response": "1.1"} and len(response.bodies) == 1
            if library.accepts_responses:
                responses.settle(response)
            return response.properties.subject

        arguments = QUORUM | {"x-max-length": library.number(10), "x-quorum-initial-group-size": Int(1)}
        flags = {"durable": True, "auto_delete": False}
        binding = {"source": "x", "destination_queue": "jobs", "binding_key": "k", "arguments": {}}
        assert request("PUT", "/exchanges/x", flags | {"type": "topic", "arguments": {}}) == "204"
        assert request("PUT", "/queues/jobs", flags | {"exclusive": False, "arguments": arguments}) == "201"
        assert request("POST", "/bindings", binding) == "204"

        session = connection.session()
        publisher = attach(session, "target", "/exchanges/x/k", UNSETTLED)
        consumer = attach(session, "source", "/queues/jobs", UNSETTLED)
        consumer.flow(100)
        assert publisher.send(message(b"first", {"durable": True})) == ACCEPTED
        consumer.settle(consumer.receive())
        # To pause, a client takes back its credit and waits for the echo.
        assert echo(consumer, 0).link_credit == 0
        assert publisher.send(message(b"second", {"durable": True})) == ACCEPTED
        assert request("GET", "/queues/jobs") == "200" and not consumer.deliveries
        consumer.flow(100)
        assert consumer.receive().body == b"second"
        assert consumer.close().error is None

        assert request("DELETE", "/bindings/src=x;dstq=jobs;key=k;args=") == "204"
        assert publisher.send(message()) == RELEASED
        assert [request("DELETE", path) for path in ("/queues/jobs/messages", "/queues/jobs", "/exchanges/x")] == [
            "200", "200", "204"]
        for endpoint in responses, requests, requests.session, connection:
            assert endpoint.close().error is None

    def test_the_frames_of_qpid_jms(self, site):
        connection = site.connect(desired_capabilities=["sole-connection-for-container", "DELAYED_DELIVERY",
                                                        "ANONYMOUS-RELAY", "SHARED-SUBS"], max_frame_size=1048576)
        session = connection.session(next_outgoing_id=1, incoming_window=2047, handle_max=65535)
        producer = session.sender(None, snd_settle_mode=UNSETTLED, incomplete_unsettled=False,
                                  source=Composite("source", address="ID:1:1:1", outcomes=OUTCOMES),
                                  target=Composite("target", address="/queues/q", capabilities=["queue"]),
                                  desired_capabilities=["DELAYED_DELIVERY"])
        assert producer.send(message("text", {"durable": True}, message_id="ID:1:1:1-1", to="/queues/q")) == ACCEPTED
        failed = Composite("modified", delivery_failed=True)
        source = Composite("source", address="/queues/q", expiry_policy="link-detach", default_outcome=failed,
                           outcomes=OUTCOMES, capabilities=["queue"])
        consumer = session.receiver(None, source=source)
        # receiveNoWait() drains, and so does closing a consumer.
        delivery, = consumer.drain(1000)
        assert delivery.body == "text"
        consumer.settle(delivery)
        assert consumer.drain(1) == [] and consumer.close().error is None


class LikeRabbitMq(Handshake, Publishing, Consuming, TemporaryQueues, Management, Libraries):
    """Needs the fixture `site`."""
