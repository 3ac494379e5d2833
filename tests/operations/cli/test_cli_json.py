"""`segue --json` prints the objects of the HTTP API, plus the fields that docs/reference/cli.md lists."""

import json
import re

import jsonschema

from cluster import SOURCE, eventually
from openapi import COMPONENTS

REFERENCE = (SOURCE / "docs/reference/cli.md").read_text()
# These can change between two requests to an idle cluster.
VOLATILE = {"rate", "uptime", "silent_ms", "mem_used", "disk_free", "head_age_ms", "consumer_capacity",
            "consumer_utilisation", "idle_ms", "scrubbed_bytes", "last_scrub_ago_ms", "load"}


def documented(command):
    """Returns the name of the command's schema, and the names that its further fields may have."""
    schema, further = re.search(rf"^\|[^|]*`{command}`[^|]*\| `(\w+)` \|(.*)\|$", REFERENCE, re.M).groups()
    return schema, set(re.findall(r"`(\w+)`", further))


def stable(value):
    if isinstance(value, dict):
        return {key: None if key in VOLATILE else stable(inner) for key, inner in value.items()}
    return [stable(item) for item in value] if isinstance(value, list) else value


def printed(cluster, command, *arguments):
    """Checks the command's objects against their schema, and returns them without their further fields."""
    schema, further = documented(command)
    output = json.loads(cluster.segue(*command.split(), *arguments, "--json"))
    objects = [{key: value for key, value in one.items() if key not in further}
               for one in (output if isinstance(output, list) else [output])]
    assert objects, command
    for one in objects:
        jsonschema.validate(one, {"$ref": f"#/components/schemas/{schema}", "components": COMPONENTS})
    return stable(objects)


def test_the_cli_prints_the_objects_of_the_api(make_cluster):
    cluster = make_cluster()
    cluster.segue("policy", "set", "short", "--pattern", "^q", "--inherit", "max-length=1")
    cluster.segue("vhost", "create", "tenant", "--max-queues", 5, "--default-queue-type", "quorum")
    cluster.segue("exchange", "declare", "news", "--type", "fanout", "--alternate", "amq.fanout")
    cluster.segue("queue", "declare", "q")
    cluster.segue("queue", "declare", "idle", "--argument", "x-partitions=2")
    cluster.segue("binding", "create", "news", "q", "--key", "a b", "--argument", "n=1")
    cluster.segue("publish", "--exchange", "news", "--lines", stdin="a\nb\n")
    cluster.spawn("consume", "idle")

    def assert_same(path, command, *arguments, keep=lambda one: True, without=()):
        def probe():
            served = cluster.get(path)
            served = [one for one in (served if isinstance(served, list) else [served]) if keep(one)]
            pair[:] = [[{key: value for key, value in one.items() if key not in without} for one in objects]
                       for objects in (printed(cluster, command, *arguments), stable(served))]
            return pair[0] == pair[1]

        pair = []
        try:
            eventually(probe)
        finally:
            assert pair[0] == pair[1]

    (consumer,) = eventually(lambda: cluster.get("consumers"))
    name = consumer["channel_details"]["connection_name"]
    assert_same("queues/%2F", "queue list")
    assert_same("queues/%2F/q", "queue show", "q", without=["consumer_details"])
    assert_same("exchanges/%2F", "exchange list", keep=lambda one: one["name"])
    assert_same("exchanges/%2F/news/bindings/source", "binding list")
    assert_same("policies", "policy list")
    assert_same("vhosts/tenant", "vhost show", "tenant")
    assert_same("vhosts", "vhost list", without=["connections"])  # the CLI counts its own
    assert_same("connections", "connection list")
    assert_same(f"connections/{name}", "connection show", name)
    assert_same("consumers", "consumer list")
    assert_same("exchanges/%2F/news/publishers", "publisher list", "--exchange", "news")
    assert_same("nodes", "node list")
    assert_same("shards", "shard list")
    assert_same("queues/%2F/q/segments", "segments", "q")
    assert_same("gc", "gc status")
    for arguments in (["history"], ["events"], ["route", "news"], ["gc status", "q"],
                      ["policy set --dry-run", "p", "--pattern", "^i", "max-length=1"]):
        printed(cluster, *arguments)

    cluster.segue("user", "create", "root", "--administrator", "--max-channels", 9, "--set-password", "-",
                  stdin="a long password\n")
    cluster.login = ("root", "a long password")
    cluster.segue("permission", "set", "root", "--read", "^q")
    cluster.segue("permission", "set", "root", "--exchange", "amq.topic", "--read", "^a")
    (user,) = json.loads(cluster.segue("user", "list", "--json"))
    (from_api,) = cluster.get("users")
    assert from_api.pop("password_hash") and from_api.pop("hashing_algorithm")
    assert from_api == {key: value for key, value in user.items() if key not in documented("user list")[1]}
    assert user["permissions"] == cluster.get("permissions") != []
    assert user["topic_permissions"] == cluster.get("topic-permissions") != []
