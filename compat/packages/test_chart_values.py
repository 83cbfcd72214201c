"""What the values of the Helm chart render, and whether a node accepts the result."""

import json
import subprocess
import urllib.request

import pytest
from packages.helm import RenderError, pod_properties, render
from service.monitoring import HTTP, get

from harness import ports
from harness.command import Zoolog
from harness.paths import ROOT

SELECTOR = {"app.kubernetes.io/name": "zoolog", "app.kubernetes.io/instance": "shop"}
EXTERNAL = {"enabled": True, "protocol": "PLAINTEXT"}


def pod(objects):
    return objects["StatefulSet"]["spec"]["template"]["spec"]


@pytest.fixture
def settings_of(tmp_path):
    """Runs the command of pod 2 up to the start of the node, and returns its settings after `zoolog config check`."""
    def run(objects, **variables):
        text = pod_properties(objects, tmp_path, **variables).read_text()
        local = ["--override", f"log.dirs={tmp_path / 'data'}", "--override", "controller.quorum.voters=2@localhost:9093"]
        Zoolog()("config", "check", tmp_path / "all.properties", *local)
        return dict(line.split("=", 1) for line in text.splitlines())

    return run


def test_settings_with_dots_lists_and_large_numbers(settings_of):
    given = {"num.partitions": 2, "log.cleanup.policy": ["compact", "delete"], "log.retention.ms": 86400000,
             "auto.create.topics.enable": False, "super.users": "User:a;\\\n  User:b\n"}
    settings = settings_of(render("--set", "settings.num.partitions=3,settings.min.insync.replicas=1", settings=given))
    assert [settings[key] for key in given] == ["3", "compact,delete", "86400000", "false", "User:a;User:b"]
    assert (settings["min.insync.replicas"], settings["node.id"]) == ("1", "2")


@pytest.mark.parametrize(("values", "named"), [
    ({"replicaCount": 5}, "replicaCount"),
    ({"persistence": {"size": "1Ti"}}, "persistence"),
    ({"spread": {"zone": "required"}}, "zone"),
    ({"external": {"enabled": True}}, "external.protocol"),
    ({"external": EXTERNAL}, "external.domain"),
    ({"external": {**EXTERNAL, "type": "NodePort", "sourceRanges": ["192.0.2.0/24"]}, "networkPolicy": {"enabled": False}},
     "sourceRanges"),
    ({"rack": {"names": ["a"]}}, "rack.names"),
    ({"settings": {"admin.forceHttps": True, "admin.needClientAuth": True}}, "portUnification"),
])
def test_values_that_would_not_work_are_rejected(values, named):
    with pytest.raises(RenderError, match=named):
        render(**values)


def test_unknown_values_that_the_released_chart_accepted_are_reported():
    objects, defaults = render(anchors={"a": 1}, image={"digest": ""}, storage={"class": "fast"}), render()
    assert objects["ConfigMap"]["metadata"].pop("annotations") == {
        "zoolog/ignored-values": "anchors, image.digest, storage.class"}
    assert objects.pop("Secret-quorum")["data"] != defaults.pop("Secret-quorum")["data"]
    assert objects == defaults


def test_the_bucket_and_its_credentials_come_from_secrets(settings_of, tmp_path):
    secret = {"url": "s3://b/p", "s3.endpoint": "http://127.0.0.1:1", "s3.access.key.id": "id", "s3.secret.access.key": "key"}
    secret = {f"remote.log.storage.{key}": value for key, value in secret.items()}
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets/zoolog.properties").write_text("".join(f"{key}={value}\n" for key, value in secret.items()))
    objects = render(secretName="bucket", extraEnvFrom=[{"secretRef": {"name": "aws"}}])
    assert secret.items() <= settings_of(objects).items()
    assert {"name": "secrets", "secret": {"secretName": "bucket"}} in pod(objects)["volumes"]
    assert pod(objects)["containers"][0]["envFrom"] == [{"secretRef": {"name": "aws"}}]


def test_the_example_for_single_sign_on_keeps_the_client_secret_out_of_the_config_map(settings_of, tmp_path):
    section = (ROOT / "docs/operating/kubernetes.md").read_text().split("## Console and single sign-on")[1]
    values, secret = (section.split(f"```{kind}\n")[1].split("```")[0] for kind in ("yaml", "properties"))
    (tmp_path / "values.yaml").write_text(values)
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets/zoolog.properties").write_text(secret)
    objects = render("--values", tmp_path / "values.yaml")
    assert "client.secret" not in json.dumps(objects)
    assert settings_of(objects)["admin.console.oidc.client.secret"] == "SECRET"


