"""The Balancing page."""

from collections.abc import Callable

from cluster.test_scaling import SETTINGS, controller, create_bulk
from playwright.sync_api import Page, expect

from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node


def test_a_drain_shows_its_moves_and_its_stuck_replicas(visit: Callable[[Node, str], Page]) -> None:
    with Cluster(3, SETTINGS) as nodes:
        zoolog = Zoolog(ZOOLOG_KAFKA=nodes.kafka)
        create_bulk(nodes, zoolog, [3, 1])
        zoolog("topic", "create", "everywhere")
        page = visit(nodes.nodes[controller(zoolog) % 3 + 1], "balancing")

        def change_state(label: str) -> None:
            page.get_by_role("row", name="node 3").get_by_role("button", name=label).click()
            page.get_by_role("dialog").get_by_role("button", name=label).click()

        change_state("Drain")
        expect(page.get_by_role("row", name="bulk-0")).to_contain_text("running")
        expect(page.get_by_role("row", name="everywhere-0")).to_contain_text("add a node")
        change_state("Resume")
        expect(page.get_by_text("No replica moves")).to_be_visible()
        page.get_by_role("button", name="Dry run").click()
        expect(page.get_by_role("dialog")).to_contain_text("Moves")
