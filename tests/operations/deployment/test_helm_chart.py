"""Renders the Helm chart, and runs its setup script with the real programs.

tests/deploy/kubernetes-test.sh installs the chart.
"""

import base64
import json
import os
import re
import shutil
import subprocess

import pytest
import yaml
from cryptography import x509

from cluster import BIN, SOURCE, TIMEOUT

pytestmark = pytest.mark.slow  # needs Helm

CHART = SOURCE / "deploy/helm/segue"
HA = ("--values", CHART / "values-ha.yaml")
WORKLOADS = {"nodes": "StatefulSet/segue-node", "routers": "Deployment/segue-router", "etcd": "StatefulSet/segue-etcd"}
DEFINITIONS = {"queues": [{"name": "orders", "arguments": {"x-max-length-bytes": 10**9}}],
               "users": [{"name": "autoscaler", "password_hash": "", "tags": ["monitoring"]}]}
ONE_COPY = ("--set", "replication.factor=1")
# Renders the objects that the chart rendered by default when that was one copy, without a replication section.
OLD_DEFAULT = ("--set", "etcd.replicas=0")
EXISTING_ETCD = ("--set", "etcd.endpoints={https://etcd:2379}")
OWN_KEYS = ("--set", "secret.name=mine")

# Stands in for the API server. It stores each Secret in a file, unless that exists. The file `claim` has the status of
# the first node's volume.
FAKE_CURL = """#!/usr/bin/python3
import json, pathlib, sys
if sys.argv[-1].endswith("/messaging/persistentvolumeclaims/data-segue-node-0"):
    sys.exit(print((pathlib.Path(__file__).parent.parent / "claim").read_text(), end=""))
secret = json.load(sys.stdin)
file = pathlib.Path(__file__).parent.parent / "created" / secret["metadata"]["name"]
print(409 if file.exists() else 201, end="")
if not file.exists():
    file.write_text(json.dumps(secret["data"]))
"""


@pytest.fixture(scope="module")
def helm():
    """Returns the path of Helm. Debian has no package of it."""
    prefix = SOURCE / "build/helm"
    if found := shutil.which("helm") or shutil.which("helm", path=prefix / "bin"):
        return found
    if not shutil.which("micromamba"):
        pytest.skip("needs helm or micromamba on PATH")
    subprocess.run(["micromamba", "create", "--yes", "--prefix", prefix, "--channel", "conda-forge", "kubernetes-helm"],
                   check=True, timeout=400)
    return prefix / "bin/helm"


@pytest.fixture
def render(helm):
    """Returns a function that renders the chart, and returns its objects by KIND/NAME."""
    def run(*options, **values):
        command = [helm, "template", "segue", CHART, "--namespace", "messaging", "--set", "image.repository=image",
                   "--values", "-", *options]
        result = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, timeout=TIMEOUT)
        if result.returncode != 0:
            raise ValueError(result.stderr)
        objects = filter(None, yaml.safe_load_all(result.stdout))
        return {f"{item['kind']}/{item['metadata']['name']}": item for item in objects}
    return run


def pod(objects, name):
    return objects[name]["spec"]["template"]


def container(objects, name):
    return pod(objects, name)["spec"]["containers"][0]


def configuration(objects):
    return yaml.safe_load(objects["ConfigMap/segue"]["data"]["cluster.yaml"])


