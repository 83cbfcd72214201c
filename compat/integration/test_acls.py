"""Kafka ACLs that librdkafka's admin client sets apply at once, and are stored in the tree in Kafka 3.9's format."""

import json

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

WAIT = 30
ANONYMOUS = "User:ANONYMOUS"
# Resources without an ACL are open to all, so that an unauthenticated client can create ACLs.
SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


def acl(name, principal, operation, permission=AclPermissionType.ALLOW, pattern=ResourcePatternType.LITERAL):
    return AclBinding(ResourceType.TOPIC, name, pattern, principal, "*", operation, permission)


def produced(address, topic):
    """The error of a record, or none."""
    errors = []
    producer = Producer({"bootstrap.servers": address, "message.timeout.ms": 10000})
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error and error.code()))
    assert producer.flush(WAIT) == 0
    return errors[0]


def test_acls_hold_and_are_znodes(new_node, zk_client):
    node = new_node(SETTINGS).start()
    admin = AdminClient({"bootstrap.servers": node.kafka})
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(WAIT)
    assert produced(node.kafka, "orders") is None

    theirs = acl("orders", "User:ann", AclOperation.READ)
    ours = acl("ord", ANONYMOUS, AclOperation.DESCRIBE, pattern=ResourcePatternType.PREFIXED)
    for future in admin.create_acls([theirs, ours]).values():
        future.result(WAIT)
    assert produced(node.kafka, "orders") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    zk = zk_client(hosts=node.zk)
    entry = {"principal": "User:ann", "permissionType": "Allow", "host": "*", "operation": "Read"}
    assert json.loads(zk.get("/kafka-acl/Topic/orders")[0]) == {"version": 1, "acls": [entry]}
    assert zk.get_children("/kafka-acl-extended/prefixed/Topic") == ["ord"]

    everything = AclBindingFilter(
        ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
    )
    assert set(admin.describe_acls(everything).result(WAIT)) == {theirs, ours}
    assert set(admin.delete_acls([everything])[everything].result(WAIT)) == {theirs, ours}
    assert zk.exists("/kafka-acl/Topic/orders") is None
    assert produced(node.kafka, "orders") is None
    log = (node.folder / "stderr.txt").read_text()
    assert "Principal = User:ANONYMOUS is Denied operation = WRITE" in log


def test_without_an_authorizer_there_are_no_acls(admin):
    [created] = admin.create_acls([acl("orders", "User:ann", AclOperation.READ)]).values()
    with pytest.raises(KafkaException) as refused:
        created.result(WAIT)
    assert refused.value.args[0].code() == KafkaError.SECURITY_DISABLED
