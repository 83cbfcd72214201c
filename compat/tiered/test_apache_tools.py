"""Apache Kafka's tools on a tiered topic and its objects."""

import re
from pathlib import Path

import pytest

from harness import java
from harness.bucket import Bucket
from harness.waiting import wait_until
from tiered.nodes import TOPIC, WAIT, TieredCluster, value

CLIENT = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret";
"""


@pytest.mark.long
def test_offsets_objects_and_a_share_consumer(bucket: Bucket, tmp_path: Path) -> None:
    properties = tmp_path / "client.properties"
    properties.write_text(CLIENT)
    with TieredCluster(bucket, 1) as cluster:
        def tool(name: str, *arguments: object) -> str:
            common = ["--bootstrap-server", cluster.kafka, "--command-config", properties, "--topic", TOPIC]
            return java.run("kafka-4.3.1", f"org.apache.kafka.tools.{name}", *common, *arguments).stdout

        cluster.create()
        cluster.produce(range(45), cluster.producer({"batch.num.messages": 1}))
        wait_until(lambda: cluster.local_start(1) == 40, WAIT)
        offsets = {"earliest": 0, "earliest-local": 40, "latest-tiered": 39, "earliest-pending-upload": 40, "1": 0}
        for time, offset in offsets.items():
            assert f"{TOPIC}:0:{offset}" in tool("GetOffsetShell", "--time", time).splitlines(), time

        # The tool takes the base offset from the file name.
        segment = tmp_path / f"{10:020}.log"
        segment.write_bytes(bucket.read(bucket.objects(".meta")[1].replace(".meta", ".log")))
        dump = java.run("kafka-4.3.1", "org.apache.kafka.tools.DumpLogSegments", "--files", segment).stdout
        assert re.findall(r"baseOffset: (\d+) .* isvalid: true", dump) == [str(offset) for offset in range(10, 20)]

        cluster.zoolog("config", "set", "--group", "queue", "share.auto.offset.reset=earliest")
        output = tool("consumer.ConsoleShareConsumer", "--group", "queue", "--max-messages", 45, "--timeout-ms", 60000)
        assert [line.encode() for line in output.splitlines() if line[:1].isdigit()] == list(map(value, range(45)))
