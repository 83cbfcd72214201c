"""From Apache Kafka and back, with a producer and a group that stay connected."""

import shutil

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    ResourcePatternType,
    ResourceType,
)

from harness import ports, topics
from harness.waiting import wait_until
from moving.clients import QUICK, TIMEOUT, Member, Sender, create, dump, protect, records_of, results
from moving.servers import AUTHORIZER, START_SECONDS, KafkaPlace, ZooKeeperPlace, kraft_places, succeeded, zoolog

pytestmark = pytest.mark.timeout(900)
long = pytest.mark.long


def assert_metadata(servers, names, users):
    admin = AdminClient({"bootstrap.servers": servers, **QUICK})
    for config in results(admin.describe_configs([ConfigResource(ResourceType.TOPIC, topic) for topic in names])):
        assert config["retention.ms"].value == "123456789"
    everywhere = (ResourceType.ANY, None, ResourcePatternType.ANY)
    anything = AclBindingFilter(*everywhere, None, None, AclOperation.ANY, AclPermissionType.ANY)
    assert sorted(acl.principal for acl in admin.describe_acls(anything).result(TIMEOUT)) == [f"User:{user}" for user in users]
    assert sorted(admin.describe_user_scram_credentials().result(TIMEOUT)) == users


class Load:
    """A producer and a group on the topic orders."""

    def __init__(self, servers, replicas=1):
        self.servers = servers
        create(servers, "orders", replicas)
        self.sender, self.member = Sender(servers, "orders"), Member(servers, "orders")
        self.progress()

    def progress(self):
        self.sender.progress(100)
        due = set(self.sender.acknowledged)
        wait_until(lambda: due <= set(self.member.acknowledged), TIMEOUT, "the group to read on")

    def finish(self):
        self.progress()
        self.sender.end()
        self.member.end()
        assert records_of(self.servers, "orders") == sorted(self.sender.acknowledged), "nothing is lost or there twice"


