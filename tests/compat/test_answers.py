"""Compares the texts of the errors that RabbitMQ and Segue share, and the replies of AMQP 1.0 field by field.

Clients parse error texts, so Segue's text must begin with RabbitMQ's whole text.
"""

import contextlib
import inspect
import re

import pytest

import amqp10_scenarios
import error_scenarios
import reply_scenarios
import servers
import stomp_error_scenarios
import stomp_fixtures
from cluster import SOURCE, eventually, running_cluster
from ports import reserve_port

ERLANG_TERM = "RabbitMQ prints its parser's Erlang terms, and Segue says what is valid."
INTEGER_WIDTH = "The catalog does not keep the width of an integer, so Segue calls a small one 'signedint'."
NATIVE_TEXT = "The session core refuses this with the text of Segue's own protocol."

# Each table has the reasons for Segue's differences, with a pattern for the names of the cases that differ.
AMQP_TEXTS = {
    ERLANG_TERM: "invalid (x-match|CC)",
    NATIVE_TEXT: "too many connections",
}
AMQP10_TEXTS = {
    ERLANG_TERM: r"(source|target) (/queues/(|q/x|%|%zz)|/exchanges/(|/q|amq.default/q|amq.direct/a/b)|/odd/q|None)|"
                 r"source /exchanges/amq.direct/k|no source|unknown (queue|exchange|binding) field|"
                 r"queue field of the wrong type|continuation with another id|temporary topic.*|invalid x-match",
    INTEGER_WIDTH: "other queue arguments",
    NATIVE_TEXT: "unknown exchange type|(dynamic )?queue above the limit",
    "A publish to a queue needs the permission for that queue, not for amq.default.": "forbidden (target queue|to)",
    "An error text never contains a line break.": "line feed in an? (queue|exchange) name",
    "Segue allows more sessions.": "channel too large",
    "RabbitMQ has two texts for this mistake of a client library.": "(flow|transfer) without a link",
}
STOMP_TEXTS = {
    INTEGER_WIDTH: "(SEND|SUBSCRIBE) with other arguments",
    ERLANG_TERM: "CC header",
}
REPLY_FIELDS = {
    "The value names the broker, or the broker generates it.":
        r".*: (open\.(container_id|properties\..*)|section\.value\.(leader|replicas\.0|0\.location))|"
        r"(dynamic|reply) \w+: attach\.\w+\.address",
    "Segue has other limits.": r".*: (open\.channel_max|begin\.\w+_window)|refused sender: attach\.max_message_size",
    "Segue encodes a short symbol in an array with a length of one byte.": r".*: open\.offered_capabilities\.\d",
    "Nodes do not evaluate filter expressions.": r"stream receiver: attach\.offered_capabilities.*",
    "Segue states the default settle modes, which RabbitMQ omits.":
        r"(?!receiver of Go).*: attach\.rcv_settle_mode|"
        r"(default|anonymous|dynamic|refused) \w+: attach\.snd_settle_mode|sender .*: attach\.snd_settle_mode",
    "Segue returns the client's termini. RabbitMQ drops a receiver's target, and fills in the node's defaults.":
        r".*receiver.*: attach\.(target.*|source\.(default_outcome|outcomes).*)|"
        r"(dynamic|reply) \w+: attach\.\w+\.(durable|timeout|distribution_mode|dynamic_node_properties.*)",
    "Segue pairs management links by their name.": r"management \w+: attach\.properties.*",
    "Segue lists only the declared arguments, and has the type in a field of its own.":
        r"(new |new exclusive |same |)queue: section\.value\.arguments\.x-queue-type.*",
}
# Segue returns these values in the client's encoding, and RabbitMQ in the shortest one.
ECHOED_FIELDS = r".*: (attach\.(source|target)\..*|properties\.correlation_id)"


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    """Yields the addresses of each broker's listeners."""
    stomp, http = reserve_port(), reserve_port()
    with (servers.rabbitmq(SOURCE / "build/rabbitmq/bin/rabbitmq-server", tmp_path_factory.mktemp("rabbitmq"),
                           management_port=http, plugins=["rabbitmq_stomp"],
                           settings=[f"stomp.listeners.tcp.1 = 127.0.0.1:{stomp}"]) as amqp,
          running_cluster(tmp_path_factory.mktemp("segue"), stomp=True, production_defaults=True) as cluster):
        eventually(lambda: servers.is_listening(stomp) and servers.is_listening(http))
        stomp_fixtures.add_guest(cluster)
        ports = {"amqp": amqp, "stomp": stomp, "http": http}
        yield {"rabbitmq": {name: f"127.0.0.1:{port}" for name, port in ports.items()},
               "segue": stomp_fixtures.addresses_of(cluster)}


