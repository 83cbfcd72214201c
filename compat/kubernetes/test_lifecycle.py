"""The procedures of docs/operating/kubernetes.md, in order on one cluster, with a producer and a lock holder at work."""

import json
import os
import re
from contextlib import closing
from pathlib import Path

import pytest
import yaml
from packages.tools import package, run

from harness.paths import ROOT
from harness.waiting import wait_until
from kubernetes.cluster import SECONDS, Kubernetes
from kubernetes.host import CommandError, Host
from kubernetes.release import CHART, NAME, Release
from security.authority import Authority

pytestmark = [pytest.mark.long, pytest.mark.timeout(5400)]

PREVIOUS = "b0c6917f"
SECRETS = "/etc/zoolog/secrets"
JAAS = "org.apache.kafka.common.security.plain.PlainLoginModule required"
ADMIN = ["--command-config", f"{SECRETS}/admin.properties", "--kafka", f"{NAME}:9095"]


@pytest.fixture
def release(tmp_path):
    releases = os.environ.get("ZOOLOG_RELEASES") or pytest.skip("run it with `cargo xtask kubernetes`")
    with closing(Host(tmp_path)) as host:
        kubernetes = Kubernetes(host)
        kubernetes.start()
        for tag, binary in [("previous", Path(releases) / PREVIOUS), ("current", None)]:
            kubernetes.load_image(package("image", tmp_path / tag, binary), f"localhost/zoolog:{tag}")
        yield Release(kubernetes)
        print(kubernetes.kubectl("get", "pods,jobs,pvc"), f"The logs are in {tmp_path}, and those of pods in var/log/pods.")


def test_nothing_acknowledged_is_lost(release):
    for step in [
        create_the_secret, install_and_uninstall, install_previous_release, upgrade, scale_up_and_down, lose_a_volume,
        resize_the_volumes, enable_tls_and_sasl, scale_up_and_down, upgrade_while_pod_0_is_down,
    ]:
        print(step.__name__, flush=True)
        step(release)
    for name in list(release.clients):
        release.verify_client(name)


def install(release, chart, tag, *flags):
    release.host.run("helm", "install", "shop", chart, f"--set=image.repository=localhost/zoolog,image.tag={tag}", *flags)
    release.wait_until_healthy()


def install_and_uninstall(release):
    files = [release.kubernetes.write(f"values-{number}.json", it) for number, it in enumerate(security_steps())]
    release.flags = ADMIN
    install(release, CHART, "current", *(f"--values={it}" for it in files))
    release.zoolog("write", "greetings", "hello")
    assert "authentication is not required on [::]:2181, [::]:8080:" in release.kubectl("logs", f"{NAME}-0")
    release.flags = []
    release.host.run("helm", "uninstall", "shop")
    release.kubectl("delete", "pvc", "--all")


def install_previous_release(release):
    chart = release.host.directory / "previous.tgz"
    run("git", "archive", "--prefix=zoolog/", "--output", chart, f"{PREVIOUS}:packaging/chart")
    install(release, chart, "previous")
    release.start_producer("plain", {"bootstrap.servers": f"{NAME}:9092"})
    release.start_client("lock", "lock", f"{NAME}:2181")


def upgrade(release):
    before = release.pod_ids()
    release.upgrade(image={"tag": "current"}, settings={"schema.registry.listeners": "http://0.0.0.0:8081"})
    assert set(before).isdisjoint(release.pod_ids())
    for warns in True, False:
        assert ("without a password" in release.helm_upgrade()) == warns
        release.wait_until_healthy()
    assert release.host.run("busybox", "wget", "-qO-", f"http://{NAME}:8081/subjects") == "[]"


def nodes_with_replicas(release):
    return {node for it in json.loads(release.zoolog("partition", "list", "--output=json")) for node in it["replicas"]}


def scale_up_and_down(release):
    """The second time, the new pods get the volumes of the removed ones."""
    before = release.pod_ids()
    release.upgrade(replicas=5)
    release.zoolog("balance", "--wait")
    assert nodes_with_replicas(release) == {0, 1, 2, 3, 4}
    release.upgrade(replicas=3)
    assert nodes_with_replicas(release) == {0, 1, 2}
    assert [it["node"] for it in json.loads(release.zoolog("balance", "--status", "--output=json"))["nodes"]] == [0, 1, 2]
    assert release.pod_ids() == before


