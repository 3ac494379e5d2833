"""Unusual and invalid STOMP frames: the ERROR that each one causes, and whether the connection survives it."""

import pytest

from stomp_error_scenarios import CASES, CLOSED, OPEN, answer_to
from stomp_fixtures import shared_cluster, site  # noqa: F401 (fixtures)

# Segue's intended differences: the reason, and then Segue's answer in each case.
DIFFERENCES = {
    "A client that has not logged in gets one attempt per connection.": {
        "no CONNECT": ("Illegal command", CLOSED), "unknown version": ("Version mismatch", CLOSED),
        **dict.fromkeys(["wrong password", "unknown user", "unknown virtual host", "invalid heart-beat"],
                        ("Bad CONNECT", CLOSED))},
    "RabbitMQ closes the connection without saying why.": {
        "second CONNECT": ("Bad CONNECT", CLOSED),
        **dict.fromkeys(["unknown escape", "header without a colon", "short content-length", "invalid content-length"],
                        ("frame_error", CLOSED))},
    "The frame has only one meaning.": {"carriage return in a header": (None, OPEN)},
    "RabbitMQ silently discards the content of the open transaction.": {"second BEGIN": ("Bad transaction", OPEN)},
    "RabbitMQ silently starts at the end, which skips messages.": {
        "unknown kind of stream offset": ("Processing error", OPEN)},
    "RabbitMQ accepts a value that is invalid in AMQP 0-9-1.": {
        **dict.fromkeys(["queue name that is not UTF-8", "long queue name", "long routing key"],
                        ("Invalid destination", OPEN)),
        **dict.fromkeys(["priority above 255", "negative prefetch-count"], ("Processing error", OPEN))},
    "RabbitMQ takes the message's persistence for the queue's, and asks for an exclusive queue.": {
        "persistent:false for a durable queue": (None, OPEN)},
    "The queue is not locked. Its flags differ from the requested ones.": {
        "exclusive header for a shared queue": ("precondition_failed", CLOSED)},
    "RabbitMQ reports only that it has crashed.": {
        **dict.fromkeys(["long correlation-id", "long header name"], ("Processing error", OPEN)),
        "id of a temporary queue": ("Invalid id", OPEN),
        "stream with automatic acknowledgement": ("not_implemented", CLOSED)},
}
SEGUE_ANSWERS = {name: answer for cases in DIFFERENCES.values() for name, answer in cases.items()}


def test_each_difference_is_one():
    assert [name for name, answer in SEGUE_ANSWERS.items() if answer == CASES[name][1]] == []


@pytest.mark.parametrize("name", CASES)
def test_answer(site, name):
    data, answer = CASES[name]
    assert answer_to(site, data) == SEGUE_ANSWERS.get(name, answer)
