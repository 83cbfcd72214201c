"""One browser, one cluster and one single node for all tests, and a page for each."""

import shutil

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import expect, sync_playwright

from console.shop import Shop
from harness.cluster import Cluster
from harness.node import Node, from_environment
from schemas import support

HTTP = {"admin.enableServer": None, "admin.serverPort": "0", "admin.serverAddress": "127.0.0.1"}
# The browser must connect only to the node.
QUIET = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
TIMEOUT_MS = 60_000

expect.set_options(timeout=TIMEOUT_MS)


@pytest.fixture(scope="session")
def browser():
    """Headless Chromium."""
    if from_environment():
        pytest.skip("needs nodes of its own")
    program = next(filter(None, map(shutil.which, ["chromium", "chromium-browser", "google-chrome"])), None)
    assert program, "Chromium is missing: run the suite by `cargo xtask compat console`"
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=QUIET)


@pytest.fixture(scope="session")
def cluster(browser):
    """Three nodes that serve HTTP."""
    with Cluster(settings={**HTTP, "offsets.topic.num.partitions": "3"}) as nodes:
        yield nodes


@pytest.fixture(scope="session")
def shop(cluster):
    """Running clients. The ZooKeeper clients connect to the node whose console is tested."""
    opened = Shop(cluster.nodes[1].zk, cluster.kafka)
    opened.open()
    yield opened
    opened.close()


@pytest.fixture(scope="session")
def single(browser):
    """A single node with a schema registry, for tests that should not disturb the shop. Each test uses names of its own."""
    with Node({**HTTP, **support.settings(), "group.initial.rebalance.delay.ms": "0"}) as node:
        yield node


@pytest.fixture
def single_zk(single):
    """A ZooKeeper client of that node."""
    client = KazooClient(single.zk, timeout=30)
    client.start(30)
    yield client
    client.stop()
    client.close()


@pytest.fixture(scope="session")
def tab(browser):
    """The one tab, which saves each test the start of another process."""
    page = browser.new_page(viewport={"width": 1280, "height": 760})
    page.set_default_timeout(TIMEOUT_MS)
    return page


def is_unexpected(message):
    """Tests cause API errors on purpose, and the browser may reload the icon after a test has stopped its node."""
    url = message.location["url"]
    return message.type == "error" and "/api/" not in url and not (url.endswith("/logo.svg") and "net::ERR_" in message.text)


@pytest.fixture
def visit(tab):
    """Opens a page of a node's console; the test fails if that goes wrong in the background."""
    troubles, addresses = [], []
    listeners = {
        "pageerror": lambda error: troubles.append(str(error)),
        "console": lambda message: is_unexpected(message) and troubles.append((message.text, message.location["url"])),
        "request": lambda request: any(address in request.url for address in addresses) or troubles.append(request.url),
    }
    for event, listener in listeners.items():
        tab.on(event, listener)

    def go(node, where=""):
        addresses.append(f"http://{node.http}/")
        tab.goto(f"http://{node.http}/console/#/{where}" if where else addresses[-1])
        return tab

    yield go
    if addresses:
        tab.evaluate("sessionStorage.clear(); localStorage.clear()")
    tab.goto("about:blank")
    for event, listener in listeners.items():
        tab.remove_listener(event, listener)
    assert not troubles, troubles


@pytest.fixture
def console(visit, cluster, shop):
    """Opens a page of the first node's console."""
    return lambda where="": visit(cluster.nodes[1], where)


@pytest.fixture
def new_console_node(new_node):
    """Starts a node that serves HTTP, for this test only."""
    return lambda settings: new_node({**HTTP, **settings}).start()
