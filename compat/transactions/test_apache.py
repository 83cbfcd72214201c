"""Apache's tools: kafka-transactions.sh, and the copier of Kafka's own system tests, whose transactions are of version 2."""

import re
import subprocess

import pytest

from harness import java, topics
from harness.cluster import Cluster
from transactions.clients import TIMEOUT, begin, committed, producer, wait_for

TOOLS = "org.apache.kafka.tools"


def transactions(address, *arguments):
    return java.run("kafka-4.3.1", f"{TOOLS}.TransactionsCommand", "--bootstrap-server", address, *arguments).stdout


def test_the_tool_shows_an_open_transaction_and_aborts_it(kafka_address, name):
    topics.create(kafka_address, name)
    writer = producer(kafka_address, name, timeout_ms=900_000)
    begin(writer, name, "stuck")
    topics.produce(kafka_address, name, [(None, "plain")])
    assert re.search(rf"{name}\s+.*Ongoing.*{name}-0", transactions(kafka_address, "describe", "--transactional-id", name))
    assert committed(kafka_address, name) == []
    transactions(kafka_address, "abort", "--topic", name, "--partition", 0, "--start-offset", 0)
    assert committed(kafka_address, name) == ["plain"]


@pytest.mark.long
def test_the_tool_lists_transactions_and_ends_one_by_its_id(kafka_address, name):
    topics.create(kafka_address, name)
    writer = producer(kafka_address, name, timeout_ms=900_000)
    begin(writer, name, "stuck")
    topics.produce(kafka_address, name, [(None, "plain")])
    assert re.search(rf"{name}\s+\d+\s+\d+\s+Ongoing", transactions(kafka_address, "list", "--transactional-id-pattern", name))
    hanging = transactions(kafka_address, "find-hanging", "--topic", name, "--max-transaction-timeout", 0)
    assert name not in hanging, "its coordinator knows of it"
    transactions(kafka_address, "forceTerminateTransaction", "--transactionalId", name)
    assert wait_for(kafka_address, name, 1) == ["plain"]


def copier(address):
    arguments = ["--broker-list", address, "--input-topic", "in", "--input-partition", 0, "--output-topic", "out",
                 "--transactional-id", "copier", "--consumer-group", "copier", "--transaction-size", 20,
                 "--enable-random-aborts"]
    line = java.command("kafka-4.3.1", f"{TOOLS}.TransactionalMessageCopier", *arguments)
    return subprocess.Popen(line, stdout=subprocess.DEVNULL)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("victims", [(1,), pytest.param((1, 2, 3, 1), marks=pytest.mark.long)])
def test_the_copier_copies_each_record_once_while_it_and_the_nodes_are_killed(victims):
    """Each run of the copier gets more input, so that it is busy when a node is killed."""
    lot = 1000
    settings = {"transaction.state.log.num.partitions": 3, "offsets.topic.num.partitions": 3}
    with Cluster(3, settings) as cluster:
        topics.create(cluster.kafka, "in", copies=3)
        topics.create(cluster.kafka, "out", 3, copies=3)
        values = []
        for victim in (*victims, None):
            more = [str(number) for number in range(len(values), len(values) + lot)]
            topics.produce(cluster.kafka, "in", [(value, value) for value in more])
            process = copier(cluster.kafka)
            try:
                wait_for(cluster.kafka, "out", len(values) + 1, 3, 2 * TIMEOUT)
                values += more
                if victim is None:
                    assert sorted(wait_for(cluster.kafka, "out", len(values), 3, 3 * TIMEOUT)) == sorted(values)
                else:
                    cluster.kill(victim)
                    cluster.start_node(victim)
            finally:
                process.kill()
                process.wait()
            # The next copier fetches its offsets before it takes the transactional ID. While those of the killed one are pending,
            # it would retry until it gives up.
            producer(cluster.kafka, "copier")
