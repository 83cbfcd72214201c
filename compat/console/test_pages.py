"""Common tasks in the console."""

import os

import pytest
from playwright.sync_api import expect

from console.actions import press, screenshot, submit
from harness import topics
from harness.waiting import wait_until

MARKUP = "<img src=x onerror=alert(1)><b>bold"
# Each page, with a text that it shows only after the node has responded.
PAGES = {
    "overview": ("overview", ".feed tbody tr"),
    "topics": ("topics", "tbody tr"),
    "records": ("topics?name=orders", ".feed tbody tr"),
    "partitions": ("topics?name=orders&tab=partitions", "text=3 in sync"),
    "groups": ("groups", ".meter"),
    "group": ("groups?name=fulfilment", "text=fulfilment-1"),
    "znodes": ("znodes?name=/shop/config/checkout", ".feed tbody tr"),
    "changes": ("changes", "tbody tr"),
    "locks": ("locks", "text=holds"),
    "sessions": ("sessions", "text=127.0.0.1:"),
    "clients": ("clients", "text=fulfilment-1"),
    "nodes": ("nodes", "text=Elections"),
    "settings": ("settings", "text=log.dirs"),
}


def test_every_page_shows_the_cluster_and_fits_the_window(console, shop):
    screenshots = os.environ.get("ZOOLOG_SCREENSHOTS")
    assert console().url.endswith("/console/")
    for name, (where, shown) in PAGES.items():
        page = console(where)
        expect(page.locator(f"main >> {shown}").first).to_be_visible()
        expect(page.get_by_role("alert")).to_have_count(0)
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), name
        # The charts span at least two minutes.
        for turn in range(100 if screenshots and name == "overview" else 0):
            shop.work(turn)
            page.wait_for_timeout(300 + turn // 12 % 3 * 700)
        screenshot(page, name)


def test_a_topic_is_made_written_followed_searched_and_deleted(console, cluster):
    page = console("topics")
    press(page, "New topic")
    submit(page, "Create", name="not allowed")
    expect(page.get_by_role("alert")).to_contain_text("not allowed")
    submit(page, "Create", name="notes", partitions="3")
    expect(page.get_by_text("No records.")).to_be_visible()
    rows = page.locator(".feed tbody tr")
    for partition in range(3):
        topics.produce(cluster.kafka, "notes", [(b"k", b'{"n":%d,"big":12345678901234567890}' % partition)], partition)
    expect(rows).to_have_count(3)
    press(page, "Write a record")
    submit(page, "Write", key=MARKUP, value=MARKUP, partition="1")
    expect(rows.first).to_contain_text(MARKUP)
    expect(page.locator("main img, main b")).to_have_count(0)
    assert topics.read_all(cluster.kafka, "notes", 1)[-1].value() == MARKUP.encode()
    page.get_by_role("searchbox").fill(".n=2")
    expect(rows).to_have_count(1)
    rows.first.click()
    expect(page.get_by_role("dialog")).to_contain_text('"big": 12345678901234567890')
    page.keyboard.press("Escape")

    page.locator("main").get_by_role("link", name="Settings").click()
    page.locator("tr[data-key='retention.ms']").get_by_role("button").click()
    submit(page, "Save", value="86400000")
    expect(page.locator("tr[data-key='retention.ms']")).to_contain_text("86400000this topic")
    press(page, "Delete")
    submit(page, "Delete", typed="notes")
    expect(page.get_by_role("link", name="orders")).to_be_visible()
    expect(page.get_by_role("link", name="notes")).to_have_count(0)


def test_a_burst_leaves_no_gap_in_the_live_list(console, cluster):
    topics.create(cluster.kafka, "burst", copies=3)
    topics.produce(cluster.kafka, "burst", [(None, b"0")])
    page = console("topics?name=burst")
    values = page.locator(".feed td:last-child")
    expect(values).to_have_text(["0"])
    topics.produce(cluster.kafka, "burst", [(None, b"%d" % number) for number in range(1, 80)], linger_ms=200)
    expect(values.first).to_have_text("79")
    if values.count() < 80:
        press(page, "Search further")
    expect(values).to_have_text([str(number) for number in reversed(range(80))])


def test_offsets_move_only_while_a_group_rests(console):
    page = console("groups")
    page.get_by_role("link", name="fulfilment").click()
    expect(page.get_by_text("fulfilment-1", exact=True)).to_have_count(7)
    press(page, "Reset offsets")
    submit(page, "Reset")
    expect(page.get_by_role("alert")).to_contain_text("has active members")
    page = console("groups?name=billing")
    expect(page.get_by_text("none", exact=True)).to_have_count(6)
    press(page, "Reset offsets")
    page.get_by_label("Reset to").select_option("newest")
    submit(page, "Reset")
    expect(page.locator(".metered")).to_have_text(["0"] * 6)


def test_the_tree_is_live_and_a_znode_has_a_history(console, shop):
    shop.zk.create("/live", b"first")
    page = console("znodes?name=/live")
    expect(page.locator("pre.value")).to_have_text("first")
    name = MARKUP
    shop.zk.create(f"/live/{name}")
    expect(page.get_by_role("treeitem", name=name)).to_be_visible()
    press(page, "Edit")
    shop.zk.set("/live", b"second")
    submit(page, "Save", text="mine")
    expect(page.get_by_role("alert")).to_contain_text("modified by another client")
    press(page, "Cancel")
    expect(page.locator("pre.value")).to_have_text("second")
    press(page, "Edit")
    submit(page, "Save", text="third")
    expect(page.locator(".feed td.clip")).to_have_text(["third", "second", "first"])
    press(page, "Child")
    submit(page, "Create", name="new", text="born", acl="world:anyone:r")
    expect(page.locator("pre.value")).to_have_text("born")
    assert shop.zk.get_acls("/live/new")[0][0].perms == 1
    page.get_by_role("treeitem", name="live").click()
    with page.expect_download() as saved:
        press(page, "Export")
    press(page, "Delete")
    page.get_by_label("Also delete all descendants").check()
    submit(page, "Delete")
    expect(page.get_by_role("treeitem", name="live")).to_have_count(0)
    press(page, "Import")
    page.get_by_label("File").set_input_files(saved.value.path())
    submit(page, "Import")
    assert wait_until(lambda: shop.zk.exists("/live/new")) and shop.zk.get("/live")[0] == b"third"
    expect(page.locator("main img, main b")).to_have_count(0)


def test_a_lock_changes_hands_and_leads_to_its_session(console, shop):
    page = console("locks")
    queue = page.locator("[data-key='/shop/locks/stock'] tbody tr")
    expect(queue).to_contain_text(["holdsworker-1", "waitsworker-2", "waitsworker-3"])
    shop.locks[0].release()
    expect(queue).to_contain_text(["holdsworker-2", "waitsworker-3"])
    queue.first.get_by_role("link", name=f"0x{shop.clients[1].client_id[0]:x}").click()
    for path in ("/shop/services/checkout/web-2", "/shop/config/checkout"):
        expect(page.get_by_role("link", name=path)).to_be_visible()


def test_the_keyboard_is_enough(console):
    page = console("nodes")
    expect(page.locator(".node")).to_have_count(3)
    page.keyboard.type("gt")
    expect(page.get_by_role("heading", name="Topics")).to_be_visible()
    page.keyboard.type("/ship")
    expect(page.locator("tbody tr")).to_have_count(1)
    for key in ("Escape", "j", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("h1")).to_have_text("Topics / shipments")
    page.keyboard.type("gz")
    expect(page.get_by_role("treeitem", name="admin")).to_be_visible()
    for key in ("Tab", "Tab", "Tab", "Tab", "ArrowDown", "ArrowRight"):
        page.keyboard.press(key)
    expect(page.get_by_role("treeitem", name="delete_topics")).to_be_visible()
    page.keyboard.press("ArrowDown")
    expect(page.locator("h2.path")).to_have_text("/admin/delete_topics")


def test_a_digest_opens_what_names_it(console):
    page = console("znodes?name=/shop/vault")
    expect(page.get_by_role("alert").first).to_contain_text("not permitted")
    press(page, "Log in")
    page.get_by_label("Use only for znode digest").check()
    submit(page, "Log in", name="ann", password="secret")
    expect(page.locator("pre.value")).to_have_text("gold")


def test_a_node_with_authentication_shows_a_login_form(visit, new_console_node):
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret";'
    node = new_console_node({
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.jaas.config": users,
    })
    page = visit(node, "topics")
    page.get_by_label("Name").fill("ann")
    for password, shown in [("wrong", "Invalid username or password."), ("secret", "__znodes")]:
        page.get_by_label("Password").fill(password)
        page.keyboard.press("Enter")
        expect(page.get_by_text(shown)).to_be_visible()
    press(page, "Log out ann")
    expect(page.get_by_label("Password")).to_be_visible()


@pytest.mark.long
def test_many_topics_and_children_come_a_page_at_a_time(console, cluster, shop):
    shop.zk.create("/wide")
    for first in range(0, 3000, 1000):
        transaction = shop.zk.transaction()
        for number in range(first, first + 1000):
            transaction.create(f"/wide/n{number:04}")
        transaction.commit()
    page = console("znodes?name=/wide")
    page.get_by_role("treeitem", name="Next of 3,000").click()
    expect(page.get_by_role("treeitem", name="n0399")).to_be_visible()
    assert page.get_by_role("treeitem").count() < 250
    page.get_by_role("searchbox").fill("n299")
    expect(page.locator(".tree [data-key^='/wide/']")).to_have_count(10)
    for number in range(55):
        topics.create(cluster.kafka, f"many-{number:02}", copies=1)
    page = console("topics")
    page.get_by_role("searchbox").fill("many-")
    expect(page.get_by_text("1–50 of 55")).to_be_visible()
    press(page, "Next")
    expect(page.locator("tbody tr")).to_have_count(5)
