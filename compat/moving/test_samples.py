"""Folders that Apache's servers have left, of versions and in states that no test here can make anew."""

import json
import subprocess

import pytest
from confluent_kafka.admin import AdminClient

from harness import ports
from harness.paths import ROOT
from moving.clients import PATIENCE, dump, records_of
from moving.servers import START_SECONDS, node_on, snapshot_of, succeeded, zoolog

SAMPLES = ROOT.parent / "shared" / "moving-in" / "samples"

pytestmark = pytest.mark.skipif(not SAMPLES.is_dir(), reason="the samples lie beside the checkout, in ../shared, which is absent")


def unpacked(name, folder):
    subprocess.run(["tar", "--sparse", "-xf", SAMPLES / f"{name}.tar.xz", "-C", folder], check=True)
    return folder / name


@pytest.mark.parametrize(
    ("sample", "data", "said"),
    [
        ("zookeeper-3.9", "data", ["127 znodes, 2 sessions with 2 ephemerals, up to zxid 0x200000014", "digest equals Apache's"]),
        ("zookeeper-3.3", "invalidsnap", ["2114 znodes, 1 session", "snapshot.639, not snapshot.83f, which is truncated"]),
        ("zookeeper-3.3", "buffersize/create", ["read from snapshot.0"]),
        ("zookeeper-3.3", "buffersize/set", ["read from snapshot.0"]),
        ("zookeeper-3.3", "buffersize/snapshot", ["read from snapshot.2"]),
    ],
)
def test_a_zookeeper_is_served(owned, kazoo, tmp_path, sample, data, said):
    data = unpacked(sample, tmp_path) / data
    rehearsal = succeeded("import", "--check", data)
    assert all(part in rehearsal for part in said), rehearsal
    node = owned(node_on(tmp_path, settings={"dataDir": data})).start()
    assert all(part in node.said() for part in said), node.said()
    client = kazoo(node.zk)
    assert client.create("/new", include_data=True)[1].czxid > 0x200000014
    assert (data / "version-2").is_dir()


def assert_records(node, orders):
    assert len(records_of(node.kafka, "orders")) == orders
    assert {offset for _, offset, _ in records_of(node.kafka, "compacted")} >= {249, 250, 499}
    assert len(records_of(node.kafka, "tx", "read_uncommitted")) == 30
    assert AdminClient({"bootstrap.servers": node.kafka}).list_consumer_groups().result(PATIENCE).valid


def on_free_ports(folder):
    first = ports.block(3)
    file = folder / "server.properties"
    text = file.read_text().replace("21992", str(first)).replace("21993", str(first + 1)).replace("21810", str(first + 2))
    file.write_text(text)
    return file, first + 2


def test_kraft_is_served(owned, kazoo, tmp_path):
    folder = unpacked("kafka-4.3", tmp_path)
    rehearsal = succeeded("import", "--check", folder / "d1", folder / "d2")
    assert "5 topics with 16 partitions" in rehearsal and "2 ACLs, 1 SCRAM credential" in rehearsal, rehearsal
    assert "no log directory contains the data" in zoolog("import", "--check", folder / "d1").stderr
    node = owned(node_on(folder, on_free_ports(folder)[0])).start(START_SECONDS)
    assert_records(node, 6001)
    found = dump(kazoo(node.zk), "/config/ips")
    assert json.loads(found["/config/ips/10.1.1.1"][0])["config"] == {"connection_creation_rate": "5"}


def zookeeper_of(folder, chroot):
    znodes = {chroot + path: znode["data"] for path, znode in json.loads((folder / "znodes.json").read_text()).items()}
    (folder / "zk" / "version-2").mkdir(parents=True)
    (folder / "zk" / "version-2" / "snapshot.80").write_bytes(snapshot_of({"": ""} | znodes))
    return folder / "zk"


def test_a_kafka_with_zookeeper_is_served(owned, tmp_path):
    folder = unpacked("kafka-3.9", tmp_path)
    file, port = on_free_ports(folder)
    node = owned(node_on(folder, file, settings={"dataDir": zookeeper_of(folder, "/old"), "clientPort": port}))
    assert_records(node.start(START_SECONDS), 6000)


def test_a_tree_without_its_kafka_stays_as_it_is(owned, kazoo, tmp_path):
    folder = unpacked("kafka-3.9", tmp_path)
    node = owned(node_on(folder, settings={"dataDir": zookeeper_of(folder, ""), "node.id": 1})).start()
    found = {path: znode[0] for path, znode in dump(kazoo(node.zk), "/").items() if not path.startswith("/zoo")}
    theirs = json.loads((folder / "znodes.json").read_text())
    assert found == {path or "/": znode["data"] and znode["data"].encode() for path, znode in theirs.items()} | {"/": found["/"]}
    assert kazoo(node.zk).exists("/zoolog/brokers/ids/1")
