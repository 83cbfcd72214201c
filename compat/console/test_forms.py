"""Forms accept what the command line accepts, store nothing that cannot match, and fit the screen."""

from playwright.sync_api import expect

from console.actions import api, press, screenshot, submit
from harness import topics
from harness.command import Zoolog
from harness.waiting import wait_until
from schemas.support import LISTENERS, call, record, register


def test_unset_dynamic_keys_are_listed_and_values_may_have_units(visit, single):
    topics.create(single.kafka, "tuned", copies=1)
    for where, key, typed, stored in [
        ("settings", "balancer.throttle.bytes.per.second", "2MiB", "2097152all nodes"),
        ("topics?name=tuned&tab=settings", "retention.ms", "8d", "691200000this topic"),
        ("topics?name=tuned&tab=settings", "balancer.pinned", "true", "truethis topic"),
    ]:
        page = visit(single, where)
        row = page.locator(f"tr[data-key='{key}']")
        row.get_by_role("button").click()
        submit(page, "Save", value=typed)
        expect(row).to_contain_text(stored)
    expect(visit(single, "settings?search=balancer.enable").locator("tbody tr")).to_contain_text(["falsedefault"])


def test_names_that_cannot_match_are_rejected(visit, single):
    page = visit(single, "schemas")
    press(page, "Register schema")
    submit(page, "Register", name="orders-value ", schema='"int"')
    expect(page.get_by_role("alert")).to_contain_text("begins or ends with a space")
    visit(single, "security?tab=users")
    press(page, "New user")
    submit(page, "Create", name="User:ann", password="x", repeated="x")
    expect(page.get_by_role("alert")).to_contain_text("its user name is ann")
    visit(single, "security?tab=quotas")
    press(page, "Set a quota")
    submit(page, "Save", user="*", value="2048")
    expect(page.get_by_role("alert")).to_contain_text("not a wildcard")
    submit(page, "Save", user="User: ann")
    expect(page.locator("tbody .name")).to_have_text(["user ann"])

    zoolog, registry = Zoolog(ZOOLOG_KAFKA=single.kafka), ("--schema-registry", single.settings[LISTENERS])
    for words in [
        ("schema", "add", "orders-value ", "-", "--type", "avro", *registry),
        ("schema", "compatibility", "orders-value ", "--set", "NONE", *registry),
        ("user", "create", "ann "),
        ("quota", "set", "--principal", "User: ann", "producer_byte_rate=1"),
        ("acl", "create", "--allow", "ann", "--operation", "read", "--group", "billing "),
    ]:
        assert "begins or ends with a space" in zoolog.fails(2, *words, stdin=b'"int"')


def test_subjects_are_sorted_and_an_inherited_level_stays_inherited(visit, single):
    for name in "sorted-a", "sorted-b":
        register(single, name, record("Sorted"))
    register(single, "sorted-b", record("Sorted", {"name": "count", "type": "int", "default": 0}))
    page = visit(single, "schemas?search=sorted-")
    for heading, first in ("Latest version", "sorted-b"), ("Subject", "sorted-a"), ("Subject", "sorted-b"):
        press(page, heading)
        expect(page.locator("tbody a").first).to_have_text(first)
    page.locator("tbody a").first.click()
    expect(page.locator(".facts")).to_contain_text("BACKWARD (global)")
    press(page, "Change compatibility")
    expect(page.locator("[name=level]")).to_have_value("")
    submit(page, "Save")
    expect(page.get_by_text("The compatibility level is unchanged.")).to_be_visible()
    assert call(single, "GET", "/config/sorted-b")[0] == 404


def test_a_long_name_and_a_phone_hide_no_control(visit, single):
    name = "long" * 60
    topics.create(single.kafka, name, copies=1)
    wait_until(lambda: "moved" in api(single, "group/seek", name="long", topic=name, to="oldest"), 60)
    page = visit(single, "groups?name=long")
    expect(page.get_by_role("link", name=name)).to_be_visible()
    press(page, "Reset offsets")
    assert page.get_by_role("dialog").evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth")
    size = page.viewport_size
    page.set_viewport_size({"width": 375, "height": 700})
    try:
        row = visit(single, "settings").locator("tr[data-key='log.retention.ms']")
        expect(row).to_be_visible()
        screenshot(page, "phone")
        assert page.locator(".scroll").evaluate("table => table.scrollWidth <= table.clientWidth")
        assert row.get_by_role("button").evaluate("button => button.getBoundingClientRect().right <= innerWidth")
    finally:
        page.set_viewport_size(size)
