"""One node with a million znodes and 10,000 topics: its takeover, its metrics and its console. `-s` shows the times."""

import statistics
import time
import urllib.request

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect

from console.conftest import HTTP
from harness.waiting import wait_until
from moving.servers import snapshot_of

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
ZNODES, TOPICS = 1_000_000, 10_000
PAGES = {
    "overview": ".feed",
    "topics": "text=of 10,001",
    "topics?name=topic-09999&tab=partitions": "tbody tr",
    "znodes?name=/wide": "text=Next of 1,000,000",
    "znodes?name=/wide/n0999999": "text=xxxxxxxxxx",
    "locks": "h1",
    "nodes": "text=Elections",
}


def timed(what, work, turns=1):
    took = []
    for _ in range(turns):
        begun = time.monotonic()
        result = work()
        took.append(1000 * (time.monotonic() - begun))
    print(f"\n{what}: {statistics.median(took):.0f} ms", end="")
    return result


def scrape_all(node):
    def scrape():
        with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=60) as page:
            return page.read()

    wait_until(lambda: scrape().count(b'\nkafka_log_log_size{topic="topic-') == TOPICS, 600, "all partitions", every=1)
    print(f", {len(timed('scrape', scrape, turns=21)) >> 20} MiB")


def test_10_000_partitions_of_100_topics_are_scraped(new_console_node):
    node = new_console_node({})
    admin = AdminClient({"bootstrap.servers": node.kafka})
    for created in admin.create_topics([NewTopic(f"topic-{number:05}", TOPICS // 100) for number in range(100)]).values():
        created.result(600)
    scrape_all(node)


def test_a_large_node_shows_everything(visit, new_node, tmp_path):
    (tmp_path / "version-2").mkdir()
    znodes = {"": None, "/wide": None} | {f"/wide/n{number:07}": "x" * 100 for number in range(ZNODES)}
    (tmp_path / "version-2/snapshot.1").write_bytes(snapshot_of(znodes))
    node = new_node({**HTTP, "dataDir": tmp_path})
    timed("start with the takeover", lambda: node.start(600))
    admin = AdminClient({"bootstrap.servers": node.kafka})
    for first in range(0, TOPICS, 1_000):
        for created in admin.create_topics([NewTopic(f"topic-{first + number:05}", 1) for number in range(1_000)]).values():
            created.result(600)

    scrape_all(node)
    for where in PAGES:
        timed(where, lambda where=where: expect(visit(node, where).locator(f"main >> {PAGES[where]}").first).to_be_visible())
