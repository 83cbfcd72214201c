"""The schema registry and schema validation while writes are forwarded, and the first schema ID after a switch."""

import pytest
from confluent_kafka import Producer

from harness import topics
from links import logs
from links.clusters import SECONDS
from moving.clients import records_of
from schemas.support import LISTENERS, call, record, register, settings

pytestmark = pytest.mark.timeout(600)


def produce_error(one, schema_id):
    errors, producer = [], Producer({"bootstrap.servers": one.kafka})
    producer.produce("orders", schema_id.to_bytes(5) + b"\0", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(SECONDS) == 0
    return errors[0] and errors[0].name()


def test_registrations_are_forwarded_and_keep_their_ids_through_a_promotion_and_a_demotion(cluster, tmp_path):
    source, target = cluster(settings=settings()), cluster(settings=settings())
    old, new, file = source.nodes[1], target.nodes[1], tmp_path / "source.properties"
    file.write_text(f"schema.registry.url={old.settings[LISTENERS]}\n")
    topics.create(source.kafka, "orders", confluent_value_schema_validation="true")
    target.link("start", "--from", source.kafka, "--foreign", "--source-config", file)
    status, body = call(new, "POST", "/subjects/orders-value/versions", {"schema": record("A")})
    assert status == 422 and "read-only" in body["message"]

    target.link("forward")
    ids = [register(new, "orders-value", record("A"))]
    assert [produce_error(target, it) for it in (ids[0], 99)] == [None, "INVALID_RECORD"]
    assert len(records_of(source.kafka, "orders")) == 1
    assert call(new, "POST", "/subjects/orders-value/versions", {"schema": '"int"'})[0] == 409
    ids += [register(old, "direct", record("B")), register(new, "a%2Fb", record("C"))]
    assert call(new, "PUT", "/config", {"compatibility": "FULL"})[0] == 200
    assert call(old, "GET", "/config")[1]["compatibilityLevel"] == "FULL"
    for path in ("/subjects/direct/versions/latest", "/subjects/direct?permanent=true"):
        assert call(new, "DELETE", path)[0] == 200

    target.link("promote", "--yes", "--quiet-period", "0s")
    ids.append(register(new, "orders-value", record("A", {"name": "count", "type": "int", "default": 0})))
    assert produce_error(target, ids[-1]) is None
    target.link("demote", "--yes")
    ids.append(register(new, "demoted", record("D")))
    assert len(set(ids)) == len(ids)
    logs.wait_equal(source.kafka, target.kafka, "_schemas", "orders", epochs=False)
    assert call(old, "GET", "/subjects?deleted=true") == (200, ["a/b", "demoted", "orders-value"])

    # Without the source, only this cluster can have rejected the record.
    source.kill_all()
    assert produce_error(target, 99) == "INVALID_RECORD"


def switch_back(old, new):
    """Finalizes the link of `new`, and makes `old` order the writes again without a failover."""
    new.link("finalize", "--yes")
    old.link("start", "--from", new.kafka, "--no-tree", "--failback", "--yes")
    old.link("promote", "--yes", "--quiet-period", "0s", "--no-fence")


def test_ids_start_at_one_after_repeated_links_without_a_failover(cluster):
    old, new = cluster(settings=settings()), cluster(settings=settings())
    topics.create(old.kafka, "orders")
    new.link("start", "--from", old.kafka, "--foreign")
    new.link("promote", "--yes", "--quiet-period", "0s", "--no-fence")
    switch_back(old, new)
    assert register(old.nodes[1], "orders-value", record("A")) == 1


def test_ids_are_skipped_in_a_cluster_that_has_copied_the_result_of_a_failover(cluster):
    old, new = cluster(settings=settings()), cluster(settings=settings())
    new.link("start", "--from", old.kafka, "--no-tree")
    new.link("failover", "--yes")
    switch_back(old, new)
    assert register(old.nodes[1], "orders-value", record("A")) > 1_000_000
