"""Lists say what is true of their rows, and keep their state in the address."""

import re
from contextlib import closing

from confluent_kafka import Consumer
from kazoo.client import KazooClient
from playwright.sync_api import expect

from console.actions import api
from harness import topics
from harness.waiting import wait_until


def test_a_group_that_has_never_committed_has_an_unknown_lag(visit, single):
    topics.create(single.kafka, "unread", copies=1)
    topics.produce(single.kafka, "unread", [(None, b"x")])
    with closing(Consumer({"bootstrap.servers": single.kafka, "group.id": "new", "enable.auto.commit": False})) as consumer:
        consumer.subscribe(["unread"])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), 60, "an assignment")
        expect(visit(single, "groups?name=new").locator(".facts")).to_contain_text("Lag–")
        expect(visit(single, "groups?search=new").get_by_role("row", name="new").locator(".metered")).to_have_text("–")
        assert {lag for _, lag in api(single, "group", name="new")["lag_history"]} <= {None}


def test_only_sequential_children_are_a_queue_and_all_of_them_are_counted(visit, single, single_zk):
    for _ in range(25):
        single_zk.create("/recipes/shared/__rlock__", ephemeral=True, sequence=True, makepath=True)
    for seconds in 1736371200, 1736371201:
        single_zk.create(f"/recipes/members/worker-{seconds}", ephemeral=True, makepath=True)
    for name, is_sequential in ("a-note", False), ("lock-", True), ("lock-", True):
        single_zk.create(f"/recipes/mixed/{name}", ephemeral=True, sequence=is_sequential, makepath=True)
    page = visit(single, "locks?search=/recipes")
    for name, summary, states in [
        ("shared", "0 waiting", ["holds"] * 20),
        ("members", "2 znodes", ["present"] * 2),
        ("mixed", "1 waiting", ["holds", "waits", "present"]),
    ]:
        card = page.locator(f"[data-key='/recipes/{name}']")
        expect(card.locator("h2 .more")).to_have_text(summary)
        expect(card.locator(".badge")).to_have_text(states)


def test_sessions_are_filtered_by_owner_and_link_to_their_node(console, cluster):
    client = KazooClient(cluster.nodes[2].zk, timeout=30)
    client.start(30)
    try:
        page = console("sessions")
        remote, internal = page.locator(f"[data-key='{client.client_id[0]:#x}']"), page.locator("tbody .badge")
        page.get_by_label("Owner").select_option(label="Internal")
        expect(page.locator("tbody td:nth-child(2)")).to_have_text([f"internal node {number}" for number in cluster.ids])
        page.get_by_label("Owner").select_option(label="Clients")
        expect(remote).to_contain_text("opened on node 2")
        expect(internal).to_have_count(0)
        remote.get_by_role("link", name="node 2").click()
        expect(page.locator("h1")).to_have_text("Nodes / 2")
    finally:
        client.stop()
        client.close()


def test_back_returns_to_the_same_page_and_search(visit, single, single_zk):
    def leave_and_return():
        page.locator("tbody a").first.click()
        expect(page.locator("h1")).not_to_have_text(re.compile("^(Topics|Changes)$"))
        page.go_back()

    topics.create(single.kafka, "paged", 60, copies=1)
    page = visit(single, "topics?tab=partitions&search=paged")
    page.get_by_role("button", name="Next").click()
    expect(page.get_by_text("51–60 of 60")).to_be_visible()
    leave_and_return()
    expect(page.get_by_text("51–60 of 60")).to_be_visible()

    single_zk.create("/kept-search")
    single_zk.create("/other-change")
    visit(single, "changes").get_by_role("searchbox", name="Search text").fill("/kept")
    paths = page.locator("tbody td.half")
    expect(paths).to_have_text(["/kept-search"])
    leave_and_return()
    expect(paths).to_have_text(["/kept-search"])
    expect(page.get_by_role("searchbox")).to_have_value("/kept")
    api(single, "topic/delete", name="paged")


def test_the_nodes_and_the_balancing_page_count_the_same_replicas(single):
    def counts(rows):
        return [(row["replicas"], row["leaders"]) for row in rows]

    # The balancer's report may be a moment old.
    wait_until(lambda: counts(api(single, "balancer")["nodes"]) == counts(api(single, "nodes")["rows"]), what="equal counts")
