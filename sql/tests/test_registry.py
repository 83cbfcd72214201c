"""Queries find the built-in schema registry, from the command line and through HTTP."""

import base64
import json
import urllib.request

from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType
from querying import HTTP, SMALL, TIMEOUT, QueryResult, Record, User
from test_interfaces import LOGINS, post

from harness.node import Node
from schemas.support import LISTENERS, SECONDS, record, register, settings


def test_the_registry_of_the_cluster_needs_no_flag(program):
    with Node(SMALL | HTTP | settings(), binary=program) as node:
        sql, query = User(program, node.kafka, node.zk), "SELECT item FROM orders"
        register(node, "orders-value", record("Order"))
        assert sql.run("write", "orders", "--schema", '{"item": "tea"}').returncode == 0
        assert sql(query) == [{"item": "tea"}]
        body, headers = json.dumps({"sql": query}).encode(), {"Content-Type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(f"http://{node.http}/sql", body, headers), timeout=SECONDS) as lines:
            assert QueryResult.of(lines).rows == [{"item": "tea"}]


def test_an_external_registry_gives_a_query_only_the_schemas_that_its_user_may_read(program):
    with Node(settings(), binary=program) as registry:
        external = {"schema.registry.url": registry.settings[LISTENERS]}
        with Node(SMALL | HTTP | LOGINS | external, binary=program) as node:
            login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "root"}
            root = User(program, node.kafka, node.zk, login | {"sasl.password": "r"})
            topic = root.topic()
            resource = ResourceType.TOPIC, topic, ResourcePatternType.LITERAL
            right = AclBinding(*resource, "User:ann", "*", AclOperation.READ, AclPermissionType.ALLOW)
            root.admin.create_acls([right])[right].result(TIMEOUT)
            ann, admin = ({"Authorization": "Basic " + base64.b64encode(it).decode()} for it in [b"ann:a", b"root:r"])
            own = register(registry, f"{topic}-value", record("Order"))
            root.write(topic, [Record(b"\0" + own.to_bytes(4) + b"\6tea")])
            assert post(node, f"SELECT item FROM {topic}", ann).rows == [{"item": "tea"}]
            foreign = register(registry, "salaries-value", record("Salary", {"name": "salary", "type": "int"}))
            root.write(topic, [Record(b"\0" + foreign.to_bytes(4) + b"\0\2")])
            assert post(node, f"SELECT * FROM {topic}", admin).rows[1]["salary"] == 1
            for statement in [f"SELECT * FROM {topic}", f"DESCRIBE {topic}"]:
                reply = post(node, statement, ann)
                assert "requires Describe" in reply.error and "salary" not in str(reply)
