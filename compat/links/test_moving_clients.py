"""Running clients move from Kafka to Zoolog one at a time, through promotion, demotion and failures."""

import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from harness.command import Zoolog
from harness.waiting import wait_until
from links import logs
from links.applications import PARTITIONS, SECONDS, Applications, read_committed
from moving.rolling import Ensemble, Workload

pytestmark = pytest.mark.timeout(1800)
long = pytest.mark.long
ROLES = ["producer", "classic", "consumer", "pipeline"]
LIBRDKAFKA = [f"librdkafka-{role}" for role in ROLES]
JAVA = [f"java-{role}" for role in [*ROLES, "streams"]]
GROUPS = {
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.min.heartbeat.interval.ms": 1000,
    "group.consumer.heartbeat.interval.ms": 1000,
}


def supported(kind, names):
    return [name for name in names if kind != "kafka-3.9.1" or not name.endswith("consumer")]


def link(source, target, *options):
    target.link("start", "--from", source.kafka, "--foreign", *options)
    target.link("forward")


def direct(target):
    """The topics and groups that direct clients have used in the last two seconds."""
    return {it["topic"] or it["group"] for it in target.status()["direct_clients"] if it["idle_ms"] < 2000}


def promote(target, *options):
    wait_until(lambda: not direct(target), SECONDS, "no direct clients", every=0.5)
    target.link("promote", "--yes", "--quiet-period", "2s", *options)


def moved(cluster, owned, kind, count, names, *options):
    """Two clusters with a forwarding link, and clients that have moved."""
    source, target = cluster(kind, count, GROUPS), cluster("zoolog", count, GROUPS)
    applications = owned(Applications(source.kafka, supported(kind, names)))
    applications.progress()
    link(source, target, *options)
    applications.move(target.kafka, *applications.names)
    return source, target, applications


@pytest.mark.parametrize(("kind", "count", "names"), [
    pytest.param("kafka-4.3.1", 1, LIBRDKAFKA, id="short"),
    pytest.param("zoolog", 1, LIBRDKAFKA, id="zoolog-librdkafka", marks=long),
    pytest.param("zoolog", 3, JAVA, id="zoolog-java", marks=long),
    pytest.param("kafka-4.3.1", 3, LIBRDKAFKA + JAVA, id="kafka-4.3", marks=long),
    pytest.param("kafka-3.9.1", 3, LIBRDKAFKA + JAVA, id="kafka-3.9", marks=long),
])
def test_clients_move_are_promoted_and_go_back(cluster, owned, kind, count, names):
    source, target = cluster(kind, count, GROUPS), cluster("zoolog", count, GROUPS)
    applications = owned(Applications(source.kafka, supported(kind, names)))
    applications.progress()
    assert "continue through a promotion" in target.link("check", "--from", source.kafka, "--foreign")
    link(source, target)
    producer, member, *others = applications.names
    applications.move(target.kafka, *others)
    wait_until(lambda: direct(target) == {"input", "classic"}, SECONDS, "the two direct clients", every=0.5)
    refusal = target.cli.fails(1, "link", "promote", "--yes", "--quiet-period", "2s")
    assert "topic input" in refusal and f"{member} on 127.0.0.1" in refusal
    applications.move(target.kafka, producer, member)
    with applications.undisturbed():
        promote(target)
    target.link("demote", "--yes")
    applications.restart_transactional(target.kafka)
    if count > 1:
        with applications.undisturbed():
            promote(target)
        target.link("demote", "--yes")
        applications.restart_transactional(target.kafka)
    applications.move(source.kafka, *applications.names)
    applications.verify(source.kafka)
    for topic in applications.topics:
        def records(servers, name=topic):
            return [(it.partition(), it.offset(), it.value(), it.timestamp()) for it in read_committed(servers, name)]

        wait_until(lambda: records(source.kafka) == records(target.kafka), SECONDS, f"equal records in {topic}", every=0.5)
    logs.wait_equal(source.kafka, target.kafka, "input", epochs=False)


