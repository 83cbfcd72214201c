"""A tiered topic while its bucket is unavailable."""

import pytest
from playwright.sync_api import expect

from console.actions import api, press, screenshot
from harness import topics
from harness.bucket import SHORT_INTERVALS
from harness.waiting import wait_until


@pytest.mark.long
def test_a_stalled_upload_is_a_problem_and_remote_records_arrive_later(bucket, visit, new_console_node):
    node = new_console_node(SHORT_INTERVALS | bucket.settings | {"remote.fetch.max.wait.ms": 2000})
    topics.create(node.kafka, "archive", remote_storage_enable="true", local_retention_bytes=1, internal_segment_bytes=1500)
    topics.produce(node.kafka, "archive", [("oldest", "x" * 1000), ("second", "x" * 1000)], batch_num_messages=1)
    wait_until(lambda: api(node, "topic", name="archive")["topic"]["bytes"] < 1500)
    bucket.stop()
    topics.produce(node.kafka, "archive", [("third", "x" * 1000)])
    page = visit(node)
    page.get_by_text("Uploads of 1 partition are stalled").click()
    expect(page.locator("tbody")).to_contain_text(", stalled")
    screenshot(page, "tiered")
    press(page, "Delete")
    expect(page.get_by_role("dialog")).to_contain_text("Remote size")
    visit(node, "topics")
    expect(page.locator("thead")).to_contain_text("Upload lag")
    visit(node, "topics?name=archive")
    expect(page.get_by_text("the bucket is slow or unavailable")).to_be_visible()
    expect(page.locator("tbody")).to_contain_text("third")
    bucket.start()
    expect(page.locator("tbody")).to_contain_text("oldest")
