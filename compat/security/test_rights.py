"""What a node with authentication and an authorizer returns to users with and without permissions."""

import json

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kazoo.exceptions import NoAuthError

from harness.waiting import wait_until
from security.authority import PASSWORD

WAIT = 60


@pytest.fixture
def secured(new_node, authority, tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text("""
        Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_admin="admin" user_ann="ann"; };
        KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="admin"; };""")
    return new_node({
        "listeners": "SASL_SSL://127.0.0.1:0",
        "security.inter.broker.protocol": "SASL_SSL",
        "ssl.keystore.location": authority.sign("node"),
        "ssl.keystore.password": PASSWORD,
        "ssl.truststore.location": authority.file,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "java.security.auth.login.config": jaas,
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:admin",
        "offsets.topic.num.partitions": "1",
    }).start()


@pytest.fixture
def zk_of(secured, zk_client):
    return lambda user: zk_client(hosts=secured.zk, sasl_options={"mechanism": "DIGEST-MD5", "username": user, "password": user})


def test_acls_are_set_through_both_protocols_and_hide_denied_resources(secured, authority, zk_of):
    def of(user, mechanism):
        return {
            "bootstrap.servers": secured.kafka, "security.protocol": "SASL_SSL", "ssl.ca.location": str(authority.file),
            "sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": user,
        }

    admin = AdminClient(of("admin", "PLAIN"))
    credential = UserScramCredentialUpsertion("ann", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"ann")
    admin.alter_user_scram_credentials([credential])["ann"].result(WAIT)
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(WAIT)
    consumer = Consumer({**of("admin", "PLAIN"), "group.id": "there"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    consumer.close()
    ann = AdminClient(of("ann", "SCRAM-SHA-256"))

    def refusal(group):
        with pytest.raises(KafkaException) as refused:
            ann.describe_consumer_groups([group], request_timeout=WAIT)[group].result()
        return refused.value.args[0].code()

    assert refusal("there") == refusal("missing") == KafkaError.GROUP_AUTHORIZATION_FAILED
    right = AclBinding(
        ResourceType.GROUP, "there", ResourcePatternType.LITERAL, "User:ann", "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW)
    admin.create_acls([right])[right].result(WAIT)
    assert ann.describe_consumer_groups(["there"], request_timeout=WAIT)["there"].result().group_id == "there"

    entry = {"principal": "User:ann", "permissionType": "Allow", "host": "*", "operation": "Describe"}
    by_hand = ("/kafka-acl/Topic/orders", json.dumps({"version": 1, "acls": [entry]}).encode())
    hers = zk_of("ann")
    for forbidden in (lambda: hers.create(*by_hand), lambda: hers.get("/config/users/ann")):
        with pytest.raises(NoAuthError):
            forbidden()
    assert not ann.list_topics(timeout=WAIT).topics
    admin_zk = zk_of("admin")
    admin_zk.create(*by_hand)
    wait_until(lambda: list(ann.list_topics(timeout=WAIT).topics) == ["orders"], WAIT, every=0.1)
    admin_zk.set("/config/users/ann", b'{"version":1,"config":{}}')
    wait_until(lambda: not admin.describe_user_scram_credentials(request_timeout=WAIT).result(), WAIT, every=0.1)
