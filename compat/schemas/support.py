"""Requests to a registry, and sample schemas."""

import json
import urllib.error
import urllib.request
from typing import Any

from harness import ports
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import Node
from harness.waiting import wait_until

LISTENERS = "schema.registry.listeners"
SECONDS = 60


def settings(scheme: str = "http") -> dict[str, str]:
    """Enables the registry on a free port."""
    return {LISTENERS: f"{scheme}://127.0.0.1:{ports.block(1)}", "offsets.topic.num.partitions": "1"}


def with_registry(cluster: Cluster) -> Cluster:
    """Enables the registry on nodes that are not started yet."""
    for node in cluster.nodes.values():
        node.settings.update(settings())
    return cluster


def call(node: Node | str, method: str, path: str, body: object = None, **headers: str) -> tuple[int, Any]:
    """Sends a request to a node, or to the registry at a URL. Returns the status and the JSON of the response."""
    url = node if isinstance(node, str) else node.settings[LISTENERS]
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url + path, data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=SECONDS) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def record(name: str, *more: object) -> str:
    """An Avro record with the field `item`, in the stored form."""
    schema = {"type": "record", "name": name, "fields": [{"name": "item", "type": "string"}, *more]}
    return json.dumps(schema, separators=(",", ":"))


def register(node: Node, subject: str, schema: str) -> int:
    """Returns the ID."""
    status, body = call(node, "POST", f"/subjects/{subject}/versions", {"schema": schema})
    assert status == 200, body
    return body["id"]


def leader(cluster: Cluster) -> int:
    """The leader of `_schemas`, once all replicas are in the ISR."""
    def find() -> int | None:
        state = json.loads(Zoolog(ZOOLOG_ZK=cluster.zk)("get", "/brokers/topics/_schemas/partitions/0/state"))
        return state["leader"] if len(state["isr"]) == 3 else None

    return wait_until(find, SECONDS, "a complete ISR", every=0.2)
