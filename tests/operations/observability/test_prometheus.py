"""Checks the metrics, the alert rules and the dashboard with a real Prometheus."""

import json
import re
import subprocess
from collections import Counter
from pathlib import Path
from urllib.parse import urlencode

import pytest
import yaml

from cluster import SOURCE, TIMEOUT, Cluster, eventually, fetch
from monitoring import MONITORING, Scrape, publish, request, wait_for

pytestmark = pytest.mark.slow  # needs Prometheus

AWKWARD_NAME = 'a "quoted" \\ {näme}'
ALERTS = [rule for group in yaml.safe_load((MONITORING / "alerts.yaml").read_text())["groups"]
          for rule in group["rules"]]
DASHBOARD = json.loads((MONITORING / "dashboard.json").read_text())
PANELS = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
VARIABLES = {variable["name"]: variable for variable in DASHBOARD["templating"]["list"]}
JOB = yaml.safe_load((MONITORING / "prometheus.yaml").read_text())["scrape_configs"][0]["job_name"]


def expand(expression, **selected):
    """Replaces the dashboard's variables as Grafana does. A variable that is not selected has the value All."""
    values = {name: variable.get("allValue") for name, variable in VARIABLES.items()}
    values |= {"job": JOB, "__rate_interval": "1m"} | selected
    return re.sub(r"\$(\w+)", lambda match: values[match[1]], expression)


def promtool(*arguments, stdin=""):
    result = subprocess.run(["promtool", *arguments], input=stdin, text=True, cwd=MONITORING,
                            capture_output=True, timeout=TIMEOUT)
    assert result.returncode == 0, result.stdout + result.stderr


class Prometheus:
    """A server with the shipped configuration, which scrapes `cluster` on a free port."""

    def __init__(self, cluster):
        config = yaml.safe_load((MONITORING / "prometheus.yaml").read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config["rule_files"] = [str(MONITORING / name) for name in config["rule_files"]]
        config["scrape_configs"][0]["static_configs"][0]["targets"] = [
            cluster.address(member, "metrics") for member in cluster.processes]
        directory = cluster.directory
        (directory / "prometheus.yaml").write_text(json.dumps(config))
        with open(directory / "prometheus.log", "w") as log:
            cluster.processes["prometheus"] = subprocess.Popen(
                ["prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb",
                 "--web.listen-address=127.0.0.1:0"], cwd=directory, stderr=log)
        self.address = cluster.wait_for_log("prometheus", r'"Listening on" address=(\S+)\n')[1]
        cluster.wait_for_log("prometheus", "Server is ready")

    def get(self, path, **parameters):
        response = fetch(self.address, "GET", f"/api/v1/{path}?{urlencode(parameters)}")
        assert response.status == 200, (parameters, response.body)
        return response.json["data"]

    def query(self, expression):
        result = self.get("query", query=expression)["result"]
        return [float(series["value"][1]) for series in result]


@pytest.fixture(scope="module", name="cluster")
def busy_cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("prometheus") / "cluster", replicas=2)
    try:
        cluster.start_all()
        cluster.segue("queue", "declare", AWKWARD_NAME)
        publish(cluster, AWKWARD_NAME, 25)
        # A queue has a series for each kind of discard that has occurred.
        cluster.segue("queue", "declare", "lossy", "-a", "x-message-ttl=0", "-a", "x-dead-letter-exchange=missing")
        publish(cluster, "lossy", 1)
        wait_for(cluster, "segue_queue_discarded_messages_total", 1, queue="lossy")
        yield cluster
    finally:
        cluster.close()


@pytest.fixture(scope="module")
def prometheus(cluster):
    server = Prometheus(cluster)
    eventually(lambda: server.query("count(rate(segue_ready[1m]))") == [3])
    return server


def test_promtool_accepts_the_metrics(cluster):
    for member in "r1", "n1", "n2":
        promtool("check", "metrics", stdin=request(cluster, member, "/metrics")[1])


