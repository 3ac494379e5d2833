"""The console does what it shows: previews, selections, exact values and totals."""

import json
from urllib.parse import quote

import pytest
from selenium.webdriver.support.select import Select

from amqp_client import Connection
from browser import Console, start_chromium
from cluster import eventually
from native_session import Session

pytestmark = pytest.mark.slow(parts=2)  # needs a browser

BIG = 1234567890123456789
PASSWORD = "password-1"


@pytest.fixture(scope="module")
def driver():
    chromium = start_chromium()
    yield chromium
    chromium.quit()


@pytest.fixture
def cluster(make_cluster, request):
    return make_cluster(settings={"timeouts": getattr(request, "param", {})})


@pytest.fixture
def console(driver, cluster):
    console = Console(driver, f"http://{cluster.address()}/")
    yield console
    console.run("if (location.host) sessionStorage.clear()")
    driver.get("about:blank")
    assert console.problems() == []


def declare(cluster, name, vhost="%2F", **arguments):
    cluster.api("PUT", f"queues/{vhost}/{quote(name)}", {"durable": True, "arguments": arguments})


def publish(cluster, queue, count, vhost="/"):
    cluster.segue("publish", "--vhost", vhost, "--queue", queue, "--lines", stdin="0123456789\n" * count)


def ready(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}")["messages_ready"]


def browse(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}/messages?count=100")["items"]


def bodies(cluster, queue):
    return [item["payload"] for item in browse(cluster, queue)]


def set_policy(cluster, name, pattern, definition, vhost="%2F"):
    cluster.api("PUT", f"policies/{vhost}/{name}", {"pattern": pattern, "definition": definition})


def add_users(cluster, **tags):
    for user, tag in {"root": "administrator", **tags}.items():
        cluster.api("PUT", f"users/{user}", {"password": PASSWORD, "tags": tag})
        cluster.login = ("root", PASSWORD)


