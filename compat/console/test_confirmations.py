"""A change does exactly what its dialog showed, and an import gives what was exported."""

import pytest
from kazoo.client import KazooClient
from kazoo.security import READ_ACL_UNSAFE
from playwright.sync_api import expect

from console.actions import api, press, submit
from harness import topics
from harness.command import Zoolog


@pytest.fixture
def own(new_console_node):
    node = new_console_node({})
    client = KazooClient(node.zk)
    client.start(30)
    yield node, client
    client.stop()
    client.close()


def test_a_recreated_znode_and_a_grown_subtree_are_not_changed(visit, own):
    node, zk = own
    zk.create("/app/config", b"old", makepath=True)
    page = visit(node, "znodes?name=/app/config")
    press(page, "Edit")
    zk.delete("/app/config")
    zk.create("/app/config", b"from elsewhere")
    submit(page, "Save", text="mine")
    expect(page.get_by_role("alert")).to_contain_text("Its data is now: from elsewhere")
    assert zk.get("/app/config")[0] == b"from elsewhere"
    press(page, "Cancel")

    visit(node, "znodes?name=/app")
    expect(page.locator("h2.path")).to_have_text("/app")
    press(page, "Delete")
    page.get_by_label("Also delete all descendants").check()
    zk.create("/app/lock", ephemeral=True)
    submit(page, "Delete")
    expect(page.get_by_text("3 znodes will be deleted. This includes 1 ephemeral znode")).to_be_visible()
    expect(page.get_by_role("dialog")).to_have_count(1)
    assert zk.exists("/app/lock")
    page.get_by_label("Also delete all descendants").check()
    submit(page, "Delete")
    expect(page.get_by_text("Deleted 3 znodes.")).to_be_visible()


def test_a_removal_and_a_reset_apply_to_what_was_selected(visit, own):
    node, _ = own
    api(node, "setting/set", of="cluster", name="log.retention.ms", value="-1")
    page = visit(node, "settings")
    page.locator("[data-key='log.retention.ms']").get_by_role("button", name="Change").click()
    page.get_by_label("Apply to").select_option("broker")
    page.get_by_label("Remove this override").check()
    submit(page, "Save")
    expect(page.get_by_role("alert")).to_contain_text("has no override of its own")
    assert next(it for it in api(node, "settings", of={"broker": 0})["rows"] if it["name"] == "log.retention.ms")["value"] == "-1"
    press(page, "Cancel")

    for topic in ("first", "second"):
        topics.create(node.kafka, topic, copies=1)
        Zoolog()("write", topic, "x", "--kafka", node.kafka)
        api(node, "group/seek", name="billing", topic=topic, to="newest")
    visit(node, "groups?name=billing&search=second")
    expect(page.get_by_role("link", name="second")).to_be_visible()
    press(page, "Reset offsets")
    submit(page, "Reset")
    expect(page.get_by_text("Reset 1 partition of second to offset 0.")).to_be_visible()
    assert {it["topic"]: it["offset"] for it in api(node, "group", name="billing")["rows"]} == {"first": 1, "second": 0}


def test_an_import_gives_the_exported_subtree(own):
    node, zk = own
    jobs = [zk.create("/app/queue/job-", sequence=True, makepath=True) for _ in range(5)]
    for job in jobs[:3]:
        zk.delete(job)
    zk.create("/app/frozen/child", makepath=True)
    zk.set_acls("/app/frozen", READ_ACL_UNSAFE)
    Zoolog()("create", "/app/locks", "--container", "--zk", node.zk)
    zk.create("/copy")
    exported = api(node, "znode/export", path="/app")
    assert api(node, "znode/import", path="/copy", **exported) == {"created": 7}
    assert api(node, "znode/export", path="/copy/app") == exported
    # No committed state has the wider ACL that the children need.
    at_creation = zk.exists("/copy/app/frozen").czxid
    assert api(node, "history/diff", path="/copy", zxid=at_creation)["changes"] == 0
    assert api(node, "znode", path="/copy/app/locks")["kind"] == "container"
    assert zk.create("/copy/app/queue/job-", sequence=True).endswith("job-0000000005")
    assert "ephemeral" in api(node, "znode/export", path=zk.create("/member", ephemeral=True))["error"]
