"""The Clients page."""

from confluent_kafka import Producer
from playwright.sync_api import expect

MARKUP = "<b>importer"


def test_clients_are_sorted_filtered_and_searched(console, cluster):
    producer = Producer({"bootstrap.servers": cluster.nodes[2].kafka, "client.id": MARKUP})
    producer.list_topics("orders", timeout=30)
    page = console("clients?sort=client_id")
    rows = page.locator("main tbody tr")
    expect(rows.first).to_contain_text(MARKUP)
    # The client may have closed its first connection, which was the one that named the topic.
    producer.list_topics("orders", timeout=30)
    expect(rows.first.get_by_role("link", name="orders")).to_be_visible()
    page.get_by_label("Protocol").select_option("zookeeper")
    expect(rows.filter(has_text="Kafka")).to_have_count(0)
    expect(rows.first).to_contain_text("ZooKeeper")
    page.get_by_role("searchbox").fill("importer")
    expect(page.get_by_text("No client matches.")).to_be_visible()
