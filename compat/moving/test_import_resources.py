"""`import --from-kafka` copies or lists what the source has besides topics."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from harness import ports
from harness.node import Node
from moving.clients import QUICK, create, results
from moving.servers import kraft_places, node_on, succeeded


@pytest.mark.parametrize("source", ["zoolog", pytest.param("kafka-4.3.1", marks=pytest.mark.long)])
def test_dynamic_configuration_is_copied_or_listed(owned: Callable[[Any], Any], tmp_path: Path, source: str) -> None:
    expected = {"brokers/<default>": {"log.retention.ms": "-1"}, "groups/shop": {"consumer.session.timeout.ms": "50000"}}
    if source == "zoolog":
        node = owned(Node({"node.id": 1})).start()
        old = node.kafka
        expected["client-metrics/all"] = {"interval.ms": "7000"}
        subscription = json.dumps({"version": 1, "config": expected["client-metrics/all"]})
        succeeded("create", "--parents", "/config/client-metrics/all", subscription, "--zookeeper", node.zk)
    else:
        (place,) = map(owned, kraft_places(ports.block(2), 1))
        place.configure({})
        place.start_apache()
        old = place.address
    admin = AdminClient({"bootstrap.servers": old, **QUICK})
    succeeded("config", "set", "log.retention.ms=-1", "min.insync.replicas=2", "--bootstrap-server", old)
    succeeded("config", "set", "max.connections=777", "--node", 1, "--bootstrap-server", old)
    timeout = ConfigEntry("consumer.session.timeout.ms", "50000", incremental_operation=AlterConfigOpType.SET)
    results(admin.incremental_alter_configs([ConfigResource(ResourceType.GROUP, "shop", incremental_configs=[timeout])]))
    scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    results(admin.alter_user_scram_credentials([UserScramCredentialUpsertion("carol", scram, b"secret")]))
    create(old, "orders")

    file = tmp_path / "new.properties"
    file.write_text(f"log.dirs={tmp_path}/new\nskipACL=yes\n")
    report = succeeded("import", file, "--from-kafka", old, "--finish")
    for part in ("all brokers: min.insync.replicas=2", "broker 1: max.connections=777", "create them again for carol"):
        assert part in report, report
    new = owned(node_on(tmp_path, file)).start()
    for entity, config in expected.items():
        assert json.loads(succeeded("get", f"/config/{entity}", "--zookeeper", new.zk))["config"] == config
