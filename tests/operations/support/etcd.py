"""A real etcd server with one member, on free loopback ports."""

import os
import shutil
import signal
import socket
import subprocess

from ports import reserve_port
from processes import pause_process


class Etcd:
    """An etcd server that keeps its address across restarts. `settings` is its `replication.etcd`.

    With `secure`, it requires TLS, a client certificate and a password.
    """

    def __init__(self, directory, secure=False):
        self.directory = directory
        self.process = None
        directory.mkdir()
        client, peer = (f"127.0.0.1:{reserve_port()}" for _ in range(2))
        self.url = f"{'https' if secure else 'http'}://{client}"
        self.settings = {"endpoints": [self.url]}
        self._server = ["etcd", "--name=e1", f"--data-dir={directory}/data", "--logger=zap",
                        f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}",
                        f"--listen-peer-urls=http://{peer}", f"--initial-advertise-peer-urls=http://{peer}",
                        f"--initial-cluster=e1=http://{peer}", "--heartbeat-interval=50", "--election-timeout=250"]
        self._client = ["etcdctl", f"--endpoints={self.url}", "--dial-timeout=60s", "--command-timeout=60s"]
        if secure:
            self._require_tls()
        self.start()
        if secure:
            self._require_password()

    def _require_tls(self):
        def make_certificate(name):
            certificate, key = (str(self.directory / f"{name}.{suffix}") for suffix in ("crt", "key"))
            # etcd's HTTP gateway refuses a client certificate that has a common name.
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                            "-nodes", "-subj", f"/O={name}", "-addext", "subjectAltName=IP:127.0.0.1",
                            "-out", certificate, "-keyout", key], check=True, capture_output=True)
            return certificate, key

        server, server_key = make_certificate("server")
        client, client_key = make_certificate("client")
        # The gateway connects to its own server with the server's certificate.
        trusted = self.directory / "trusted.crt"
        trusted.write_text("".join((self.directory / f"{name}.crt").read_text() for name in ("server", "client")))
        self._server += [f"--cert-file={server}", f"--key-file={server_key}", "--client-cert-auth",
                         f"--trusted-ca-file={trusted}", "--bcrypt-cost=4"]
        self._client += [f"--cacert={server}", f"--cert={client}", f"--key={client_key}"]
        self.settings |= {"ca_file": server, "certificate_file": client, "key_file": client_key}

    def _require_password(self):
        for command in ("user add root:root-secret", "user grant-role root root", "user add segue:secret",
                        "role add segue", "role grant-permission segue --prefix readwrite /segue/",
                        "user grant-role segue segue", "auth enable"):
            self.etcdctl(*command.split())
        self._client.append("--user=root:root-secret")
        self.settings |= {"user": "segue", "password": "secret"}

    def etcdctl(self, *arguments):
        """Runs etcdctl as the administrator, and returns its output."""
        result = subprocess.run([*self._client, *arguments], capture_output=True, text=True)
        assert result.returncode == 0, result.stderr + (self.directory / "etcd.log").read_text()
        return result.stdout

    def start(self):
        """Starts the server, and waits until it answers."""
        # etcd reports that it is ready as a systemd service does.
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify, open(self.directory / "etcd.log", "a") as log:
            notify.bind("")
            notify.settimeout(60)
            environment = os.environ | {"NOTIFY_SOCKET": "@" + notify.getsockname()[1:].decode()}
            self.process = subprocess.Popen(self._server, stdout=log, stderr=log, env=environment)
            notify.recv(64)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def pause(self):
        pause_process(self.process)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def wipe(self):
        """Kills the server and deletes its data. start() then starts an empty one."""
        self.kill()
        shutil.rmtree(self.directory / "data")