def dead_letters(cluster, count):
    """Fills the queue "dead" from "jobs". The bodies are numbers, and every third belongs to the customer globex."""
    declare(cluster, "dead")
    declare(cluster, "jobs", **{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    for number in range(count):
        cluster.api("POST", "exchanges/%2F/amq.default/publish", {
            "routing_key": "jobs", "payload": str(number),
            "properties": {"headers": {"customer": "acme" if number % 3 else "globex"}}})
    cluster.api("POST", "queues/%2F/jobs/get", {"count": count, "ackmode": "reject_requeue_false", "encoding": "auto"})
    eventually(lambda: ready(cluster, "dead") == count)


def shows(console, expected):
    eventually(lambda: console.texts(".message summary code") == expected)


def test_an_import_lists_what_it_replaces(cluster, console, tmp_path):
    add_users(cluster, app="", gone="", same="")
    declare(cluster, "q")
    set_policy(cluster, "cap", "^q$", {"max-length": 100})
    set_policy(cluster, "rate", "^other$", {"max-delivery-rate": 5})
    file = tmp_path / "definitions.json"
    file.write_bytes(cluster.api("GET", "definitions").body)
    unchanged = cluster.api("POST", "definitions?dry_run=true", json.loads(file.read_text())).json
    assert (unchanged.get("changes"), unchanged.get("created")) == ([], 0)

    set_policy(cluster, "cap", "^q$", {"max-length": 200})
    set_policy(cluster, "rate", "^other$", {"max-delivery-rate": 6})
    cluster.api("PUT", "users/app", {"password": "password-2"})
    cluster.api("DELETE", "users/gone")
    cluster.api("PUT", "user-limits/same/max-connections", {"value": 3})  # An import keeps this.
    console.open("definitions")
    console.sign_in(*cluster.login)
    console.click("Import")
    console.find("dialog [name=file]").send_keys(str(file))
    console.find(".preview li")
    assert console.texts(".preview li") == [
        "changed policy 'cap': max-length is 200, wanted 100. "
        "This may remove later messages, by a limit or a TTL.",
        "changed user 'app'. The password in the file replaces the current one. ",
        "changed policy 'rate': max-delivery-rate is 6, wanted 5. ",
        "new user 'gone'. ",
        "kept user 'same': The file omits limits, which stay: max-connections 3."]
    assert "deletes nothing" not in console.find("dialog").text
    console.submit()
    assert cluster.get("policies/%2F/cap")["definition"] == {"max-length": 100}


def test_an_import_is_compared_with_the_virtual_host_that_it_changes(cluster):
    def changes(path, **document):
        return [(change["creates"], change["settings"], change["may_remove_messages"])
                for change in cluster.api("POST", f"{path}?dry_run=true", document).json["changes"]]

    cluster.api("PUT", "vhosts/shop", {"description": "new", "limits": {"max-queues": 5, "max-bytes": 9}})
    set_policy(cluster, "p", ".", {"message-ttl": 9}, "shop")
    policy = {"vhost": "/", "name": "p", "pattern": ".", "definition": {"message-ttl": 1}}
    assert changes("definitions/shop", policies=[policy]) == [(False, "message-ttl is 9, wanted 1", True)]
    assert changes("definitions", policies=[policy]) == [(True, """pattern '.', definition {"message-ttl":1}""", True)]
    assert changes("definitions", vhosts=[{"name": "shop", "description": "old", "limits": {"max-queues": 2}}]) == [
        (False, 'description is "new", wanted "old"; max-queues is 5, wanted 2', False)]


def test_redrive_and_delete_act_on_the_matches(cluster, console):
    dead_letters(cluster, 12)
    console.open("queues", "/", "dead")
    console.find("[name=search]").send_keys("customer=globex")  # without Enter
    shows(console, ["0", "3", "6", "9"])
    console.click("Redrive")
    console.find(".preview", "4 messages will be moved.")
    console.find("dialog [name=limit]").send_keys("3")
    console.find(".preview", "3 messages will be moved.")
    console.submit()
    assert bodies(cluster, "jobs") == ["0", "3", "6"]
    shows(console, ["9"])

    console.open("queues", "/", "dead")
    console.find("[name=filter]").send_keys("nonsense")
    console.find(".notice", "nonsense")
    console.find("[name=filter]").clear()
    console.find("[name=filter]").send_keys("header.customer=acme\nrouting-key!=a/b")  # The slash is no shortcut here.
    shows(console, ["1", "2", "4", "5", "7", "8", "10", "11"])
    assert console.find("[name=search]").get_property("value") == ""
    console.click("Delete matches")
    console.find(".preview", "8 messages will be deleted.")
    cluster.api("POST", "exchanges/%2F/amq.default/publish",
                {"routing_key": "dead", "payload": "late", "properties": {"headers": {"customer": "acme"}}})
    console.submit()
    assert bodies(cluster, "dead") == ["9", "late"]

    shows(console, ["late"])
    console.click_element(".message summary")
    console.click("Delete this message")
    console.submit()
    assert bodies(cluster, "dead") == ["9"]


def test_failed_jobs_are_shown_retried_and_cancelled(cluster, console):
    def await_states(*expected):
        eventually(lambda: tuple(item["state"] for item in browse(cluster, "q")) == expected)

    declare(cluster, "q", **{"x-retry-delay": 600_000})
    cluster.segue("publish", "--queue", "q", "--lines", stdin="0\n1\n2\n")
    worker = Session(cluster.endpoint(), "/", ("", ""))
    worker.fail("q", [b"<b>Timeout</b>", b"disk full", b"disk full"])
    await_states("backoff", "backoff", "backoff")
    worker.close()
    console.open("queues", "/", "q")
    console.click_element(".message summary")
    console.find(".message .facts", "<b>Timeout</b>")
    console.find(".message .facts", "Next attempt")
    console.click("Retry this message")
    await_states("ready", "backoff", "backoff")

    console.find("[name=filter]").send_keys("error=disk")
    shows(console, ["1", "2"])
    console.click("Retry matches")
    console.find(".preview", "2 messages will be retried.")
    console.submit()
    await_states("ready", "ready", "ready")

    connection = Connection(cluster.address(listener="amqp"))
    connection.channel().get("q", no_ack=False)
    console.find("[name=filter]").clear()
    console.find("[name=filter]").send_keys("state=unsettled")
    shows(console, ["0"])
    console.click("Delete matches")
    console.find(".preview", "0 messages will be deleted.")
    console.click_element("dialog [name=running]")
    console.find(".preview", "That includes 1 running job.")
    console.submit()
    connection.close()
    assert bodies(cluster, "q") == ["1", "2"]


def test_a_second_click_redrives_nothing(cluster, console):
    dead_letters(cluster, 1)
    console.open("queues", "/", "dead")
    console.click_element(".message summary")
    console.run("""
        const {fetch} = window;
        window.redrives = 0;
        window.fetch = (url, options) => (redrives += url.endsWith('/redrive'), fetch(url, options));
        arguments[0].click();
        arguments[0].click();
    """, console.find("button", "Redrive this message"))
    console.find(".notice", "No messages to show")
    assert (console.run("return redrives"), bodies(cluster, "jobs")) == (1, ["0"])


def test_a_failed_redrive_is_a_failure_with_a_reason(cluster, console):
    dead_letters(cluster, 5)
    declare(cluster, "small", **{"x-max-length": 5, "x-overflow": "reject-publish"})
    console.open("queues", "/", "dead")
    console.click("Redrive")
    console.find("dialog [name=target]").send_keys("smal")
    console.find(".preview", "Queue 'smal' does not exist.")
    console.submit(error="No message can be moved.")
    console.find("dialog [name=target]").send_keys("l")
    console.find(".preview", "5 messages will be moved.")
    publish(cluster, "small", 3)
    console.submit(error="Moved 2 of 5 messages. 3 messages cannot be moved. Queue 'small' is full")
    console.find(".preview", "0 messages will be moved.")
    assert console.texts(".toast") == []
    assert (ready(cluster, "dead"), ready(cluster, "small")) == (3, 5)


@pytest.mark.parametrize("cluster", [{"shard_unavailable_timeout": "5s"}], indirect=True)
def test_a_redrive_to_a_frozen_node_is_no_success(cluster, console):
    dead_letters(cluster, 5)
    for name in "abcdefgh":
        declare(cluster, name)
    nodes = {queue["name"]: queue["node"] for queue in cluster.get("queues")}
    target = next(name for name in "abcdefgh" if nodes[name] != nodes["dead"])
    console.open("queues", "/", "dead")
    console.click("Redrive")
    console.find("dialog [name=target]").send_keys(target)
    console.find(".preview", "5 messages will be moved.")
    with cluster.paused(nodes[target]):
        console.submit(error="Moved 0 of 5 messages. ")
        console.find("dialog [role=alert]", nodes[target])
    assert console.texts(".toast") == []
    eventually(lambda: ready(cluster, "dead") == 5)


def test_a_redrive_continues_in_steps_and_reports_an_unknown_outcome(cluster, console):
    dead_letters(cluster, 5)
    console.open("queues", "/", "dead")
    console.click("Redrive")
    console.find(".preview", "5 messages will be moved.")
    console.run("""
        const [{fetch}, answers] = [window, arguments[0]];
        window.sent = [];
        window.fetch = async (url, options) => {
          if (!url.endsWith('/redrive') || answers.length === 0) return fetch(url, options);
          sent.push(JSON.parse(options.body));
          return Response.json(answers.shift());
        };
    """, [{"moved": 2, "more": True, "next": "a"},
          {"moved": 0, "unknown": 3, "skipped_reason": "node n2 did not answer", "more": True, "next": "b"}])
    console.submit(error="Moved 2 of 5 messages. The outcome is unknown for 3 messages. They may be in both queues, "
                         "and a repeat may duplicate them. Node n2 did not answer.")
    assert console.run("return sent") == [{"filter": [], "count": 5}, {"filter": [], "count": 3, "after": "a"}]


def test_values_keep_their_digits_and_types(cluster, console):
    declare(cluster, "q")
    console.open("queues", "/", "q")
    console.click("Publish")
    console.submit(payload="x", headers=f"order_id={BIG}\nlow={-2**63}\nlist=[{BIG}]\nratio=2.0",
                   properties=f'message_id={BIG}\ncorrelation_id=1.10\napp_id=1e3\ntype={{"a": 1}}\npriority=3')
    [message] = browse(cluster, "q")
    assert message["properties"] == {
        "message_id": str(BIG), "correlation_id": "1.10", "app_id": "1e3", "type": '{"a": 1}', "priority": 3,
        "delivery_mode": 2, "headers": {"order_id": BIG, "low": -2**63, "list": [BIG], "ratio": 2}}
    assert isinstance(message["properties"]["headers"]["ratio"], float)
    console.click_element(".message summary")
    console.find(".message code", f"order_id={BIG}", exact=True)

    set_policy(cluster, "p", "^none", {"max-length-bytes": BIG})
    console.open("policies")
    console.click("Edit")
    console.submit(priority="4")
    assert cluster.get("policies/%2F/p")["definition"] == {"max-length-bytes": BIG}

    console.open("vhosts")
    for values in {"max-bytes": str(BIG)}, {"max-queues": "007"}:
        console.click("Edit")
        console.submit(**values)
        console.find("td code", f"max-bytes={BIG}")
    assert cluster.get("vhosts/%2F")["limits"] == {"max-bytes": BIG, "max-queues": 7}


def test_a_permission_form_starts_with_the_current_patterns(cluster, console):
    def patterns():
        return [console.find(f"dialog [name={right}]").get_property("value") for right in rights]

    rights = {"configure": "", "write": "^{username}$", "read": "^mine$"}
    add_users(cluster, app="")
    cluster.api("PUT", "vhosts/shop")
    cluster.api("PUT", "permissions/shop/app", rights)
    console.open("users")
    console.sign_in(*cluster.login)
    console.click("Set permission", console.find("tr", "app"))
    assert patterns() == list(rights.values())
    for vhost, expected in ("/", [".*"] * 3), ("shop", list(rights.values())):
        Select(console.find("dialog [name=vhost]")).select_by_value(vhost)
        assert patterns() == expected
    console.submit()
    assert cluster.get("users/app/permissions") == [{"user": "app", "vhost": "shop", **rights}]


def test_users_see_the_totals_of_their_own_virtual_hosts(cluster):
    def totals(user):
        overview = cluster.get("overview?members=true", login=(user, PASSWORD))
        nodes = cluster.get("nodes", login=(user, PASSWORD))
        return ({overview["queue_totals"]["messages"], overview["message_stats"]["publish"],
                 *(sum(node["messages"] for node in listed) for listed in (nodes, overview["nodes"]))},
                overview["object_totals"]["queues"], overview["object_totals"]["connections"])

    cluster.api("PUT", "vhosts/shop")
    declare(cluster, "q")
    declare(cluster, "q", "shop", **{"x-partitions": 2})
    publish(cluster, "q", 70)
    publish(cluster, "q", 5, "shop")
    add_users(cluster, tenant="management", nobody="management", watcher="monitoring")
    cluster.api("PUT", "permissions/shop/tenant", {"configure": "", "write": "", "read": ".*"})
    connection = Connection(cluster.address(listener="amqp"), login=cluster.login)
    eventually(lambda: totals("watcher") == ({75}, 2, 1))
    assert totals("nobody") == ({0}, 0, 0)
    eventually(lambda: totals("tenant") == ({5}, 1, 0))
    eventually(lambda: cluster.get("history")["points"])
    for path in "history", "nodes/n1/history":
        assert cluster.get(path, login=("tenant", PASSWORD))["points"] == []
    connection.close()


def test_the_queues_of_a_dead_node_are_listed(cluster, console):
    for name in "abcdefgh":
        declare(cluster, name)
    lost = [queue["name"] for queue in cluster.get("queues") if queue["node"] == "n2"]
    cluster.kill("n2")
    console.open()
    console.after_refresh("a", f"{len(lost)} unavailable queue")
    console.click_element("a", "unavailable queue")
    console.find(".page-header", "Only those with the state down")
    eventually(lambda: console.texts("tbody a") == lost)
    console.open("cluster", "n2")
    eventually(lambda: console.texts("[aria-label=Queues] tbody a") == lost)


def test_a_policy_shows_its_queues_and_the_messages_that_it_would_drop(cluster, console):
    for name, arguments in {"q.long": {}, "q.refusing": {"x-overflow": "reject-publish"}, "other": {}}.items():
        declare(cluster, name, **arguments)
        publish(cluster, name, 30)
    by_bytes = {"pattern": "^q", "definition": {"max-length-bytes": 105}}
    assert cluster.api("PUT", "policies/%2F/p?dry_run=true", by_bytes).json.get("dropped") == 20
    console.open("policies")
    console.click("Add policy")
    console.fill(name="p", definition="max-length=18")
    console.find("dialog [name=pattern]").send_keys("^q")
    console.find(".preview", "This removes 12 messages at once.")
    console.find(".preview li", "Queue 'q.long' of virtual host '/' loses 12 messages.")
    console.find(".preview li", "q.long max-length: none -> 18")
    console.submit()
    eventually(lambda: (ready(cluster, "q.long"), ready(cluster, "q.refusing")) == (18, 30))
    console.click("Show queues")
    eventually(lambda: console.texts("tbody a") == ["q.long", "q.refusing"] or console.refresh())


def test_forms_refuse_likely_mistakes(cluster, console):
    console.open("queues")
    console.click("Add queue")
    console.submit(name="jobs ", error="ends with a space")
    console.submit(name="jobs", arguments="max-length=5", error="Write x-max-length")
    console.open("users")
    console.click("Add user")
    console.submit(name="a:b", password=PASSWORD, repeated=PASSWORD, error="cannot sign in")
    assert cluster.get("queues") == cluster.get("users") == []


def test_the_body_of_a_dead_letter_is_readable_on_a_phone(cluster, console):
    dead_letters(cluster, 1)
    console.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                                   {"width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": True})
    try:
        console.open("queues", "/", "dead")
        assert console.find(".message summary code").rect["width"] > 250
    finally:
        console.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def test_a_connection_counts_the_messages_that_it_gets(cluster):
    declare(cluster, "q")
    publish(cluster, "q", 2)
    channel = Connection(cluster.address(listener="amqp")).channel()
    assert [channel.get("q", no_ack=False) is not None for _ in range(3)] == [True, True, False]
    assert max(connection["delivered"] for connection in cluster.get("connections")) == 2
