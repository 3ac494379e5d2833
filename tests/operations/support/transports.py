"""TCP, TLS and WebSocket connections to a cluster's listeners, for the MQTT and STOMP clients."""

import socket
import ssl

from cluster import TIMEOUT

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10


def web_frame(opcode, data=b"", final=True, length=None):
    """Returns a client's frame. Its mask is zero, which leaves the data unchanged. Paho and Chromium use real masks."""
    length = len(data) if length is None else length
    encoded = bytes([128 | length]) if length < 126 else b"\xff" + length.to_bytes(8, "big")
    return bytes([final << 7 | opcode]) + encoded + bytes(4) + data


class WebSocket:
    """Upgrades a connected socket, and then behaves like a socket for the payload.

    A header whose value is None is omitted. `opcode` is the type of the frames that sendall() sends, and `last_opcode`
    that of the last data frame received.
    """

    def __init__(self, connection, path="/ws", opcode=BINARY, **headers):
        self.opcode, self.last_opcode = opcode, None
        self.connection, self.settimeout = connection, connection.settimeout
        self.input, self.control_frames = connection.makefile("rb"), []
        headers = {"Host": "broker", "Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Version": 13,
                   "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Protocol": "mqtt"} | headers
        lines = [f"{name}: {value}" for name, value in headers.items() if value is not None]
        connection.sendall("\r\n".join([f"GET {path} HTTP/1.1", *lines, "", ""]).encode())
        self.status = int(self.input.readline().split()[1])
        self.head = b"".join(iter(self.input.readline, b"\r\n"))

    def sendall(self, data):
        self.connection.sendall(web_frame(self.opcode, data))

    def recv(self, _=None):
        while header := self.input.read(2):
            length = header[1] if header[1] < 126 else int.from_bytes(self.input.read(2 + 6 * (header[1] & 1)), "big")
            data = self.input.read(length)
            if header[0] in (128 | BINARY, 128 | self.opcode):
                self.last_opcode = header[0] & 15
                return data
            self.control_frames.append((header[0] & 15, data))
        return b""

    def close(self):
        self.input.close()
        self.connection.close()


def trusting(cluster, certificate=None):
    context = ssl.create_default_context(cafile=cluster.certificate_file)
    if certificate:
        context.load_cert_chain(certificate["certificate_file"], certificate["key_file"])
    return context


def open_socket(cluster, listener, preamble=b"", certificate=None):
    connection = socket.create_connection(cluster.mqtt_address(listener=listener), TIMEOUT)
    connection.sendall(preamble)
    if listener.endswith("s"):
        return trusting(cluster, certificate).wrap_socket(connection, server_hostname="127.0.0.1")
    return connection
