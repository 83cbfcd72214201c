"""Imports from running clusters."""

import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from harness import ports, topics
from harness.node import Node
from harness.paths import server_binary
from harness.peers import SINGLE_NODE
from harness.waiting import wait_until
from moving.clients import QUICK, TIMEOUT, Creator, Sender, create, dump, protect, records_of, results
from moving.other import OtherServer
from moving.servers import AUTHORIZER, START_SECONDS, ZooKeeperPlace, kraft_places, node_on, succeeded, zoolog

pytestmark = pytest.mark.timeout(900)


class Import:
    """`zoolog import`, while it follows."""

    def __init__(self, directory, *arguments):
        self.output = directory / "import.txt"
        with open(self.output, "wb") as output:
            line = [server_binary(), "import", *map(str, arguments)]
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def wait_for_output(self, text):
        wait_until(lambda: text in self.output.read_text() or self.process.poll() is not None, TIMEOUT, text)
        assert text in self.output.read_text(), self.output.read_text()

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(TIMEOUT) == 0, self.output.read_text()

    def close(self):
        self.process.kill()
        self.process.wait()


class Kfake:
    """An independent implementation of the Kafka protocol."""

    def __init__(self, directory):
        if not shutil.which("go"):
            pytest.skip("needs Go")
        subprocess.run(["go", "build", "-o", directory / "kfake"], cwd=Path(__file__).with_name("kfake"), check=True)
        self.process = subprocess.Popen([directory / "kfake"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.address = self.process.stdout.readline().strip()

    def close(self):
        self.process.communicate(timeout=TIMEOUT)


def committed(servers, group, offset=None):
    consumer = Consumer({"bootstrap.servers": servers, "group.id": group, **QUICK})
    try:
        if offset is not None:
            consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
        return topics.committed(consumer, [TopicPartition("orders", 0)], TIMEOUT)[0].offset
    finally:
        consumer.close()


@pytest.mark.parametrize(
    "source", ["zoolog", "other", *(pytest.param(it, marks=pytest.mark.long) for it in ("kafka-4.3.1", "kfake"))])
def test_a_running_kafka_is_copied_with_its_offsets(owned, tmp_path, source):
    small = SINGLE_NODE | AUTHORIZER | {"transaction.state.log.num.partitions": 3}
    if source == "zoolog":
        old = owned(Node(small)).start().kafka
    elif source == "other":
        port = ports.block(1)
        old = owned(OtherServer(port)).address
        owned(Node(small | {"listeners": f"PLAINTEXT://127.0.0.1:{port}", "advertised.listeners": f"PLAINTEXT://{old}"})).start()
    elif source == "kfake":
        old = owned(Kfake(tmp_path)).address
    else:
        (place,) = map(owned, kraft_places(ports.block(2), 1))
        place.configure(AUTHORIZER)
        place.start_apache()
        old = place.address
    create(old, "orders")
    protect(old, "ann")
    sender = Sender(old, "orders")
    sender.progress(60)
    admin = AdminClient({"bootstrap.servers": old, **QUICK})
    results(admin.delete_records([TopicPartition("orders", 1, 3)]))
    file = tmp_path / "new.properties"
    file.write_text(f"log.dirs={tmp_path}/new\noffsets.topic.num.partitions=7\n")
    first = owned(Import(tmp_path, file, "--from-kafka", old))
    first.wait_for_output("3 partitions")
    first.close()
    assert "contains partitions" in zoolog("serve", file, "--override", "clientPort=0").stderr, "no node starts on half a copy"

    second = owned(Import(tmp_path, file, "--from-kafka", old))
    create(old, "paid")
    payer = Producer({"bootstrap.servers": old, "transactional.id": "payer", **QUICK})
    payer.init_transactions(TIMEOUT)
    for value, end in [("yes", payer.commit_transaction), ("no", payer.abort_transaction), ("open", None)]:
        payer.begin_transaction()
        payer.produce("paid", value, partition=0)
        assert payer.flush(TIMEOUT) == 0
        if end:
            end(TIMEOUT)
    sender.end()
    second.wait_for_output("6 partitions")
    second.wait_for_output("caught up")
    second.interrupt()
    assert "transactions are open in paid-0" in zoolog("import", file, "--from-kafka", old, "--finish").stderr
    payer.commit_transaction(TIMEOUT)
    wait_until(lambda: len(records_of(old, "paid")) == 2, TIMEOUT, "the commit")
    groups = {group: committed(old, group, offset) for offset, group in enumerate(["g", "gruppe-ä", "polygenelubricants"], 2)}
    limit = ConfigEntry("max.message.bytes", "77777", incremental_operation=AlterConfigOpType.SET)
    results(admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, "paid", incremental_configs=[limit])]))
    output = succeeded("import", file, "--from-kafka", old, "--finish")
    assert "1 ACL" in output and "the offsets of 3 groups" in output and "set them again for User:ann" in output, output
    assert "it contains data" in zoolog("import", file, "--from-kafka", old).stderr

    new = owned(node_on(tmp_path, file)).start().kafka
    for topic in ("orders", "paid"):
        for isolation in ("read_committed", "read_uncommitted"):
            assert records_of(new, topic, isolation) == records_of(old, topic, isolation)
    assert {group: committed(new, group) for group in groups} == groups
    admin = AdminClient({"bootstrap.servers": new, **QUICK})
    (config,) = results(admin.describe_configs([ConfigResource(ResourceType.TOPIC, "paid")]))
    assert (config["max.message.bytes"].value, config["retention.ms"].value) == ("77777", "123456789")
    before, newcomer = records_of(new, "orders"), Sender(new, "orders")
    newcomer.progress(10)
    newcomer.end()
    assert records_of(new, "orders") == sorted(before + newcomer.acknowledged)


