"""The console, the metrics, `status` and the alerts follow a cluster link and name its failures."""

import json

import pytest
from playwright.sync_api import expect
from service.alerts import assert_firing, promtool, snapshot
from service.monitoring import get, scrape

from console.actions import screenshot
from harness.command import Zoolog
from harness.waiting import wait_until

SMALL = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


class Linked:
    def __init__(self, source, node):
        self.source, self.node = source, node
        self.old, self.new = Zoolog(ZOOLOG_KAFKA=source.kafka), Zoolog(ZOOLOG_KAFKA=node.kafka)
        self.old("write", "orders", "a", "b", "c")
        self.healthy = snapshot(node)
        assert "zoolog_link_" not in get(node, "/metrics")[1]
        self.new("link", "start", "--foreign", "--from", source.kafka, "-y")
        self.wait_for('zoolog_link_partition_lag_records{topic="orders",partition="0"}', 0)
        self.new("status", "--wait")

    def wait_for(self, series, value):
        wait_until(lambda: scrape(self.node).get(series) == value, 60, series, every=0.3)

    def assert_causes(self, *causes):
        def reported():
            return {it["cause"] for it in json.loads(self.new.run("status", "-o", "json", code=None).stdout)["findings"]}

        wait_until(lambda: reported() >= set(causes), 120, f"{causes}", every=1)
        matcher = f'cause=~"{"|".join(causes)}"'
        assert_firing(self.healthy, snapshot(self.node), "cause", matcher, [f'cause="{cause}"' for cause in causes])


@pytest.fixture
def linked(new_console_node):
    return Linked(new_console_node(SMALL), new_console_node(SMALL))


def test_a_stray_write_is_reported_until_the_link_ends(linked, visit):
    metrics = scrape(linked.node)
    assert metrics['zoolog_link_state{state="following"}'] == 1
    assert metrics["zoolog_link_copied_records_total"] >= 3
    assert "no help text" not in promtool("check", "metrics", stdin=get(linked.node, "/metrics")[1]).stderr
    page = visit(linked.node, "link")
    expect(page.get_by_role("row").filter(has_text="orders-0")).to_contain_text("up to date")
    linked.new("link", "promote", "--quiet-period", "0", "--no-fence", "-y")
    linked.old("write", "orders", "stray")
    linked.assert_causes("link_stray_write", "link_write_back_lost")
    linked.wait_for("zoolog_link_stray_write_partitions", 1)
    visit(linked.node, "overview").get_by_role("link", name="stray writes in 1 partition").click()
    expect(page.get_by_role("row").filter(has_text="orders-0")).to_contain_text("stray write")
    screenshot(page, "link")
    linked.new("link", "finalize", "-y", "--accept-data-loss")
    linked.new("status", "--wait")
    page.reload()
    expect(page.get_by_text("This cluster has no link")).to_be_visible()


@pytest.mark.long
@pytest.mark.timeout(400)
def test_a_held_topic_and_a_lost_source_are_reported(linked):
    linked.old("write", "doomed", "x")
    linked.wait_for('zoolog_link_partition_lag_records{topic="doomed",partition="0"}', 0)
    linked.old("topic", "delete", "doomed", "-y")
    linked.assert_causes("link_topic_held")
    linked.source.kill()
    linked.assert_causes("link_failing", "link_lag")
    assert scrape(linked.node)["zoolog_link_lag_seconds"] > 60


@pytest.mark.long
def test_a_partition_that_the_source_has_lost_is_reported_as_stopped(linked):
    linked.source.stop()
    (linked.source.data / "orders-0" / f"{0:020}.log").write_bytes(b"")
    linked.source.start()
    linked.assert_causes("link_stopped")
    linked.wait_for("zoolog_link_stopped_partitions", 1)
