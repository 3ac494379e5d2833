"""Unusual and invalid STOMP frames, and RabbitMQ's answers to them.

tests/compat/test_stomp.py checks that the table CASES describes RabbitMQ. test_stomp_errors.py has Segue's differences.
"""

import contextlib

from stomp_client import Closed, frame

OPEN, CLOSED = "open", "closed"


def connect(**headers):
    defaults = {"accept_version": "1.2", "login": "guest", "passcode": "guest", "host": "VHOST"}
    return frame("CONNECT", **defaults | headers)


def send(destination="/queue/q", **headers):
    return frame("SEND", b"body", destination=destination, **headers)


def subscribe(destination="/queue/q", **headers):
    return frame("SUBSCRIBE", destination=destination, **{"id": "s"} | headers)


def read_stream(**headers):
    return subscribe(**{"x_queue_type": "stream", "ack": "client", "prefetch_count": 1} | headers)


BEGIN, COMMIT, LONG = frame("BEGIN", transaction="t"), frame("COMMIT", transaction="t"), "x" * 256

# RabbitMQ's answers: the `message` of its first ERROR and the state of the connection, for each case with its frames.
BEFORE_LOGIN = {
    ("Illegal command", OPEN): {"no CONNECT": send()},
    ("Version mismatch", OPEN): {"unknown version": connect(accept_version="2.0")},
    ("Bad CONNECT", OPEN): {"wrong password": connect(passcode="wrong"), "unknown user": connect(login="nobody"),
                            "unknown virtual host": connect(host="none")},
    ("Processing error", OPEN): {"invalid heart-beat": connect(heart_beat="often")},
}
AFTER_LOGIN = {
    (None, OPEN): {
        "zero bytes and line ends between frames": b"\0\0\n\r\n",
        "BEGIN with a body": frame("BEGIN", b"body", transaction="t"),
        "second BEGIN": BEGIN * 2,
        "SEND to a bare name": send("q"),
        "SUBSCRIBE to a bare name": subscribe("q"),
        "SUBSCRIBE without id": subscribe(id=None),
        "SEND to a missing queue": send("/amq/queue/none"),
        "SEND to a missing reply queue": send("/reply-queue/none"),
        "percent sign in a name": send("/queue/a%zz"),
        "bare name in reply-to": send(reply_to="q"),
        "empty header name": send(headers={"": "value"}),
        "other arguments in a later SEND": send() + send(x_max_length=1),
        "queue name that is not UTF-8": send(b"/queue/\xff"),
        "long queue name": send(f"/queue/{LONG}"),
        "long routing key": send(f"/topic/{LONG}"),
        "priority above 255": send(priority=300),
        "prefetch-count above 65535": subscribe(prefetch_count=70000),
        "negative prefetch-count": subscribe(prefetch_count=-1),
        "unknown kind of stream offset": read_stream(x_stream_offset="5"),
    },
    (None, CLOSED): {
        "second CONNECT": connect(),
        "unknown escape": b"SEND\ndestination:/queue/q\na:\\t\n\n\0",
        "header without a colon": b"SEND\ndestination\n\n\0",
        "carriage return in a header": b"SEND\ndestination:/queue/q\na:b\rc\n\n\0",
        "short content-length": send(content_length=2),
        "invalid content-length": send(content_length="many"),
    },
    ("Bad command", OPEN): {"unknown command": frame("HELLO"), "lower case": frame("send", destination="/queue/q")},
    ("Missing destination", OPEN): {"SEND without destination": send(None),
                                    "SUBSCRIBE without destination": subscribe(None)},
    ("Unknown destination", OPEN): {f"SEND to {name}": send(name) for name in ("/what/q", "/queues", "a/b")},
    ("Invalid destination", OPEN): {
        **{f"SEND to '{name}'": send(name) for name in (
            "", "/queue", "/queue/", "/queue/a/b", "/topic", "/topic/", "/topic/a/b", "/exchange", "/exchange/",
            "/exchange//q", "/exchange/amq.direct/a/b", "/amq/queue/", "/amq/queue/a/b", "/temp-queue/a")},
        **{f"SUBSCRIBE to '{name}'": subscribe(name)
           for name in ("/queue/", "/topic/", "/exchange//q", "/temp-queue/a")},
    },
    ("Invalid header", OPEN): {"SEND with message-id": send(message_id=1), "ACK with invalid id": frame("ACK", id=1)},
    ("Missing header", OPEN): {"ACK without id": frame("ACK"), "NACK without id": frame("NACK")},
    ("Missing Header", OPEN): {
        "durable SUBSCRIBE without id": subscribe("/topic/a", id=None, durable=True),
        "persistent UNSUBSCRIBE without id": frame("UNSUBSCRIBE", destination="/topic/a", persistent=True),
    },
    ("Missing destination or id", OPEN): {"UNSUBSCRIBE without headers": frame("UNSUBSCRIBE")},
    ("No subscription found", OPEN): {"UNSUBSCRIBE with unknown id": frame("UNSUBSCRIBE", id="s"),
                                      "UNSUBSCRIBE with unknown destination": frame("UNSUBSCRIBE", destination="q")},
    ("Invalid id", OPEN): {"UNSUBSCRIBE from a temporary queue": frame("UNSUBSCRIBE", id="/temp-queue/a")},
    ("Subscription not found", OPEN): {"ACK for unknown subscription": frame("ACK", id="T_s@@session@@1")},
    ("Duplicated subscription identifier", CLOSED): {"repeated id": subscribe() * 2,
                                                     "repeated destination without id": subscribe(id=None) * 2},
    ("Missing transaction", OPEN): {f"{name} without transaction": frame(name)
                                    for name in ("BEGIN", "COMMIT", "ABORT")},
    ("Bad transaction", OPEN): {"COMMIT without BEGIN": COMMIT, "ABORT without BEGIN": frame("ABORT", transaction="t"),
                                "SEND without BEGIN": send(transaction="t"), "second COMMIT": BEGIN + COMMIT * 2},
    ("Processing error", OPEN): {
        "invalid priority": send(priority="high"),
        "invalid timestamp": send(timestamp="now"),
        "invalid reply-to": send(reply_to="/queue/a/b"),
        "invalid queue argument": send(x_max_length="many"),
        "invalid durable": send(durable="yes"),
        "invalid persistent subscription": subscribe("/topic/a", persistent="TRUE"),
        "invalid ack": subscribe(ack="never"),
        "invalid prefetch-count": subscribe(prefetch_count="many"),
        "invalid x-priority": subscribe(x_priority="high"),
        "invalid stream offset": read_stream(x_stream_offset="offset=first"),
        "id of a temporary queue": subscribe(id="/temp-queue/a"),
    },
    ("Processing error", CLOSED): {"stream with automatic acknowledgement": read_stream(ack="auto"),
                                   "long correlation-id": send(correlation_id=LONG),
                                   "long header name": send(headers={LONG: 1})},
    ("not_found", CLOSED): {
        "SEND to a missing exchange": send("/exchange/none/key"),
        "COMMIT to a missing exchange": BEGIN + send("/exchange/none", transaction="t") + COMMIT,
        "SUBSCRIBE to a missing exchange": subscribe("/exchange/none/key"),
        "SUBSCRIBE to a missing queue": subscribe("/amq/queue/none"),
        "SUBSCRIBE to a missing reply queue": subscribe("/reply-queue/none"),
    },
    ("access_refused", CLOSED): {"reserved queue name": send("/queue/amq.q")},
    ("resource_locked", CLOSED): {"exclusive header for a shared queue": subscribe("/queue/existing", exclusive=True),
                                  "persistent:false for a durable queue": send("/queue/existing", persistent=False)},
    ("precondition_failed", CLOSED): {
        "invalid expiration": send(expiration="soon"),
        "negative expiration": send(expiration=-1),
        "user-id of another user": send(user_id="other"),
        "CC header": send(CC="other"),
        "negative queue argument": send(x_max_length=-1),
        "unknown queue type": send(x_queue_type="odd"),
        "SEND with other arguments": send("/queue/existing", x_max_length=1),
        "SUBSCRIBE with other arguments": subscribe("/queue/existing", x_max_length=1),
        "ACK for unknown message": subscribe(ack="client") + frame("ACK", id="T_s@@session@@1"),
        "stream without prefetch-count": read_stream(prefetch_count=None),
        "stream offset for a queue": subscribe(x_stream_offset="first"),
    },
}
CASES = {name: (login + data, answer) for login, table in ((b"", BEFORE_LOGIN), (connect(), AFTER_LOGIN))
         for answer, cases in table.items() for name, data in cases.items()}


def answer_to(site, data):
    """Returns the `message` of the first ERROR that `data` causes, and whether the connection survives."""
    error, state = first_error(site, data)
    return error and error["message"], state


def first_error(site, data):
    """Returns the first ERROR that `data` causes, or None, and whether the connection survives."""
    site.channel.declare("existing")
    client, errors, state = site.connect(connect=False), [], CLOSED
    # The last frame causes a receipt, or before a login an error.
    client.write(data.replace(b"VHOST", site.vhost.encode()) + send("/topic/end", receipt="end"))
    with contextlib.suppress(Closed):
        while state == CLOSED:
            received = client.receive()
            if received.command == "ERROR":
                assert received.body and received["content-type"] == "text/plain", received
                errors.append(received)
            if received.command == "RECEIPT" or [error["message"] for error in errors[1:]] == ["Illegal command"]:
                state = OPEN
    return errors[0] if errors else None, state
