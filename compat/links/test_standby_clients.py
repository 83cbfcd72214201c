"""What Java and librdkafka clients report on a standby. The manual quotes these errors."""

from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from harness import java
from harness.paths import jars
from harness.waiting import wait_until
from links import logs
from links.clusters import SECONDS

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def standby(cluster):
    source, target = cluster(), cluster()
    source.cli("topic", "create", "orders", "--partitions", 1)
    source.cli("produce", "orders", stdin=b"first\n")
    target.link("start", "--from", source.kafka, "--no-tree")
    logs.wait_equal(source.kafka, target.kafka, "orders")
    return target.kafka


def test_librdkafka_reports_that_it_cannot_write_or_join_a_group(standby):
    errors = []
    producer = Producer({"bootstrap.servers": standby, "enable.idempotence": True})
    producer.produce("orders", "second", on_delivery=lambda error, _: errors.append(error.code()))
    assert (producer.flush(SECONDS), errors) == (0, [KafkaError.POLICY_VIOLATION])
    with pytest.raises(KafkaException) as refused:
        Producer({"bootstrap.servers": standby, "transactional.id": "t"}).init_transactions(20)
    assert "read-only standby" in str(refused.value)
    for protocol in ("classic", "consumer"):
        with closing(Consumer({"bootstrap.servers": standby, "group.id": protocol, "group.protocol": protocol})) as consumer:
            consumer.subscribe(["orders"])
            (event,) = wait_until(lambda it=consumer: it.consume(1, 1), 30, f"an error with the {protocol} protocol")
            assert "Policy violation" in event.error().str()


@pytest.mark.long
def test_kafkas_console_consumer_fails_in_a_group_and_reads_a_partition(standby):
    def consume(*options):
        arguments = ["--bootstrap-server", standby, "--topic", "orders", "--from-beginning", "--max-messages", 1, *options]
        tool = "org.apache.kafka.tools.consumer.ConsoleConsumer"
        # The tool logs its error, and only these jars have a logger.
        logger = Path(jars("streams-4.3.1")).parent.glob("slf4j-simple*")
        return java.run("kafka-4.3.1", tool, *arguments, class_path=list(logger), check=False, merge=True).stdout

    assert "first" in consume("--partition", 0)
    assert "do not satisfy the configured policy" in consume()
    assert "read-only standby" in consume("--consumer-property", "group.protocol=consumer")
