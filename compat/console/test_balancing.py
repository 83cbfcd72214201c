"""The Balancing page, and what the other pages and `status` say about planned moves."""

import shutil
from collections.abc import Callable, Iterator

import pytest
from cluster.test_scaling import SETTINGS, THROTTLE, controller, create_bulk
from playwright.sync_api import Page, expect

from console.actions import press
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node
from harness.waiting import wait_until

THRESHOLD = "balancer.disk.threshold.percent"


@pytest.fixture(scope="module")
def nodes(browser: object) -> Iterator[Cluster]:
    """Each test leaves all nodes running and active."""
    with Cluster(3, SETTINGS) as cluster:
        yield cluster


def test_a_drain_shows_its_moves_and_stuck_replicas_without_an_alarm(visit: Callable[[Node, str], Page], nodes: Cluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=nodes.kafka)
    create_bulk(nodes, zoolog, [3, 1])
    zoolog("topic", "create", "everywhere")
    zoolog("status", "--wait")
    node = nodes.nodes[controller(zoolog) % 3 + 1]
    page = visit(node, "balancing")

    def change_state(label: str) -> None:
        page.get_by_role("row", name="node 3").get_by_role("button", name=label).click()
        page.get_by_role("dialog").get_by_role("button", name=label).click()

    change_state("Drain")
    expect(page.get_by_role("row", name="bulk-0")).to_contain_text("running")
    expect(page.get_by_role("row", name="everywhere-0")).to_contain_text("add a node")

    status = zoolog.json("status", "--wait")
    assert "replicas_moving" in [it["cause"] for it in status["findings"]]
    assert (status["under_replicated"], status["unhealthy_partitions"]) == (0, [])
    assert zoolog.json("topic", "list", "--under-replicated") == zoolog.json("partition", "list", "--under-replicated") == []
    expect(visit(node, "topics?name=bulk&tab=partitions").locator("tbody")).to_contain_text("2 in syncmoving")
    expect(visit(node, "overview").get_by_text("Healthy", exact=True)).to_be_visible()
    expect(page.get_by_text("out of sync")).to_have_count(0)
    page.get_by_role("link", name="Reassignments are filling 1 new replica").click()

    change_state("Resume")
    expect(page.get_by_text("No replica moves")).to_be_visible()
    page.get_by_role("button", name="Dry run").click()
    expect(page.get_by_role("dialog")).to_contain_text("Moves")
    zoolog("topic", "delete", "bulk", "everywhere", "--yes")
    zoolog("config", "set", f"{THROTTLE}=32MiB")


def test_a_run_says_that_full_disks_take_no_replicas(visit: Callable[[Node, str], Page], nodes: Cluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=nodes.kafka)
    usage = shutil.disk_usage(nodes.folder)
    if usage.free > usage.total * 0.89:
        pytest.skip("the host's disk is below the lowest threshold")
    zoolog("config", "set", f"{THRESHOLD}=20")
    wait_until(lambda: len(zoolog.json("balance", "--dry-run")["warnings"]) == 3, 60, "the disks of all nodes")
    page = visit(nodes.nodes[1], "balancing")
    press(page, "Balance")
    expect(page.get_by_role("dialog")).to_contain_text("Balancing adds no replicas to node 1: its disk is more than 10 % full.")
    expect(page.get_by_role("dialog")).to_contain_text("0 replicas would move.")
    assert b"its disk is more than 10 % full" in zoolog.run("balance").stderr
    zoolog("config", "set", f"{THRESHOLD}=100")


def test_a_drained_voter_gets_one_next_step(visit: Callable[[Node, str], Page], nodes: Cluster) -> None:
    zoolog = Zoolog(ZOOLOG_KAFKA=nodes.kafka)
    zoolog("node", "drain", 3, "--wait")
    about_node = visit(nodes.nodes[1], "overview").get_by_role("listitem").filter(has_text="Node 3 is")
    expect(about_node).to_contain_text(["It still votes, so remove it from the voters before you stop it"])
    nodes.terminate(3)
    expect(about_node).to_contain_text(["It is drained but still votes, so start it"])
    expect(about_node).to_have_count(1)
    nodes.start_node(3)
    zoolog("node", "resume", 3)
