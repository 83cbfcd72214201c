"""With `--log-format json`, every line on stderr is a JSON object."""

import json
from datetime import datetime

from kazoo.client import KazooClient

from harness.command import Zoolog


def test_events_and_audit_records_are_json(new_node, monkeypatch):
    monkeypatch.setenv("ZOOLOG_LOG_FORMAT", "json")
    odd_key = 'odd"\x1b\u2028key'
    node = new_node({"audit.enable": "true", odd_key: "1"}).start()
    client = KazooClient(hosts=node.zk)
    client.start(30)
    client.create("/audited")
    client.stop()
    assert node.stop() == 0
    events = [json.loads(line) for line in (node.folder / "stderr.txt").read_text().splitlines()]
    assert all(datetime.fromisoformat(event["timestamp"]).tzinfo for event in events)
    assert any(event["level"] == "WARN" and odd_key in event["message"] for event in events)
    assert any(event["target"] == "zookeeper.audit" and "/audited" in event["message"] for event in events)
    assert any(isinstance(event["fields"].get("took_ms"), int) for event in events)


def test_startup_errors_are_json_at_any_log_level():
    stderr = Zoolog().fails(1, "serve", "--log-format", "json", "--log-level", "off", "--override", "num.partitions=many")
    event = json.loads(stderr)
    assert event["level"] == "ERROR" and "num.partitions" in event["message"]
