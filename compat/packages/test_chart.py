"""The Helm chart, and its pods as containers without Kubernetes."""

import re
import textwrap

import pytest
from packages import helm
from packages.compose import Compose
from packages.tools import package, run

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def block(text, head):
    """The indented lines after a line that ends with `head`."""
    return textwrap.dedent(re.search(rf"{re.escape(head)}\n(( +).*\n(\2.*\n)*)", text)[1])


def test_the_pods_of_the_chart_become_a_cluster(bundle, tmp_path):
    chart, values = package("chart", tmp_path), tmp_path / "values.yaml"
    values.write_text("settings:\n  log.retention.ms: 86400000\n  min.insync.replicas: 1\nsecretName: keys\n")
    run(helm.program(), "lint", "--strict", chart, "--values", values)
    rendered = run(helm.program(), "template", "shop", chart, "--namespace", "data", "--values", values)
    properties, script = block(rendered, "zoolog.properties: |"), block(rendered, "- |")
    assert "log.retention.ms=86400000\n" in properties and "min.insync.replicas=1\n" in properties
    domain = re.search(r"value: \$\(POD_NAME\)\.(\S+)", rendered)[1]
    pods = {f"shop-zoolog-{number}": f"shop-zoolog-{number}.{domain}" for number in range(3)}
    with Compose(bundle, list(pods.values())) as compose:
        for pod, host in pods.items():
            mounted = compose.folder / host / "etc/zoolog/chart"
            mounted.mkdir(parents=True)
            (mounted / "zoolog.properties").write_text(properties)
            variables = {"POD_NAME": pod, "HOST": host, "QUORUM_PASSWORD": "password"}
            compose.up(host, variables, ["/etc/zoolog/chart"], ["sh", "-c", script], user=1000)
        for host in pods.values():
            for path in set(re.findall(r"httpGet: \{path: (\S+),", rendered)):
                compose.healthy(host, f"wget -q -O - http://{host}:8080{path}")
        listed = compose.healthy(host, "zoolog write t x && zoolog status && zoolog topic list")
        assert ["t", "1", "3"] in [line.split()[:3] for line in listed.splitlines()]
        assert compose.stop(host) == 0
