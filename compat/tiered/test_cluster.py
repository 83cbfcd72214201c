"""Tiered topics on three nodes with authentication and an authorizer."""

import contextlib
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException
from disks.nodes import DISK_BYTES, small_disk

from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import RECORD_BYTES, TIERED, TOPIC, WAIT, TieredCluster, read, value

COPY_RATE = "remote.log.manager.copy.max.bytes.per.second"


def test_transactions_and_acls_apply_to_remote_records(bucket: Bucket) -> None:
    with TieredCluster(bucket) as cluster:
        cluster.create()
        producer = cluster.producer({"transactional.id": "writer"})
        producer.init_transactions(WAIT)
        # Each transaction spans several segments.
        for first, end in (0, producer.commit_transaction), (30, producer.abort_transaction), (60, producer.commit_transaction):
            producer.begin_transaction()
            cluster.produce(range(first, first + 30), producer)
            end(WAIT)
        cluster.wait_tiered(80)
        with pytest.raises(KafkaException, match="AUTHORIZATION_FAILED"):
            read(cluster.consumer(0, "app"))
        assert read(cluster.consumer()) == [*range(30), *range(60, 90)]
        assert read(cluster.consumer(45)) == list(range(60, 90))
        assert read(cluster.consumer(isolation="read_uncommitted")) == list(range(90))
        cluster.zoolog("acl", "create", "--allow", "app", "--consumer", "--topic", TOPIC, "--group", "reader")
        wait_until(lambda: all(cluster.console("topics", number, "app")["rows"] for number in cluster.ids), WAIT)
        assert read(cluster.consumer(0, "app")) == [*range(30), *range(60, 90)]

        assert "up to 93 records" in cluster.zoolog.fails(2, "topic", "delete", TOPIC)
        prefix = "topics/" + cluster.zoolog.json("topic", "show", TOPIC)["id"]
        assert any(prefix in key for key in bucket.objects())
        cluster.zoolog("topic", "delete", TOPIC, "--yes")
        wait_until(lambda: not any(prefix in key for key in bucket.objects()), WAIT, "the deletion of the objects", every=0.1)


def test_the_leader_is_killed_during_uploads(bucket: Bucket) -> None:
    with TieredCluster(bucket, settings={"zookeeper.session.timeout.ms": 4000}) as cluster:
        cluster.create()
        cluster.zoolog("config", "set", f"{COPY_RATE}=100000")
        producer = cluster.producer()
        cluster.produce(range(400), producer)
        cluster.wait_tiered(5)
        cluster.kill(1)
        assert cluster.local_start(1) < 390, "uploads must still be pending"
        cluster.produce(range(400, 450), producer)
        cluster.zoolog("config", "set", "--unset", COPY_RATE)
        cluster.wait_tiered(440, 2, 3)
        assert read(cluster.consumer()) == list(range(450))
        # The former leader's log ends before the local log of the new one starts.
        cluster.start_node(1)
        cluster.zoolog("status", "--wait")
        cluster.zoolog("partition", "elect", TOPIC)
        cluster.produce(range(450, 460), producer)
        assert read(cluster.consumer()) == list(range(460))


def test_a_drain_copies_only_the_records_that_are_not_uploaded(bucket: Bucket) -> None:
    cluster = TieredCluster(bucket, settings={"balancer.interval.ms": 100, "balancer.disk.threshold.percent": 100})
    # Node 3 keeps every segment that it copies.
    cluster.nodes[3].settings |= {"log.initial.task.delay.ms": 3_600_000, "log.retention.check.interval.ms": 3_600_000}
    with cluster:
        cluster.create(replicas=[1, 2])
        producer = cluster.producer()
        cluster.produce(range(100), producer)
        cluster.wait_tiered(90, 1, 2)
        cluster.zoolog("node", "drain", 1, "--wait", WAIT)
        assert cluster.local_start(3) >= 90
        cluster.zoolog("partition", "move", TOPIC, 0, "--to", 3, "--yes", "--wait")
        cluster.produce(range(100, 105), producer)
        assert read(cluster.consumer()) == list(range(105))


@pytest.mark.long
def test_disks_that_fill_during_an_outage_are_freed_after_it(bucket: Bucket, tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        cluster = TieredCluster(bucket, settings={"replica.lag.time.max.ms": 4000})
        for number, node in cluster.nodes.items():
            node.data = stack.enter_context(small_disk(tmp_path / str(number))) / "data"
        bucket.stop()
        stack.enter_context(cluster)
        cluster.create(TIERED | {"internal.segment.bytes": str(1 << 20)})
        producer = cluster.producer({"enable.idempotence": False, "retries": 0, "acks": 1, "linger.ms": 0})
        errors: list[KafkaError | None] = []
        for count in range(DISK_BYTES // RECORD_BYTES):
            producer.produce(TOPIC, value(count), on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(WAIT) == 0
            if errors[-1]:
                break
        assert errors[-1] and errors[-1].code() == KafkaError.KAFKA_STORAGE_ERROR
        assert [cluster.local_start(number) for number in cluster.ids] == [0, 0, 0]
        bucket.start()
        cluster.wait_tiered(count - 110)
        cluster.zoolog("status", "--wait")
        total = DISK_BYTES // RECORD_BYTES + 100
        cluster.produce(range(count, total), cluster.producer())
        assert read(cluster.consumer()) == list(range(total))