def test_records_that_a_restored_source_has_replaced_are_set_aside(owned, tmp_path):
    old = owned(Node(SINGLE_NODE)).start()
    topics.create(old.kafka, "orders")
    topics.produce(old.kafka, "orders", [("k", "common")])
    old.kill()
    shutil.copytree(old.data, tmp_path / "backup")
    old.start()
    topics.produce(old.kafka, "orders", [("k", "reverted")])
    file = tmp_path / "new.properties"
    file.write_text(f"log.dirs={tmp_path}/new\n")
    first = owned(Import(tmp_path, file, "--from-kafka", old.kafka))
    first.wait_for_output("caught up")
    first.interrupt()
    old.kill()
    shutil.rmtree(old.data)
    shutil.copytree(tmp_path / "backup", old.data)
    old.start()
    topics.produce(old.kafka, "orders", [("k", "other"), ("k", "more")], batch_num_messages=1)
    succeeded("import", file, "--from-kafka", old.kafka, "--finish")
    assert records_of(owned(node_on(tmp_path, file)).start().kafka, "orders") == records_of(old.kafka, "orders")
    assert any(b"reverted" in it.read_bytes() for it in (tmp_path / "new" / "orders-0").glob("*.set-aside"))


@pytest.mark.long
def test_a_running_zookeeper_is_followed_until_it_stops(owned, kazoo, tmp_path):
    first = ports.block(4)
    old = owned(ZooKeeperPlace(first, 1, {1: first + 2}))
    old.configure({"standaloneEnabled": "false"})
    new = owned(ZooKeeperPlace(first + 1))
    assert "no leader accepted an observer" in zoolog("import", new.file, "--from-zookeeper", f"127.0.0.1:{first + 2}").stderr
    old.start_apache()
    client = kazoo(f"{old.address},{new.address}")
    client.create("/app/alive", b"yes", ephemeral=True, makepath=True)
    session, before, creator = client.client_id, dump(client, "/app"), Creator(client)
    creator.progress(50)
    following = owned(Import(tmp_path, new.file, "--from-zookeeper", f"127.0.0.1:{first + 2}"))
    following.wait_for_output("znodes copied")
    following.wait_for_output("caught up")
    following.close()
    creator.progress(20)
    creator.end()
    following = owned(Import(tmp_path, new.file, "--from-zookeeper", f"127.0.0.1:{first + 2}"))
    following.wait_for_output("resumed from zxid")
    following.wait_for_output("caught up")
    old.end_apache("kill")
    following.wait_for_output("the leader disconnected")
    old.start_apache()
    wait_until(lambda: following.output.read_text().count("stop the source servers") == 2, TIMEOUT, "the next leader")
    wait_until(lambda: client.connected, TIMEOUT, "a connection")
    client.create("/after-the-election")
    old.end_apache()
    wait_until(lambda: following.output.read_text().count("the leader disconnected") == 2, TIMEOUT, "the end")
    following.interrupt()
    following.wait_for_output("digest equals the leader's")

    new.zoolog().wait_ready(START_SECONDS)
    wait_until(lambda: client.connected, TIMEOUT, "a connection")
    assert (client.client_id, dump(client, "/app")) == (session, before)
    creator.assert_nothing_is_lost(client)
    assert client.exists("/after-the-election")
