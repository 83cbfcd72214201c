"""The Kafka pages with an offline leader, an unavailable coordinator, a tiered topic and an external registry."""

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from playwright.sync_api import expect

from console.actions import api, press, submit
from console.conftest import HTTP
from harness import topics
from harness.bucket import SHORT_INTERVALS, FileBucket
from harness.cluster import Cluster
from harness.waiting import wait_until
from schemas.support import LISTENERS, record, register

VALUES = ".feed td:last-child"
PARTIAL = "No matches in the part that could be searched."


@pytest.fixture(scope="module")
def mount(tmp_path_factory):
    return FileBucket(tmp_path_factory.mktemp("bucket"))


@pytest.fixture(scope="module")
def broken(single, mount):
    """Node 1, and a group for each coordinator. Node 3 has stopped with the only replicas of `spread-2` and of some offsets."""
    offsets = {"offsets.topic.num.partitions": "3", "offsets.topic.replication.factor": "1"}
    settings = HTTP | SHORT_INTERVALS | mount.settings | offsets | {"schema.registry.url": single.settings[LISTENERS]}
    with Cluster(settings=settings) as cluster:
        node, groups = cluster.nodes[1], {}
        admin = AdminClient({"bootstrap.servers": node.kafka, "log_level": 0})
        admin.create_topics([NewTopic("spread", 3, replica_assignment=[[1], [2], [3]])])["spread"].result(60)
        for partition in range(3):
            topics.produce(node.kafka, "spread", [(None, f"value {partition}")], partition)
        for name in "group-a", "group-b", "group-c":
            wait_until(lambda name=name: "moved" in api(node, "group/seek", name=name, topic="spread", to="oldest"), 60)
            groups[api(node, "group", name=name)["coordinator"]] = name
        cluster.terminate(3)
        wait_until(lambda: api(node, "partitions", state="offline").get("total") == 2, 60, "offline partitions", every=0.2)
        yield node, groups


def test_an_offline_leader_leaves_a_marked_gap(visit, broken):
    node, groups = broken
    page = visit(node, "topics?name=spread&from=oldest")
    expect(page.locator(VALUES)).to_have_text(["value 0", "value 1"])
    expect(page.get_by_text("No leader was available for partition 2 of spread")).to_be_visible()
    expect(page.locator(".facts")).to_contain_text("Records–")
    page.get_by_role("searchbox").fill("value 2")
    expect(page.get_by_text(PARTIAL)).to_be_visible()
    press(page, "Write a record")
    submit(page, "Write", value="lost", partition="2")
    expect(page.get_by_role("alert")).to_have_text("Partition 2 has no leader.")
    visit(node, "topics?name=spread&tab=partitions")
    expect(page.locator("tbody tr").last).to_contain_text("2none3offline")

    visit(node, f"groups?name={groups[1]}")
    expect(page.locator(".metered")).to_have_text(["1", "1", "–"])
    expect(page.locator(".facts")).to_contain_text("Lag–")
    press(page, "Reset offsets")
    page.get_by_label("Reset to").select_option("newest")
    submit(page, "Reset")
    expect(page.get_by_role("alert")).to_contain_text("Partition 2 has no leader; no offsets were changed.")
    assert [row["offset"] for row in api(node, "group", name=groups[1])["rows"]] == [0, 0, 0]


def test_the_groups_of_an_unavailable_coordinator_are_not_said_to_be_absent(visit, broken):
    node, groups = broken
    page = visit(node, "groups")
    expect(page.locator("tbody .name")).to_have_text(sorted([groups[1], groups[2]]))
    for where in f"groups?search={groups[3]}", f"topics?name=spread&tab=groups&search={groups[3]}":
        visit(node, where)
        expect(page.get_by_text("Groups may be missing")).to_be_visible()
        expect(page.get_by_text("No matching groups")).to_have_count(0)
    press(page, "Delete")
    expect(page.get_by_role("dialog")).to_contain_text("Groups may be missing")
    visit(node, f"groups?name={groups[3]}")
    expect(page.get_by_role("alert")).to_contain_text("coordinator")


def test_a_tiered_topic_is_searched_in_the_bucket_or_says_that_it_cannot_be(visit, broken, mount):
    node, _ = broken
    tiered = {"remote_storage_enable": "true", "local_retention_bytes": 1, "internal_segment_bytes": 1500}
    topics.create(node.kafka, "archive", copies=1, **tiered)
    topics.produce(node.kafka, "archive", [(None, name * 150) for name in ("oldest ", "newest ")], batch_num_messages=1)
    wait_until(lambda: (api(node, "topic", name="archive")["topic"]["bytes"] or 1500) < 1500, 60, "the upload")
    mount.stop()
    try:
        page = visit(node, "topics?name=archive&search=oldest")
        expect(page.get_by_text("the bucket is slow or unavailable")).to_be_visible()
        expect(page.get_by_text("No records.")).to_have_count(0)
    finally:
        mount.start()
    page.reload()
    expect(page.locator(VALUES)).to_contain_text(["oldest"])
    expect(page.locator(".facts")).to_contain_text("Remote size")
    expect(page.locator(".facts")).to_contain_text("Records2")


def test_an_external_registry_encodes_and_decodes_and_its_outage_is_reported(visit, broken, single):
    node, _ = broken
    topics.create(node.kafka, "external", copies=1)
    register(single, "external-value", record("External"))
    page = visit(node, "schemas?name=external-value")
    expect(page.locator(".facts")).to_contain_text("BACKWARD (global)")
    expect(page.get_by_role("button", name="New version")).to_have_count(0)
    visit(node, "topics?name=external&search=.item=tea")
    press(page, "Write a record")
    submit(page, "Write", value='{"item":"tea"}')
    expect(page.locator(VALUES)).to_have_text(['decoded {"item":"tea"}'])
    single.stop()
    try:
        page.reload()
        expect(page.get_by_text("Some records are not decoded: the schema registry is unavailable")).to_be_visible()
        expect(page.get_by_text(PARTIAL)).to_be_visible()
        press(page, "Write a record")
        submit(page, "Write", value='{"item":"jam"}')
        expect(page.get_by_role("alert")).to_contain_text("Nothing was written")
        expect(visit(node, "schemas").get_by_role("alert")).to_contain_text("unavailable")
    finally:
        single.start()
    assert api(node, "topic", name="external")["topic"]["records"] == 1
