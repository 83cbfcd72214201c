"""The diff view and the restore button."""

from collections.abc import Callable

from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_acl
from playwright.sync_api import Page, expect

from console.actions import press, submit
from console.shop import Shop
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node


def test_a_subtree_is_compared_and_restored(console: Callable[[str], Page], shop: Shop) -> None:
    shop.zk.create("/restored", b"host=a\nport=1")
    shop.zk.create("/restored/child", b"<b>lost")
    shop.zk.set("/restored", b"host=a\nport=2")
    shop.zk.delete("/restored/child")
    page = console("znodes?name=/restored")
    page.get_by_role("link", name="Diff").first.click()
    expect(page.locator(".diff del")).to_have_text(["- port=1", "- <b>lost"])
    expect(page.locator(".diff ins")).to_have_text(["+ port=2"])
    page.get_by_role("button", name="Restore").click()
    expect(page.get_by_role("dialog")).to_contain_text("This changes 2 znodes")
    page.get_by_role("dialog").get_by_role("button", name="Restore").click()
    expect(page.locator("main")).to_contain_text("0 znodes changed")
    assert [shop.zk.get(path)[0] for path in ("/restored", "/restored/child")] == [b"host=a\nport=1", b"<b>lost"]
    page.get_by_label("Time or zxid").fill("3d ago")
    page.get_by_role("button", name="Compare").click()
    expect(page.get_by_role("alert")).to_contain_text("starts at zxid")


def test_a_restore_names_the_writer_of_the_value_and_a_row_restores_its_own(
    visit: Callable[..., Page], single: Node, single_zk: KazooClient
) -> None:
    single_zk.create("/versions", b"first")
    written = f"zxid {single_zk.set('/versions', b'second').mzxid:#x}"
    zoolog = Zoolog(ZOOLOG_ZK=str(single.zk))
    zoolog("create", "/unrelated")
    zoolog("set", "/versions", "third")
    session = f"session {single_zk.client_id[0]:#x}"
    before = single_zk.exists("/versions").mzxid - 1
    assert f"{written}, {session}" in zoolog.run("restore", "/versions", "--at", before, "--dry-run").stderr.decode()
    page = visit(single, "znodes?name=/versions")
    page.get_by_role("row", name="third").get_by_role("link", name="Diff").click()
    press(page, "Restore")
    expect(page.get_by_role("dialog")).to_contain_text(f"{written}, by {session}")

    visit(single, "znodes?name=/versions").get_by_role("row", name="first").get_by_role("link", name="Restore").click()
    press(page, "Restore")
    submit(page, "Restore")
    expect(page.locator("main")).to_contain_text("0 znodes changed")
    assert single_zk.get("/versions")[0] == b"first"


def test_children_are_restored_below_a_parent_that_forbids_them(visit: Callable[..., Page], cluster: Cluster, shop: Shop) -> None:
    frozen = [make_acl("world", "anyone", read=True, admin=True)]
    shop.zk.create("/frozen/child", b"kept", makepath=True)
    shop.zk.set_acls("/frozen", frozen)
    zxid = shop.zk.last_zxid
    shop.zk.set_acls("/frozen", OPEN_ACL_UNSAFE)
    shop.zk.delete("/frozen", recursive=True)
    follower = cluster.nodes[cluster.wait_leader() % 3 + 1]
    page = visit(follower, f"history?name=/frozen&at={zxid}")
    press(page, "Restore")
    submit(page, "Restore")
    expect(page.locator("main")).to_contain_text("0 znodes changed")
    shop.zk.sync("/frozen")
    assert (shop.zk.get("/frozen/child")[0], shop.zk.get_acls("/frozen")[0]) == (b"kept", frozen)


def test_the_default_point_works_on_a_young_cluster(visit: Callable[..., Page], new_console_node: Callable[..., Node]) -> None:
    page = visit(new_console_node({}), "history")
    press(page, "Compare")
    expect(page.get_by_text("this compares with its start")).to_be_visible()
    expect(page.get_by_role("link", name="/brokers", exact=True)).to_be_visible()
