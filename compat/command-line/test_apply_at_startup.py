"""`zoolog serve --apply`, which the image and the Helm chart use."""

import contextlib
import urllib.error
import urllib.request

import pytest

from harness import ports
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import from_environment
from harness.waiting import wait_until

FILE = """
topics:
  orders: {partitions: 3, replicas: 3, records: [{value: apples}]}
znodes:
  /shop/currency: {data: EUR}
"""


@pytest.fixture(autouse=True)
def own_nodes():
    if from_environment():
        pytest.skip("needs nodes of its own")


def test_three_nodes_apply_one_file_and_write_its_records_once(tmp_path):
    (tmp_path / "cluster.yaml").write_text(FILE)
    cluster = Cluster()
    for node in cluster.nodes.values():
        node.files = ["--apply", str(tmp_path / "cluster.yaml"), "--sample-records"]
    with cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_ZK=cluster.zk)
        assert zoolog.json("apply", tmp_path / "cluster.yaml", "--check") == []
        assert zoolog("read", "orders") == "apples\n"


def test_a_failing_file_delays_only_the_first_readiness(new_node, tmp_path, monkeypatch):
    file, http = tmp_path / "cluster.yaml", ports.block(1)

    def is_ready():
        with contextlib.suppress(urllib.error.HTTPError):
            return urllib.request.urlopen(f"http://127.0.0.1:{http}/readyz").status == 200
        return False

    def problems():
        return zoolog.run("status", code=None).stderr.decode()

    file.write_text("topics:\n  orders: {partitons: 1}\n")
    # This is how the image gets the file.
    monkeypatch.setenv("ZOOLOG_APPLY", str(file))
    node = new_node({"admin.enableServer": None, "admin.serverPort": http, "admin.serverAddress": "127.0.0.1"})
    node.kafka = f"127.0.0.1:{ports.block(1)}"
    zoolog = Zoolog(ZOOLOG_KAFKA=node.kafka)
    node.launch()
    wait_until(lambda: "cluster.yaml:2: unknown field" in problems(), 60, "the error", every=0.2)
    assert not is_ready() and "ready" not in node.lines
    file.write_text("topics:\n  orders: {partitions: 1, records: [{value: apples}]}\n")
    node.wait_ready(60)
    assert is_ready() and zoolog("read", "orders") == ""

    zoolog("topic", "set", "orders", "--partitions", 2)
    node.restart()
    assert is_ready() and "cannot apply" in problems() and problems().count("node 0:") == 1
    assert "--apply-arg" in Zoolog().fails(2, "serve", "--apply", file, "--apply-arg=--prune")