def assert_only_listed(differences, listed):
    """Fails for a difference that no pattern of `listed` matches, and for a pattern that matches none."""
    unlisted = [f"{case}:\n  RabbitMQ: {expected}\n  Segue:    {found}"
                for case, (expected, found) in differences.items()
                if not any(re.fullmatch(pattern, case) for pattern in listed.values())]
    obsolete = [f"no longer true: {reason}" for reason, pattern in listed.items()
                if not any(re.fullmatch(pattern, case) for case in differences)]
    assert not unlisted + obsolete, "\n".join(unlisted + obsolete)


def shared_errors(expected, found):
    """Pairs the errors, each a kind and a text, whose kind is the same. The scenarios' own tests check the kinds."""
    return {case: (error, found[case]) for case, error in expected.items()
            if case in found and found[case][0] == error[0]}


def differing_texts(pairs):
    def without_generated_names(text):
        return re.sub(r"amq\.(dyn|gen)-[^']*|\b[0-9a-f]{12,32}\b", "NAME", text)

    print(f"compared {len(pairs)} errors")
    return {case: (expected, found) for case, (expected, found) in pairs.items()
            if found is None or found[0] != expected[0]
            or not without_generated_names(found[1]).startswith(without_generated_names(expected[1]))}


def amqp10_site(broker, addresses):
    return contextlib.closing(amqp10_scenarios.Site(broker, addresses["amqp"], addresses["http"]))


def test_amqp_errors(brokers):
    expected, found = (error_scenarios.observe(each["amqp"], each["http"]) for each in brokers.values())
    assert None not in expected.values()
    assert_only_listed(differing_texts({case: (expected[case], found[case]) for case in expected}), AMQP_TEXTS)


def test_amqp10_errors(brokers):
    def observe(broker, addresses):
        errors = {}
        for _, scenario in inspect.getmembers(amqp10_scenarios.LikeRabbitMq(), inspect.ismethod):
            if "site.check(" in inspect.getsource(scenario):
                with amqp10_site(broker, addresses) as site:
                    scenario(site)
                    errors |= site.errors
        return errors

    assert_only_listed(differing_texts(shared_errors(*(observe(*each) for each in brokers.items()))), AMQP10_TEXTS)


def test_stomp_errors(brokers):
    def observe(broker, addresses):
        errors = {}
        for case, (data, (message, _)) in stomp_error_scenarios.CASES.items():
            # The body of this error only repeats its `message` in RabbitMQ.
            if message in (None, "Processing error"):
                continue
            with contextlib.closing(stomp_fixtures.Site(addresses, broker == "segue")) as site:
                if error := stomp_error_scenarios.first_error(site, data)[0]:
                    errors[case] = error["message"], error.body.decode(errors="replace").rstrip("\n")
                site.api("DELETE", "vhosts/{}")
        return errors

    assert_only_listed(differing_texts(shared_errors(*(observe(*each) for each in brokers.items()))), STOMP_TEXTS)


def test_amqp10_replies(brokers):
    def observe(broker, addresses):
        with amqp10_site(broker, addresses) as site:
            return {path: re.sub(r"^0x\w+ ?", "", field) if re.fullmatch(ECHOED_FIELDS, path) else field
                    for path, field in reply_scenarios.observe(site).items()}

    expected, found = (observe(*each) for each in brokers.items())
    print(f"compared {len(expected | found)} fields")
    assert_only_listed({path: (expected.get(path), found.get(path)) for path in expected | found
                        if expected.get(path) != found.get(path)}, REPLY_FIELDS)