def test_the_probes_and_the_console_work_under_the_service_name(settings_of, new_node):
    objects = render(settings={"admin.console.hosts": ["console.example"]})
    node = new_node({**HTTP, "admin.console.hosts": settings_of(objects)["admin.console.hosts"]}).start()
    for host in ["shop-zoolog", "shop-zoolog.data", "shop-zoolog.data.svc.cluster.local", "console.example"]:
        headers = {"Host": f"{host}:8080", "Content-Type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(f"http://{node.http}/console/api/me", b"{}", headers)) as response:
            assert json.load(response)
    container = pod(objects)["containers"][0]
    assert container["readinessProbe"]["httpGet"]["path"] == "/readyz/isr"
    secure = pod(render("--set", "settings.admin.forceHttps=true"))["containers"][0]
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"]:
        assert get(node, container[probe]["httpGet"]["path"])[0] == 200
        assert (container[probe]["httpGet"]["scheme"], secure[probe]["httpGet"]["scheme"]) == ("HTTP", "HTTPS")


@pytest.mark.parametrize(("external", "address"), [
    ({"domain": "localhost"}, "shop-zoolog-2.localhost:9094"),
    ({"hosts": ["127.0.0.5", "127.0.0.6", "127.0.0.7"], "port": 443}, "127.0.0.7:443"),
    ({"type": "NodePort"}, "[::1]:31092"),
])
def test_each_broker_advertises_its_own_service(settings_of, external, address):
    objects = render(external=EXTERNAL | external)
    assert settings_of(objects, HOST_IP="::1")["advertised.listeners"] == f"PLAINTEXT://localhost:9092,EXTERNAL://{address}"
    service = objects["Service-2-external"]["spec"]
    assert service["selector"] == SELECTOR | {"statefulset.kubernetes.io/pod-name": "shop-zoolog-2"}
    [port] = service["ports"]
    assert address.endswith(f":{port.get('nodePort', port['port'])}")
    assert {"name": port["targetPort"], "containerPort": 9094} in pod(objects)["containers"][0]["ports"]


def test_pods_are_spread_and_know_their_rack(settings_of):
    objects = render(rack={"fromZone": True}, spread={"hosts": "required", "zones": "required"})
    assert settings_of(objects, ZONE="west-1b")["broker.rack"] == "west-1b"
    with pytest.raises(subprocess.CalledProcessError):
        settings_of(objects, ZONE="")
    assert pod(objects)["topologySpreadConstraints"][0]["whenUnsatisfiable"] == "DoNotSchedule"
    assert list(pod(objects)["affinity"]["podAntiAffinity"]) == ["requiredDuringSchedulingIgnoredDuringExecution"]
    assert settings_of(render(rack={"names": ["a", "b", "c"]}))["broker.rack"] == "c"


def test_the_network_policy_opens_the_quorum_port_only_to_nodes():
    objects = render(networkPolicy={"http": []}, external={**EXTERNAL, "type": "NodePort"}, settings={"secureClientPort": 2281})
    between_nodes, *others = objects["NetworkPolicy"]["spec"]["ingress"]
    assert between_nodes == {"from": [{"podSelector": {"matchLabels": SELECTOR}}]}
    assert {port["port"] for rule in others for port in rule["ports"]} == {2181, 2281, 9092, 9094}


def test_the_password_of_the_nodes_is_only_in_a_secret(settings_of):
    objects = render()
    assert objects["Secret-quorum"]["immutable"] and "password" not in json.dumps(objects["ConfigMap"])
    source = {"secretKeyRef": {"name": "shop-zoolog-quorum", "key": "password"}}
    assert {"name": "QUORUM_PASSWORD", "valueFrom": source} in pod(objects)["containers"][0]["env"]
    assert "Secret-quorum" not in render(quorumAuthentication={"secretName": "own"})
    with pytest.raises(subprocess.CalledProcessError):
        settings_of(objects, QUORUM_PASSWORD='a"b')
    for given, expected in [("PLAINTEXT", "SASL_PLAINTEXT"), ("SSL", "SSL")]:
        objects = render(settings={"listener.security.protocol.map": f"CONTROLLER:{given},PLAINTEXT:PLAINTEXT"})
        assert f"map=CONTROLLER:{expected},PLAINTEXT:PLAINTEXT\n" in objects["ConfigMap"]["data"]["zoolog.properties"]


@pytest.mark.parametrize("stages", [(None, "accept"), ("accept", "send"), ("send", "require"), ("require", "require")])
@pytest.mark.parametrize("voters", [1, pytest.param(2, marks=pytest.mark.long)])
def test_nodes_of_adjacent_stages_form_a_cluster(settings_of, new_node, stages, voters):
    first = ports.block(2)
    nodes = []
    for number, stage in enumerate(stages):
        settings = settings_of(render(quorumAuthentication={"stage": stage})) if stage else {}
        nodes.append(new_node({key: value for key, value in settings.items() if "sasl" in key or "protocol.map" in key} | {
            "node.id": number,
            "listeners": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{first + number}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{it}@127.0.0.1:{first + it}" for it in range(voters)),
        }).launch())
    for node in nodes:
        node.wait_ready()
    Zoolog(ZOOLOG_ZK=nodes[1].zk)("create", "/forwarded")


@pytest.mark.parametrize(("size", "seconds"), [(1, 0), (3, 20)])
def test_restarts_are_spaced_even_where_min_ready_seconds_is_ignored(size, seconds):
    assert pod(render(replicas=size, voters=size))["containers"][0]["readinessProbe"]["initialDelaySeconds"] == seconds


def test_the_safe_stop_uses_no_proxy():
    assert "wget -Y off " in json.dumps(pod(render())["containers"][0]["lifecycle"])


def test_each_pod_is_scraped_once_and_the_alerts_select_this_release():
    objects = render(serviceMonitor={"enabled": True}, prometheusRule={"enabled": True, "disabled": ["ZoologConsumerLag"]})
    monitor = objects["ServiceMonitor"]["spec"]
    wanted = monitor["selector"]["matchLabels"].items()
    [service] = [item for item in objects.values() if wanted <= item["metadata"]["labels"].items()]
    assert {"name": monitor["endpoints"][0]["port"], "port": 8080} in service["spec"]["ports"]
    rules = {rule["alert"]: rule["expr"] for rule in objects["PrometheusRule"]["spec"]["groups"][0]["rules"]}
    assert "ZoologNoQuorum" in rules and "ZoologConsumerLag" not in rules
    for expression in rules.values():
        assert expression.count("{") == expression.count(f'{{job="{service["metadata"]["name"]}",namespace="data"')


def test_pod_options_do_not_change_immutable_fields():
    variable, volume, mount = {"name": "A", "value": "1"}, {"name": "v", "emptyDir": {}}, {"name": "v", "mountPath": "/v"}
    objects = render(
        extraEnv=[variable], extraVolumes=[volume], extraVolumeMounts=[mount], commonLabels={"team": "a"}, podLabels={"b": "c"},
        podSecurityContext={"runAsUser": None}, serviceAccountName="account", priorityClassName="high", logFormat="json")
    stateful_set, spec = objects["StatefulSet"]["spec"], pod(objects)
    assert stateful_set["selector"] == {"matchLabels": SELECTOR}
    assert stateful_set["volumeClaimTemplates"][0]["metadata"] == {"name": "data"}
    assert stateful_set["template"]["metadata"]["labels"] == SELECTOR | {"team": "a", "b": "c"}
    container = spec["containers"][0]
    assert variable in container["env"] and mount in container["volumeMounts"] and volume in spec["volumes"]
    assert {"name": "ZOOLOG_LOG_FORMAT", "value": "json"} in container["env"] and container["resources"]["requests"]
    assert (spec["serviceAccountName"], spec["priorityClassName"]) == ("account", "high")
    assert spec["securityContext"].get("runAsUser") is None


def test_ports_follow_the_listeners():
    settings = {
        "listeners": ["secure://:9095", "CONTROLLER://:9093", "QUORUM://[::]:9096"],
        "controller.listener.names": "quorum, CONTROLLER",
        "schema.registry.listeners": "http://0.0.0.0:8081",
        "secureClientPort": 2281,
    }
    objects = render(settings=settings, upgradeCheck={"job": True}, external=EXTERNAL | {"domain": "example.com"})
    assert [it["port"] for it in objects["Service"]["spec"]["ports"]] == [2181, 9092, 8080, 2281, 8081, 9095]
    assert "cluster.local:9096,1@" in objects["ConfigMap"]["data"]["zoolog.properties"]
    assert "shop-zoolog:9095" in json.dumps(objects["Job-check"])
    objects = render(settings={"controller.quorum.voters": "0@own:1"})
    assert "voters=0@own:1\n" in objects["ConfigMap"]["data"]["zoolog.properties"]
    assert "Job-check" not in objects
