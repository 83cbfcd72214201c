"""The diff view and the restore button."""

from collections.abc import Callable

from playwright.sync_api import Page, expect

from console.shop import Shop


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