class Setup:
    """Runs the setup Job's script in a directory that stands in for /etc/segue.

    `config_map` is the data of the release's ConfigMap, or empty if that does not exist.
    """

    def __init__(self, root):
        self.root, self.config_map = root, {}
        (root / "claim").write_text("404")
        for name in ("bin", "created"):
            (root / name).mkdir()
        (root / "bin/curl").write_text(FAKE_CURL)
        (root / "bin/curl").chmod(0o755)

    def run(self, objects):
        etc = self.root / "etc"
        shutil.rmtree(etc, ignore_errors=True)
        job = container(objects, "Job/segue-setup")
        for mount in job["volumeMounts"]:
            (etc / mount["mountPath"].removeprefix("/etc/segue/")).mkdir(parents=True)
        for name, data in objects["Secret/segue-setup"]["data"].items():
            (etc / "config" / name).write_text(base64.b64decode(data).decode().replace("/etc/segue", str(etc)))
        self._mount_optional_volumes(pod(objects, "Job/segue-setup")["spec"]["volumes"], etc)
        environment = {**os.environ, "PATH": f"{self.root}/bin:{BIN}:{os.environ['PATH']}",
                       **{entry["name"]: entry["value"] for entry in job["env"]}}
        return subprocess.run([word.replace("/etc/segue", str(etc)) for word in job["command"]], env=environment,
                              capture_output=True, text=True, timeout=TIMEOUT)

    def _mount_optional_volumes(self, volumes, etc):
        for volume in volumes:
            if volume.get("configMap") == {"name": "segue", "optional": True}:
                for name, text in self.config_map.items():
                    (etc / volume["name"] / name).write_text(text)
            elif (secret := volume.get("secret", {})).get("optional"):
                for item in secret["items"]:
                    if item["key"] in self.secrets().get(secret["secretName"], {}):
                        (etc / volume["name"] / item["path"]).touch()

    def apply(self, objects):
        """Applies the output of `helm template` as Argo CD does: first the Job, and the rest only if that succeeds."""
        result = self.run(objects)
        assert result.returncode == 0, result.stderr
        self.create(objects)

    def create(self, objects):
        self.config_map = objects["ConfigMap/segue"]["data"]
        (self.root / "claim").write_text("200")

    def apply_old_release(self, objects):
        """Applies a release of a chart that did not require a replication factor."""
        self.create(objects)
        self.apply(objects)

    def refusal(self, objects):
        """Returns the reason of a Job that must fail without creating anything."""
        before, result = self.secrets(), self.run(objects)
        assert result.returncode == 78 and self.secrets() == before, result.stderr
        return result.stderr

    def secrets(self):
        return {file.name: json.loads(file.read_text()) for file in (self.root / "created").iterdir()}


@pytest.fixture
def job(tmp_path):
    return Setup(tmp_path)


@pytest.mark.parametrize("role", WORKLOADS)
def test_the_pods_of_each_role_can_be_customized(render, role):
    volume, mount = {"name": "ca", "configMap": {"name": "ca"}}, {"name": "ca", "mountPath": "/etc/segue/ca"}
    variable = {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "token", "key": "token"}}}
    spread = {"topologyKey": "rack", "maxSkew": 2, "whenUnsatisfiable": "DoNotSchedule"}
    plain = render(*HA)
    objects = render(*HA, **{role: {
        "podLabels": {"tier": 1, "app.kubernetes.io/name": "other"}, "podAnnotations": {"prometheus.io/scrape": False},
        "priorityClassName": "high", "topologySpread": [spread], "extraEnv": [variable], "extraVolumes": [volume],
        "extraVolumeMounts": [mount]}})

    name = WORKLOADS[role]
    changed, selector = pod(objects, name), objects[name]["spec"]["selector"]
    assert changed["metadata"]["labels"] == {"tier": "1", **selector["matchLabels"]}
    assert changed["metadata"]["annotations"]["prometheus.io/scrape"] == "false"
    assert changed["spec"]["priorityClassName"] == "high"
    assert changed["spec"]["topologySpreadConstraints"] == [{**spread, "labelSelector": selector}]
    assert changed["spec"]["volumes"] == pod(plain, name)["spec"]["volumes"] + [volume]
    assert container(objects, name)["volumeMounts"] == container(plain, name)["volumeMounts"] + [mount]
    assert container(objects, name)["env"] == container(plain, name)["env"] + [variable]
    assert all(objects[other] == plain[other] for other in WORKLOADS.values() if other != name)
    assert (volume in pod(objects, "Job/segue-setup")["spec"]["volumes"]) == (role == "nodes")
    with pytest.raises(ValueError, match="extraVolume"):
        render(**{role: {"extraVolume": [volume]}})


@pytest.mark.parametrize("options, values, tag", [
    (("--set", "image.tag=1"), {}, "1"), (("--set", "image.tag=0"), {}, "0"), (("--set", "image.tag=1.10"), {}, "1.10"),
    ((), {"image": {"tag": 20270101}}, "20270101"), ((), {}, "latest")])
def test_every_pod_runs_the_one_image(render, options, values, tag):
    objects = render(*HA, *options, **values)
    assert {container(objects, name)["image"] for name in [*WORKLOADS.values(), "Job/segue-setup"]} == {f"image:{tag}"}