def lose_a_volume(release):
    claim = f"pvc/data-{NAME}-0"
    before = release.kubernetes.get(claim)["spec"]["volumeName"]
    release.kubectl("delete", claim, "--wait=false")
    release.kubectl("delete", f"pod/{NAME}-0")
    release.wait_until_healthy()
    assert release.kubernetes.get(claim)["spec"]["volumeName"] != before


def resize_the_volumes(release):
    """Local volumes cannot be resized, so this covers only the StatefulSet."""
    before = release.pod_ids()
    with pytest.raises(CommandError, match="--cascade=orphan"):
        release.helm_upgrade(storage={"size": "20Gi"})
    release.kubectl("delete", "statefulset", NAME, "--cascade=orphan")
    release.upgrade(storage={"size": "20Gi"})
    assert release.pod_ids() == before


def create_the_secret(release):
    authority, write = Authority(release.host.directory / "keys"), release.kubernetes.write
    write("keys/names", f"subjectAltName=DNS:{NAME},DNS:*.{NAME}-nodes.default.svc.cluster.local\n")
    account = f'{JAAS} username="node" password="secret"'
    files = [
        authority.file,
        authority.sign("node").with_suffix(".pem"),
        write("zoolog.properties", f'listener.name.secure.plain.sasl.jaas.config={account} user_node="secret" user_app="a";'),
        write("admin.properties", "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
              f"ssl.truststore.location={SECRETS}/ca.pem\nsasl.jaas.config={account};"),
    ]
    release.kubectl("create", "secret", "generic", "shop-keys", *(f"--from-file={it}" for it in files))


def security_steps():
    """The three files of values in the manual."""
    section = (ROOT / "docs/operating/kubernetes.md").read_text().split("## Enable TLS and SASL")[1].split("\n## ")[0]
    return map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", section, re.DOTALL))


def enable_tls_and_sasl(release):
    add, switch, remove = security_steps()
    release.upgrade(**add)
    release.flags = ADMIN
    release.start_producer("secure", {
        "bootstrap.servers": f"{NAME}:9095", "security.protocol": "SASL_SSL", "ssl.ca.location": "keys/ca.pem",
        "sasl.mechanism": "PLAIN", "sasl.username": "app", "sasl.password": "a",
    })
    release.upgrade(**switch)
    release.verify_client("plain")
    records = sorted(release.zoolog("read", "plain").split())
    release.upgrade(**remove)
    assert records and sorted(release.zoolog("read", "plain").split()) == records
    listening = release.kubectl("exec", f"{NAME}-0", "--", "netstat", "-ltn")
    assert set(re.findall(r":(909\d) ", listening)) == {"9095", "9096"}


def upgrade_while_pod_0_is_down(release):
    # The pod cannot be scheduled again, but the jobs tolerate the taint.
    tolerations = [{"key": "repair", "operator": "Exists"}]
    release.kubectl("taint", "node", "host", "repair:NoSchedule")
    release.kubectl("delete", f"pod/{NAME}-0")
    wait_until(lambda: len(release.pod_ids()) == 3, SECONDS, "the pending pod", 1)

    def state():
        objects = release.kubernetes.get(f"statefulset/{NAME}", f"configmap/{NAME}")["items"]
        return release.pod_ids(), objects[0]["spec"], objects[1]["data"]

    def check_job():
        """Runs the hook as Argo CD does, which renders the chart without access to the cluster."""
        values = json.loads(release.host.run("helm", "get", "values", "shop", "--output=json"))
        values |= {"upgradeCheck": {"job": True}, "tolerations": tolerations}
        flags = ["--values=-", "--show-only=templates/jobs.yaml"]
        job = release.host.run("helm", "template", "shop", CHART, *flags, stdin=json.dumps(values))
        release.host.run("kubectl", "replace", "--force", "--filename=-", stdin=job)
        conditions = wait_until(lambda: release.kubernetes.get(f"job/{NAME}-check")["status"].get("conditions"), SECONDS, every=2)
        return conditions[0]["type"]

    before = state()
    with pytest.raises(CommandError, match=rf"these pods are not ready: {NAME}-0\. "):
        release.helm_upgrade(settings={"num.partitions": 2})
    assert check_job() == "FailureTarget"
    release.wait_for_clients()
    assert state() == before

    # This upgrade is the repair. Pod 2 waits in its preStop hook until pod 0 is back.
    assert "WARNING" in release.helm_upgrade(tolerations=tolerations, upgradeCheck={"enabled": False})
    release.wait_for_clients()
    release.kubectl("delete", f"pod/{NAME}-0")
    release.wait_until_healthy()
    assert check_job() == "SuccessCriteriaMet"
