"""The advice that `segue` adds to an error."""

import subprocess

from cluster import TIMEOUT

HINT = "check the name with `segue queue list` or `segue exchange list`"


def failure(cluster, *arguments):
    """Returns the error output of a command that must fail without crashing."""
    process = cluster.spawn(*arguments, stderr=subprocess.PIPE, errors="replace")
    errors = process.communicate(timeout=TIMEOUT)[1]
    assert process.returncode > 0, errors
    return errors


def test_only_a_missing_queue_or_exchange_gets_the_hint_to_check_its_name(cluster):
    assert HINT in failure(cluster, "queue", "show", "x")
    assert HINT in failure(cluster, "binding", "create", "amq.direct", "x")
    errors = failure(cluster, "permission", "set", "queue-reader", "--configure", ".", "--write", ".", "--read", ".")
    assert "NOT_FOUND" in errors and HINT not in errors


def test_an_argument_that_is_not_utf8_is_refused(cluster):
    assert "UTF-8" in failure(cluster, "binding", "create", "amq.headers", "q", "--argument", "a=\udcff")
