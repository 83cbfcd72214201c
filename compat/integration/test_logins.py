"""SASL authentication on a Kafka listener, with librdkafka, kafka-python and Apache's tools."""

import pytest
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)
from kafka import KafkaProducer

from harness.java import run
from harness.node import KAFKA_LINE

WAIT = 30
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SETTINGS = {
    "listeners": "LOCAL://127.0.0.1:0,CLIENTS://127.0.0.1:0",
    "listener.security.protocol.map": "LOCAL:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
    "inter.broker.listener.name": "LOCAL",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.clients.plain.sasl.jaas.config": f'{MODULE} required user_ann="in the file";',
}
MECHANISMS = {"SCRAM-SHA-256": ScramMechanism.SCRAM_SHA_256, "SCRAM-SHA-512": ScramMechanism.SCRAM_SHA_512}


@pytest.fixture
def guarded(new_node):
    """A node whose last listener requires authentication."""
    return new_node(SETTINGS).start()


@pytest.fixture
def administrator(guarded):
    return AdminClient({"bootstrap.servers": local(guarded)})


def local(node):
    """The address of the listener without authentication."""
    return next(line for line in node.lines if line.startswith(KAFKA_LINE))[len(KAFKA_LINE) :]


def account(node, mechanism, password):
    return {
        "bootstrap.servers": node.kafka,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": "ann",
        "sasl.password": password,
    }


def passes_a_record_on(settings, topic):
    """Whether these settings let a client produce and consume."""
    errors = []
    producer = Producer({**settings, "error_cb": errors.append})
    producer.produce(topic, b"value")
    if producer.flush(WAIT if not errors else 0) or errors:
        return False
    consumer = Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = consumer.poll(WAIT)
    consumer.close()
    return message is not None and message.value() == b"value"


def is_refused(settings):
    """Whether the node rejects the credentials."""
    errors = []
    producer = Producer({**settings, "error_cb": errors.append})
    for _ in range(WAIT):
        producer.poll(1)
        if errors:
            return errors[0].code() == KafkaError._AUTHENTICATION
    return False


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_a_scram_user_authenticates_until_the_credential_is_deleted(guarded, administrator, name, mechanism):
    info = ScramCredentialInfo(MECHANISMS[mechanism], 4096)
    new = UserScramCredentialUpsertion("ann", info, b"in the tree")
    administrator.alter_user_scram_credentials([new])["ann"].result(WAIT)
    described = administrator.describe_user_scram_credentials(["ann"])["ann"].result(WAIT)
    assert [(one.mechanism, one.iterations) for one in described.scram_credential_infos] == [(info.mechanism, 4096)]
    assert passes_a_record_on(account(guarded, mechanism, "in the tree"), name)
    assert is_refused(account(guarded, mechanism, "in the file"))
    gone = UserScramCredentialDeletion("ann", MECHANISMS[mechanism])
    administrator.alter_user_scram_credentials([gone])["ann"].result(WAIT)
    assert is_refused(account(guarded, mechanism, "in the tree"))


def test_a_user_of_plain_gets_in_by_the_file(guarded, name):
    assert passes_a_record_on(account(guarded, "PLAIN", "in the file"), name)
    assert is_refused(account(guarded, "PLAIN", "in the tree"))


def test_apaches_tools_give_passwords(guarded, name):
    of_ann = ["--bootstrap-server", local(guarded), "--entity-type", "users", "--entity-name", "ann"]
    run("kafka-4.3.1", "kafka.admin.ConfigCommand", *of_ann, "--alter", "--add-config", "SCRAM-SHA-512=[password=by a tool]")
    producer = KafkaProducer(
        bootstrap_servers=guarded.kafka,
        security_protocol="SASL_PLAINTEXT",
        sasl_mechanism="SCRAM-SHA-512",
        sasl_plain_username="ann",
        sasl_plain_password="by a tool",
    )
    assert producer.send(name, b"value").get(WAIT).offset == 0
    producer.close()
