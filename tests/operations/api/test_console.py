"""The web console, in headless Chromium against a real cluster."""

import contextlib
import json
import re
import signal
import subprocess
from urllib.parse import quote

import pytest
from selenium.webdriver.common.keys import Keys

from amqp_client import Connection
from browser import Console, start_chromium
from cluster import eventually
from ports import reserve_port

pytestmark = pytest.mark.slow(parts=4)  # needs a browser

HOSTILE = "<img src=x onerror=window.hacked=1>\"'/%2F?#&</td><script>window.hacked=1</script>é"
PAGES = {"Overview": "n2", "Cluster": "catalog leader", "Queues": "No queues",
         "Exchanges": "amq.topic", "Connections": "No connections", "Consumers": "No consumers",
         "MQTT clients": "No clients", "MQTT topics": "Topic or filter",
         "Events": "started", "Trace": "Message id", "Definitions": "Export",
         "Users": "No users", "Virtual hosts": "/", "Policies": "No policies"}


@pytest.fixture(scope="module")
def driver():
    chromium = start_chromium()
    yield chromium
    chromium.quit()


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(settings={"storage": {"checkpoint_interval": "1s"}},
                        router={"http_listen": f"127.0.0.1:{reserve_port()}"})  # stays the same after a restart


@pytest.fixture
def console(driver, cluster):
    console = Console(driver, f"http://{cluster.address()}/")
    yield console
    console.run("localStorage.clear(); sessionStorage.clear()")
    driver.get("about:blank")
    assert console.problems() == []


def declare(cluster, *names, **arguments):
    for name in names:
        cluster.api("PUT", f"queues/%2F/{quote(name, safe='')}",
                    {"durable": True, "arguments": arguments})


def publish(cluster, queue, lines):
    cluster.segue("publish", "--queue", queue, "--lines", stdin="".join(f"{x}\n" for x in lines))


def ready(cluster, queue):
    return cluster.get(f"queues/%2F/{queue}")["messages_ready"]


def names(cluster, path):
    return [item["name"] for item in cluster.get(path)]


def test_every_page_loads_from_the_router_alone(console):
    console.open()
    for title, content in PAGES.items():
        console.click(title, console.find("nav"))
        console.find("h1", title)
        console.find("main .card", content)
        console.gone(".loading")
        assert console.texts("[role=alert], .notice.warning, .notice.lock, .login") == []
        assert console.texts("[aria-current]") == [title]
    loaded = console.run("return performance.getEntriesByType('resource').map((e) => e.name)")
    assert loaded and all(url.startswith(console.url) for url in loaded)

    console.open("queues", "/", "missing")
    console.find(".notice", "Not found")
    console.find(".notice", "No queue 'missing'")
    console.open("nowhere")
    console.find(".notice", "No such page")


def test_charts_follow_the_queue(cluster, console):
    declare(cluster, "q")
    console.open("queues", "/", "q")
    console.find(".legend li", "Ready0")
    publish(cluster, "q", range(1234))
    console.find(".legend li", "Ready1,234")  # by the page's own polling
    points = console.run("return Chart.getChart(document.querySelector('canvas'))"
                         ".data.datasets[0].data.map((point) => point.y)")
    assert (points[0], points[-1]) == (0, 1234)
    console.click("Overview")
    console.after_refresh(".tile", "Messages1,234")


def test_queues_are_searched_sorted_and_paged(cluster, console):
    def shows(expected):
        eventually(lambda: console.texts("tbody a") == expected)

    queues = [f"q{i:02}" for i in range(60)]
    cluster.api("POST", "definitions",
                {"queues": [{"name": name, "vhost": "/", "durable": True} for name in queues]})
    publish(cluster, "q57", range(3))
    console.open("queues")
    console.click("Name")
    shows(queues[:50])
    console.click("Next")
    shows(queues[50:])
    console.driver.refresh()
    shows(queues[50:])
    console.click("Ready")
    console.find("tbody tr:first-child", "q57")
    console.click("Name")
    console.find("[type=search]").send_keys("q5")
    shows(queues[50:])
    console.find("[type=search]").send_keys("[12]")
    console.find(".notice", "No queues match")
    console.click_element(".toolbar [type=checkbox]")
    shows(["q51", "q52"])


