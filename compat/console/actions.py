"""Actions that the console's tests share."""

import json
import os
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from playwright.sync_api import Page

from harness.node import Node


def press(page: Page, name: str) -> None:
    """Clicks the last button with this name."""
    page.get_by_role("button", name=name, exact=True).last.click()


def submit(page: Page, verb: str, **values: str) -> None:
    """Fills fields of the open dialog and submits it."""
    dialog = page.get_by_role("dialog")
    for name, value in values.items():
        dialog.locator(f"[name={name}]").fill(value)
    dialog.get_by_role("button", name=verb, exact=True).click()


def screenshot(page: Page, name: str) -> None:
    """Saves the page in both themes if `ZOOLOG_SCREENSHOTS` is set."""
    if directory := os.environ.get("ZOOLOG_SCREENSHOTS"):
        for scheme in ("dark", "light"):
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=Path(directory) / f"{name}-{scheme}.png", animations="disabled")


def api(node: Node, route: str, **body: object) -> dict[str, Any]:
    """Sends a request to the console's API. The response to a failed request has the field `status`."""
    request = urllib.request.Request(
        f"http://{node.http}/console/api/{route}", json.dumps(body).encode(), {"Content-Type": "application/json"}
    )
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            return dict(json.load(response))
    except urllib.error.HTTPError as error:
        with error:
            return {"status": error.code, **json.load(error)}
