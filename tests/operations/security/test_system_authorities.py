"""The programs find the system's certificate authorities where other distributions keep them."""

import subprocess

import pytest

from cluster import CLI, TIMEOUT, make_certificate
from two_brokers import amqp_url, make_broker  # noqa: F401 (a fixture)

pytestmark = pytest.mark.slow  # needs mount namespaces

UNSHARE = ["unshare", "--mount", "--map-root-user"]


@pytest.mark.parametrize("path, trusted", [("/etc/ssl/certs/ca-certificates.crt", True),
                                           ("/etc/pki/tls/certs/ca-bundle.crt", True),
                                           ("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", True),
                                           ("/etc/pki/unrelated.crt", False)])
def test_amqps_and_https_trust_the_systems_authorities(make_broker, tmp_path, path, trusted):
    if subprocess.run([*UNSHARE, "true"]).returncode != 0:
        pytest.skip("needs mount namespaces")
    tls = make_certificate(tmp_path, "server")
    source = make_broker(settings={"tls": tls}, amqps_listen="127.0.0.1:0", https_listen="127.0.0.1:0")
    target = make_broker()
    replace_etc = f'mount -t tmpfs etc /etc; install -D {tls["certificate_file"]} {path}; exec "$@"'
    environment = {"PATH": "/usr/bin", "SEGUE_ROUTER": target.endpoint(), "SEGUE_USER": target.login[0],
                   "SEGUE_PASSWORD": target.login[1]}
    for command in (["shovel", "--from", amqp_url(source, "amqps"), "-q", "q", "--to", amqp_url(target), "--once"],
                    ["migrate", "--from", amqp_url(source, "https").removesuffix("/%2F"), "--check"]):
        result = subprocess.run([*UNSHARE, "sh", "-ec", replace_etc, "sh", CLI, *command], env=environment,
                                capture_output=True, text=True, timeout=TIMEOUT)
        assert (result.returncode == 0) == trusted, result.stdout + result.stderr
