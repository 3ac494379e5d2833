"""Links between the processes of a Cluster that a test can cut."""

import contextlib
import socket
import threading
import uuid


class Relay:
    """Forwards connections to an abstract Unix socket. While it is cut, both sides hear nothing."""

    def __init__(self, endpoint):
        address = f"segue-relay-{uuid.uuid4().hex}"
        self.endpoint, self.target = "ipc://@" + address, endpoint.replace("ipc://@", "\0")
        self.sizes = []  # of the forwarded pieces, in both directions
        self.passing = threading.Event()
        self.passing.set()
        self.listener = socket.create_server("\0" + address, family=socket.AF_UNIX)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, far = self.listener.accept()[0], socket.socket(socket.AF_UNIX)
            if far.connect_ex(self.target) != 0:
                near.close()
                continue
            for pair in (near, far), (far, near):
                threading.Thread(target=self.forward, args=pair, daemon=True).start()

    def forward(self, source, sink):
        try:
            while (data := source.recv(1 << 16), self.passing.wait())[0]:
                self.sizes.append(len(data))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)
        except OSError:
            source.close()


def start_behind_relays(cluster, relayed):
    """Starts a cluster. `relayed` maps a process to the nodes that it reaches only through the returned relays."""
    relays, shared_file = [], cluster.config_file
    for name in [entry["id"] for entry in cluster.config["nodes"] + cluster.config["routers"]]:
        nodes = cluster.config["nodes"]
        own = {node: Relay(cluster.endpoint(node)) for node in relayed.get(name, ())}
        relays += own.values()
        cluster.config["nodes"] = [node | {"endpoint": own[node["id"]].endpoint} if node["id"] in own else node
                                   for node in nodes]
        cluster.config_file = cluster.own_config_files[name] = shared_file.with_name(f"{name}.yaml")
        cluster.write_config()
        cluster.start(name, wait=False)
        cluster.config["nodes"], cluster.config_file = nodes, shared_file
    cluster.wait_until_ready()
    return relays


@contextlib.contextmanager
def cut(*relays):
    for relay in relays:
        relay.passing.clear()
    try:
        yield
    finally:
        for relay in relays:
            relay.passing.set()
