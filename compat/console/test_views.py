"""Sorting, filters, charts, searches and exports."""

import json
import re
import subprocess

import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from console.actions import api, press, screenshot
from harness import topics
from harness.paths import server_binary
from harness.waiting import wait_until


def test_sorting_covers_all_pages_and_a_topic_lists_its_groups(console, cluster):
    node = cluster.nodes[1]
    topics.create(cluster.kafka, "sorted", copies=1)
    topics.produce(cluster.kafka, "sorted", [(None, b"x")] * 5000)
    for number in range(52):
        assert api(node, "group/seek", name=f"reader-{number:02}", topic="sorted", to={"offset": 5000 - number})["moved"] == 1
    assert api(node, "group/seek", name="reader-00", topic="orders", to="oldest")["moved"] == 6
    assert [row["name"] for row in api(node, "groups", search="reader", sort="lag", descending=True)["rows"][:2]] == [
        "reader-00",
        "reader-51",
    ]
    page = console("topics")
    names = page.locator("tbody .name")
    press(page, "Records")
    expect(names.first).to_have_text("sorted")
    names.first.click()
    page.get_by_role("link", name="Consumer groups").click()
    expect(page.get_by_text("1–50 of 52")).to_be_visible()
    press(page, "Lag")
    expect(names.first).to_have_text("reader-51")
    page.reload()
    expect(names.first).to_have_text("reader-51")
    press(page, "Lag")
    expect(names.first).to_have_text("reader-00")
    press(page, "Delete")
    expect(page.get_by_role("dialog")).to_contain_text(re.compile("Records5,000.*Offsets of 52 groups"))
    console("groups?state=Stable")
    expect(names).to_have_text(["fulfilment"])


def test_overview_counts_match_their_pages_and_nodes_show_version_and_disk(console, cluster):
    for noun in ("topics", "partitions", "sessions"):
        page = console("overview")
        figure = page.locator(".figure", has_text=noun)
        count = figure.locator("strong").inner_text()
        figure.click()
        expect(page.locator(".pager")).to_contain_text(re.compile(f"^{count} {noun}|of {count}Previous"))
    me = api(cluster.nodes[1], "me")
    expect(page.get_by_role("link", name="SQL")).to_have_count(int(me["has_sql"]))
    expect(console("nodes").locator(".node")).to_contain_text([re.compile(f"Version{me['version']}.*% *[0-9.]+ .iB free of")] * 3)


def test_every_node_records_lag_without_a_browser_and_charts_have_axes(console, cluster):
    def is_recorded(node):
        group = api(node, "group", name="fraud-check")
        return group["lag"] > 0 and group["lag"] in [lag for _, lag in group["lag_history"]]

    wait_until(lambda: all(map(is_recorded, cluster.nodes.values())), 60, "the lag in each node's history", every=0.5)
    group = api(cluster.nodes[1], "group", name="fraud-check")
    page = console("groups?name=fraud-check")
    expect(page.locator(".chart title").nth(-2)).to_contain_text(f": {group['lag']:,}")
    # An hour of samples with one gap.
    group["lag_history"] = [[age * 10_000, None if age == 100 else age * 5000] for age in range(360, 0, -1)]
    page.route("**/api/group", lambda route: route.fulfill(json=group))
    try:
        page.reload()
        expect(page.locator(".chart .y")).to_have_text(["0", "1M", "2M"])
        expect(page.locator(".chart .x")).to_have_text([re.compile(r"\d\d:(00|15|30|45)")] * 4)
        expect(page.locator(".chart polyline")).to_have_count(2)
    finally:
        page.unroute_all(behavior="ignoreErrors")


def test_member_hosts_have_the_released_format(cluster, shop):
    assert [member["host"] for member in api(cluster.nodes[1], "group", name="fulfilment")["members"]] == ["/127.0.0.1"]


