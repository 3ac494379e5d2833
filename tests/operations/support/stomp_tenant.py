"""The STOMP side of tenant_generator.py."""

import contextlib

from stomp_client import Client, Closed, Refused, frame
from wire_tenant import WireTenant

DESTINATIONS = ["/queue/q", "/queue/q", "/amq/queue/q", "/reply-queue/q", "/topic/a.", "/exchange/amq.fanout/"]
QUEUE_HEADERS = {"x_max_priority": 10, "x_message_ttl": 100, "x_max_length": 1000, "x_expires": 1000}


class StompTenant(WireTenant):
    LISTENER, VARIANTS = "stomp", ["1.0", "1.2", "1.2"]

    def destinations(self):
        """Returns a function from a number to a destination, which are all of the same kind."""
        prefix, distinct = self.random.choice(DESTINATIONS), self.size(1 << 16)
        return lambda number: f"{prefix}{number % distinct}"

    def some(self, headers):
        return {name: value for name, value in headers.items() if self.random.random() < 0.3}

    def subscriptions(self):
        """Returns a function from a number to a SUBSCRIBE frame."""
        destination, padding = self.destinations(), ":" * self.size(240)
        headers = self.some({"durable": True, "auto_delete": False, "prefetch_count": self.size(1 << 20)})
        headers["ack"] = self.random.choice(["auto", "client", "client-individual"])
        return lambda number: frame("SUBSCRIBE", id=f"{padding}{number}", destination=destination(number), **headers)

    def packets(self, _):
        kind = self.random.choice(["send"] * 3 + ["transaction", "subscribe", "resubscribe", "begin", "error"])
        receipt = self.some({"receipt": "r" * self.size(60_000)})
        if kind == "begin":
            name = "t" * self.size(60_000)
            return kind, lambda number: frame("BEGIN", transaction=f"{name}{number}", **receipt)
        if kind == "error":
            return kind, lambda number: frame("X") * 100
        if kind == "subscribe":
            subscribe = self.subscriptions()
            return f"{kind} with {subscribe(0)[-120:]}", subscribe
        if kind == "resubscribe":
            destination = self.destinations()
            return f"{kind} to {destination(0)}", lambda number: (
                frame("SUBSCRIBE", id="again", destination=destination(number)) + frame("UNSUBSCRIBE", id="again"))
        destination, body = self.destinations(), b"x" * self.size(self.random.choice([100, 900_000]))
        headers = receipt | self.some({"persistent": True, "reply_to": "/temp-queue/r", "expiration": 100,
                                       "headers": [(f"h{one}", ":" * self.size(20)) for one in range(self.size(1000))]})
        headers |= self.some(QUEUE_HEADERS) if self.random.random() < 0.3 else {}
        count, commits = self.size(max(1, 100_000 // (len(body) + len(frame("", **headers))))), self.size(1000)
        description = f"{kind} of {count} x {len(body)} bytes to {destination(0)}, {list(headers)}"
        if kind == "send":
            return description, lambda number: frame("SEND", body, destination=destination(number), **headers) * count
        # The broker answers a repeated BEGIN with an error, and carries on.
        return description, lambda number: (
            frame("BEGIN", transaction="t")
            + frame("SEND", body, destination=destination(number), transaction="t", **headers) * count
            + frame("COMMIT", transaction="t") * (number % commits == 0))

    def connector(self, version):
        subscribe, count = self.subscriptions(), self.random.choice([0, self.size(20)])

        def connect():
            with contextlib.suppress(Closed, Refused, OSError):
                client = Client(self.address, version, host=self.name, login=self.name, passcode=self.name)
                client.write(b"".join(subscribe(-number) for number in range(1, count + 1)))
                client.socket.setblocking(False)
                return client

        return f"{count} subscriptions", connect
