"""A three-node cluster is broken in several ways. The command line, the console and the alerts must name the same cause."""

import json
import re
import shutil
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest
from playwright.sync_api import expect
from service.alerts import assert_firing, snapshot
from service.monitoring import get

from console.actions import api, screenshot
from console.conftest import HTTP
from harness import ports, topics
from harness.bucket import SHORT_INTERVALS
from harness.cluster import Cluster
from harness.command import Person, Zoolog
from harness.waiting import wait_until

# Findings that follow from a cause, or that depend on the disk of the host that runs the test.
EFFECTS = "partitions_.*|voter_missing|election_blocked|uploads_stalled|bucket_upload_failed|disk_space_low"
DIAGNOSTICS = ["node list", "topic list", "topic show orders", "partition list", "group list", "balance --status",
               "config show", "transaction list", "node safe-to-stop 1"]


def kill_one(cluster, _):
    cluster.kill(3)


def freeze_one(cluster, _):
    cluster.nodes[3].pause()


def isolate_one(cluster, _):
    cluster.isolate(3, clients=False)
    wait_until(lambda: get(cluster.nodes[3], "/readyz")[0] == 503, 60, "node 3 to lose its leader")


def kill_two(cluster, _):
    cluster.kill(3)
    wait_until(lambda: api(cluster.nodes[1], "overview")["nodes"][2].get("fenced"), 60, "node 3 to be fenced", every=0.3)
    cluster.kill(2)


def kill_one_and_freeze_one(cluster, _):
    cluster.kill(2)
    cluster.nodes[3].pause()


def restart_only_one(cluster, _):
    address = cluster.nodes[1].http
    for number in cluster.ids:
        cluster.kill(number)
    cluster.launch(1)
    cluster.nodes[1].http = address


def fill_disk(cluster, _):
    node = cluster.nodes[3]
    node.settings["log.dir.reserved.bytes"] = shutil.disk_usage(node.data).free * 3 // 2
    node.restart()


def fail_log_directory(cluster, _):
    node, second = cluster.nodes[3], cluster.folder / "second"
    node.settings["log.dirs"] = f"{node.data},{second}"
    node.restart()
    node.stop()
    shutil.rmtree(second)
    second.touch()
    node.start()


def fail_bucket(cluster, bucket):
    bucket.stop()
    topics.create(cluster.kafka, "tiered", copies=3, remote_storage_enable="true", internal_segment_bytes=1500)
    topics.produce(cluster.kafka, "tiered", [(None, bytes(1000))] * 3, batch_num_messages=1)


@dataclass
class Case:
    breaks: Callable
    cause: str
    node: int | None
    # The first line of `status`, with the next step.
    line: str
    title: str
    states: str = "up up up"
    frozen: bool = False
    # Other commands that must name the cause first.
    commands: list[str] = field(default_factory=list)


NO_QUORUM = "no quorum: node 1 reaches 1 of 3 voters, and a leader needs 2; leave node 1 running, and start"
UNRESPONSIVE = ("node_unresponsive", 3, "node 3 is unresponsive.*; check its host and the network", "Node 3 is unresponsive")
CASES = [
    Case(kill_two, "no_quorum", None, f"{NO_QUORUM} nodes 2, 3", "No quorum", "up down down", commands=DIAGNOSTICS[:1]),
    Case(kill_one, "node_down", 3, "node 3 is down.*; start it", "Node 3 is down", "up up down", commands=DIAGNOSTICS),
    Case(freeze_one, *UNRESPONSIVE, "up up unresponsive", frozen=True, commands=DIAGNOSTICS),
    Case(isolate_one, *UNRESPONSIVE, "up up unresponsive", commands=DIAGNOSTICS),
    Case(kill_one_and_freeze_one, "no_quorum", None, f"{NO_QUORUM} node 2 and check the host and network of node 3", "No quorum",
         "up down unresponsive", frozen=True, commands=DIAGNOSTICS),
    Case(restart_only_one, "no_quorum", None, f"{NO_QUORUM} nodes 2, 3", "No quorum", "up down down", commands=DIAGNOSTICS[:1]),
    Case(fill_disk, "disk_full", 3, "the disk of node 3 is full.*; delete topics", "The disk of node 3 is full"),
    Case(fail_log_directory, "log_directory_failed", 3, "node 3: the log directory .* has failed", "Node 3 needs attention"),
    Case(fail_bucket, "bucket_unusable", 1, "node 1: cannot use the bucket", "Node 1 needs attention",
         commands=["topic list", "topic show tiered"]),
]


def first(report):
    return [(it["cause"], it["node"]) for it in report.get("findings", [])[:1]]


@pytest.mark.timeout(400)
@pytest.mark.parametrize("case", [
    pytest.param(case, id=case.breaks.__name__, marks=[] if case.breaks in (kill_two, fail_bucket) else pytest.mark.long)
    for case in CASES
])
def test_the_cli_the_console_and_the_alerts_name_the_same_cause(case, visit, bucket):
    settings = HTTP | {"broker.session.timeout.ms": 6000}
    if case.breaks is fail_bucket:
        settings |= SHORT_INTERVALS | bucket.settings
    cluster = Cluster(settings=settings, proxied=case.breaks is isolate_one)
    nodes = list(cluster.nodes.values())
    nodes[0].settings["admin.serverPort"] = ports.block(1)
    with cluster:
        # The broken node is the first that the client tries.
        zoolog = Zoolog(ZOOLOG_KAFKA=",".join(reversed(cluster.kafka.split(","))), ZOOLOG_ZK=cluster.zk)
        topics.create(cluster.kafka, "orders", 3, copies=3)
        zoolog("status", "--wait", "1m")
        healthy, expected = snapshot(*nodes), [(case.cause, case.node)]
        case.breaks(cluster, bucket)

        def diagnosed():
            status = json.loads(zoolog.run("status", "-o", "json", code=None).stdout)
            print(status["problems"])
            is_settled = case.cause != "no_quorum" or not status["zookeeper"]
            return first(status) == expected and is_settled and status

        status = wait_until(diagnosed, 90, case.cause, every=0.3)
        assert not status["healthy"]
        assert [it["state"] for it in status["nodes"]] == case.states.split()
        assert all(status["nodes"][number - 1]["state"] == "up" for number in status.get("brokers", []))
        with Person(zoolog, "status") as person:
            assert re.match(f"zoolog: {case.line}", person.sees("\n"))
            assert "zoolog serve" not in person.sees("STATE")
            assert person.code() == 1

        assert first(api(nodes[0], "overview")) == expected
        page = visit(nodes[0], "overview")
        expect(page.get_by_role("list", name="Problems").get_by_role("link").first).to_contain_text(case.title)
        screenshot(page, f"health-{case.breaks.__name__}")

        code, reasons = get(nodes[0], "/readyz")
        assert (code, "no quorum" in reasons) == ((503, True) if case.cause == "no_quorum" else (200, False))

        # All nodes report the bucket, so that alert has instances instead of one node.
        labels = f'cause="{case.cause}"' + (',node_id="3"' if case.node == 3 else "")
        broken = snapshot(*nodes, frozen=nodes[2:] if case.frozen else ())
        assert_firing(healthy, broken, "cause, node_id", f'cause!="",cause!~"{EFFECTS}"', [labels])

        for command in case.commands:
            errors = zoolog.run(*command.split(), code=None).stderr.decode()
            assert re.match(f"zoolog: warning: {case.line}", errors), (command, errors)
        assert [it["state"] for it in zoolog.json("node", "list")] == case.states.split()
        for number in cluster.ids:
            cluster.kill(number)