def test_records_are_linked_copied_and_downloaded(console, cluster):
    def clipboard(label):
        page.evaluate("clipboard.writeText('')")
        press(page, label)
        return wait_until(lambda: page.evaluate("clipboard.readText()"))

    def content(topic):
        return [(it.key(), it.value(), it.headers(), it.timestamp()) for it in topics.read_all(cluster.kafka, topic)]

    text, binary = "Köln\r\n" + "x" * 2000, bytes(range(256)) * 8
    for name in ("exported", "restored"):
        topics.create(cluster.kafka, name, copies=1)
    producer = Producer({"bootstrap.servers": cluster.kafka, "enable.idempotence": True})
    for value in (text, binary, None):
        producer.produce("exported", value, "k", headers=[("long", b"h" * 600), ("null", None)])
    assert producer.flush(60) == 0
    assert len(api(cluster.nodes[1], "records", topic="exported", filter={"text": "KÖLN"})["rows"]) == 1
    page = console("topics?name=exported")
    rows = page.locator(".feed tbody tr")
    expect(rows).to_have_count(3)
    with page.expect_download() as saved:
        press(page, "Download")
    command = [server_binary(), "write", "restored", "--kafka", cluster.kafka]
    subprocess.run(command, input=saved.value.path().read_bytes(), check=True, timeout=60)
    assert content("restored") == content("exported")

    page.get_by_role("searchbox").fill("KÖLN")
    expect(rows).to_have_count(1)
    page.reload()
    expect(rows).to_have_count(1)
    rows.click()
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.evaluate("void (window.clipboard = navigator.clipboard)")
    assert clipboard("Copy value") == json.loads(clipboard("Copy as JSON"))["value"] == text
    # A remote browser without HTTPS has no Clipboard API.
    page.evaluate("delete Navigator.prototype.clipboard")
    link = clipboard("Copy link")
    screenshot(page, "record")
    page.goto("about:blank")
    page.goto(link)
    expect(page.get_by_role("dialog", name="exported at 0")).to_contain_text("Köln")
    expect(console("topics?name=exported&record=0:1").get_by_role("dialog", name="exported at 1")).to_be_visible()
    with page.expect_download() as saved:
        press(page, "Download value")
    assert saved.value.path().read_bytes() == binary
    expect(console("topics?name=exported&record=0:9").get_by_role("alert")).to_contain_text("linked record cannot be shown")


def test_the_tree_is_searched_by_name_and_data_within_acls(console, cluster):
    paths = [
        f"/deep/{parent}{child}" for parent in ("a", "a-b", "b") for child in ["", *(f"/{number:02}" for number in range(48))]
    ]
    api(
        cluster.nodes[1],
        "znode/import",
        path="/",
        znodes=[{"path": "/deep"}, *({"path": path, "data": "Übung"} for path in paths)],
    )
    page = console("znodes")
    press(page, "Search all znodes")
    found, search = page.locator("tbody a.path"), page.get_by_label("Search names and data")
    search.fill("übung")
    for count in (50, 100):
        expect(found).to_have_count(count)
        press(page, "Search further")
    expect(found).to_have_text(paths)
    search.fill("gold")
    expect(page.get_by_text("No matching znodes.")).to_be_visible()
    expect(page.get_by_text("skipped: access is denied")).to_be_visible()
    search.fill("CHECKOUT")
    expect(found).to_have_text(["/shop/config/checkout", "/shop/services/checkout"])
    screenshot(page, "search")
    found.first.click()
    expect(page.locator("pre.value")).to_contain_text("EUR")


@pytest.mark.long
def test_a_search_visits_each_child_of_a_wide_znode_once(new_console_node):
    node = new_console_node({})
    api(node, "znode/create", path="/wide")
    for first in range(0, 40_000, 5000):
        api(node, "znode/import", path="/wide", znodes=[{"path": f"{number:05}x"} for number in range(first, first + 5000)])
    pages = [api(node, "znode/search", path="/wide", text="999x")]
    while pages[-1]["next"]:
        pages.append(api(node, "znode/search", path="/wide", text="999x", after=pages[-1]["next"]))
    assert len(pages) > 1 and sum(page["searched"] for page in pages) == 40_000
    assert [row["path"] for page in pages for row in page["rows"]] == [f"/wide/{number:02}999x" for number in range(40)]
