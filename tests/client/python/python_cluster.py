"""The cluster settings of the Python client's tests, and a proxy that loses traffic."""

import contextlib
import random
import select
import socket
import socketserver
import threading
import time

from cluster import DEFAULT_KIND, SOURCE, running_cluster

PACKAGE = SOURCE / "client" / "python"
#: Timeouts with which a stalled process causes no redelivery and no failed request.
PATIENT = {"link_heartbeat": "60s", "login": "60s", "request": "60s", "reconnect_min": "10ms", "reconnect_max": "100ms"}


def tcp_cluster(routers=1, limits=None, wall_clock=False, kind=DEFAULT_KIND, **settings):
    """Runs the routers r1, r2, ... and the node n1. `settings` holds further sections of the configuration."""
    # On a loopback address of its own, no other test can take a port while its process is down.
    host = "127." + ".".join(str(random.SystemRandom().randint(1, 254)) for _ in range(3))
    return running_cluster(kind=kind, nodes=1, routers=routers, host=host, wall_clock=wall_clock, settings={
        "shards": 2,
        "limits": {"max_message_bytes": "512KiB", "max_frame_bytes": "1MiB", **(limits or {})},
        "timeouts": {"reconnect_min": "10ms", "reconnect_max": "100ms"},
        **settings,
    })


class Proxy:
    """Forwards TCP connections to a router, one at a time."""

    def __init__(self, router, address=("127.0.0.1", 0)):
        host, port = router.removeprefix("tcp://").split(":")
        self._router = (host, int(port))
        self._listener = socket.create_server(address)
        self._client = None
        self._thread = threading.Thread(target=self._run)
        self.endpoint = "tcp://%s:%d" % self._listener.getsockname()
        self.connections = 0
        #: Discards what the router sends on the current connection.
        self.drop_replies = False
        #: Limits the speed at which the router's bytes are forwarded, in bytes per second.
        self.reply_rate = None

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._listener.shutdown(socket.SHUT_RDWR)
        self.disconnect()
        self._thread.join()
        self._listener.close()

    def disconnect(self):
        with contextlib.suppress(OSError, AttributeError):
            self._client.shutdown(socket.SHUT_RDWR)

    def _run(self):
        with contextlib.suppress(OSError):
            while True:
                self._client = self._listener.accept()[0]
                self.connections += 1
                self.drop_replies = False
                with self._client, contextlib.suppress(OSError), socket.create_connection(self._router) as router:
                    self._forward(self._client, router)

    def _forward(self, client, router):
        while True:
            for source in select.select([client, router], [], [])[0]:
                data = source.recv(1 << 16)
                if not data:
                    return
                if source is client:
                    router.sendall(data)
                elif not self.drop_replies:
                    time.sleep(len(data) / self.reply_rate if self.reply_rate else 0)
                    client.sendall(data)


class Balancer(socketserver.ThreadingTCPServer):
    """Forwards each TCP connection to the router whose endpoint `choose` returns."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, choose):
        super().__init__(("127.0.0.1", 0), None)
        self._choose = choose
        self.endpoint = "tcp://%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, client, _):
        host, port = self._choose().removeprefix("tcp://").split(":")
        with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as router:
            while data := (source := select.select([client, router], [], [])[0][0]).recv(1 << 16):
                (router if source is client else client).sendall(data)