@pytest.mark.parametrize("how", ["stop", pytest.param("kill", marks=long)])
def test_there_and_back_again(owned, how):
    (place,) = map(owned, kraft_places(ports.block(2), 1))
    place.configure(AUTHORIZER)
    place.start_apache()
    load = Load(place.address)
    protect(place.address, "ann")
    elsewhere = ["clientPort=", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"]
    refused = zoolog("serve", place.file, *(f"--override={one}" for one in elsewhere))
    assert "in use" in refused.stderr and not (place.dirs[0] / "__znodes-0").exists(), refused.stderr
    place.end_apache(how)

    assert "1 ACL, 1 SCRAM credential" in succeeded("import", "--check", *place.dirs)
    node = place.zoolog().wait_ready(START_SECONDS)
    load.progress()
    assert_metadata(place.address, ["orders"], ["ann"])
    create(place.address, "later")
    protect(place.address, "bob")
    assert node.stop() == 0
    assert (place.dirs[0] / "__cluster_metadata-0").is_dir()
    assert all((directory / ".zoolog_replaced_kafka").is_dir() for directory in place.dirs)

    place.export()
    place.start_apache()
    load.finish()
    assert_metadata(place.address, ["orders", "later"], ["ann", "bob"])
    # With a reused producer ID, the first record would be treated as a duplicate.
    newcomer = Sender(place.address, "orders")
    newcomer.progress(10)
    newcomer.end()
    assert records_of(place.address, "orders") == sorted(load.sender.acknowledged + newcomer.acknowledged)


@long
def test_kafka_cannot_start_on_the_directories_of_a_node(owned):
    (place,) = map(owned, kraft_places(ports.block(2), 1))
    place.start_apache()
    place.end_apache()
    node = place.zoolog().wait_ready(START_SECONDS)
    topics.create(place.address, "later")
    topics.produce(place.address, "later", [("k", "kept")])
    assert node.stop() == 0
    place.launch_apache()
    assert place.process.wait(START_SECONDS) != 0
    node = place.zoolog().wait_ready(START_SECONDS)
    assert [value for *_, value in records_of(place.address, "later")] == [b"kept"]
    assert node.stop() == 0
    # Kafka logs nothing here, so only this shows that the fence was what stopped it.
    for directory in place.dirs:
        (directory / ".zoolog_replaced_kafka").rmdir()
    place.start_apache()
    assert "later" not in AdminClient({"bootstrap.servers": place.address, **QUICK}).list_topics(timeout=START_SECONDS).topics


@long
@pytest.mark.parametrize("end", ["commit", "abort"])
def test_a_transaction_stays_open_through_the_change(owned, end):
    (place,) = map(owned, kraft_places(ports.block(2), 1))
    place.start_apache()
    create(place.address, "paid")
    payer = Producer({"bootstrap.servers": place.address, "transactional.id": "p", "transaction.timeout.ms": 600_000, **QUICK})
    payer.init_transactions(TIMEOUT)

    def pay(value):
        payer.produce("paid", value, partition=0)
        assert payer.flush(TIMEOUT) == 0

    for value, ending in [("kept", payer.commit_transaction), ("dropped", payer.abort_transaction)]:
        payer.begin_transaction()
        pay(value)
        ending(TIMEOUT)
    payer.begin_transaction()
    pay("before")
    place.end_apache()
    node = place.zoolog().wait_ready(START_SECONDS)
    assert [value for *_, value in records_of(place.address, "paid")] == [b"kept"]
    pay("after")
    getattr(payer, f"{end}_transaction")(TIMEOUT)
    payer.begin_transaction()
    pay("back")
    assert node.stop() == 0
    place.export()
    place.start_apache()
    payer.commit_transaction(TIMEOUT)
    due = [b"kept", *([b"before", b"after"] if end == "commit" else []), b"back"]
    wait_until(lambda: [value for *_, value in records_of(place.address, "paid")] == due, TIMEOUT, "the commit", every=0.5)


@long
def test_three_nodes_of_which_one_lags(owned):
    places = [owned(place) for place in kraft_places(ports.block(6), 3)]
    for place in places:
        place.launch_apache()
    servers = ",".join(place.address for place in places)
    load = Load(servers, replicas=3)
    places[0].end_apache()
    load.progress()
    create(servers, "later", replicas=2)
    # Kafka creates the directories after its response, and a node does not start without them.
    wait_until(lambda: all(len(list(place.folder.glob("*/later-*/partition.metadata"))) == 3 for place in places[1:]),
               TIMEOUT, "the directories of the new topic")
    for place in places[1:]:
        place.end_apache("kill")

    nodes = [place.zoolog() for place in places]
    for node in nodes:
        node.wait_ready(START_SECONDS)
    load.progress()
    admin = AdminClient({"bootstrap.servers": servers, **QUICK})

    def is_in_sync():
        return all(len(one.isrs) == 3 for one in admin.list_topics("orders", TIMEOUT).topics["orders"].partitions.values())

    wait_until(is_in_sync, TIMEOUT, "all three to be in sync", every=0.3)
    assert records_of(servers, "later") == []
    assert [node.stop() for node in nodes] == [0, 0, 0]

    for place in places:
        place.export()
    for place in places[:2]:
        shutil.copy(places[2].folder / "back" / "bootstrap.checkpoint", place.folder / "back")
    for place in places:
        place.launch_apache()
    load.finish()


@long
def test_kafka_starts_from_the_newest_export(owned):
    places = [owned(place) for place in kraft_places(ports.block(6), 3)]
    for place in places:
        place.configure({"offsets.topic.replication.factor": 1})
        shutil.rmtree(place.dirs[0])
        shutil.rmtree(place.dirs[1])
    nodes = [place.zoolog() for place in places]
    for node in nodes:
        node.wait_ready(START_SECONDS)
    assert nodes[0].stop() == 0
    topics.create(places[1].address, "later", copies=2)
    topics.produce(places[1].address, "later", [("k", "kept")])
    assert [node.stop() for node in reversed(nodes[1:])] == [0, 0]
    for place in places:
        place.export()
    # Without a rank, the outdated export would win, because the other controller never times out first.
    places[1].configure({"controller.quorum.election.timeout.ms": 10_000})
    for place in places[:2]:
        place.launch_apache()
    admin = AdminClient({"bootstrap.servers": places[1].address, **QUICK})
    assert "later" in admin.list_topics(timeout=3 * START_SECONDS).topics
    assert [value for *_, value in records_of(places[1].address, "later")] == [b"kept"]


def kafka_with_zookeeper(owned, chroot):
    first = ports.block(4)
    zookeeper = owned(ZooKeeperPlace(first, 7, {7: first + 2}))
    kafka = owned(KafkaPlace("kafka-3.9.1", first + 1, {"broker.id": 1, "zookeeper.connect": zookeeper.address + chroot}))
    kafka.configure({"zookeeper.session.timeout.ms": 60_000})
    zookeeper.start_apache()
    kafka.start_apache()
    return zookeeper, kafka, Load(kafka.address)


@long
@pytest.mark.parametrize("nodes", [1, 2])
def test_a_kafka_moves_in_with_its_zookeeper(owned, nodes):
    zookeeper, kafka, load = kafka_with_zookeeper(owned, "/old")
    kafka.end_apache()
    zookeeper.end_apache()
    assert "used in place" in succeeded("import", "--check", zookeeper.data, *kafka.dirs)
    if nodes == 1:
        (zookeeper.data / "myid").unlink()
        del zookeeper.settings["server.7"]
        zookeeper.configure({})
        kafka.zoolog(zookeeper.file).wait_ready(START_SECONDS)
    else:
        zookeeper.configure({"standaloneEnabled": "false"})
        zookeeper.zoolog(settings={"listeners": ""})
        voters = "7@" + zookeeper.settings["server.7"].rsplit(":", 1)[0]
        kafka.zoolog(settings={"controller.quorum.voters": voters, "zookeeper.connect": "/old"}).wait_ready(START_SECONDS)
    load.finish()


@long
def test_kafka_keeps_running_while_its_zookeeper_is_replaced(owned, kazoo):
    zookeeper, kafka, load = kafka_with_zookeeper(owned, "")
    client = kazoo(zookeeper.address)
    before = {path: dump(client, path) for path in ("/brokers", "/controller", "/cluster", "/config")}
    zookeeper.end_apache()
    node = zookeeper.zoolog().wait_ready(START_SECONDS)
    create(node.kafka, "ours")
    load.progress()
    wait_until(lambda: client.connected, TIMEOUT, "a connection")
    assert {path: dump(client, path) for path in before} == before
    assert client.exists("/zoolog/brokers/topics/ours")
    create(kafka.address, "theirs")
    load.finish()