def test_queue_actions(cluster, console):
    console.open("queues")
    console.click("Add queue")
    console.submit(name="jobs", arguments="x-max-length=-1", error="x-max-length")
    console.submit(arguments="x-max-length=100")
    assert cluster.get("queues/%2F/jobs")["arguments"] == {"x-max-length": 100}

    console.click("jobs")
    console.click("Publish")
    console.submit(payload="first", headers="attempt=3", properties="message_id=7")
    console.click_element(".message summary", "first")
    console.find(".message code", "attempt=3")
    console.find(".message code", 'message_id="7"')
    publish(cluster, "jobs", [f"line {i}" for i in range(12)])
    console.click("Reload")
    console.click("Next")
    console.find(".message", "line 11")
    assert len(console.texts(".message")) == 3

    console.click("Purge")
    console.find("dialog")
    console.press(Keys.ENTER)  # The focus starts on Cancel.
    console.gone("dialog")
    assert ready(cluster, "jobs") == 13
    console.click("Purge")
    console.submit()
    assert ready(cluster, "jobs") == 0

    console.click("Delete", console.find(".page-header"))
    console.submit()
    console.find(".notice", "No queues")


def test_redrive(cluster, console):
    declare(cluster, "dead")
    declare(cluster, "jobs", **{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
    publish(cluster, "jobs", range(5))
    cluster.api("POST", "queues/%2F/jobs/get",
                {"count": 5, "ackmode": "reject_requeue_false", "encoding": "auto"})
    eventually(lambda: ready(cluster, "dead") == 5)
    console.open("queues", "/", "dead")
    console.click("Redrive")
    console.find(".preview", "5 messages will be moved")
    console.find("dialog [name=limit]").send_keys("3")
    console.find(".preview", "3 messages will be moved")
    console.submit()
    eventually(lambda: (ready(cluster, "jobs"), ready(cluster, "dead")) == (3, 2))
    declare(cluster, "other")
    console.click("Redrive")
    console.find(".preview", "2 messages will be moved")
    console.submit(target="other")
    eventually(lambda: (ready(cluster, "other"), ready(cluster, "dead")) == (2, 0))


def test_segment_bars_shrink_when_garbage_is_collected(cluster, console):
    def first_bar():
        return console.run("""
            const bar = document.querySelector('.segment:not(.gone)');
            return [bar, bar.querySelector('.valid')].map((part) => parseFloat(part.style.width));
        """)

    declare(cluster, "q")
    console.open("queues", "/", "q")
    console.click("Pause GC")
    console.find(".badge", "GC paused")
    publish(cluster, "q", ["x" * 1000] * 2500)
    console.find(".segment.sealed")
    width, valid = first_bar()
    assert valid > 90

    cluster.segue("consume", "q", "--count", 400)
    eventually(lambda: 50 < first_bar()[1] < 70)  # too valid for automatic compaction
    assert first_bar()[0] > 0.9 * width
    console.click("Resume GC")
    console.gone(".badge", "GC paused")
    console.click("Run GC")
    console.find(".events li", " into ")
    assert first_bar()[0] < 0.7 * width and first_bar()[1] > 90


def test_segment_bars_join_when_they_are_merged(cluster, console):
    declare(cluster, "q")
    cluster.api("POST", "queues/%2F/q/gc", {"action": "pause"})
    publish(cluster, "q", ["x" * 100000] * 45)
    console.open("queues", "/", "q")
    console.find(".segment.sealed:nth-child(4)")
    for held in (1, 2, 3):
        # A consumer that is blocked on a full pipe keeps one message of each segment valid.
        cluster.spawn("consume", "q", "--prefetch", 1, stdout=subprocess.PIPE)
        eventually(lambda: cluster.get("queues/%2F/q")["messages_unacknowledged"] == held)
        cluster.segue("consume", "q", "--count", 9)
    before = len(console.texts(".segment:not(.gone)"))
    console.click("Resume GC")
    console.find(".events li", "Merged")
    assert len(console.texts(".segment:not(.gone)")) < before


def test_exchanges_and_bindings(cluster, console):
    declare(cluster, "europe")
    console.open("exchanges")
    console.click("Add exchange")
    console.submit(name="events", type="topic")
    console.click("events")
    console.click("Add binding", console.card("Outgoing bindings"))
    console.submit(destination="europe", routing_key="eu.#")
    console.click("Publish")
    console.submit(routing_key="us.order", payload="x", error="No queue matched")
    console.submit(routing_key="eu.order")
    assert ready(cluster, "europe") == 1

    console.click("europe")
    console.find("h1", "europe")
    console.click("Delete", console.find("tr", "eu.#"))
    console.submit()
    assert cluster.get("exchanges/%2F/events/bindings/source") == []
    console.open("exchanges", "/", "events")
    console.click("Delete")
    console.submit()
    assert "events" not in names(cluster, "exchanges")


def test_only_permitted_actions_are_offered(cluster, console):
    declare(cluster, "read", "write", "configure", "read-write")
    cluster.api("PUT", "vhosts/other")
    cluster.api("PUT", "exchanges/%2F/read-x", {"type": "fanout"})
    for queue in "read", "write":
        cluster.api("POST", f"bindings/%2F/e/read-x/q/{queue}", {})
    for vhost in "%2F", "other":
        cluster.api("PUT", f"policies/{vhost}/p", {"pattern": "^none", "definition": {"max-length": 1}})
    cluster.api("PUT", "users/root", {"password": "password", "tags": "administrator"})
    cluster.login = ("root", "password")
    for user, tags in ("watcher", "monitoring"), ("app", "monitoring,policymaker"), ("plain", "management"):
        cluster.api("PUT", f"users/{user}", {"password": "password", "tags": tags})
    cluster.api("PUT", "permissions/%2F/app", {right: right for right in ("configure", "write", "read")})
    cluster.api("PUT", "permissions/%2F/plain", {"configure": "^$", "write": "^$", "read": "^$"})
    client = Connection(cluster.address(listener="amqp"), login=cluster.login)

    def sign_in(user):
        console.open()
        console.run("sessionStorage.clear()")
        console.open()
        console.sign_in(user, "password")
        console.find("aside", f"Signed in as {user}")

    def expect(page, *actions):
        console.open(*page)
        console.find("main .card, main .notice.lock")
        console.gone(".loading")
        offered = lambda: console.texts(":is(.page-header, .card > header, td) button")
        eventually(lambda: sorted(offered()) == sorted(actions))

    sign_in("watcher")
    for page in (("queues",), ("queues", "/", "read"), ("exchanges",), ("exchanges", "/", "read-x"), ("policies",),
                 ("exchanges", "/", "amq.default"), ("vhosts",), ("cluster",), ("cluster", "n1")):
        expect(page)
    expect(["connections"], "Close blocked…")  # Everyone may close their own connections.
    console.click_element("a", scope=console.find("tr", "root"))
    console.find(".page-header", "Connection r1/")
    assert console.texts(".page-header button") == []
    client.close()

    sign_in("plain")
    expect(["queues"])
    expect(["trace"])
    assert not console.query("form") and not {"Trace", "Users", "Definitions"} & set(console.texts("nav a"))

    sign_in("app")
    expect(["queues", "/", "read"], "Redrive", "Purge", "Reload")
    expect(["queues", "/", "write"], "Publish", "Add binding", "Delete")  # deletes the binding
    expect(["queues", "/", "configure"], "Pause", "Delete")
    expect(["exchanges", "/", "read-x"], "Add binding", "Delete")
    console.find("tr", "Delete").find_element("link text", "write")
    expect(["policies"], "Add policy", "Edit", "Delete")
    expect(["queues"], "Add queue")
    console.click("Add queue")
    assert console.texts("dialog [name=vhost] option") == ["/"]


def test_bindings_are_searched(cluster, console):
    declare(cluster, "orders", "audit")
    binding = lambda queue, key, **arguments: {"source": "amq.topic", "destination": queue, "routing_key": key,
                                               "destination_type": "queue", "arguments": arguments}
    bindings = [binding("orders", f"shop.{number}.paid") for number in range(5000)]
    cluster.api("POST", "definitions/%2F", {"bindings": [*bindings, binding("audit", "all", region="north")]})

    def search(text, *cells):
        field = console.find("[aria-label='Search bindings']")
        field.clear()
        field.send_keys(text)
        eventually(lambda: console.texts("[aria-label$=indings] td:nth-child(2)") == list(cells))

    console.open("exchanges", "/", "amq.topic")
    search("shop.4321.", "shop.4321.paid")
    search("audit", "all")
    search("nothing")
    search("north", "all")
    console.open("queues", "/", "orders")
    search(".77.", "shop.77.paid")
    search("orders", "orders")  # only the default exchange's key, although the queue is in every binding


def test_a_policy_preview_names_the_higher_policy(cluster, console):
    declare(cluster, "orders.eu", "orders.us", "other")
    cluster.api("PUT", "policies/%2F/high", {"pattern": "eu|other", "priority": 9, "definition": {"max-length": 1}})
    cluster.api("PUT", "operator-policies/%2F/cap", {"pattern": ".", "priority": 9, "definition": {"expires": 10**8}})
    console.open("policies")
    console.click("Add policy")
    console.fill(definition="max-length=5")
    console.find("dialog [name=pattern]").send_keys("^orders")
    expected = ["orders.us max-length: none -> 5", "orders.eu keeps policy high"]
    eventually(lambda: console.texts(".preview li") == expected)


def test_a_queue_chart_marks_only_its_own_events(cluster, console):
    cluster.api("PUT", "vhosts/other")
    declare(cluster, "q", "another")
    cluster.api("PUT", "queues/other/q", {"durable": True})
    cluster.api("DELETE", "queues/%2F/q/contents")
    cluster.api("DELETE", "queues/other/q/contents")
    for number in range(101):  # more than a chart shows
        cluster.api("DELETE", "queues/%2F/another/contents")
    own = cluster.get("queues/%2F/q")["shard"]
    eventually(lambda: cluster.get("history")["points"])  # the router has started to watch the shards
    for shard in own, (own + 1) % len(cluster.shards()):
        cluster.segue("shard", "move", shard, "n1" if cluster.shards()[shard]["node"] == "n2" else "n2", "--wait")
        eventually(lambda: any(f"shard {shard} moved" in event["text"] for event in cluster.get("events")))

    events = [event for event in cluster.get("queues/%2F/q/history")["events"] if event["kind"] in ("change", "move")]
    assert [(event["text"].split(" from ")[0], event.get("vhost")) for event in events] == [
        ("purged queue q", "/"), (f"shard {own} moved", None)]
    console.open("queues", "/", "q")
    assert "another" not in console.find(".marks", "purged queue q").get_attribute("textContent")


@contextlib.contextmanager
def on_a_phone(console):
    console.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                                   {"width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": True})
    try:
        yield
    finally:
        console.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def test_a_long_name_leaves_the_counts_on_the_screen_of_a_phone(cluster, console):
    name = "orders.eu-central.fulfilment.priority.dead-letters.v2" * 2
    declare(cluster, name)
    publish(cluster, name, ["x" * 1000] * 1182)
    with on_a_phone(console):
        console.open("queues")
        console.find("tbody td.number", "1,182")
        unacked = console.find("th", "Unacked").rect
        assert unacked["x"] + unacked["width"] <= 390
        console.open("queues", "/", name)
        assert "MiB on disk" in console.find(".tiles", "on disk").text


def test_the_menu_is_folded_on_a_phone(console):
    with on_a_phone(console):
        console.open()
        assert console.find("main .card") and console.find("main").rect["y"] < 60
        console.click("Menu")
        console.find("button", "theme")
        console.click("Queues", console.find("nav"))
        console.find("h1", "Queues")
        console.gone("nav a")
    console.find("nav a")
    assert not console.query("button", "Menu")


def test_closing_a_connection(cluster, console):
    declare(cluster, "q")
    cluster.spawn("consume", "q")
    consumer, = eventually(lambda: cluster.get("consumers"))
    connection = consumer["channel_details"]["connection_name"]
    short_id, = re.findall(r"^r1/\d{1,5}\b", cluster.segue("connection", "list"), re.MULTILINE)
    console.open("consumers")
    console.click("q", console.find("tr", short_id))
    console.find("tr", short_id, console.card("Consumers"))
    console.open("connections", query=f"?name={short_id}")
    console.click_element("a", scope=console.find("tr", short_id))
    console.find(".page-header", f"Connection {short_id}")
    console.find(".facts", connection)
    console.click("Connections")
    console.find("h1", "Connections")
    assert connection not in console.find("tr", short_id).text
    console.click("Close", console.find("tr", short_id))
    console.submit()
    eventually(lambda: connection not in names(cluster, "connections"))


def test_a_blocked_connection_shows_its_reason(cluster, console):
    declare(cluster, "q")
    node = cluster.get("queues/%2F/q")["node"]
    channel = Connection(cluster.address(listener="amqp")).channel()
    cluster.stop(node)
    channel.publish("q")
    connection, = eventually(lambda: [found for found in cluster.get("connections") if found["state"] == "blocked"])
    console.open("connections")
    console.find("tr", f"shard_unavailable on {node}")
    console.open("connections", connection["name"])
    console.find("dl.tiles", f"shard_unavailable on {node}")


def test_vhosts_and_policies(cluster, console):
    console.open("vhosts")
    console.click("Add virtual host")
    console.submit(name="shop", **{"max-queues": "5"})
    console.click("Edit", console.find("tr", "shop"))
    console.submit(**{"max-bytes": "1000"})
    assert cluster.get("vhosts/shop")["limits"] == {"max-queues": 5, "max-bytes": 1000}
    console.click("Policies")
    eventually(lambda: "shop" in console.texts("option"))
    console.click("Add policy")
    console.submit(name="short", vhost="shop", pattern="^tmp",
                   definition='message-ttl=500\ndead-letter-exchange="7"')
    console.click("Edit")
    console.submit(priority="4")
    policy = cluster.get("policies/shop/short")
    assert policy["priority"] == 4
    assert policy["definition"] == {"message-ttl": 500, "dead-letter-exchange": "7"}
    console.click("Add policy")
    console.submit(name="short", vhost="shop", pattern=".", error="already in use")
    console.click("Cancel")
    console.click("Delete")
    console.submit()
    assert cluster.get("policies") == []
    console.click("Add operator policy")
    console.submit(name="cap", vhost="shop", pattern=".", definition="max-length=5")
    assert cluster.get("operator-policies/shop/cap")["definition"] == {"max-length": 5}
    console.click("Virtual hosts")
    console.find("h1", "Virtual hosts")
    console.click("Delete", console.find("tr", "shop"))
    console.submit()
    assert names(cluster, "vhosts") == ["/"]


def test_users_and_login(cluster, console):
    declare(cluster, "mine", "theirs")
    console.open("users")
    console.click("Add user")
    console.submit(name="root", password="pässword:1", repeated="pässword:1")
    cluster.login = ("root", "pässword:1")
    console.find("aside", "Signed in as root")
    console.click("Add user")
    console.submit(name="app", password="password-2", repeated="other", error="differ")
    console.click_element("form [name=management]")
    console.submit(repeated="password-2")
    console.click("Edit", console.find("tr", "app"))
    console.submit()  # keeps the password
    console.click("Set permission", console.find("tr", "app"))
    console.submit(configure="", write="", read="^mine$")
    console.find("tr", "^mine$")

    console.click("Sign out")
    console.driver.refresh()
    console.sign_in("app", "wrong")
    console.find("form [role=alert]")
    console.sign_in("app", "password-2")
    console.find(".notice", "You do not have permission")
    console.click("Queues")
    eventually(lambda: console.texts("tbody a") == ["mine", "theirs"])
    console.click("mine")
    console.click("Purge")
    cluster.api("PUT", "permissions/%2F/app", {"configure": "", "write": "", "read": ""})
    console.submit(error="permission")

    cluster.api("DELETE", "users/app")
    console.after_refresh("form.login", "sign in again")
    assert not console.query("dialog")


def test_deleting_users_and_permissions(cluster, console):
    cluster.api("PUT", "users/root", {"password": "password-1", "tags": "administrator"})
    cluster.login = ("root", "password-1")
    cluster.api("PUT", "users/app", {"password": "password-2", "tags": ""})
    cluster.api("PUT", "permissions/%2F/app", {"configure": "", "write": "", "read": "^x"})
    console.open("users")
    console.sign_in(*cluster.login)
    console.click("Delete", console.find("tr", "^x"))
    console.submit()
    assert cluster.get("users/app/permissions") == []
    console.click("Delete", console.find("tr", "app"))
    console.submit()
    assert names(cluster, "users") == ["root"]


def test_hostile_names_and_bodies_stay_text(cluster, console):
    name = quote(HOSTILE, safe="")
    cluster.api("PUT", f"vhosts/{name}", {})
    cluster.api("PUT", f"queues/{name}/{name}", {"durable": True})
    cluster.api("PUT", f"exchanges/{name}/{name}", {"type": "direct"})
    cluster.api("POST", f"bindings/{name}/e/{name}/q/{name}", {"routing_key": HOSTILE})
    cluster.api("PUT", f"policies/{name}/{name}",
                {"pattern": "<img", "definition": {"dead-letter-exchange": HOSTILE}})
    cluster.api("POST", f"exchanges/{name}/{name}/publish", {
        "routing_key": HOSTILE, "payload": HOSTILE, "payload_encoding": "string",
        "properties": {"headers": {HOSTILE: HOSTILE, "constructor": 1}, "type": HOSTILE}})

    def check(selector):
        console.find(selector, HOSTILE)
        assert console.run("return document.querySelector('main img, body script')") is None
        assert console.run("return window.hacked") is None

    console.open()
    for page in ("Virtual hosts", "Policies", "Exchanges", "Queues"):
        console.click(page, console.find("nav"))
        console.find("h1", page)
        check("td")
    console.click(HOSTILE)
    console.click_element(".message summary")
    check("pre")
    console.click(HOSTILE, console.card("Bindings"))
    console.click("Delete", console.find("tr", HOSTILE, console.card("Outgoing bindings")))
    check("dialog")
    console.submit()
    assert cluster.get(f"exchanges/{name}/{name}/bindings/source") == []


def test_a_name_that_is_a_dot_segment_never_reaches_another_object(cluster, console):
    declare(cluster, "segments")  # what the browser would make of queues/%2F/./segments
    console.open("queues", "/", ".")
    console.find(".notice", "cannot address")
    requested = console.run("return performance.getEntriesByType('resource').map((e) => e.name)")
    assert [url for url in requested if "/api/queues" in url] == []


def test_a_shard_move_shows_its_progress(cluster, console):
    declare(cluster, "q")
    publish(cluster, "q", ["x" * 1000] * 8000)
    eventually(lambda: len(cluster.get("queues/%2F/q/segments")["items"]) > 6)
    queue = cluster.get("queues/%2F/q")
    target = {"n1": "n2", "n2": "n1"}[queue["node"]]

    def move(limit):
        console.click_element(".shards .shard", str(queue["shard"]), exact=True)
        console.submit(target=target, limit=limit)

    console.open("cluster")
    move("0.07")  # would take two minutes
    console.find(".shard.arriving", scope=console.card(target))
    console.find(".shard.leaving", scope=console.card(queue["node"]))
    console.find("[role=progressbar]:not([aria-valuenow='0'])", scope=console.card("Shard moves"))
    console.click("Stop")
    console.submit()
    console.gone(".shards .shard.arriving")
    move("")
    console.after_refresh(f"section[aria-label={target}] .shard.used", str(queue["shard"]))
    console.after_refresh("section[aria-label=Balance] .badge", "pinned")
    console.click("Release")
    console.gone("section[aria-label=Balance] .badge", "pinned")
    assert not any(shard["pinned"] for shard in cluster.get("shards"))


def test_the_cluster_page_shows_the_loads_and_the_advice(cluster, console):
    cluster.segue("node", "drain", "n2", "--wait")
    cluster.segue("node", "drain", "n2", "--cancel")
    cluster.spawn("bench", "--size", "64KiB", "--rate", 100, "--consumers", 1, "--for", "5m")
    eventually(lambda: cluster.api("POST", "moves", {"rebalance": True, "dry_run": True}).json["loads"])
    eventually(lambda: cluster.get("overview?shards=true")["balance_advice"])
    console.open("cluster")
    console.after_refresh("section[aria-label=Balance] p", "segue rebalance")
    console.find(".facts", "%", scope=console.card("n1"))
    console.click("Rebalance")
    console.find("dialog", "This moves")
    console.find("dialog th", "Load after")
    console.submit()
    eventually(lambda: cluster.get("nodes/n2")["shards"] > 0)


def test_replicas_show_a_failover(driver, make_cluster):
    cluster = make_cluster(start=False, nodes=3, replicas=3, settings={"shards": 3})
    cluster.config["nodes"][0]["zone"] = "rack-7"
    cluster.write_config()
    cluster.start_all()
    console = Console(driver, f"http://{cluster.address()}/")
    console.open("cluster")
    console.after_refresh("section[aria-label=n1] .facts", "Zonerack-7Replicas in sync3 of 3")
    cluster.kill("n3")
    console.after_refresh("[role=alert]", "Under-replicated")
    console.after_refresh("section[aria-label=Replicas] tr", "n3 out of sync")
    console.after_refresh(".shards .shard.degraded")
    cluster.kill("n2")
    console.after_refresh("[role=alert]", "Shards unavailable")
    console.after_refresh("section[aria-label=Replicas] .badge", "unavailable")
    driver.get("about:blank")
    assert console.problems() == []


def test_outages_are_never_shown_as_empty_queues(cluster, console):
    declare(cluster, *"abcdefgh")
    name = next(queue["name"] for queue in cluster.get("queues") if queue["node"] == "n2")
    publish(cluster, name, range(7))
    console.open("queues", "/", name)
    console.find(".tile", "Ready7")

    cluster.stop("n2", signal.SIGKILL)
    console.after_refresh("[role=alert]", "Node down: n2")
    console.after_refresh("[role=alert]", "contents of this queue are unknown")
    assert set(console.texts(".tile .value")) == {"–"}
    console.click("Queues", console.find("nav"))
    console.find("h1", "Queues")
    console.find("tr", "node down")
    assert set(console.texts("tr:has(.badge.bad) td.number")) == {"–"}
    console.click("Cluster")
    console.find(".shard.bad", scope=console.card("n2"))

    cluster.stop("r1", signal.SIGKILL)
    console.after_refresh("[role=alert]", "router is unreachable")
    console.find(".stale .shard")
    cluster.start("n2")
    cluster.start("r1")
    eventually(lambda: console.refresh() or not console.query("[role=alert], .stale"))


@pytest.mark.parametrize("page", ["overview", "cluster"])
def test_the_banner_and_the_nodes_never_disagree(cluster, console, page):
    console.open(page)
    console.find(".badge", "catalog leader")
    console.gone(".loading")
    # Hold back every answer except that to the banner's request, and look at each state of the page.
    console.run("""
        const {fetch} = window;
        window.fetch = (url, options) => url.includes('overview') ? fetch(url, options) : new Promise(() => {});
        window.states = new Set();
        const shows = (selector, text) =>
          [...document.querySelectorAll(selector)].some((element) => element.textContent.startsWith(text));
        new MutationObserver(() => states.add(`${shows('[role=alert]', 'Node down')} ${shows('.badge', 'down')}`))
          .observe(document.body, {subtree: true, childList: true, characterData: true});
    """)
    cluster.kill("n2")
    console.after_refresh("[role=alert]", "Node down: n2")
    assert set(console.run("return [...states]")) - {"false false"} == {"true true"}


def test_keyboard_use_survives_polling(cluster, console):
    def tab_to(text):
        for _ in range(40):
            console.press(Keys.TAB)
            if console.focused().text == text:
                return
        pytest.fail(f"Tab does not reach {text}")

    def poll_finds(name):
        declare(cluster, name)
        console.after_refresh("td", name)

    declare(cluster, "q5")
    console.open()
    console.find("h1", "Overview")
    tab_to("Queues")
    console.press(Keys.ENTER)
    console.find("td", "q5")
    console.press("/", "q")
    poll_finds("q4")
    assert console.focused().get_property("value") == "q"

    tab_to("q5")
    console.run("getSelection().selectAllChildren(document.activeElement)")
    poll_finds("q3")
    assert console.focused().text == console.run("return String(getSelection())") == "q5"

    console.run("document.querySelector('main').focus()")
    tab_to("Add queue")
    console.press(Keys.ENTER, "q-ty")
    poll_finds("q2")
    console.press("ped", Keys.ENTER)
    console.find("td", "q-typed")
    assert console.focused().text == "Add queue"


def test_polling_never_overlaps_and_stops_while_hidden(console):
    console.open("cluster")
    console.find(".shard")
    console.run("""
        const {fetch, setTimeout, clearTimeout} = window;
        Object.assign(window, {timers: new Set(), running: [], overlaps: [], answers: 0});
        window.fetch = (url, options) => {
          if (running.includes(url)) overlaps.push(url);
          running.push(url);
          return fetch(url, options).finally(() => {
            running.splice(running.indexOf(url), 1);
            answers++;
          });
        };
        window.setTimeout = (action, ms) => {
          const id = setTimeout(() => (timers.delete(id), action()), ms / 20);
          timers.add(id);
          return id;
        };
        window.clearTimeout = (id) => (timers.delete(id), clearTimeout(id));
        window.hide = (hidden) => {
          Object.defineProperty(document, 'hidden', {value: hidden, configurable: true});
          document.dispatchEvent(new Event('visibilitychange'));
        };
        return import('./scope.js').then((scope) => [1, 2, 3].forEach(scope.refreshAll));
    """)
    eventually(lambda: console.run("return answers > 15 && timers.size > 0"))
    assert console.run("return overlaps") == []
    console.run("hide(true)")
    eventually(lambda: console.run("return timers.size + running.length") == 0)
    answers = console.run("hide(false); return answers")
    eventually(lambda: console.run("return answers") > answers + 5)


def test_theme_follows_the_system_until_it_is_chosen(console):
    def system(scheme):
        console.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {
            "features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def is_dark():
        color = console.run("return getComputedStyle(document.body).backgroundColor")
        return max(json.loads(f"[{color[4:-1]}]")) < 64

    system("light")
    console.open()
    console.find("h1")
    assert not is_dark()
    system("dark")
    eventually(is_dark)
    console.click("Use light theme")
    console.driver.refresh()
    console.find("h1")
    assert not is_dark()
