"""Runs the test suites of AMQP clients. Every test that passes on RabbitMQ must pass on Segue."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

SUITES = Path(__file__).resolve().parents[2] / "build/compat"
URL = "amqp://guest:guest@127.0.0.1:5672/"
# The tests that pass only on RabbitMQ, and why.
EXCEPTIONS = {
    "TestDeclareArgsRejectToDeadLetterQueue": "allows ten gets without a pause for a dead letter, which can take "
                                              "less time than its disk syncs",
    "amqpchannel_basicRecover": "expects deliveries between an ack and a cancel that immediately follows it",
    "amqpqueue_nested_headers": "compares the order of the keys inside x-death",
    "bug_gh155_direct_reply_to": "expects a reply address that ends with ==",
}


def output_of(command, directory=None, **environment):
    return subprocess.run(command, cwd=directory, env=os.environ | environment, text=True, errors="replace",
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=1200).stdout


# Each of these returns the suite's output and the names of the tests that passed.


def amqp091_go():
    output = output_of("go test -vet=off -tags integration -v github.com/rabbitmq/amqp091-go".split(),
                       AMQP_URL=URL, GO111MODULE="off", GOPATH="/usr/share/gocode", GOFLAGS="-count=1")
    return output, re.findall(r"^--- PASS: (\S+)", output, re.M)


def amqplib():
    report = SUITES / "amqplib.json"
    report.unlink(missing_ok=True)
    output_of(["node_modules/.bin/mocha", "-u", "tdd", "--exit", "--reporter", "json", "--reporter-option",
               f"output={report}", "test/channel_api.js", "test/callback_api.js", "test/connect.js"],
              SUITES / "amqplib", URL="amqp://127.0.0.1")
    results = json.loads(report.read_text())
    return json.dumps(results["failures"], indent=1), [test["fullTitle"] for test in results["passes"]]


def php_amqp():
    directory = SUITES / "php-amqp"
    if not directory.exists():
        pytest.skip("the source of php-amqp is unavailable")
    # The omitted tests contact other hosts, or need certificates.
    tests = [path for path in sorted(directory.glob("tests/*.phpt")) if not re.search("connect_timeout|ssl", path.name)]
    runner = next(Path("/usr/lib/php").glob("*/build/run-tests.php"))
    output = output_of(["php", runner, "-q", "--show-diff", "--no-color", "--set-timeout", "30", *tests], directory,
                       NO_INTERACTION="1", TEST_PHP_EXECUTABLE="/usr/bin/php")
    return output, re.findall(r"PASS .*\[\S*?(\w+)\.phpt\]", output)


def oslo_messaging(path="", **settings):
    url = URL.replace("amqp", "rabbit")
    # The suite reads no configuration, so change the defaults of the driver's options.
    program = f"""
import unittest
from oslo_messaging._drivers.impl_rabbit import rabbit_opts
options = {{option.name: option for option in rabbit_opts}}
for name, value in {settings!r}.items():
    options[name].default = value
unittest.main("oslo_messaging.tests.functional.test_functional", verbosity=2)"""
    output = output_of(["/usr/bin/python3", "-c", program], RPC_TRANSPORT_URL=url, NOTIFY_TRANSPORT_URL=url,
                       PYTHONWARNINGS="ignore", PYTHONPATH=path)
    started = re.findall(r"^test_\w+ \((\S+)\)", output, re.M)
    return output, set(started) - set(re.findall(r"^(?:FAIL|ERROR): \w+ \((\S+)\)", output, re.M))


def oslo_messaging_streams():
    newer = SUITES / "oslo/usr/lib/python3/dist-packages"
    if not newer.exists():
        pytest.skip("no version of oslo.messaging with rabbit_stream_fanout is available")
    return oslo_messaging(str(newer), rabbit_stream_fanout=True, rabbit_quorum_queue=True,
                          rabbit_transient_quorum_queue=True, rabbit_qos_prefetch_count=1000)


@pytest.mark.parametrize("suite", [amqp091_go, amqplib, php_amqp, oslo_messaging, oslo_messaging_streams])
def test_suite(suite, rabbitmq, segue):
    with segue(5672):
        output, passed = suite()
    (SUITES / f"{suite.__name__}.log").write_text(output)
    with rabbitmq(5672):
        output, expected = suite()
    assert expected, output
    print(f"{suite.__name__}: {len(set(expected))} tests pass on RabbitMQ, and {len(set(expected) & set(passed))} "
          "of them on Segue")
    assert set(expected) - set(passed) - set(EXCEPTIONS) == set(), f"see {SUITES / suite.__name__}.log"
