"""Finding objects that are in another virtual host than the selected one."""

import json
import subprocess

import pytest

from cluster import TIMEOUT

pytestmark = pytest.mark.slow

PASSWORD = "a long password"
VHOSTS = ["billing", "shop"]


def run(cluster, *arguments, stdin=""):
    """Returns the exit code, the output and the error output."""
    process = cluster.spawn(*arguments, **dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE))
    output, errors = process.communicate(stdin, TIMEOUT)
    return process.returncode, output, errors


@pytest.fixture
def tenants(make_cluster):
    """A cluster with a queue, an exchange, a binding and a policy in each of VHOSTS, and none in "/"."""
    cluster = make_cluster(nodes=1)
    cluster.segue("definitions", "import", stdin=json.dumps({
        "vhosts": [{"name": vhost} for vhost in VHOSTS],
        "queues": [{"vhost": vhost, "name": "mine", "durable": True} for vhost in VHOSTS],
        "exchanges": [{"vhost": vhost, "name": "mine", "type": "fanout"} for vhost in VHOSTS],
        "bindings": [{"vhost": vhost, "source": "mine", "destination": "mine", "destination_type": "queue"}
                     for vhost in VHOSTS],
        "policies": [{"vhost": vhost, "name": "mine", "pattern": ".", "definition": {"max-length": 1}}
                     for vhost in VHOSTS]}))
    return cluster


def test_each_listing_can_cover_all_virtual_hosts(tenants):
    for kind in "queue", "exchange", "binding", "policy":
        header, *rows = map(str.split, tenants.segue(kind, "list", "--all-vhosts").splitlines())
        assert header[0] == "VHOST"
        assert [row[0] for row in rows if row[1] == "mine"] == VHOSTS
        objects = json.loads(tenants.segue(kind, "list", "--all-vhosts", "--json", "--vhost", "shop"))
        assert [one["vhost"] for one in objects if one.get("name", one.get("source")) == "mine"] == VHOSTS
    tenants.segue("queue", "list", "--all-vhosts", "--names", code=64)


def test_finding_nothing_names_the_other_virtual_hosts(tenants):
    for command in ("queue list", "exchange list", "binding list", "policy list", "queue show mine",
                    "queue purge mine", "browse mine", "get mine", "consume mine", "queue delete mine",
                    "exchange delete mine"):
        assert "only in virtual host '/', not in 'billing', 'shop'\n" in run(tenants, *command.split())[2], command
    for command in ("queue list --vhost shop", "exchange list --vhost shop", "queue list --json", "queue list --names",
                    "queue list other --all-vhosts"):
        assert run(tenants, *command.split())[2] == "", command


def test_a_single_virtual_host_needs_no_advice(cluster):
    assert run(cluster, "queue", "list")[2] == ""


def test_a_user_learns_only_of_its_own_virtual_hosts(tenants):
    tenants.segue("user", "create", "root", "--administrator", "--set-password", "-", stdin=PASSWORD)
    tenants.login = ("root", PASSWORD)
    tenants.segue("user", "create", "app", "--set-password", "-", stdin=PASSWORD)
    for vhost in "/", "shop":
        tenants.segue("permission", "set", "app", "--vhost", vhost, "--read", ".*")
    tenants.login = None
    login = ("--user", "app", "--password-file", "-")
    assert "not in 'shop'\n" in run(tenants, *login, "queue", "list", stdin=PASSWORD)[2]
    queues = json.loads(tenants.segue(*login, "queue", "list", "--all-vhosts", "--json", stdin=PASSWORD))
    assert [queue["vhost"] for queue in queues] == ["shop"]


def test_a_virtual_host_that_refuses_the_connection_is_named_and_the_others_are_listed(tenants):
    tenants.segue("vhost", "create", "billing", "--update", "--max-sessions", 0)
    code, output, errors = run(tenants, "queue", "list", "--all-vhosts", "--json")
    assert code == 1 and "lacks virtual host 'billing'" in errors
    assert [queue["vhost"] for queue in json.loads(output)] == ["shop"]
