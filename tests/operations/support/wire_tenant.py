"""The protocols on TCP in tenant_generator.py: valid frames with random options and sizes, repeated without waiting."""

import itertools
import select
import time

MAX_OPEN = 30


class WireTenant:
    """Logs in to the virtual host `name`, whose user and password have the same name.

    A subclass has the name of its LISTENER, the VARIANTS of a connection, and two methods that take a variant and
    return a description and a function. That of connector() returns a new client with a non-blocking `socket`, or None
    if the broker refuses it. That of packets() returns the bytes for a repetition's number.
    """

    def __init__(self, address, name, generator):
        self.address, self.name, self.random = address, name, generator
        self.clients = []  # of earlier steps, which stay connected without reading
        self.serial = itertools.count()

    def close(self):
        for client in self.clients:
            client.socket.close()

    def size(self, most):
        return self.random.choice([1, round(most ** self.random.random()), most])

    def flood(self, seconds):
        """Sends random packets on some new connections for `seconds`. Returns a description of the step."""
        variant, count = self.random.choice(self.VARIANTS), self.size(10)
        (connection, connect), kinds = self.connector(variant), [self.packets(variant) for _ in range(self.size(2))]
        reads, reconnects = self.random.random() < 0.5, self.random.random() < 0.25
        # Setting up the first connections must not use up the time.
        first = list(filter(None, (connect() for _ in range(count))))
        self.clients += first
        unsent, sent, deadline = {client.socket: b"" for client in first}, 0, time.monotonic() + seconds
        while time.monotonic() < deadline:
            if len(unsent) < count and (client := connect()):
                unsent[client.socket] = b""
                self.clients.append(client)
            readable, writable, _ = select.select(unsent if reads else [], unsent, [], 0.01)
            for socket in {*readable, *writable}:
                try:
                    if socket in readable and not socket.recv(1 << 20):
                        raise ConnectionError
                    if socket in writable:
                        if not unsent[socket]:
                            unsent[socket] = memoryview(b"".join(packet(sent) for _, packet in kinds))
                            sent += 1
                        unsent[socket] = unsent[socket][socket.send(unsent[socket]):]
                        if reconnects and not unsent[socket]:
                            raise ConnectionError
                except ConnectionError:
                    del unsent[socket]
                    socket.close()
            self.clients = [client for client in self.clients if client.socket.fileno() >= 0]
            if len(self.clients) > MAX_OPEN:
                self.clients.pop(0).socket.close()
        return (f"{sent} x {[description for description, _ in kinds]} on {count} connections of variant {variant}, "
                f"{connection}, reads {reads}, reconnects {reconnects}")
