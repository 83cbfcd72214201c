"""The Schemas page and decoded records, with the built-in registry and an external one."""

from collections.abc import Callable

from playwright.sync_api import Page, expect

from harness.command import Zoolog
from harness.node import Node
from schemas.support import LISTENERS, record, register, settings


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