@long
@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_open_transactions_continue_without_write_back(cluster, owned, kind):
    source, target, applications = moved(cluster, owned, kind, 1, JAVA)
    target.cli("topic", "create", "spanning", "--partitions", PARTITIONS)
    producer = Producer({"bootstrap.servers": target.kafka, "transactional.id": "spanning", "transaction.timeout.ms": 600_000})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce("spanning", "before", partition=0)
    assert producer.flush(SECONDS) == 0
    with applications.undisturbed():
        assert "spanning" in target.cli.fails(1, "link", "promote", "--yes", "--quiet-period", "0s", "--pause-timeout", "3s")
        assert target.status()["state"] == "forwarding"
        promote(target, "--no-write-back", "--no-fence")
        source.kill_all()
        producer.produce("spanning", "after", partition=0)
        producer.commit_transaction(SECONDS)
        target.link("finalize", "--yes")
    applications.verify(target.kafka)
    assert [it.value() for it in read_committed(target.kafka, "spanning")] == [b"before", b"after"]


@long
@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1", "kafka-3.9.1"])
def test_with_polled_offsets_only_transactional_producers_restart(cluster, owned, kind):
    source, target, applications = moved(cluster, owned, kind, 1, LIBRDKAFKA, "--poll-offsets")
    findings = cluster().link("check", "--from", source.kafka, "--foreign", "--poll-offsets")
    assert "must restart: librdkafka-pipeline" in " ".join(findings.split())
    promote(target)
    applications.restart_transactional(target.kafka)
    applications.verify(target.kafka)


@long
@pytest.mark.parametrize("how", ["kill", "freeze"])
@pytest.mark.parametrize("kind", ["zoolog", "kafka-4.3.1"])
def test_leaders_and_the_controller_fail_while_forwarding_and_after_promotion(cluster, owned, kind, how):
    source, target, applications = moved(cluster, owned, kind, 3, ["librdkafka-producer", "librdkafka-recovering", *JAVA[:4]])

    def metadata(side):
        return AdminClient({"bootstrap.servers": side.kafka, "log_level": 0}).list_topics(timeout=SECONDS)

    def fail(side, number):
        getattr(side, how)(number)
        # Longer than the broker session timeout of both products.
        time.sleep(12)
        (side.start_node if how == "kill" else side.thaw)(number)
        wait_until(lambda: all(len(it.isrs) == 3 for topic in metadata(side).topics.values() for it in topic.partitions.values()),
                   SECONDS, "full ISRs", every=1)
        applications.progress()

    def fail_each():
        fail(source, metadata(source).topics["input"].partitions[0].leader)
        fail(target, metadata(target).topics["input"].partitions[1].leader)
        fail(target, metadata(target).controller_id)

    fail_each()
    promote(target)
    fail_each()
    target.link("demote", "--yes")
    applications.restart_transactional(target.kafka)
    applications.verify(source.kafka)
    logs.wait_equal(source.kafka, target.kafka, "input", epochs=False)


@long
def test_a_kafka_and_its_zookeeper_move_together(cluster, owned):
    ensemble = owned(Ensemble(3)).start()
    source = cluster("kafka-3.9.1", 1, GROUPS | {"zookeeper.session.timeout.ms": 100_000}, zookeeper=ensemble.hosts)
    workload = owned(Workload(ensemble.hosts))
    applications = owned(Applications(source.kafka, supported("kafka-3.9.1", LIBRDKAFKA)))
    with applications.undisturbed():
        for number, stage in enumerate(["waiting", "switched", "replaced"], 1):
            ensemble.replace(number)
            ensemble.wait_stage(stage)
            workload.progress()
    # The old broker is now an ordinary client of the new ensemble.
    Zoolog(ZOOLOG_KAFKA=source.kafka)("topic", "create", "later")
    target = cluster("zoolog", 1, GROUPS)
    link(source, target)
    applications.move(target.kafka, *applications.names)
    with applications.undisturbed():
        promote(target)
        target.link("finalize", "--yes")
        source.kill_all()
    assert "later" in target.cli("topic", "list")
    applications.verify(target.kafka)
    workload.verify()
