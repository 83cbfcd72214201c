"""The console of a broken cluster names the cause and links to what is affected."""

import re
import shutil
import tempfile

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import expect

from console.actions import api, screenshot
from console.conftest import HTTP
from harness import topics
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until


def problem(page, text):
    return page.get_by_role("list", name="Problems").get_by_role("link", name=re.compile(text))


def test_dead_nodes_are_named_and_each_count_matches_its_list(visit):
    with Cluster(settings={**HTTP, "broker.session.timeout.ms": "4000"}) as cluster:
        topics.create(cluster.kafka, "orders", 6, copies=3)
        topics.create(cluster.kafka, "payments", 2, copies=3, **{"min.insync.replicas": "3"})
        topics.create(cluster.kafka, "scratch", 3, copies=1)
        cluster.wait_in_sync()
        page = visit(cluster.nodes[1], "overview")
        expect(page.get_by_text("3 of 3 nodes up")).to_be_visible()
        expect(problem(page, "Node|partitions")).to_have_count(0)
        cluster.kill(3)
        expect(problem(page, "Node 3 is down")).to_be_visible()
        expect(page.get_by_text("2 of 3 nodes up")).to_be_visible()
        expect(problem(page, "^10 replicas out of sync")).to_be_visible()
        screenshot(page, "incident")
        for text in (
            "^1 of 12 partitions offline",
            "^2 of 12 partitions under min ISR",
            "of 12 partitions under-replicated",
            "^10 replicas",
        ):
            count = int(problem(page, text).inner_text().split()[0])
            problem(page, text).click()
            expect(page.locator(".pager")).to_have_text(re.compile(f"^{count} partition"))
            expect(page.locator("tbody tr")).to_have_count(count)
            screenshot(page, "incident-partitions")
            page.go_back()
        problem(page, "Node 3 is down").click()
        expect(page.locator(".node")).to_contain_text(["Node 3down"])
        visit(cluster.nodes[1], "topics").get_by_label("State").select_option("offline")
        expect(page.locator("tbody .name")).to_have_text(["scratch"])
        page.get_by_role("link", name="1 offline").click()
        expect(page.locator("tbody .struck")).to_have_text(["3"])


def test_maintenance_is_listed_and_a_lost_quorum_is_on_every_page_without_stale_counts(visit):
    with Cluster(settings=HTTP) as cluster:
        node = cluster.nodes[1]
        topics.create(cluster.kafka, "orders", 3, copies=3)
        Zoolog(ZOOLOG_KAFKA=cluster.kafka)("node", "maintain", 3)
        expect(visit(node, "nodes").locator(".node h2").last).to_contain_text("upmaintenance")
        page = visit(node, "overview")
        expect(page.get_by_role("row", name="Node 3")).to_contain_text("upmaintenance")
        expect(problem(page, "Node 3 is in maintenance")).to_be_visible()
        expect(page.get_by_text("Healthy", exact=True)).to_be_visible()

        cluster.kill(2)
        cluster.kill(3)
        expect(problem(page, "No quorum")).to_be_visible()
        expect(page.get_by_role("row", name="Node 1").get_by_role("cell").nth(4)).to_have_text("–")
        expect(page.get_by_text("out of sync")).to_have_count(0)
        banner = page.get_by_role("list", name="Cluster health")
        for name in "nodes", "znodes", "topics":
            visit(node, name)
            expect(banner).to_contain_text("No quorum")
        expect(page.get_by_role("row", name="orders")).to_contain_text("unknown")
        expect(visit(node, "groups").get_by_text("Groups may be missing: this node has no quorum")).to_be_visible()
        expect(page.get_by_text("No matching groups")).to_have_count(0)


@pytest.mark.long
def test_missing_groups_a_frozen_node_and_a_lost_quorum_are_reported(visit):
    with Cluster(settings={**HTTP, "offsets.topic.num.partitions": "3", "offsets.topic.replication.factor": "1"}) as cluster:
        topics.create(cluster.kafka, "orders", copies=3)
        wait_until(lambda: "moved" in api(cluster.nodes[1], "group/seek", name="billing", topic="orders", to="oldest"))
        cluster.kill(3)
        page = visit(cluster.nodes[1], "groups")
        page.get_by_role("link", name="offline partitions").click()
        expect(page.locator("tbody .struck")).to_have_text(["3"])
        cluster.nodes[2].pause()
        visit(cluster.nodes[1], "overview")
        for text in ("No quorum", "Node 2 is unresponsive", "Node 3 is down"):
            expect(problem(page, text)).to_be_visible()
        screenshot(page, "incident-no-quorum")
        cluster.kill(2)


@pytest.mark.long
def test_a_follower_without_a_broker_names_a_dead_node_until_it_returns(visit):
    with Cluster(
        settings={**HTTP, "listeners": "", "controller.listener.names": "CONTROLLER", "advertised.listeners": None}
    ) as cluster:
        follower, dead = (number for number in cluster.ids if number != cluster.wait_leader())
        cluster.kill(dead)
        page = visit(cluster.nodes[follower], "overview")
        expect(problem(page, f"Node {dead} is down")).to_be_visible()
        expect(page.locator(".metered")).to_have_count(1)
        cluster.start_node(dead)
        expect(page.get_by_text("3 of 3 nodes up")).to_be_visible()


def test_a_full_disk_links_to_its_node(visit, new_console_node):
    page = visit(new_console_node({"log.dir.reserved.bytes": shutil.disk_usage(tempfile.gettempdir()).free * 3 // 2}), "overview")
    problem(page, r"The disk of node \d+ is full").first.click()
    expect(page.locator(".node")).to_contain_text("full: ")


@pytest.mark.long
def test_the_record_rate_is_that_of_the_cluster(browser):
    def produced(node):
        points = api(node, "overview")["kafka"]["history"]["records"]
        return [
            round(rate * (before - age) / 1000)
            for (before, _), (age, rate) in zip(points, points[1:], strict=False)
            if rate is not None
        ]

    with Cluster(settings=HTTP) as cluster:
        wait_until(lambda: all(produced(node) for node in cluster.nodes.values()), 60, "the first rate", every=1)
        topics.create(cluster.kafka, "counted", 3, copies=1)
        for partition in range(3):
            topics.produce(cluster.kafka, "counted", [(None, b"x")] * 100, partition)
        wait_until(lambda: all(sum(produced(node)) == 300 for node in cluster.nodes.values()), 60, "300 records", every=1)


def test_the_overview_has_one_row_per_transaction_and_none_for_kafka(visit, new_console_node):
    node = new_console_node({})
    topics.create(node.kafka, "_schemas", cleanup_policy="compact")
    topics.create(node.kafka, "orders", 12)
    client = KazooClient(node.zk)
    client.start(30)
    client.create("/first")
    transaction = client.transaction()
    for _ in range(12):
        transaction.set_data("/first", b"")
    zxid = transaction.commit()[0].mzxid
    client.stop()
    client.close()
    rows = visit(node, "overview").locator(".feed tbody tr").filter(has_text=re.compile("/first|/brokers"))
    expect(rows).to_contain_text([f"{zxid:#x}update and 11 more/first", "create/first"])
    expect(rows).to_have_count(2)
    listed = [(row["name"], row["internal"]) for row in api(node, "topics")["rows"]]
    assert (listed[0], listed[-1]) == (("orders", False), ("_schemas", True))
