"""The console's MQTT pages, in headless Chromium. The tests share a cluster, and each has its own virtual host."""

import contextlib
from urllib.parse import urlencode

import pytest

from browser import Console, start_chromium
from cluster import eventually, running_cluster
from mqtt_client import Will
from mqtt_fixtures import Broker
from stomp_client import Client as StompClient

pytestmark = pytest.mark.slow  # needs a browser

HOSTILE = "<img src=x onerror=window.hacked=1>\"'/%2F?&é"
EVERYTHING = {"configure": ".*", "write": ".*", "read": ".*"}


@pytest.fixture(scope="module")
def cluster():
    with running_cluster(nodes=1, mqtt=True, stomp=True) as running:
        running.api("PUT", "users/root", {"password": "password", "tags": "administrator"})
        running.login = ("root", "password")
        running.api("PUT", "users/device", {"password": "password", "tags": ""})
        yield running


@pytest.fixture(scope="module")
def driver():
    with start_chromium() as chromium:
        yield chromium


@pytest.fixture
def broker(cluster):
    with contextlib.closing(Broker(cluster)) as opened:
        cluster.api("PUT", f"permissions/{opened.vhost}/device", EVERYTHING)
        opened.login = {"user": f"{opened.vhost}:device", "password": "password"}
        yield opened


@pytest.fixture
def console(driver, cluster, broker):
    console = Console(driver, f"http://{cluster.address()}/")
    sign_in(console, "root")
    yield console
    assert not console.run("sessionStorage.clear(); return window.hacked")
    driver.get("about:blank")
    assert console.problems() == []


def sign_in(console, user):
    console.open()
    console.sign_in(user, "password")
    console.find("aside", f"Signed in as {user}")


def open_topic(console, broker, topic):
    console.open("mqtt-topics", query="?" + urlencode({"vhost": broker.vhost, "topic": topic}))


def test_clients_are_searched_and_paged(broker, console):
    def shows(expected):
        eventually(lambda: console.texts("tbody a") == expected)

    ids = [f"d{i:02}" for i in range(52)]
    for client_id in ids[:-1]:
        broker.connect(client_id)
    broker.resume(ids[-1]).disconnect()
    console.open("mqtt-clients")
    console.find(".notice", "No clients")
    assert "All virtual hosts" not in console.texts("option")
    console.find("select").send_keys(broker.vhost)
    shows(ids[:50])
    console.click("Next")
    shows(ids[50:])
    assert console.texts("tbody .badge") == ["connected", "offline"]
    console.find("[type=search]").send_keys("d1")
    shows(ids[10:20])
    console.driver.refresh()
    shows(ids[10:20])


def test_a_client_is_inspected_and_its_session_deleted(broker, console):
    client = broker.resume(HOSTILE, keep_alive=120, will=Will("last/words", b"bye"))
    client.subscribe("plant/+/v1.2", qos=1, no_local=True)
    console.open("mqtt-clients", query=f"?vhost={broker.vhost}")
    console.click(HOSTILE)
    console.find("tr", "plant/+/v1.21no local")
    console.find(".tile", "Session expiry1 h 0 min")
    console.find(".facts", "Keep alive2 min")
    console.find("a", "last/words", console.card("Will"))
    for link in "a[href^='#/connections/']", "a[href^='#/queues/']":
        console.click_element(link)
        console.click("Show the MQTT client")
        console.card("Subscriptions")

    broker.cluster.api("PUT", f"topic-permissions/{broker.vhost}/device",
                       {"exchange": "amq.topic", "write": ".*", "read": "^$"})
    console.after_refresh("tr", "plant/+/v1.2suspended")
    broker.cluster.api("DELETE", f"topic-permissions/{broker.vhost}/device")

    client.disconnect()
    broker.publish("plant/a/v1.2", b"1", b"2")
    console.after_refresh(".page-header .badge", "offline")
    console.after_refresh(".tile", "Backlog2")
    console.find(".diagnosis.warn", "offline")
    console.click("plant/+/v1.2")
    console.click(HOSTILE, console.card("Where would a message go?"))
    console.click("Delete session")
    console.submit()
    console.find(".notice", "No clients")
    assert not [name for name in broker.queues() if name.startswith("mqtt-subscription-")]


def test_retained_messages_are_paged_and_removed(broker, console):
    topics = [f"plant/{i:02}/v1.2" for i in range(11)]
    with broker.connect() as client:
        for topic in *topics, f"other/{HOSTILE}":
            client.publish(topic, HOSTILE, qos=1, retain=True)
    console.open("mqtt-topics", query=f"?vhost={broker.vhost}")
    console.find(".message .key", "plant/00/v1.2")
    console.open("queues", broker.vhost, "amq.mqtt.retained")
    console.find(".page-header button", "Purge")
    assert not {"Redrive", "Pause"} & set(console.texts("button"))
    console.click("Show the retained messages by topic")
    console.find(".message")

    console.fill(topic="plant/+/v1.2")
    console.click("Show")
    console.find(".message")
    first = console.texts(".message .key")
    console.click("Next")
    console.gone(".message .key", first[0])
    assert sorted(first + console.texts(".message .key")) == topics

    console.fill(topic="other/#")
    console.click("Show")
    console.driver.refresh()
    console.click_element(".message summary", f"other/{HOSTILE}")
    console.click("Remove")
    console.submit()
    console.find(".notice", "No messages match")
    assert len(broker.cluster.get(f"mqtt/{broker.vhost}/retained")["items"]) == len(topics)


def test_a_topic_is_routed_and_traced(broker, console):
    broker.connect("dash").subscribe("plant/#", qos=1)
    open_topic(console, broker, "plant/a/temperature")
    console.find("[role=status]", "It would reach MQTT client dash.")
    console.find(".edge", "subscriptionplant/#")
    console.find(".edge", "publishplant/a/temperature")
    console.click("Trace for 5 minutes")
    console.card("Trace events")
    broker.publish("plant/a/temperature")
    console.find("tr", "plant/a/temperaturedashMQTT client")
    console.click("Stop")
    console.find(".badge", "ended")

    console.fill(topic="plant/#/a")
    console.click("Show")
    console.find(".notice.warning", scope=console.card("Where would a message go?"))
    assert not console.query("section[aria-label='Trace events']")

    console.open("exchanges", broker.vhost, "amq.topic")
    console.fill(routing_key="plant/a/temperature")
    console.click("Show route")
    console.find("[role=status]", "It would reach no queue.")
    console.find("[role=status]", "Read as an MQTT topic, it would reach MQTT client dash.")


def test_only_permitted_answers_and_actions_are_offered(cluster, broker, console):
    broker.connect("dash").subscribe("plant/#", qos=1)
    cluster.api("PUT", "users/reader", {"password": "password", "tags": "management"})
    cluster.api("PUT", f"permissions/{broker.vhost}/reader", EVERYTHING | {"configure": "^$"})
    console.click("Sign out")
    sign_in(console, "reader")
    open_topic(console, broker, "plant/#")
    console.find("[role=status]", "Matching messages could reach MQTT client dash.")
    assert console.texts("h2") == ["Where would a message go?"]
    console.click("dash")
    console.find("tr", "plant/#")
    assert console.texts("h2, .page-header button") == ["Subscriptions"]


def test_a_stomp_consumer_shows_its_destination(cluster, broker, console):
    login = {"login": "device", "passcode": "password"}
    with StompClient(cluster.address(listener="stomp"), host=broker.vhost, **login) as client:
        client.subscribe("/topic/plant.*")
        console.open("consumers", query=f"?vhost={broker.vhost}")
        console.find("td code", "/topic/plant.*")
