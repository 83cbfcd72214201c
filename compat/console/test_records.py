"""The list of records shows what the topic has now, and a search finds what is there."""

import json

from confluent_kafka import Producer
from playwright.sync_api import expect

from console.actions import api, press, submit
from harness import topics
from harness.waiting import wait_until
from schemas.support import record, register

KEYS, VALUES = ".feed td:nth-child(4)", ".feed td:last-child"


def test_a_search_covers_header_names_escapes_numbers_and_large_values(visit, single, single_zk):
    topics.create(single.kafka, "searched", copies=1, max_message_bytes=4 << 20)
    long_text = "a long description " * 20 + "ends here"
    producer = Producer({"bootstrap.servers": single.kafka, "message.max.bytes": 4 << 20})
    producer.produce("searched", "", "header", headers={"trace-id": "h" * 599 + "!"})
    for key, value in {
        "escaped": {"city": "Tromsø"},
        "float": {"price": 10.0},
        "long": {"text": long_text},
        "large": {"padding": "x" * (1 << 20), "id": 7},
    }.items():
        producer.produce("searched", json.dumps(value), key)
    assert producer.flush(60) == 0
    page = visit(single, "topics?name=searched")
    search = page.get_by_role("searchbox")
    for text, key in [
        ("Tromsø", "escaped"), (".price=10", "float"), (f".text={long_text}", "long"), (".id=7", "large"), ("trace-id", "header"),
    ]:
        search.fill(text)
        expect(page.locator(KEYS)).to_have_text([key])
    page.locator(KEYS).click()
    expect(page.get_by_role("dialog")).to_contain_text("h" * 599 + "!")
    page.keyboard.press("Escape")
    page.get_by_label("Partition").fill("1")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_have_text("There is no partition 1.")
    search.fill("x" * 5000)
    expect(page.get_by_role("alert")).to_contain_text("The search text exceeds")

    path = single_zk.create("/searched/" + "n" * 100, json.dumps("Tromsø").encode(), makepath=True)
    visit(single, "znodes").get_by_label("Go to").fill(path)
    expect(page.locator("h2.path")).to_have_text(path)
    visit(single, "znodes?name=/searched&tab=search&search=tromsø")
    expect(page.locator("tbody a.path")).to_have_text([path])


def test_a_backward_search_reads_each_large_batch_once(single):
    topics.create(single.kafka, "batched", copies=1)
    values = [b"needle", *[b"x" * 4000] * 1500]
    topics.produce(single.kafka, "batched", [(None, value) for value in values], linger_ms=500, batch_size=900_000)
    # One request may search 16 MiB, and the topic has 6.
    page = api(single, "records", topic="batched", filter={"text": "needle"})
    assert ([row["offset"] for row in page["rows"]], page["left"]) == ([0], {})
    first = api(single, "records", topic="batched")
    second = api(single, "records", topic="batched", left=first["left"])
    assert [row["offset"] for row in first["rows"] + second["rows"]] == list(range(1500, 1400, -1))


def test_a_paused_list_is_searched_and_a_recreated_topic_replaces_it(visit, single):
    def create(*values):
        topics.create(single.kafka, "recreated", copies=1)
        topics.produce(single.kafka, "recreated", [(None, value) for value in values])

    create(b"old tea", b"old jam")
    page = visit(single, "topics?name=recreated")
    expect(page.locator(VALUES)).to_have_count(2)
    press(page, "Live")
    page.get_by_role("searchbox").fill("tea")
    expect(page.locator(VALUES)).to_have_text(["old tea"])
    assert api(single, "topic/delete", name="recreated") == {}
    wait_until(lambda: api(single, "topic", name="recreated").get("status") == 404)
    create(b"new tea")
    press(page, "Live")
    expect(page.locator(VALUES)).to_have_text(["new tea"])
    expect(page.get_by_text("was deleted and created again")).to_be_visible()
    api(single, "topic/delete", name="recreated")
    expect(page.locator(VALUES)).to_have_count(0)


def test_json_is_encoded_with_the_schema_of_its_topic_and_decoded_records_are_marked(visit, single):
    topics.create(single.kafka, "typed", copies=1)
    schema_id = register(single, "typed-value", record("Typed"))
    page = visit(single, "topics?name=typed")
    press(page, "Write a record")
    submit(page, "Write", key="k", value='{"item":7}')
    expect(page.get_by_role("alert")).to_contain_text("does not match version 1 of typed-value")
    submit(page, "Write", value='{"item":"tea"}')
    expect(page.get_by_text("The value is encoded with version 1 of typed-value.")).to_be_visible()
    press(page, "Write a record")
    page.get_by_label("Encode JSON").uncheck()
    submit(page, "Write", key="k", value='{"item":"jam"}')
    expect(page.locator(VALUES)).to_have_text(['{"item":"jam"}', 'decoded {"item":"tea"}'])
    assert [(it.key(), it.value()) for it in topics.read_all(single.kafka, "typed")] == [
        (b"k", b"\0" + schema_id.to_bytes(4) + b"\6tea"), (b"k", b'{"item":"jam"}'),
    ]
