"""The checker finds each kind of violation, and accepts what the guarantees allow."""

import pytest

from checker import check

END = {"event": "end"}


def event(kind, number, queue="q", **fields):
    return {"event": kind, "queue": queue, "number": number, "checksum": number, "redelivered": False} | fields


def sent(*numbers, queue="q"):
    return [event(kind, number, queue) for number in numbers for kind in ("publish", "confirm")]


def consumed(*numbers, **fields):
    return [event(kind, number, **fields) for number in numbers for kind in ("deliver", "ack")]


def error(operation, code, **fields):
    return {"event": "error", "operation": operation, "code": code, "text": ""} | fields


def catalog(*changes, found):
    return [{"event": kind, "name": "x", "found": found} for kind in (*changes, "lookup")]


def rules(history):
    return [violation.rule for violation in check(history)[0]]


@pytest.mark.parametrize("history", [
    [],
    [event("publish", 1)],
    [event("publish", 1), *consumed(1)],
    [event("publish", 1), *consumed(1), event("confirm", 1)],
    [*sent(1), *consumed(1, redelivered=True)],
    [*sent(1), event("deliver", 1), error("ack", "SHARD_UNAVAILABLE")],
    [*sent(1, 2), event("deliver", 1), event("deliver", 2), *consumed(1, 2, redelivered=True)],
    [*sent(1), *sent(2, queue="other"), *consumed(2, queue="other"), *consumed(1)],
    catalog("declare", found=True),
    catalog("declare", "delete", found=False),
])
def test_allowed(history):
    assert rules([*sent(0), *consumed(0), *history, END]) == []


@pytest.mark.parametrize("rule, history", [
    ("lost", sent(1)),
    ("lost", [*sent(1, 2), *consumed(2)]),
    ("lost", [*sent(1), *sent(1, queue="other"), *consumed(1)]),
    ("enqueued twice", [*sent(1), event("deliver", 1), event("deliver", 1)]),
    ("enqueued twice", [*sent(1), event("deliver", 1), *consumed(1, redelivered=True), event("ack", 1)]),
    ("out of order", [*sent(1, 2), *consumed(2, 1)]),
    ("out of order", [*sent(1, 2), *consumed(2, 1, redelivered=True)]),
    ("redelivered after a confirmed ack", [event("deliver", 0, redelivered=True)]),
    ("never published", consumed(1)),
    ("never published", [*sent(1), *consumed(1, checksum=7)]),
    ("catalog change lost", catalog("declare", found=False)),
    ("catalog change lost", catalog("declare", "delete", found=True)),
    ("client error", [error("publish", "SHARD_UNAVAILABLE")]),
    ("client error", [error("ack", "PRECONDITION_FAILED")]),
    ("client error", [{"event": "declare", "name": "x"}, error("catalog", "TIMEOUT", name="x"), *catalog(found=False)]),
    ("client error", [error("amqp-publish", "Nack")]),
    ("consumer role lost", [{"event": "role", "queue": "q", "text": "a consumer was cancelled"}]),
    ("unknown event", [{"event": "confirmed"}]),
])
def test_violation(rule, history):
    assert rules([*sent(0), *consumed(0), *history, END]) == [rule]


@pytest.mark.parametrize("history", [[], [END], [*sent(0), *consumed(0)]])
def test_a_history_that_proves_nothing_fails(history):
    assert rules(history) == ["incomplete history"]
