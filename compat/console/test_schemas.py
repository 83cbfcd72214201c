"""The Schemas page and decoded records, with the built-in registry and an external one."""

from collections.abc import Callable

from playwright.sync_api import Page, expect

from console.actions import api, press, screenshot, submit
from harness.command import Zoolog
from harness.node import Node
from schemas.support import LISTENERS, call, record, register, settings


def test_version_differences_and_decoded_records(visit: Callable[..., Page], new_console_node: Callable[..., Node]) -> None:
    built_in = new_console_node(settings())
    register(built_in, "orders-value", record("Order", {"name": "count", "type": "int"}))
    register(built_in, "orders-value", record("Order", {"name": "count", "type": "long"}))
    for node in (built_in, new_console_node({"schema.registry.url": built_in.settings[LISTENERS]})):
        zoolog = Zoolog(ZOOLOG_KAFKA=str(node.kafka))
        zoolog("write", "orders", "--schema", '{"item":"tea","count":7}', '{"item":"jam","count":8}')
        page = visit(node, "schemas")
        page.get_by_role("link", name="orders-value").click()
        expect(page.locator(".schema del")).to_have_text(['"type": "int"'])
        expect(page.locator(".schema ins")).to_have_text(['"type": "long"'])
        expect(page.get_by_label("Version")).to_have_value("2")
        page.get_by_label("Version").select_option("1")
        expect(page.locator(".schema")).not_to_contain_text("long")
        page = visit(node, "topics?name=orders")
        expect(page.locator(".feed tbody tr")).to_have_count(2)
        page.get_by_role("searchbox").fill(".count=7")
        expect(page.locator(".feed tbody tr")).to_have_count(1)
        expect(page.locator(".feed tbody tr")).to_contain_text('{"item":"tea","count":7}')
    assert "only the built-in" in api(node, "subject/register", name="other", schema='"int"')["error"]


def test_registration_and_compatibility_levels(visit: Callable[..., Page], new_console_node: Callable[..., Node]) -> None:
    node = new_console_node(settings())
    page = visit(node, "schemas")

    def set_level(label: str) -> None:
        press(page, "Change compatibility")
        page.locator("[name=level]").select_option(label=label)
        press(page, "Save")

    set_level("FULL")
    expect(page.get_by_text("Global compatibility: FULL")).to_be_visible()
    register(node, "address", record("Address"))
    to = {"name": "to", "type": "Address"}
    press(page, "Register schema")
    submit(page, "Register", name="a/b?", schema=record("Order", to))
    expect(page.get_by_role("alert")).to_contain_text("Address")
    submit(page, "Register", references="Address=address@1")
    expect(page.get_by_text("The schema is version 1 of a/b?, with ID 2.")).to_be_visible()

    incompatible = record("Order", to, {"name": "count", "type": "int"})
    press(page, "New version")
    submit(page, "Register", schema=incompatible)
    expect(page.get_by_role("alert")).to_contain_text("count")
    screenshot(page, "new-version")
    press(page, "Cancel")
    assert call(node, "PUT", "/config/a%2Fb%3F", {"normalize": True})[0] == 200
    set_level("NONE")
    press(page, "New version")
    submit(page, "Register", schema=incompatible)
    expect(page.get_by_role("combobox", name="Version")).to_have_value("2")
    assert call(node, "GET", "/subjects/a%2Fb%3F/versions/2")[1]["references"][0]["subject"] == "address"

    set_level("Use the global level")
    expect(page.get_by_role("alert")).to_contain_text("also resets these settings: normalize")
    page.get_by_label("I understand").check()
    press(page, "Save")
    expect(page.locator(".facts")).to_contain_text("FULL")
    assert api(node, "compatibility/set", name="", level="NONE")["status"] == 400
