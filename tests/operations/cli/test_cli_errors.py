"""The advice that `segue` adds to an error."""

import re
import subprocess

import pytest

from cluster import TIMEOUT

pytestmark = pytest.mark.slow

HINT = "check the name with `segue queue list` or `segue exchange list`"


def failure(cluster, *arguments):
    """Returns the error output of a command that must fail without crashing."""
    process = cluster.spawn(*arguments, stderr=subprocess.PIPE, errors="replace")
    errors = process.communicate(timeout=TIMEOUT)[1]
    assert process.returncode > 0, errors
    return errors


@pytest.fixture
def no_cluster(make_cluster):
    return make_cluster(start=False)


def test_only_a_missing_queue_or_exchange_gets_the_hint_to_check_its_name(cluster):
    assert HINT in failure(cluster, "queue", "show", "x")
    assert HINT in failure(cluster, "binding", "create", "amq.direct", "x")
    errors = failure(cluster, "permission", "set", "queue-reader", "--configure", ".", "--write", ".", "--read", ".")
    assert "NOT_FOUND" in errors and HINT not in errors


def test_an_argument_that_is_not_utf8_is_refused(cluster):
    assert "UTF-8" in failure(cluster, "binding", "create", "amq.headers", "q", "--argument", "a=\udcff")


@pytest.mark.parametrize("port, use", [(5672, "AMQP"), (5671, "AMQP"), (15672, "console"), (15671, "console")])
def test_the_port_of_another_protocol_gets_the_right_port_while_waiting_and_at_the_end(no_cluster, port, use):
    waiting, _, hint = failure(no_cluster, "status", "--router", f"127.0.0.1:{port}", "--timeout", "2s").splitlines()
    assert waiting.startswith("segue: waiting: ")
    for line in (waiting, hint):
        assert use in line and "5680" in line


@pytest.mark.parametrize("url", ["amqp://localhost", "amqps://localhost:5671/", "http://localhost:15672"])
def test_the_url_of_another_protocol_gets_the_right_port(no_cluster, url):
    assert "5680" in failure(no_cluster, "status", "--router", url)


def test_a_misspelled_queue_argument_gets_a_suggestion(cluster):
    assert "did you mean 'x-message-ttl'?" in failure(cluster, "queue", "declare", "q", "-a", "x-message-tll=5")
    assert "did you mean" not in failure(cluster, "queue", "declare", "q", "-a", "colour=red")


@pytest.mark.parametrize("arguments", [("status", "--password", "secret"), ("--password=secret", "status")])
def test_the_password_option_gets_a_suggestion(no_cluster, arguments):
    errors = failure(no_cluster, *arguments)
    assert "did you mean --password-file?" in errors and "secret" not in errors


@pytest.mark.parametrize("name, ours", [("list_queues", "queue list"), ("add_user", "user create")])
def test_a_command_of_rabbitmqctl_gets_its_equivalent(no_cluster, name, ours):
    assert f"did you mean: segue {ours}\n" in failure(no_cluster, name)


@pytest.mark.parametrize("text", ["nodes:\n\t- id: a\n", "storage:\n\tdata_dir: a\n"])
def test_a_tab_in_yaml_is_named(no_cluster, tmp_path, text):
    (tmp_path / "a.yaml").write_text(text)
    errors = failure(no_cluster, "up", "--config", tmp_path / "a.yaml", "--data-dir", tmp_path / "data")
    assert "a.yaml:2:" in errors and "indented with a tab" in errors


def test_up_refuses_more_nodes_than_its_cluster_has_shards(no_cluster, tmp_path):
    errors = failure(no_cluster, "up", "--nodes", 33, "--data-dir", tmp_path / "data")
    assert "option --nodes" in errors and "1 to 32" in errors


def test_policy_keys_without_an_effect_get_a_warning(cluster):
    def warned(*arguments):
        process = cluster.spawn("policy", "set", "p", "--pattern", ".", *arguments, stderr=subprocess.PIPE)
        errors = process.communicate(timeout=TIMEOUT)[1]
        assert process.returncode == 0, errors
        return re.findall(r"warning: the key '(.*)' has no effect", errors)

    keys = ("max-length=1", "alternate-exchange=lost")
    assert warned(*keys, "ha-mode=all", "queue-mode=lazy") == ["ha-mode", "queue-mode"]
    assert warned(*keys, "--apply-to", "queues") == ["alternate-exchange"]
    assert warned(*keys, "--apply-to", "exchanges", "--dry-run") == ["max-length"]


def test_the_dry_run_of_a_policy_names_the_queues_that_keep_a_higher_one(cluster):
    for queue in "kept", "changed", "other":
        cluster.segue("queue", "declare", queue)
    cluster.segue("policy", "set", "high", "--pattern", "kept|other", "--priority", 5, "max-length=1")
    preview = ("policy", "set", "low", "--pattern", "kept|changed", "max-length=2", "--dry-run")
    output = cluster.segue(*preview)
    assert re.search(r"^kept +none: policy 'high' takes precedence$", output, re.MULTILINE)
    assert "1 matching queue would keep another policy" in output and "\nother" not in output
    assert "would keep" not in cluster.segue(*preview, "--priority", 6)