def test_the_reference_lists_exactly_the_exported_metrics(cluster):
    scrape = Scrape(cluster, "r1", "n1", "n2")
    page = (SOURCE / "docs/reference/metrics.md").read_text()
    rows = re.findall(r"^\| `(\w+)` \| (counter|gauge|histogram) \|(.*?)\|", page, re.M)
    assert sorted(row[:2] for row in rows) == sorted(scrape.types.items())
    for name, _, labels in rows:
        if name == "segue_router_memory_holder_bytes":
            continue  # it has series only during an alarm, which test_flow_control.py raises
        exported = {label for found, _ in scrape.select(name) for label in found}
        assert exported - {"member"} == set(re.findall(r"`(\w+)`", labels)), name


def test_prometheus_reads_the_values(prometheus):
    label = json.dumps(AWKWARD_NAME)
    assert prometheus.query(f"segue_queue_ready_messages{{queue={label}}}") == [25]
    assert prometheus.query("sum(segue_router_confirmed_messages_total)") == [26]


def test_every_dashboard_query_returns_data(prometheus):
    assert VARIABLES["job"]["query"] == "label_values(segue_info, job)"
    assert prometheus.get("label/job/values", **{"match[]": "segue_info"}) == [JOB]
    for panel in PANELS:
        assert panel["targets"]
        for target in panel["targets"]:
            assert prometheus.query(expand(target["expr"])), target["expr"]


def test_every_panel_has_a_description():
    assert [panel["title"] for panel in PANELS if not panel.get("description")] == []


def test_the_queue_panels_obey_the_variables(prometheus):
    def choices(name, **selected):
        selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", VARIABLES[name]["query"]).groups()
        return set(prometheus.get(f"label/{label}/values", **{"match[]": expand(selector, **selected)}))

    assert choices("vhost") == {"/"}
    assert choices("queue") == {AWKWARD_NAME, "lossy"}
    assert choices("queue", vhost="other") == set()
    queries = [target["expr"] for panel in PANELS for target in panel["targets"] if "segue_queue_" in target["expr"]]
    assert any("segue_queue_consumers" in query for query in queries)
    for query in queries:
        assert len(prometheus.query(expand(query))) == 2, query
        assert len(prometheus.query(expand(query, vhost="/", queue="lossy"))) == 1, query
        assert not prometheus.query(expand(query, vhost="other")), query


def test_the_dashboard_shows_the_alarms_of_the_console(make_cluster):
    cluster = make_cluster(nodes=3, routers=2, replicas=2)
    prometheus = Prometheus(cluster)
    queries = {panel["title"]: expand(panel["targets"][0]["expr"]) for panel in PANELS}
    eventually(lambda: prometheus.query(queries["Alarms"]) == [0])
    assert prometheus.query(queries["Stalled consumers"]) == [0]
    cluster.kill("n3")
    # Both routers must report the alarm, or a query that counts it twice could pass.
    eventually(lambda: prometheus.query('segue_router_cluster_alarms{alarm="node_down"}') == [1, 1])

    def agrees():
        alarms = Counter(alarm["resource"] for alarm in cluster.get("overview")["alarms"])
        kinds = {series["metric"]["alarm"]: int(series["value"][1])
                 for series in prometheus.get("query", query=queries["Alarms by kind"])["result"]}
        return +Counter(kinds) == alarms and prometheus.query(queries["Alarms"]) == [alarms.total()]

    eventually(agrees)


@pytest.mark.parametrize("alert", ALERTS, ids=lambda alert: alert["alert"])
def test_an_alert_uses_exported_series_and_links_to_the_runbook(prometheus, alert):
    selectors = re.findall(r"\b(?:up|segue_\w+|process_\w+)\b(?:\{.*?\})?", alert["expr"])
    assert selectors
    for selector in selectors:
        assert prometheus.query(selector), selector
    prometheus.query(alert["expr"])
    page, anchor = alert["annotations"]["runbook_url"].split("#")
    assert anchor == alert["alert"].lower()
    assert f"\n## {alert['alert']}\n" in (SOURCE / page).read_text()


def test_every_alert_is_loaded_and_has_a_passing_unit_test(prometheus):
    names = {alert["alert"] for alert in ALERTS}
    assert {rule["name"] for rule in prometheus.get("rules")["groups"][0]["rules"]} == names
    unit_tests = Path(__file__).with_name("alerts.test.yaml")
    tests = yaml.safe_load(unit_tests.read_text())["tests"]
    assert names == {case["alertname"] for test in tests for case in test["alert_rule_test"]
                     if "exp_alerts" in case}
    promtool("test", "rules", unit_tests)
