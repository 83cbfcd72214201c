"""Data directories of Apache's servers, from versions and in states that these tests cannot recreate."""

import json
import subprocess

import pytest
from confluent_kafka.admin import AdminClient

from harness import ports
from harness.paths import ROOT
from moving.clients import TIMEOUT, dump, records_of
from moving.servers import START_SECONDS, node_on, snapshot_of, succeeded, zoolog

SAMPLES = ROOT.parent / "shared" / "moving-in" / "samples"

pytestmark = pytest.mark.skipif(not SAMPLES.is_dir(), reason="the samples lie beside the checkout, in ../shared, which is absent")


def unpacked(name, directory):
    subprocess.run(["tar", "--sparse", "-xf", SAMPLES / f"{name}.tar.xz", "-C", directory], check=True)
    return directory / name


@pytest.mark.parametrize(
    ("sample", "data", "expected"),
    [
        ("zookeeper-3.9", "data", ["127 znodes, 2 sessions with 2 ephemerals, up to zxid 0x200000014", "digest equals Apache's"]),
        ("zookeeper-3.3", "invalidsnap", ["2114 znodes, 1 session", "snapshot.639, not snapshot.83f, which is truncated"]),
        ("zookeeper-3.3", "buffersize/create", ["read from snapshot.0"]),
        ("zookeeper-3.3", "buffersize/set", ["read from snapshot.0"]),
        ("zookeeper-3.3", "buffersize/snapshot", ["read from snapshot.2"]),
    ],
)
def test_a_zookeeper_is_served(owned, kazoo, tmp_path, sample, data, expected):
    data = unpacked(sample, tmp_path) / data
    dry_run = succeeded("import", "--check", data)
    assert all(part in dry_run for part in expected), dry_run
    node = owned(node_on(tmp_path, settings={"dataDir": data})).start()
    assert all(part in node.said() for part in expected), node.said()
    client = kazoo(node.zk)
    assert client.create("/new", include_data=True)[1].czxid > 0x200000014
    assert (data / "version-2").is_dir()


def assert_records(node, orders):
    assert len(records_of(node.kafka, "orders")) == orders
    assert {offset for _, offset, _ in records_of(node.kafka, "compacted")} >= {249, 250, 499}
    assert len(records_of(node.kafka, "tx", "read_uncommitted")) == 30
    assert AdminClient({"bootstrap.servers": node.kafka}).list_consumer_groups().result(TIMEOUT).valid


def on_free_ports(directory):
    first = ports.block(3)
    file = directory / "server.properties"
    text = file.read_text().replace("21992", str(first)).replace("21993", str(first + 1)).replace("21810", str(first + 2))
    file.write_text(text)
    return file, first + 2


def test_kraft_is_served(owned, kazoo, tmp_path):
    directory = unpacked("kafka-4.3", tmp_path)
    dry_run = succeeded("import", "--check", directory / "d1", directory / "d2")
    assert "5 topics with 16 partitions" in dry_run and "2 ACLs, 1 SCRAM credential" in dry_run, dry_run
    assert "no log directory contains the data" in zoolog("import", "--check", directory / "d1").stderr
    node = owned(node_on(directory, on_free_ports(directory)[0])).start(START_SECONDS)
    assert_records(node, 6001)
    found = dump(kazoo(node.zk), "/config/ips")
    assert json.loads(found["/config/ips/10.1.1.1"][0])["config"] == {"connection_creation_rate": "5"}


def zookeeper_of(directory, chroot):
    znodes = {chroot + path: znode["data"] for path, znode in json.loads((directory / "znodes.json").read_text()).items()}
    (directory / "zk" / "version-2").mkdir(parents=True)
    (directory / "zk" / "version-2" / "snapshot.80").write_bytes(snapshot_of({"": ""} | znodes))
    return directory / "zk"


def test_a_kafka_with_zookeeper_is_served(owned, tmp_path):
    directory = unpacked("kafka-3.9", tmp_path)
    file, port = on_free_ports(directory)
    node = owned(node_on(directory, file, settings={"dataDir": zookeeper_of(directory, "/old"), "clientPort": port}))
    assert_records(node.start(START_SECONDS), 6000)


def test_a_tree_without_its_kafka_stays_as_it_is(owned, kazoo, tmp_path):
    directory = unpacked("kafka-3.9", tmp_path)
    node = owned(node_on(directory, settings={"dataDir": zookeeper_of(directory, ""), "node.id": 1})).start()
    found = {path: znode[0] for path, znode in dump(kazoo(node.zk), "/").items() if not path.startswith("/zoo")}
    theirs = json.loads((directory / "znodes.json").read_text())
    assert found == {path or "/": znode["data"] and znode["data"].encode() for path, znode in theirs.items()} | {"/": found["/"]}
    assert kazoo(node.zk).exists("/zoolog/brokers/ids/1")
