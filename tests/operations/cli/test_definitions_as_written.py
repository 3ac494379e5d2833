"""A definitions file means what its author meant, or gets an error that names the cause and the place."""

import json
import os
import subprocess

import pytest

from cluster import TIMEOUT

pytestmark = pytest.mark.slow

ROOT = ("root", "secret")
ADMINISTRATOR = {"name": "root", "password": "secret", "tags": ["administrator"]}
BINDING = "queues: [{name: q}]\nbindings:\n  - source: amq.topic\n    destination: q\n    routing_key: %s\n"
VERSION = {"rabbit_version": "4.2.5"}
QUEUES = VERSION | {"queues": [{"name": "q"}]}
BINDINGS = VERSION | {"bindings": [{"source": "amq.topic", "destination": "q", "routing_key": "k"}]}


def load(cluster, document, *options, code=0):
    text = document if isinstance(document, str) else json.dumps(document)
    return cluster.segue("definitions", "import", *options, stdin=text, code=code)


def refusal(cluster, path):
    process = cluster.spawn("definitions", "import", path, stderr=subprocess.PIPE)
    errors = process.communicate(timeout=TIMEOUT)[1]
    assert process.returncode == 64, errors
    return errors


def keys(cluster):
    return sorted(one["routing_key"] for one in cluster.get("bindings/%2F") if one["source"])


def can_log_in(cluster, name, password):
    return cluster.api("GET", "whoami", login=(name, password)).json["name"] == name


def test_an_ambiguous_file_is_refused_with_its_cause(cluster, tmp_path):
    path = tmp_path / "file"
    for content, cause in [
        (BINDING % "#", "5:5: key 'routing_key': expected a value, or \"\" for empty text, found only a comment; put"),
        (BINDING % "#.error", "starts with # in quotes"),
        (BINDING % "k\n    arguments:\n      tags: #urgent", "key 'tags': expected a value"),
        (BINDING % "", "5:5: key 'routing_key': expected a value"),
        (BINDING % "*.created", "put it in quotes"),
        (BINDING % "010", "bindings[0].routing_key is a number; it must be a string, so put it in quotes"),
        (BINDING % '"a\\.b"', "use single quotes"),
        ("queues: [{name: q, arguments: {x-dead-letter-exchange: 1}}]", "put the value in quotes"),
        ("queues: [{name: q, arguments: {x-message-ttl: '5'}}]", "remove the value's quotes"),
        ("bindings:\n  - {source: e, destination: q, routing_key: #}\n", "starts with # in quotes"),
        (json.dumps(QUEUES | {"policies": [{"vhost": "shop", "name": "p", "pattern": ""}]}), "import --vhost shop"),
        ("queues: [{name: a}]\nqueues: [{name: b}]", "2:1: key 'queues': duplicate key; first defined in line 1"),
        ('{"queues": [{"name": "a"}], "queues": []}', "key 'queues': duplicate key"),
        ('{"rabbit_version": "4.2.5", "queues": [{"name": "a", "name": "b"}]}', "key 'queues[0].name': duplicate"),
        ("# none yet\n", "only comments"),
        ("users: [{name: a, password: '${UNSET_PASSWORD}'}]", "users[0].password: the environment variable UNSET_"),
        ("queues: []".encode("utf-16"), "PowerShell writes UTF-16"),
    ]:
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        assert cause in refusal(cluster, path), content
    os.truncate(path, 3 << 30)
    assert "is larger than 128" in refusal(cluster, path)
    assert "UTF-16" in cluster.api("POST", "definitions", "{}".encode("utf-16"), 400).json["reason"]
    assert cluster.get("queues") == []


def test_ordinary_yaml_is_read_as_meant(cluster):
    load(cluster, "\ufeffexchanges:\r\n#  - name: e\r\nqueues:\r\n  - name: q\r\n    durable: False\r\n"
                  "    arguments: {x-max-length: 0x10}\r\n  - name: yes\r\n    arguments:\r\nbindings:\r\n"
                  "  - {source: amq.topic, destination: q, routing_key: null}\r\n"
                  "  - {source: amq.topic, destination: q, routing_key: '#'}\r\n")
    assert {one["name"]: (one["durable"], one["arguments"]) for one in cluster.get("queues")} == {
        "q": (False, {"x-max-length": 16}), "yes": (True, {})}
    assert keys(cluster) == ["", "#"]


