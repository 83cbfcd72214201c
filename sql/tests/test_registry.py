"""Queries find the built-in schema registry, from the command line and through HTTP."""

import json
import urllib.request

from asking import HTTP, SMALL, Answer, User

from harness.node import Node
from schemas.support import SECONDS, record, register, settings


def test_the_registry_of_the_cluster_needs_no_flag(program):
    with Node(SMALL | HTTP | settings(), binary=program) as node:
        sql, query = User(program, node.kafka, node.zk), "SELECT item FROM orders"
        register(node, "orders-value", record("Order"))
        assert sql.run("write", "orders", "--schema", '{"item": "tea"}').returncode == 0
        assert sql(query) == [{"item": "tea"}]
        body, headers = json.dumps({"sql": query}).encode(), {"Content-Type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(f"http://{node.http}/sql", body, headers), timeout=SECONDS) as lines:
            assert Answer.of(lines).rows == [{"item": "tea"}]
