#!/usr/bin/python3
"""Checks a clients' history against Segue's guarantees: checker.py HISTORY_FILE

The checker knows nothing of the cluster or the faults. A history has one JSON object per line, in the order in which
the clients saw the events. A message is a `queue` and a `number`. Each queue has one consumer that may receive
messages, and one producer that numbers them in ascending order.

    publish  message, checksum               the producer is about to send the message
    confirm  message                         the broker confirmed the publish
    deliver  message, checksum, redelivered  the consumer received the message
    ack      message                         the broker confirmed an acknowledgement
    declare  name                            the broker confirmed the creation of an exchange
    delete   name                            the broker confirmed its deletion
    lookup   name, found                     the broker reported whether it exists
    role     queue, text                     an exclusive or single active consumer lost its role
    error    operation, code, text           an operation failed; the exchange `name` may have been deleted
    end                                      the queues are empty, and all operations have ended
"""

import json
import sys
from collections import Counter
from typing import NamedTuple


class Violation(NamedTuple):
    rule: str
    detail: str


def read(path):
    with open(path) as lines:
        yield from (json.loads(line) for line in lines if line.endswith("\n"))


def is_unconfirmed_ack(event):
    """Returns whether an error only says that a message may be redelivered, as any failover can cause."""
    return event["operation"] == "ack" and event["code"] == "SHARD_UNAVAILABLE"


def check(history):
    """Returns a list of the violations in an iterable of events, and a Counter of the events."""
    violations, counts = [], Counter()
    checksums, confirmed, delivered, acknowledged = {}, set(), set(), set()
    highest = {}  # for each queue, the highest number delivered
    exists = {}  # for each exchange, the outcome of its last confirmed change

    def violate(rule):
        violations.append(Violation(rule, json.dumps(event)))

    for event in history:
        kind = event["event"]
        queue, number = message = event.get("queue"), event.get("number")
        if kind == "publish":
            checksums[message] = event["checksum"]
        elif kind == "confirm":
            confirmed.add(message)
        elif kind == "deliver":
            if checksums.get(message) != event["checksum"]:
                violate("never published")
            elif message in delivered and not event["redelivered"]:
                violate("enqueued twice")
            elif message in acknowledged:
                violate("redelivered after a confirmed ack")
            elif message not in delivered and number < highest.get(queue, number):
                violate("out of order")
            counts["redeliver"] += message in delivered
            delivered.add(message)
            highest[queue] = max(number, highest.get(queue, number))
        elif kind == "ack":
            # Only one acknowledgement can remove a message, so a second one has removed a copy.
            if message in acknowledged:
                violate("enqueued twice")
            acknowledged.add(message)
        elif kind in ("declare", "delete"):
            exists[event["name"]] = kind == "declare"
        elif kind == "lookup":
            if exists.get(event["name"], event["found"]) != event["found"]:
                violate("catalog change lost")
        elif kind == "role":
            violate("consumer role lost")
        elif kind == "error" and is_unconfirmed_ack(event):
            kind = "unconfirmed_ack"
        elif kind == "error":
            violate("client error")
            exists.pop(event.get("name"), None)
        elif kind != "end":
            violate("unknown event")
        counts[kind] += 1

    if not counts["end"] or not confirmed:
        violations.append(Violation("incomplete history", "the clients did not finish, or nothing was confirmed"))
    else:
        violations += [Violation("lost", f"message {number} of queue {queue}")
                       for queue, number in sorted(confirmed - delivered)]
    return violations, counts


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    found, totals = check(read(sys.argv[1]))
    for violation in found:
        print(f"{violation.rule}: {violation.detail}")
    print(f"{len(found)} violations in {dict(totals)}")
    sys.exit(bool(found))