@pytest.mark.parametrize("role", WORKLOADS)
def test_each_role_takes_further_containers_and_an_update_strategy(render, role):
    extra, strategy = {"name": "extra", "image": "other"}, {"type": "Recreate" if role == "routers" else "OnDelete"}
    values = {"extraContainers": [extra], "extraInitContainers": [extra], "updateStrategy": strategy}
    spec = render(*HA, **{role: values})[WORKLOADS[role]]["spec"]
    assert spec["strategy" if role == "routers" else "updateStrategy"] == strategy
    assert spec["template"]["spec"]["containers"][1:] == spec["template"]["spec"]["initContainers"][-1:] == [extra]


def test_a_digest_and_common_labels_reach_everything(render):
    digest = "sha256:" + "a" * 64
    objects = render(*HA, image={"digest": digest}, commonLabels={"team": 7}, prometheusRule={"enabled": True},
                     service={"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]})
    for name, item in objects.items():
        assert item["metadata"]["labels"]["team"] == "7", name
        if "template" in item.get("spec", {}):
            assert pod(objects, name)["metadata"]["labels"]["team"] == "7"
            assert container(objects, name)["image"] == f"image:latest@{digest}"
            assert "team" not in item["spec"].get("selector", {}).get("matchLabels", {})
    assert objects["Service/segue"]["spec"]["loadBalancerSourceRanges"] == ["10.0.0.0/8"]
    assert objects["PrometheusRule/segue"]["spec"] == yaml.safe_load((SOURCE / "deploy/monitoring/alerts.yaml").read_text())


def test_the_network_policies_admit_the_calls_of_etcd_members_and_of_the_scaling_jobs(render):
    objects = render(*HA, networkPolicy={"clients": [], "management": [], "monitoring": []})

    def ports(target, source):
        labels = pod(objects, source)["metadata"]["labels"].items()
        return {port["port"] for rule in objects[f"NetworkPolicy/{target}"]["spec"]["ingress"] for port in rule["ports"]
                if rule["from"][0]["podSelector"]["matchLabels"].items() <= labels}

    assert ports("segue-etcd", WORKLOADS["etcd"]) == {2379, 2380}
    assert ports("segue-etcd", WORKLOADS["nodes"]) == {2379}
    assert ports("segue-etcd", WORKLOADS["routers"]) == set()
    assert ports("segue-router", "Job/segue-drain") == ports("segue-router", "Job/segue-grow") == {5680, 15692}


@pytest.mark.parametrize("shutdown, seconds", [("10s", 60), ("5m", 330)])
def test_a_router_gets_the_time_that_its_shutdown_may_take(render, shutdown, seconds):
    objects = render(config={"timeouts": {"shutdown": shutdown}})
    assert pod(objects, WORKLOADS["routers"])["spec"]["terminationGracePeriodSeconds"] == seconds


def test_the_command_in_the_pod_of_a_node_reaches_routers_that_are_not_ready(render):
    objects = render(service={"type": "LoadBalancer"})
    environment = {entry["name"]: entry.get("value") for entry in container(objects, "StatefulSet/segue-node")["env"]}
    assert environment["SEGUE_ROUTER"] == "tcp://segue:5680,tcp://segue-router:5680"
    service = objects["Service/segue-router"]["spec"]
    assert service["publishNotReadyAddresses"] and "type" not in service
    assert service["selector"] == objects["Service/segue"]["spec"]["selector"]


def test_zones_come_only_from_the_machines(render):
    with pytest.raises(ValueError, match="nodes.zoneLabel"):
        render(nodes={"zones": ["a", "b", "c"]})


def test_the_values_of_a_release_with_two_images_are_accepted(render):
    objects = render(*HA, etcd={"image": {"repository": "old", "tag": "1"}, "tlsSecret": "mine"})
    for name in ("StatefulSet/segue-node", "StatefulSet/segue-etcd"):
        volumes = pod(objects, name)["spec"]["volumes"]
        assert "mine" in [volume["secret"]["secretName"] for volume in volumes if "secret" in volume]


def test_pods_of_other_namespaces_reach_the_management_api_by_default(render):
    objects = render(service={"type": "LoadBalancer"})
    config = configuration(objects)
    assert config["routers"][0]["http_listen"] == "[::]:15672"
    assert config["security"]["require_login"]
    for host in ("segue-console.messaging", "segue-console.messaging.svc.cluster.local"):
        assert host in config["http"]["allowed_hosts"]
    assert [port["port"] for port in objects["Service/segue-console"]["spec"]["ports"]] == [15672, 15692]
    assert "type" not in objects["Service/segue-console"]["spec"]
    assert 15672 not in [port["port"] for port in objects["Service/segue"]["spec"]["ports"]]

    def open_ports(objects):
        return [port["port"] for rule in objects["NetworkPolicy/segue-router"]["spec"]["ingress"]
                if rule.get("from") in (None, [], [{"namespaceSelector": {}}]) for port in rule["ports"]]
    assert open_ports(objects) == [15671, 15672]
    assert open_ports(render(networkPolicy={"management": []})) == []


def test_a_certificate_closes_the_plain_port_of_the_management_api(render):
    objects = render(console={"tlsSecret": "console"})
    assert configuration(objects)["routers"][0]["http_listen"] == "127.0.0.1:15672"
    assert [port["port"] for port in objects["Service/segue-console"]["spec"]["ports"]] == [15671, 15692]


@pytest.mark.parametrize("values, secret, expected", [
    ({}, "console", {}),
    ({"mqtt": {"enabled": True}, "stomp": {"websocket": True}}, "", {"mqtt": 1883, "web-stomp": 15674}),
    ({"mqtt": {"websocket": True}, "stomp": {"enabled": True}}, "", {"web-mqtt": 15675, "stomp": 61613}),
    (dict.fromkeys(("mqtt", "stomp"), {"enabled": True, "websocket": True}), "console",
     {"mqtts": 8883, "web-mqtts": 15676, "stomps": 61614, "web-stomps": 15673}),
    ({"mqtt": {"enabled": True, "plain": True}}, "console", {"mqtt": 1883, "mqtts": 8883})])
def test_optional_listeners_are_configured_exposed_and_admitted(render, job, values, secret, expected):
    objects = render(**values, console={"tlsSecret": secret})
    is_optional = re.compile("mqtt|stomp").search
    assert {key: value for key, value in configuration(objects)["routers"][0].items() if is_optional(key)} == {
        name.replace("-", "_") + "_listen": f"[::]:{port}" for name, port in expected.items()}
    for ports, key in ((objects["Service/segue"]["spec"]["ports"], "port"),
                       (container(objects, WORKLOADS["routers"])["ports"], "containerPort")):
        assert {port["name"]: port[key] for port in ports if is_optional(port["name"])} == expected
    clients = objects["NetworkPolicy/segue-router"]["spec"]["ingress"][1]
    assert {port["port"] for port in clients["ports"]} == {5671, 5672, 5680, 15671, 15672, *expected.values()}
    result = job.run(objects)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("definitions", [DEFINITIONS, yaml.safe_dump(DEFINITIONS)], ids=["mapping", "text"])
def test_definitions_reach_only_the_nodes(render, job, definitions):
    plain, objects = render(), render(definitions=definitions)
    assert yaml.safe_load(base64.b64decode(objects["Secret/segue-definitions"]["data"]["definitions"])) == DEFINITIONS
    assert job.run(objects).returncode == 0
    for name in ("ConfigMap/segue", "Deployment/segue-router"):
        assert objects[name] == plain[name]
    nodes = "StatefulSet/segue-node"
    assert pod(objects, nodes)["metadata"] != pod(render(definitions={"queues": []}), nodes)["metadata"]


@pytest.mark.parametrize("options", [(), HA, ("--set", "secret.name=mine")], ids=["default", "ha", "own-secret"])
@pytest.mark.parametrize("values, reason", [
    ({"config": {"limits": {"max_sesions": 5}}}, "max_sesions"),
    ({"config": {"oauth": {"isuer": "https://login.example.com"}}}, "isuer"),
    ({"definitions": {"queus": []}}, "queus")], ids=["node", "router", "definitions"])
def test_the_setup_job_refuses_a_mistyped_key(render, job, options, values, reason):
    objects = render(*options, **values)
    assert objects["Job/segue-setup"]["metadata"]["annotations"]["helm.sh/hook"] == "pre-install,pre-upgrade"
    result = job.run(objects)
    assert result.returncode == 78 and reason in result.stderr
    assert job.secrets() == {}


def test_the_check_needs_the_variables_of_the_nodes_but_no_files_of_the_routers(render, job):
    config = {"oauth": {"issuer": "${ISSUER}", "resource_server_id": "segue", "ca_file": "/etc/segue/ca/provider.crt"},
              "tls": {"client_ca_file": "/etc/segue/ca/clients.crt"}}
    nodes = {"extraEnv": [{"name": "ISSUER", "value": "https://login.example.com"}]}
    result = job.run(render(config=config, nodes=nodes, console={"tlsSecret": "console"}))
    assert result.returncode == 0, result.stderr


def test_turning_on_replication_adds_a_certificate_and_keeps_the_keys(render, job):
    job.apply(render(*ONE_COPY))
    first = job.secrets()
    assert {name: set(files) for name, files in first.items()} == {
        "segue": {"admin-password", "cluster.key", "cluster.key.pub", "router.key", "router.key.pub"}}

    objects = render(*HA)
    assert job.run(objects).returncode == 0
    second = job.secrets()
    assert second["segue"] == first["segue"]
    assert set(second["segue-etcd"]) == {"ca.crt", "tls.crt", "tls.key"}
    certificate = x509.load_pem_x509_certificate(base64.b64decode(second["segue-etcd"]["tls.crt"]))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    endpoints = configuration(render(*HA, "--set", "etcd.replicas=5"))["replication"]["etcd"]["endpoints"]
    assert [f"https://{name}:2379" for name in names.get_values_for_type(x509.DNSName)] == endpoints

    assert job.run(objects).returncode == 0
    assert job.secrets() == second


def test_a_new_release_has_three_replicas_and_fits_on_one_machine(render, job):
    objects = render()
    replication = configuration(objects)["replication"]
    assert replication["factor"] == len(replication["etcd"]["endpoints"]) == 3
    assert objects[WORKLOADS["etcd"]]["spec"]["replicas"] == 3
    assert {"NetworkPolicy/segue-etcd", "PodDisruptionBudget/segue-etcd"} <= set(objects)
    assert not [name for name in objects if name.startswith("ClusterRole")]
    for name in WORKLOADS.values():
        constraints = pod(objects, name)["spec"]["topologySpreadConstraints"]
        assert [constraint["whenUnsatisfiable"] for constraint in constraints] == ["ScheduleAnyway"]
    job.apply(objects)
    assert set(job.secrets()) == {"segue", "segue-etcd"}
    job.apply(render(nodes={"replicas": 5}))
    job.config_map = {}  # `helm uninstall`
    job.apply(objects)


@pytest.mark.parametrize("options", [OLD_DEFAULT, EXISTING_ETCD, ("--set", "nodes.replicas=2")], ids=lambda o: o[1])
def test_one_copy_on_several_nodes_is_a_choice_but_existing_releases_keep_it(render, job, options):
    objects = render(*options)
    assert configuration(objects).get("replication", {}).get("factor", 1) == 1 and WORKLOADS["etcd"] not in objects
    assert "replication.factor=1" in job.refusal(objects)
    chosen = render(*options, *ONE_COPY)
    assert configuration(chosen)["replication"]["factor"] == 1 and WORKLOADS["etcd"] not in chosen
    assert job.run(chosen).returncode == 0

    shutil.rmtree(job.root / "created")
    (job.root / "created").mkdir()
    job.apply_old_release(objects)
    job.apply(objects)
    job.config_map = {}  # the guide's restore uninstalls the release, and installs it with the same values
    job.apply(objects)


def test_a_single_node_needs_no_replication_factor(render, job):
    objects = render(nodes={"replicas": 1})
    assert "replication" not in configuration(objects)
    job.apply(objects)


@pytest.mark.parametrize("old, new", [
    (OLD_DEFAULT, ()), ((*OLD_DEFAULT, *OWN_KEYS), OWN_KEYS), (("--set", "nodes.replicas=2"), ()),
    (("--set", "etcd.replicas=3", *ONE_COPY), ("--set", "etcd.replicas=3"))],
    ids=["default", "own-keys", "third-node", "own-etcd"])
def test_an_upgrade_converts_a_release_only_if_asked(render, job, old, new):
    job.apply_old_release(before := render(*old))
    assert "replication.factor=1 to keep" in job.refusal(render(*new))
    job.apply(kept := render(*new, *ONE_COPY))
    assert set(kept) == set(before)
    assert "replication.factor=3 to change" in job.refusal(render(*new))
    job.apply(render(*new, "--set", "replication.factor=3"))
    job.apply(render(*new))


@pytest.mark.parametrize("keys", [(), OWN_KEYS], ids=["generated-keys", "own-keys"])
def test_a_new_release_does_not_convert_the_volumes_of_an_uninstalled_one(render, job, keys):
    job.apply_old_release(render(*OLD_DEFAULT, *keys))
    job.config_map = {}
    assert "replication.factor=1 to keep" in job.refusal(render(*keys))
    job.apply(render(*keys, *ONE_COPY))


def test_a_release_with_its_own_keys_must_be_able_to_look_for_old_volumes(render, job):
    objects = render(*OWN_KEYS)
    assert {"apiGroups": [""], "resources": ["persistentvolumeclaims"], "resourceNames": ["data-segue-node-0"],
            "verbs": ["get"]} in objects["Role/segue-setup"]["rules"]
    (job.root / "claim").write_text("403")
    assert "replication.factor" in job.refusal(objects)
    (job.root / "claim").write_text("404")
    job.apply(objects)


@pytest.mark.parametrize("has_run", [False, True])
def test_a_job_that_runs_after_the_other_objects_are_applied_converts_nothing(render, job, has_run):
    if has_run:
        job.apply_old_release(render(*OLD_DEFAULT))
    job.create(objects := render())  # `kubectl apply` ignores the hooks' order
    assert job.run(objects).returncode == (78 if has_run else 0)
    # Neither etcd nor a changed node starts without this Secret.
    assert ("segue-etcd" in job.secrets()) != has_run


@pytest.mark.parametrize("running", [{}, {"cluster-protocol": "4"}], ids=["unrecorded", "older"])
def test_an_upgrade_to_another_cluster_protocol_is_refused_until_the_release_is_uninstalled(render, job, running):
    job.apply(objects := render())
    source = (SOURCE / "common/zmq/cluster_protocol.h").read_text()
    assert f"kClusterProtocolVersion = {job.config_map['cluster-protocol']};" in source
    job.config_map = {"cluster.yaml": job.config_map["cluster.yaml"], **running}
    assert "upgrade-all-at-once" in job.refusal(objects)
    job.config_map = {}
    job.apply(objects)


def test_an_upgrade_does_not_drop_the_replicas_by_itself(render, job):
    job.apply(render())
    for options in OLD_DEFAULT, ONE_COPY, ("--set", "nodes.replicas=2"):
        assert "etcd.replicas" in job.refusal(render(*options))
    assert "replication.factor=3 to keep" in job.refusal(render(*EXISTING_ETCD))
    job.apply(render(nodes={"replicas": 2}, replication={"factor": 2}))
    job.apply(render(*ONE_COPY, etcd={"replicas": 3}))


def test_the_setup_job_needs_no_role_if_the_secrets_exist(render, job):
    objects = render(*HA, "--set", "nodes.zoneLabel=", secret={"name": "mine"}, etcd={"tlsSecret": "mine-too"},
                     serviceAccount={"name": "mine"})
    assert not [name for name in objects if "Role" in name or "ServiceAccount" in name]
    assert {pod(objects, name)["spec"]["serviceAccountName"] for name in WORKLOADS.values()} == {"mine"}
    assert job.run(objects).returncode == 0
    assert job.secrets() == {}


@pytest.mark.parametrize("address, host", [("10.0.0.1", "10.0.0.1"), ("fd00::1", "[fd00::1]")])
def test_a_router_accepts_the_address_of_its_pod(render, tmp_path, address, host):
    (tmp_path / "segue-router").write_text('#!/bin/sh\necho "$SEGUE_ROUTER_ADDRESS" "$4"')
    (tmp_path / "segue-router").chmod(0o755)
    variables = {"PATH": f"{tmp_path}:/bin", "SEGUE_ROUTER_ADDRESS": address, "SEGUE_ROUTER_ID": "r"}
    command = container(render(), WORKLOADS["routers"])["command"]
    assert subprocess.check_output(command, env=variables, text=True) == f"{host} r\n"


@pytest.mark.parametrize("config, path", [({}, "/"), ({"http": {"path_prefix": "/segue"}}, "/segue")])
def test_the_ingress_follows_the_path_prefix(render, config, path):
    objects = render(ingress={"enabled": True, "host": "example.com", "tlsSecret": "tls"}, config=config)
    ingress = next(item for name, item in objects.items() if name.startswith("Ingress/"))
    assert ingress["spec"]["rules"][0]["http"]["paths"][0]["path"] == path


@pytest.mark.parametrize("value", ["off", False, "10m"])
def test_automatic_moves_can_be_set(render, job, value):
    objects = render(config={"moves": {"automatic": value}})
    assert configuration(objects)["moves"] == {"automatic": value}
    result = job.run(objects)
    assert result.returncode == 0, result.stderr