def test_a_password_comes_from_the_environment_except_over_http(make_cluster, tmp_path, monkeypatch):
    document = {"users": [ADMINISTRATOR | {"password": "${ROOT_PASSWORD}"},
                          {"name": "plain", "password": "a${ROOT_PASSWORD}$$", "tags": ["management"]}]}
    path = tmp_path / "users.json"
    path.write_text(json.dumps(document))
    imported = make_cluster(nodes=1)
    monkeypatch.setenv("ROOT_PASSWORD", "")
    assert "is not set, or is empty" in refusal(imported, path)
    monkeypatch.setenv("ROOT_PASSWORD", "secret")
    started = make_cluster(start=False, nodes=1, settings={"definitions": [str(path)]})
    load(imported, document)
    imported.login = started.login = ROOT
    started.start_all()
    for cluster in imported, started:
        assert can_log_in(cluster, *ROOT) and can_log_in(cluster, "plain", "a${ROOT_PASSWORD}$$")
    assert "over HTTP" in started.api("POST", "definitions", document, 400).json["reason"]


@pytest.mark.parametrize("interface", ["cli", "http"])
def test_only_an_empty_hash_removes_a_password(cluster, interface):
    def update(*users):
        if interface == "cli":
            return load(cluster, {"users": list(users)}, "--update")
        return str(cluster.api("POST", "definitions?report=true", {"users": list(users)}).json)

    update(ADMINISTRATOR, {"name": "app", "password": "kept"})
    cluster.login = ROOT
    without = [{"name": "root", "tags": ["administrator"]}, {"name": "app", "tags": ["management"]}]
    preview = cluster.api("POST", "definitions?dry_run=true", {"users": without}).json
    assert [change["password"] for change in preview["changes"]] == [False]
    assert "has no password" not in update(*without)
    assert can_log_in(cluster, "app", "kept")
    assert cluster.segue("definitions", "diff", stdin=json.dumps({"users": without})) == "no difference\n"
    assert "has no password" in update({"name": "new"})
    update({"name": "app", "password_hash": "", "tags": ["management"]})
    cluster.api("GET", "whoami", status=401, login=("app", "kept"))


def test_the_command_binds_a_queue_of_another_file(cluster):
    assert "warning   binding of exchange 'amq.topic' to queue 'q'" in load(cluster, BINDINGS)
    assert cluster.segue("definitions", "diff", stdin=json.dumps(BINDINGS)) == "no difference\n"
    load(cluster, {"bindings": BINDINGS["bindings"]}, code=1)
    load(cluster, QUEUES)
    assert "warning" not in load(cluster, BINDINGS)
    assert keys(cluster) == ["k"]


def test_the_api_binds_a_queue_of_another_file(cluster):
    [note] = cluster.api("POST", "definitions?report=true", BINDINGS).json["notes"]
    assert note["kind"] == "warning"
    for document in QUEUES, BINDINGS:
        cluster.api("POST", "definitions/%2F", document, 204)
    assert keys(cluster) == ["k"]


def test_a_start_binds_a_queue_of_a_later_file(make_cluster, tmp_path):
    paths = [tmp_path / "bindings.json", tmp_path / "queues.json"]
    for path, document in zip(paths, (BINDINGS, QUEUES | {"_comment": "for local runs"}), strict=True):
        path.write_text(json.dumps(document))
    cluster = make_cluster(nodes=1, settings={"definitions": list(map(str, paths))})
    assert keys(cluster) == ["k"]
    cluster.wait_for_log("n1", "WARN event=definition_warning .*_comment")


def test_a_start_finds_the_administrator_in_a_later_file(make_cluster, tmp_path):
    paths = [tmp_path / "app.json", tmp_path / "ops.json"]
    app = {"name": "app", "password": "secret", "tags": ["management"]}
    for path, users in zip(paths, ([app], [app | {"tags": ["administrator"]}, ADMINISTRATOR]), strict=True):
        path.write_text(json.dumps({"users": users}))
    cluster = make_cluster(start=False, nodes=1, settings={"definitions": list(map(str, paths))})
    cluster.login = ROOT
    cluster.start_all()
    assert cluster.get("users/app")["tags"] == ["management"]
