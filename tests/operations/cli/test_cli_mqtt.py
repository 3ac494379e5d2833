"""The commands that answer an operator's questions about MQTT devices, and the API routes behind the console."""

import contextlib
import json
import re
from urllib.parse import quote

import pytest

import stomp_client
from cluster import eventually
from mqtt_client import V3, Client, Closed, Will
from tenant_checks import add_administrator

pytestmark = pytest.mark.slow

KEPT = {"clean_start": False, "session_expiry": 3600}


class Site(contextlib.ExitStack):
    """A cluster with two routers. Devices connect to the one that the commands do not use."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.segue = cluster, cluster.segue
        add_administrator(cluster)

    def add_user(self, name, patterns, **topics):
        self.cluster.api("PUT", f"users/{name}", {"password": name, "tags": "management" if name == "viewer" else ""})
        self.cluster.api("PUT", f"permissions/%2F/{name}", dict.fromkeys(("configure", "write", "read"), patterns))
        if topics:
            self.cluster.api("PUT", f"topic-permissions/%2F/{name}", {"exchange": "amq.topic"} | topics)

    def connect(self, client_id, user=None, **arguments):
        name, password = (user, user) if user else self.cluster.login
        address = self.cluster.address("r2", "mqtt")
        return self.enter_context(eventually(lambda: Client(address, client_id, user=name, password=password, **arguments)))

    def json(self, *arguments, **options):
        return json.loads(self.segue(*arguments, "--json", **options))

    def cause(self, client_id):
        return self.json("mqtt", "show", client_id)["diagnosis"]["cause"]


@pytest.fixture
def site(make_cluster):
    with Site(make_cluster(nodes=1, routers=2, mqtt=True, stomp=True)) as opened:
        yield opened


def test_clients_are_listed_shown_and_deleted(site):
    pump = site.connect("plant/pump.7", keep_alive=30, will=Will("plant/gone", b"bye", 1, True), **KEPT)
    pump.subscribe("plant/+/cmd", "$share/g/fw/1.2/#", qos=1)
    away = site.connect("away", **KEPT)
    away.subscribe("plant/#", qos=2, no_local=True)
    away.disconnect()
    sensor = site.connect("sensor", version=V3)
    sensor.publish("plant/sensor/value", b"1", qos=1)

    def rows():
        return [(one["client_id"], one["connected"], one["messages"], one["subscription_count"], one["kept"])
                for one in site.json("mqtt", "list")]

    eventually(lambda: rows() == [("away", False, 1, 1, True), ("plant/pump.7", True, 0, 2, True),
                                  ("sensor", True, 0, 0, False)])
    assert re.search(r"^away +offline +1 +1 +in (59m|1h)", site.segue("mqtt", "list", "wa"), re.MULTILINE)
    page = site.cluster.get("mqtt/%2F/clients?page=2&page_size=2")
    assert (page["total_count"], [one["client_id"] for one in page["items"]]) == (3, ["sensor"])

    shown = site.json("mqtt", "show", "plant/pump.7")
    assert shown == site.cluster.get("mqtt/%2F/clients/" + quote("plant/pump.7", safe=""))
    assert [one["filter"] for one in shown["subscriptions"]] == ["$share/g/fw/1.2/#", "plant/+/cmd"]
    assert (shown["keep_alive_seconds"], shown["session_expiry_seconds"], shown["will"]) == (
        30, 3600, {"topic": "plant/gone", "qos": 1, "retain": True, "delay_seconds": 0, "payload_bytes": 3})
    assert re.search(r"subscription +plant/#, QoS 2, no local\n(.|\n)*offline", site.segue("mqtt", "show", "away"))
    assert (site.cause("sensor"), site.cause("plant/pump.7")) == ("no_subscriptions", "none")
    sensor.publish("plant/pump/cmd", qos=1)
    pump.message(ack=False)
    assert site.cause("plant/pump.7") == "not_acknowledging"

    site.segue("mqtt", "delete", "away", code=1)  # nobody has confirmed it
    for client_id in ("away", "plant/pump.7", "sensor"):
        site.segue("mqtt", "delete", client_id, "--yes")
    pump.expect_closed(0x98)
    sensor.wait_closed()
    eventually(lambda: rows() == [])
    site.segue("mqtt", "show", "away", code=1)
    site.cluster.api("DELETE", "mqtt/%2F/clients/away", status=404)


def test_the_diagnosis_names_missing_rights_and_other_users_see_only_their_own(site):
    site.add_user("dev", r"^(amq\.topic|mqtt-subscription-{username}qos1)$", write="", read=r"^(a|b)$")
    site.add_user("viewer", "^$")
    device = site.connect("dev", "dev", **KEPT)
    site.connect("other", **KEPT).publish("kept", b"1", qos=1, retain=True)
    assert device.subscribe("a", "c", qos=1) == [1, 0x87]
    assert site.cause("dev") == "refused_subscription"
    site.cluster.api("PUT", "topic-permissions/%2F/dev", {"exchange": "amq.topic", "write": "", "read": "^b$"})
    eventually(lambda: site.cause("dev") == "suspended_subscription")

    viewer = {"login": ("viewer", "viewer")}
    assert [(one["client_id"], one["connected"], one["user"]) for one in site.cluster.get("mqtt/%2F/clients", **viewer)] == [
        ("dev", True, None), ("other", True, None)]
    for method, path in (("DELETE", "clients/dev"), ("GET", "retained"), ("DELETE", "retained?topic=kept")):
        assert site.cluster.api(method, "mqtt/%2F/" + path, status=401, **viewer)
    site.cluster.login = ("dev", "dev")
    assert [one["client_id"] for one in site.json("mqtt", "list")] == ["dev"]
    for command in (["show", "other"], ["delete", "other", "--yes"], ["retained"], ["remove-retained", "kept"]):
        site.segue("mqtt", *command, code=1)


def test_retained_messages_are_listed_and_removed(site):
    site.segue("mqtt", "retained", code=3)
    assert site.cluster.get("mqtt/%2F/retained") == {"items": [], "next": "", "more": False}
    device = site.connect("device")
    names = ["$SYS/x", "fw/1.2/url"] + [f"plant/{number:03}/status" for number in range(150)]
    for name in names:
        device.publish(name, b"x" * 1000, qos=1, retain=True)

    def topics(*arguments):
        return [one["topic"] for one in site.json("mqtt", "retained", *arguments)]

    assert topics("--count", 0) == names[1:] and len(topics()) == 100
    assert (topics("fw/+/url"), topics("fw/1.2/url"), topics("$SYS/#")) == (["fw/1.2/url"], ["fw/1.2/url"], ["$SYS/x"])
    assert "fw/1.2/url" in site.segue("mqtt", "retained", "fw/#")
    site.segue("mqtt", "retained", "a/#/b", code=64)
    paged, page = [], {"next": "", "more": True}
    while page["more"]:
        page = site.cluster.get(f"mqtt/%2F/retained?count=40&after={quote(page['next'], safe='')}")
        paged += [one["topic"] for one in page["items"]]
    assert paged == names[1:]

    assert site.json("mqtt", "remove-retained", "fw/1.2/url")["outcome"] == "deleted"
    site.cluster.kill("n1")
    site.cluster.start("n1")
    assert site.json("mqtt", "remove-retained", "fw/1.2/url")["outcome"] == "absent"
    site.cluster.api("DELETE", "mqtt/%2F/retained?topic=%24SYS%2Fx")
    site.cluster.api("DELETE", "mqtt/%2F/retained?topic=%24SYS%2Fx", status=404)
    late = site.connect("late")
    late.subscribe("fw/#", "$SYS/#", "plant/007/#")
    assert [one.topic for one in late.drain()] == ["plant/007/status"]
    late.publish("fw/1.2/url", b"new", qos=1, retain=True)
    assert topics("fw/#") == ["fw/1.2/url"]


def test_a_route_passes_over_the_record_of_a_shared_subscription(site):
    worker = site.connect("worker", **KEPT)
    assert worker.subscribe("$share/g/jobs") == worker.subscribe("a/b") == [0]
    for _ in range(3):
        assert "MQTT client worker" in site.segue("route", "--topic", "a/b")
    assert "MQTT group $share/g/jobs" in site.segue("route", "--topic", "jobs")


def test_routes_traces_and_consumers_name_topics(site):
    dashboard, pump = site.connect("dashboard"), site.connect("pump")
    dashboard.subscribe("plant/#", qos=1)
    pump.subscribe("plant/+/cmd", "fw/+/url", qos=1)
    user, password = site.cluster.login
    with stomp_client.Client(site.cluster.address("r2", "stomp"), login=user, passcode=password) as browser:
        browser.subscribe("/topic/news.*")
        assert "(/topic/news.*)" in site.segue("consumer", "list")
        assert "/topic/news.*" in [one.get("destination") for one in site.cluster.get("consumers")]
        eventually(lambda: site.json("route", "--topic", "#")["queues"] == 3)

    def clients(topic, code=0):
        return sorted({step["client_id"] for step in site.json("route", "--topic", topic, code=code)["steps"][1:]})

    assert clients("plant/7/cmd") == clients("+/7/+") == ["dashboard", "pump"]
    assert (clients("fw/1.2/url"), clients("fw/1.2/#"), clients("+/7/x"), clients("x/#", 3)) == (
        ["pump"], ["pump"], ["dashboard"], [])
    assert "subscription 'plant/+/cmd' -> MQTT client pump\n" in site.segue("route", "amq.topic", "plant/7/cmd")
    assert "discarded" in site.segue("route", "--topic", "plant.7", code=3)

    terms, events = {"topic": "fw/+/url"}, []
    terms["id"] = site.cluster.api("POST", "trace/%2F", terms).json["id"]
    for topic in ("plant/7/cmd", "fw/1/2/url", "fw/1.2/url"):
        dashboard.publish(topic, qos=1)
    pump.messages(2)

    def traced():
        events.extend(site.cluster.api("POST", "trace/%2F", terms).json["events"])
        return {(one["kind"], one.get("client_id")) for one in events} >= {("publish", None), ("deliver", "pump")}

    eventually(traced)
    assert {one["topic"] for one in events} == {"fw/1.2/url"}
    site.segue("trace", "--topic", "quiet/#", "--for", "1ms", code=3)


def test_a_refusal_is_shown_although_the_device_gets_no_reason(site):
    site.add_user("viewer", ".*")
    site.add_user("pump", ".*")
    site.connect("kept", "pump", **KEPT).disconnect()
    site.cluster.api("PUT", "user-limits/pump/max-connections", {"value": 1})
    first = site.connect("first", "pump")
    for client_id in "kept", "new":
        with pytest.raises(Closed):
            site.connect(client_id, "pump", **KEPT)
        assert "connection limit (1) is reached" in site.segue("mqtt", "show", client_id)
        site.cluster.wait_for_log("r2", f"event=client_refused .*client={client_id} .*connection limit")
    site.cluster.api("GET", "mqtt/%2F/clients/new", login=("viewer", "viewer"), status=404)
    site.cluster.api("DELETE", "mqtt/%2F/clients/new", status=404)
    site.segue("mqtt", "delete", "new", "--yes", code=1)
    first.disconnect()
    site.connect("kept", "pump", **KEPT).disconnect()
    assert "limit" not in site.segue("mqtt", "show", "kept")
