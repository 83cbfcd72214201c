"""The chart's file for `zoolog apply`: the pod's command and the job, run against a local node."""

import os
import subprocess
from pathlib import Path

import pytest
from packages.helm import RenderError, render
from packages.test_chart_scaling import container

from harness import ports
from harness.command import Running, Zoolog, environment
from harness.paths import server_binary

FILE = "topics:\n  orders: {partitions: 1, records: [{value: apples}]}\nznodes:\n  /limits: {data-file: limits.json}\n"


def test_a_changed_file_restarts_no_pod_and_reaches_the_job():
    assert "Job-apply" not in render() and "Job-apply" not in render(apply=None)
    first, second = (render(apply={"file": text}, networkPolicy={"clients": []}) for text in ("topics: {a: }", "topics: {b: }"))
    assert first["StatefulSet"] == second["StatefulSet"] and first["ConfigMap"] != second["ConfigMap"]
    job = first["Job-apply"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "post-upgrade"
    assert {"name": "properties", "configMap": {"name": "shop-zoolog"}} in job["spec"]["template"]["spec"]["volumes"]
    peer = [{"podSelector": {"matchLabels": job["spec"]["template"]["metadata"]["labels"]}}]
    assert any(rule["from"] == peer and {"port": 2181} in rule["ports"] for rule in first["NetworkPolicy"]["spec"]["ingress"])
    with pytest.raises(RenderError, match="cannot have the name"):
        render(apply={"file": FILE, "files": {"zoolog.properties": ""}})


def test_a_pod_has_the_file_when_it_is_ready_and_the_job_applies_a_change(tmp_path):
    port = ports.block(4)
    settings = {
        "log.dirs": str(tmp_path / "data"), "clientPort": port, "clientPortAddress": "127.0.0.1", "admin.serverPort": port + 3,
        "admin.serverAddress": "127.0.0.1", "listeners": f"PLAINTEXT://127.0.0.1:{port + 1},CONTROLLER://127.0.0.1:{port + 2}",
        "controller.quorum.voters": f"0@127.0.0.1:{port + 2}"}
    zoolog = Zoolog(ZOOLOG_KAFKA=f"127.0.0.1:{port + 1}", ZOOLOG_ZK=f"127.0.0.1:{port}")
    variables = {
        "PATH": f"{Path(server_binary()).parent}:{os.environ['PATH']}",
        "POD_NAME": "shop-zoolog-0", "HOST": "127.0.0.1", "QUORUM_PASSWORD": "password"}

    def command(workload, limits):
        objects = render(
            replicas=1, settings=settings, advertisedListeners=f"PLAINTEXT://$HOST:{port + 1}",
            scaling={"cliArgs": ["--timeout", "60"]},
            apply={"file": FILE, "files": {"limits.json": limits}, "sampleRecords": True})
        for name, text in objects["ConfigMap"]["data"].items():
            (tmp_path / name).write_text(text)
        words = container(objects[workload])["command"]
        return [word.replace("/tmp/", f"{tmp_path}/").replace("/etc/zoolog/chart/", f"{tmp_path}/") for word in words]

    with Running(command("StatefulSet", "1"), environment(variables)) as pod:
        pod.until("ready")
        assert (zoolog("read", "orders"), zoolog("get", "/limits").strip()) == ("apples\n", "1")
        subprocess.run(command("Job-apply", "2"), env=environment(variables | zoolog.variables), check=True)
        assert (zoolog("read", "orders"), zoolog("get", "/limits").strip()) == ("apples\n", "2")
