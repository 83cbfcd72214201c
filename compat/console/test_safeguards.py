"""No action loses data without a warning, or reports success without an effect."""

import json

from confluent_kafka import Producer
from playwright.sync_api import expect

from console.actions import api, press, screenshot, submit
from harness import topics
from harness.waiting import wait_until

CONFIRMATION_REQUIRED = 428


def test_every_way_to_delete_a_topic_through_znodes_needs_a_confirmation(visit, new_console_node):
    node = new_console_node({"zookeeper.connect": "/kafka"})
    topics.create(node.kafka, "ledger", copies=1)
    path, request = "/kafka/brokers/topics/ledger", "/kafka/admin/delete_topics/ledger"
    for route, body in [
        ("znode/delete", {"path": path, "recursive": True}),
        ("znode/delete", {"path": "/kafka/brokers", "recursive": True, "confirm": "yes"}),
        ("znode/create", {"path": request}),
        ("znode/import", {"path": "/", "znodes": [{"path": request}]}),
        ("record/create", {"topic": "__znodes", "key": request, "value": ""}),
        ("record/create", {"topic": "__znodes", "key": path}),
    ]:
        response = api(node, route, **{"confirm": ""} | body)
        assert response.get("status") == CONFIRMATION_REQUIRED and "ledger" in response["error"], (route, response)
    assert api(node, "znode/set", path=path, version=-1, confirm="")["status"] == CONFIRMATION_REQUIRED
    # Outside the chroot, the name belongs to an application.
    api(node, "znode/create", path="/cluster")
    assert api(node, "znode/delete", path="/cluster", confirm="") == {"deleted": 1}

    page = visit(node, "znodes?name=/kafka/admin/delete_topics")
    press(page, "Child")
    submit(page, "Create", name="ledger")
    expect(page.get_by_label("I understand")).to_be_visible()
    visit(node, f"znodes?name={path}")
    expect(page.locator("h2.path")).to_have_text(path)
    press(page, "Delete")
    expect(page.get_by_role("alert")).to_contain_text("deletes the Kafka topic ledger and all its records")
    page.get_by_label("Also delete all descendants").check()
    submit(page, "Delete")
    screenshot(page, "delete")
    assert api(node, "topic", name="ledger")["total"] == 1
    page.get_by_label("I understand").check()
    submit(page, "Delete")
    wait_until(lambda: api(node, "topic", name="ledger").get("status") == 404)


def test_scripts_that_omit_confirm_need_no_confirmation(new_console_node):
    node = new_console_node({})
    topics.create(node.kafka, "ledger", copies=1)
    assert "status" not in api(node, "setting/set", of="cluster", name="num.io.threads", value="16")
    assert "status" not in api(node, "znode/create", path="/admin/delete_topics/ledger")
    wait_until(lambda: api(node, "topic", name="ledger").get("status") == 404)


def test_a_keyed_record_goes_to_the_partition_that_producers_choose(console, cluster):
    topics.create(cluster.kafka, "keyed", 4, copies=1)
    page = console("topics?name=keyed")
    press(page, "Write a record")
    expect(page.get_by_role("dialog").get_by_label("Partition")).to_have_value("", timeout=5000)
    submit(page, "Write", key="c8", value="console", headers="trace=a=b\n")
    expect(page.get_by_text("Written to partition 3 at offset 0.")).to_be_visible()
    producer = Producer({"bootstrap.servers": cluster.kafka, "partitioner": "murmur2"})
    producer.produce("keyed", "producer", "c8")
    assert producer.flush(60) == 0
    records = topics.read_all(cluster.kafka, "keyed", 3)
    assert [(it.value(), it.headers()) for it in records] == [(b"console", [("trace", b"a=b")]), (b"producer", None)]
    console("topics?name=keyed&tab=partitions")
    press(page, "Add partitions")
    submit(page, "Add", total="5")
    expect(page.locator(".pager")).to_have_text("5 partitions")


def test_settings_without_effect_are_reported(console, cluster):
    node = cluster.nodes[1]
    for key in ("num.io.threads", "num.partitons"):
        assert api(node, "setting/set", of="cluster", name=key, value="16", confirm="").get("status") == CONFIRMATION_REQUIRED
    assert "status" not in api(node, "setting/set", of={"broker": 2}, name="log.retention.ms", value="900000000")
    page = console("settings")
    row = page.locator("tr[data-key='num.io.threads']")
    expect(row).to_contain_text("no effect")
    expect(row.locator("button")).to_have_count(0)
    expect(page.locator("tr[data-key=tickTime]")).to_contain_text("ZooKeeper")
    page.locator("tr[data-key='log.retention.ms'] button").click()
    expect(page.get_by_role("dialog")).to_contain_text("permanently deleted")
    submit(page, "Save", value="800000000")
    expect(page.get_by_role("alert")).to_contain_text("no effect on node 2")


def test_an_import_reads_saved_files_or_names_the_error(console, cluster, shop):
    for entry, cause in [
        ({"data": {"txt": "x"}}, 'unknown field "txt"'),
        ({"value": "x"}, 'Unknown field "value"'),
        ({"data": 7}, "not a string"),
        ({"data": {"text": "x", "hex": "00"}}, "both text and hex"),
        ({"data": {"text": "x", "cut": True}}, "truncated"),
        ({"acl": ["digest:ann:x:cdrwa"]}, "masked"),
    ]:
        error = api(cluster.nodes[1], "znode/import", path="/", znodes=[{"path": "/imported"}, {"path": "/bad", **entry}]).get(
            "error", ""
        )
        assert "Entry 2 (/bad)" in error and cause in error
    shop.zk.create("/imported")
    page = console("znodes?name=/imported")
    for encoding in ("utf-8-sig", "utf-16", "utf-16-be", "latin-1"):
        text = json.dumps({"znodes": [{"path": encoding, "data": "Köln"}]}, ensure_ascii=False, indent=1) + "\n\n"
        press(page, "Import")
        page.get_by_label("File").set_input_files(
            {"name": "a.json", "mimeType": "text/plain", "buffer": text.replace("\n", "\r\n").encode(encoding)}
        )
        submit(page, "Import")
        if encoding == "latin-1":
            expect(page.get_by_role("alert")).to_contain_text("a.json is not valid UTF-8")
        else:
            expect(page.get_by_role("dialog")).to_have_count(0)
            assert shop.zk.get(f"/imported/{encoding}")[0].decode() == "Köln"
