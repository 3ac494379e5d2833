"""Sends random requests to every route of the HTTP API. SEGUE_FUZZ_SEED repeats a run."""

import json
import os
import random
import re
from urllib.parse import quote

import pytest
import yaml

from cluster import SOURCE, fetch

pytestmark = pytest.mark.slow

TEXT = (SOURCE / "router/api/openapi.yaml").read_text()
ROUTES = [(method.upper(), path) for path, item in yaml.safe_load(TEXT)["paths"].items()
          for method in item if method != "parameters"]
WORDS = sorted(set(re.findall(r"[a-z][a-z_-]+(?=: {type:)|(?<=name: )[a-z_]+", TEXT)))
NAMES = ["", "x", "/", "n1", "amq.default", "amq.topic", "(", "(?=a)*", "{username}", "\0", "\u00e9" * 200, "a" * 300, "-1",
         "0", "1", "18446744073709551616", "true", "days", "max-queues", "max-length", "x-message-ttl", "x-queue-type",
         "#", "+/x", "x/#/x", "$share/x/#"]
SCALARS = [None, True, False, 0, 1, -1, 2**31, 2**63 - 1, 2**64, -2**63, 0.5, 1e300, *NAMES]
# Every handler that reads a body accepts this one, so that a mutation of it gets past the first checks.
OBJECT = {"name": "x", "vhost": "x", "user": "x", "exchange": "x", "type": "topic", "pattern": "x", "value": 9, "tags": "",
          "definition": {"max-length": 9}, "configure": "x", "write": "x", "read": "x", "routing_key": "x", "count": 1,
          "payload": "x", "payload_encoding": "string", "properties": {"headers": {"x": [1]}}, "arguments": {},
          "ackmode": "ack_requeue_false", "encoding": "auto", "source": "x", "destination": "x", "destination_type": "queue"}
# A definitions document refuses the members that do not belong to a section.
SECTIONS = {section: [{name: OBJECT[name] for name in names.split()}] for section, names in {
    "vhosts": "name tags", "queues": "name vhost arguments", "exchanges": "name vhost type arguments",
    "bindings": "vhost source destination destination_type routing_key arguments",
    "policies": "name vhost pattern definition", "permissions": "user vhost configure write read",
    "topic_permissions": "user vhost exchange write read", "parameters": "name vhost value"}.items()}


def mutated(value, rng):
    if rng.random() < 0.04:
        return rng.choice([rng.choice(SCALARS), [value], {rng.choice(NAMES + WORDS): rng.choice(SCALARS)}])
    if isinstance(value, list):
        return [mutated(item, rng) for item in value]
    if isinstance(value, dict):
        extra = {rng.choice(WORDS): rng.choice(SCALARS)} if rng.random() < 0.3 else {}
        return {name: mutated(member, rng) for name, member in value.items() if rng.random() < 0.97} | extra
    return value


def random_request(rng):
    method, path = rng.choice(ROUTES)
    body = dict(rng.sample(list(SECTIONS.items()), 2)) if "definitions" in path else OBJECT
    if path.startswith("/mqtt/"):
        body = {"topic": rng.choice(NAMES)}
    path = re.sub(r"{\w+}", lambda _: "x" if rng.random() < 0.75 else rng.choice([quote(rng.choice(NAMES), ""), "%ff"]), path)
    query = "&".join(f"{rng.choice(WORDS)}={quote(rng.choice(NAMES), '')}" for _ in range(rng.randrange(4)))
    if path.endswith("/retained"):
        query += f"&{'filter' if method == 'GET' else 'topic'}={quote(rng.choice(NAMES), '')}"
    text = json.dumps(mutated(body, rng))
    return method, f"/api{path}?{query}", None if method == "GET" else text[:rng.choice([None] * 19 + [len(text) // 2])]


def test_random_requests_get_well_formed_answers(make_cluster):
    seed = int(os.environ.get("SEGUE_FUZZ_SEED", random.randrange(2**32)))
    print("SEGUE_FUZZ_SEED", seed)
    rng, cluster, succeeded = random.Random(seed), make_cluster(nodes=1), 0
    count = int(os.environ.get("SEGUE_FUZZ_REQUESTS", 2000))
    for number in range(count):
        if number % 50 == 0:
            # Random requests delete these objects, and then would reach few handlers.
            fetch(cluster.address(), "POST", "/api/definitions?skip_unsupported=true",
                  {name: SECTIONS[name] for name in ("vhosts", "queues", "exchanges", "bindings")})
        request = random_request(rng)
        response = fetch(cluster.address(), *request)
        assert response.status < 500 or response.status == 503, (request, response.body)
        answer = json.loads(response.body or "null")
        assert response.status < 400 or answer["reason"], request
        succeeded += response.status < 400
    assert succeeded > count / 4
    cluster.segue("status")
