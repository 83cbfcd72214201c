"""Continuous backups, `zoolog import --from-bucket`, and the export of tiered topics."""

import itertools
import json
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, ShareConsumer, TopicPartition
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl

from harness import ports, topics
from harness.bucket import Bucket
from harness.command import Zoolog
from harness.node import Node, NodeError
from harness.waiting import wait_until
from tiered.nodes import TIERED, TOPIC, WAIT, TieredCluster, read

INTERVAL = "remote.backup.interval.ms"
SETTINGS = {INTERVAL: 100, "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"}
# With one record in each batch, the offsets up to the last multiple of ten are uploaded.
UPLOADED = TIERED | {"local.retention.bytes": "-2"}
SINGLE = {"batch.num.messages": 1}
TREE = "backup/__znodes-0/"


@contextmanager
def zookeeper(cluster: TieredCluster) -> Iterator[KazooClient]:
    """A session."""
    client = KazooClient(cluster.zk)
    client.start(WAIT)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def metric(cluster: TieredCluster, name: str, number: int = 1) -> float:
    """A backup metric of a node."""
    return float(re.findall(rf"^zoolog_backup_{name} (.*)$", cluster.http("/metrics", number=number), re.MULTILINE)[0])


def wait_backup(cluster: TieredCluster) -> None:
    """Waits until each node has completed a backup that began after this call."""
    now, running = time.monotonic() + 0.002, cluster.processes().values()
    wait_until(lambda: all(time.monotonic() - now > metric(cluster, "age_seconds", it) for it in running), WAIT, every=0.1)


def wait_uploads(cluster: TieredCluster, end: int, topic: str = TOPIC) -> None:
    """Waits until the segments up to an offset are committed."""
    chroot = cluster.nodes[1].settings.get("zookeeper.connect", "")
    path = f"{chroot}/brokers/remote/{cluster.zoolog.json('topic', 'show', topic)['id']}/0"
    with zookeeper(cluster) as client:
        wait_until(lambda: client.exists(path) and json.loads(client.get(path)[0])["offsets"]["end"] == end, WAIT)


def fill(cluster: TieredCluster, numbers: range) -> None:
    """Writes records whose numbers are their offsets, and waits for the uploads and the backup."""
    if numbers.start == 0:
        cluster.create(UPLOADED)
    cluster.produce(numbers, cluster.producer(SINGLE))
    wait_uploads(cluster, numbers[-1] // 10 * 10)
    wait_backup(cluster)


def destroy(cluster: TieredCluster) -> None:
    """Kills all nodes and deletes their data."""
    for number, node in cluster.nodes.items():
        cluster.kill(number)
        shutil.rmtree(node.data)


def restore(node: Node, *options: str, code: int = 0) -> str:
    """The output of an import with the node's configuration."""
    url = node.settings["remote.log.storage.url"]
    done = Zoolog().run("import", "--from-bucket", url, *options, *node.arguments(), code=code)
    return (done.stderr + done.stdout).decode()


def contents(bucket: Bucket) -> dict[str, bytes]:
    """All objects."""
    return {key: bucket.read(key) for key in bucket.objects()}


def tree_objects(bucket: Bucket, suffix: str = "") -> list[str]:
    """The keys of the tree's backups, oldest first."""
    return [key for key in bucket.objects(suffix) if key.startswith(TREE)]


def counters(cluster: TieredCluster) -> list[int]:
    """The next zxid, a leader epoch and the last producer ID."""
    with zookeeper(cluster) as client:
        state = json.loads(client.get(f"/brokers/topics/{TOPIC}/partitions/0/state")[0])
        block = json.loads(client.get("/latest_producer_id_block")[0])
        return [client.set("/", b"").mzxid, state["leader_epoch"], int(block["block_end"])]


def committed(cluster: TieredCluster, *names: str) -> list[int]:
    """The offsets of the group `reader`."""
    with closing(cluster.consumer()) as consumer:
        return [it.offset for it in topics.committed(consumer, [TopicPartition(name, 0) for name in names], WAIT)]


def write_transactions(cluster: TieredCluster) -> None:
    """Ends each tiered topic with a transaction whose marker is not uploaded, and leaves an offset commit open."""
    producer = cluster.producer(SINGLE | {"transactional.id": "writer"})
    producer.init_transactions(WAIT)
    with closing(cluster.consumer()) as consumer:
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 24), TopicPartition("local", 0, 3)], asynchronous=False)
        group = consumer.consumer_group_metadata()
    for topic, offset, end in (TOPIC, 7, producer.commit_transaction), ("aborted", 8, producer.abort_transaction):
        producer.begin_transaction()
        cluster.produce(range(25), producer, topic)
        producer.send_offsets_to_transaction([TopicPartition("aborted", 0, offset)], group, WAIT)
        end(WAIT)
        wait_uploads(cluster, 20, topic)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition("aborted", 0, 9)], group, WAIT)


def test_three_destroyed_nodes_are_restored(bucket: Bucket) -> None:
    cluster = TieredCluster(bucket, settings={**SETTINGS, "remote.backup.unencrypted.allow": "true"})
    registry = cluster.nodes[1].settings["schema.registry.listeners"] = f"http://127.0.0.1:{ports.block(1)}"
    properties = cluster.folder / "registry.properties"
    properties.write_text("basic.auth.user.info=admin:admin-secret")
    schemas = Zoolog(ZOOLOG_SCHEMA_REGISTRY=registry, ZOOLOG_COMMAND_CONFIG=str(properties))
    ann = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_USER="ann", ZOOLOG_PASSWORD="secret")
    with cluster:
        for topic, config in (TOPIC, UPLOADED), ("aborted", UPLOADED), ("local", {}):
            cluster.create(config, topic=topic)
        cluster.produce(range(4), topic="local")
        cluster.zoolog("user", "create", "ann", stdin=b"secret\n")
        cluster.zoolog("acl", "create", "--allow", "ann", "--consumer", "--topic", "aborted", "--group", "reader")
        schemas("schema", "add", "events-value", "-", "--type=avro", stdin=b'"long"')
        write_transactions(cluster)
        before, schema = counters(cluster), schemas.json("schema", "show", "events-value")
        with zookeeper(cluster) as client:
            client.create("/app/lock", ephemeral=True, makepath=True)
            _, stat = client.create("/app/key", b"private", [make_digest_acl("ann", "secret", all=True)], include_data=True)
            wait_backup(cluster)
            destroy(cluster)

        objects = contents(bucket)
        assert "--take-over" in restore(cluster.nodes[2], code=2)
        dry_run = restore(cluster.nodes[2], "--dry-run")
        assert contents(bucket) == objects
        assert not cluster.nodes[2].data.exists()
        report = restore(cluster.nodes[2], "--take-over")
        assert report[report.index("restored\n"):] in dry_run
        for line in (
            "events-0: 20 records (offsets 0 to 19) in 2 segments",
            "events-0: 6 records (offsets 20 to 25), not uploaded, as of 2",
            "events-0: any records from offset 20 of a committed transaction",
            "local-0: 4 records (offsets 0 to 3), not tiered, as of 2",
            "group reader: its offset in events-0 is lowered from 24 to 20",
            "1 session with 1 ephemeral znode",
        ):
            assert line in report

        cluster.start()
        for command in re.findall(r"^  zoolog (.*)$", report, re.MULTILINE):
            cluster.zoolog(*command.split())
        cluster.zoolog("status", "--wait")
        assert all(len(it.partitions[0].replicas) == 3 for it in cluster.admin.list_topics(timeout=WAIT).topics.values())
        # The other nodes must have everything.
        cluster.terminate(2)
        assert all(new >= old + 100_000 for old, new in zip(before, counters(cluster), strict=True))
        with zookeeper(cluster) as client:
            assert client.get_children("/app") == ["key"]
            with pytest.raises(NoAuthError):
                client.get("/app/key")
            client.add_auth("digest", "ann:secret")
            assert client.get("/app/key") == (b"private", stat)
        assert schemas.json("schema", "show", "events-value") == schema
        assert committed(cluster, TOPIC, "aborted", "local") == [20, 7, 0]
        producer = cluster.producer({"transactional.id": "writer"})
        producer.init_transactions(WAIT)
        producer.begin_transaction()
        cluster.produce(range(50, 51), producer)
        producer.commit_transaction(WAIT)
        wait_until(lambda: read(cluster.consumer()) == [*range(20), 50], WAIT)
        cluster.zoolog("write", "aborted", stdin=b"new\n")
        assert ann("read", "aborted") == "new\n"
        assert cluster.zoolog("read", "local") == ""
        with pytest.raises(KafkaException, match="AUTHORIZATION_FAILED"):
            read(cluster.consumer(0, "app"))
        # The new leaders have taken over the backups.
        wait_backup(cluster)
        assert "events-0: 3 records (offsets 20 to 22)" in restore(cluster.nodes[2], "--dry-run")


def test_a_restore_fences_the_old_cluster_and_can_be_repeated(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as old, closing(TieredCluster(bucket, 1, SETTINGS)) as new:
        fill(old, range(25))
        node, errors = new.nodes[1], metric(old, "errors_total")
        # A directory in the place of this file interrupts the import after it has written the partitions.
        obstacle = node.data / "replication-offset-checkpoint"
        obstacle.mkdir(parents=True)
        assert obstacle.name in restore(node, "--take-over", code=1)
        obstacle.rmdir()
        with pytest.raises(NodeError, match="contains no metadata"):
            node.start()
        restore(node, "--take-over")
        assert "contains data" in restore(node, "--take-over", code=1)

        wait_until(lambda: metric(old, "errors_total") > errors, WAIT, every=0.1)
        objects = contents(bucket)
        old.produce(range(100, 130))
        wait_until(lambda: "cannot upload" in old.log(), WAIT)
        old.zoolog("topic", "delete", TOPIC, "--yes")
        wait_until(lambda: "cannot delete" in old.log(), WAIT)
        assert "taken over by a restore" in old.log()
        assert contents(bucket) == objects

        new.start()
        fill(new, range(20, 33))
        before = counters(new)
        destroy(new)
        assert "3 records (offsets 30 to 32), not uploaded" in restore(node, "--take-over")
        new.start()
        assert read(new.consumer()) == list(range(30))
        assert all(later > earlier for earlier, later in zip(before, counters(new), strict=True))


@pytest.mark.long
def test_an_earlier_tree_adopts_newer_segments_and_skips_deleted_ones(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        node, znodes = cluster.nodes[1], Zoolog(ZOOLOG_ZK=cluster.zk)
        znodes("create", "/color", "blue")
        fill(cluster, range(25))
        at, first = f"--at={int(time.time() * 1000)}", bucket.objects(".log")[0]
        fill(cluster, range(25, 45))
        znodes("set", "/color", "red")
        cluster.create(UPLOADED, topic="later")
        cluster.produce(range(15), cluster.producer(SINGLE), "later")
        wait_uploads(cluster, 10, "later")
        for future in cluster.admin.delete_records([TopicPartition(TOPIC, 0, 10)]).values():
            future.result(WAIT)
        wait_until(lambda: not any(first.removesuffix("log") in key for key in bucket.objects()), WAIT)
        destroy(cluster)
        assert "oldest backup is from" in restore(node, "--dry-run", "--at", "-1d", code=1)
        report = restore(node, "--take-over", at)
        assert "30 records (offsets 10 to 39) in 3 segments, 2 of them newer than the tree" in report
        assert "later-0: the restored tree does not have this partition" in report
        cluster.start()
        assert znodes("get", "/color").strip() == "blue"
        assert read(cluster.consumer()) == list(range(10, 40))

        own = {"node.id": 5, "listeners": f"SASL_PLAINTEXT://127.0.0.1:{ports.block(1)}"}
        with Node(node.settings | own | {"controller.quorum.bootstrap.servers": node.kafka}) as joined:
            assert Zoolog(ZOOLOG_ZK=str(joined.zk))("get", "/color").strip() == "blue"
            cluster.zoolog("topic", "set", TOPIC, "--replication-factor", 2, "--wait")


def test_an_import_at_a_time_undoes_a_deletion_with_its_groups_and_schemas(bucket: Bucket) -> None:
    cluster = TieredCluster(bucket, 1, SETTINGS | {"remote.log.delete.delay.ms": 3_600_000})
    registry = cluster.nodes[1].settings["schema.registry.listeners"] = f"http://127.0.0.1:{ports.block(1)}"
    properties = cluster.folder / "registry.properties"
    properties.write_text("basic.auth.user.info=admin:admin-secret")
    schemas = Zoolog(ZOOLOG_SCHEMA_REGISTRY=registry, ZOOLOG_COMMAND_CONFIG=str(properties))

    def add_schema(subject: str, text: bytes) -> int:
        schemas("schema", "add", subject, "-", "--type=avro", stdin=text)
        return schemas.json("schema", "show", subject)["id"]

    def commit(offset: int) -> None:
        with closing(cluster.consumer()) as consumer:
            consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)

    with cluster:
        fill(cluster, range(25))
        earlier = add_schema("earlier", b'"long"')
        commit(15)
        at = cluster.now()
        commit(18)
        later = add_schema("later", b'"string"')
        schemas("schema", "delete", "earlier", "--yes")
        cluster.zoolog("topic", "delete", TOPIC, "--yes")
        wait_until(lambda: committed(cluster, TOPIC)[0] < 0, WAIT, every=0.1)
        wait_backup(cluster)
        # The restart begins a new chain of backups.
        cluster.nodes[1].restart()
        wait_backup(cluster)
        destroy(cluster)
        assert "1 later schema version" in restore(cluster.nodes[1], "--take-over", f"--at={at}")
        # The commit keeps the header with its topic's ID, so it is returned only if the restored topic has that ID.
        segments = cluster.nodes[1].data.glob("__consumer_offsets-*/*.log")
        assert any(b"zoolog.topic" in segment.read_bytes() for segment in segments)
        cluster.start()
        assert read(cluster.consumer()) == list(range(20))
        assert committed(cluster, TOPIC) == [15]
        assert schemas.json("schema", "show", "earlier")["id"] == earlier
        assert "later" not in schemas("schema", "list")
        assert add_schema("new", b'"int"') > later


def test_uploads_after_a_later_change_of_tiering_are_restored_or_listed(bucket: Bucket) -> None:
    local = {"internal.segment.bytes": TIERED["internal.segment.bytes"]}
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        cluster.create(local)
        cluster.create(local | {"remote.log.delete.on.disable": "true"}, topic="disabled")
        at = cluster.now()
        cluster.create({}, topic="empty")
        for topic in TOPIC, "disabled":
            cluster.zoolog("topic", "set", topic, "remote.storage.enable=true")
            cluster.produce(range(25), cluster.producer(SINGLE), topic)
            wait_uploads(cluster, 20, topic)
        wait_backup(cluster)
        destroy(cluster)
        report = restore(cluster.nodes[1], "--take-over", f"--at={at}")
        assert "events-0: 20 records (offsets 0 to 19) in 2 segments, 2 of them newer than the tree" in report
        assert re.search(r"disabled-0: uploads are not restored .* remain in topics/.*offsets 0 to 19", report)
        assert re.search(r"empty-0: no records, .* the restored tree does not have this partition", report)
        cluster.start()
        assert read(cluster.consumer()) == list(range(20))
        assert cluster.zoolog("read", "disabled") == ""


def share(cluster: TieredCluster, last: int) -> list[int]:
    """Accepts records in a share group up to an offset, and returns their offsets."""
    offsets: list[int] = []
    with closing(ShareConsumer(cluster.config() | {"group.id": "workers"})) as consumer:
        consumer.subscribe([TOPIC])
        while last not in offsets:
            offsets += [record.offset() or 0 for record in consumer.poll(0.1)]
        consumer.commit_sync(WAIT)
    return offsets


@pytest.mark.long
def test_a_share_group_continues_at_the_restored_end(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        fill(cluster, range(15))
        cluster.zoolog("config", "set", "--group", "workers", "share.auto.offset.reset=earliest")
        assert share(cluster, 14) == list(range(15))
        wait_backup(cluster)
        destroy(cluster)
        restore(cluster.nodes[1], "--take-over")
        cluster.start()
        cluster.produce(range(10, 18))
        assert share(cluster, 17) == list(range(10, 18))


def test_missing_and_corrupt_objects_are_reported_and_need_consent(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, SETTINGS) as cluster:
        node, znodes = cluster.nodes[1], Zoolog(ZOOLOG_ZK=cluster.zk)
        cluster.create(topic="local", config={})
        fill(cluster, range(35))
        cluster.zoolog("read", TOPIC, "--group", "reader", "--count", 1)
        wait_backup(cluster)
        node.restart()
        wait_backup(cluster)
        for name in "abc":
            znodes("create", f"/{name}")
            wait_backup(cluster)
        destroy(cluster)
        objects, last, full = contents(bucket), tree_objects(bucket)[-1], tree_objects(bucket, ".full")[-1]
        increment = next(key for key in tree_objects(bucket)[::-1] if b"\x04/b" in objects[key])
        groups = [key for key in objects if "__consumer_offsets" in key][-1]
        segments, metadata = bucket.objects(".log"), bucket.objects(".meta")
        # The node may have been killed between an upload and the record of its offset. That of /c is known to be recorded.
        newest = list(itertools.dropwhile(lambda key: b"\x04/c" not in objects[key], tree_objects(bucket)))
        for key in newest:
            bucket.delete(key)
        report = restore(node, "--dry-run", code=1)
        assert "is readable only up to" in report and "znodes as of" in report
        for key in newest:
            bucket.write(key, objects[key])
        for key, data, expected in (
            (increment, None, "the object before"),
            (increment, objects[last], "it contains chunk 0 of"),
            (full, None, "the object before"),
            (full, objects[full][:-1], "it is truncated"),
            (groups, b"", "it is truncated"),
            (segments[0], b"short", "it has 5 bytes"),
            (segments[1], None, "10 records (offsets 10 to 19), not in the bucket"),
            (metadata[1], None, "has its records, but no .meta object"),
            (metadata[1], None, "30 records (offsets 0 to 29) in 3 segments"),
            (metadata[2], b"garbage", "20 records (offsets 0 to 19) in 2 segments"),
        ):
            if data is None:
                bucket.delete(key)
            else:
                bucket.write(key, data)
            report = restore(node, "--dry-run", code=1)
            assert expected in report
            assert "znodes as of" in report
            bucket.write(key, objects[key])

        # These only describe losses, or are not the cluster's.
        strays = ["backup/offsets/1", "backup/offsets/.DS_Store", "marks/99.1", f"{full} (copy)", f"{segments[0]}.bak"]
        for key in strays:
            bucket.write(key, b"garbage")
        assert "its end offset is unknown" in restore(node, "--dry-run")
        for key in strays:
            bucket.delete(key)
        bucket.write(strays[0], objects[strays[0]])

        bucket.write(increment, objects[increment].replace(b"\x04/b", b"\x04/x"))
        bucket.delete(segments[2])
        assert f"{increment} is corrupt: CRC mismatch" in restore(node, "--take-over", code=1)
        assert bucket.read("owner") == objects["owner"]
        restore(node, "--take-over", "--allow-missing")
        cluster.start()
        assert set(znodes("ls", "/").split()) & set("abcx") == {"a"}
        fill(cluster, range(20, 35))
        assert read(cluster.consumer()) == list(range(35))


@pytest.mark.long
def test_backups_follow_changes_survive_an_outage_and_are_pruned(bucket: Bucket) -> None:
    settings = {INTERVAL: 20, "remote.backup.retention.ms": 0, "snapSizeLimitInKb": 1024, "zookeeper.connect": "/kafka"}
    with TieredCluster(bucket, 1, settings) as cluster:
        node = cluster.nodes[1]
        fill(cluster, range(15))
        # The last change of the tree is followed by a mark, and then an idle cluster writes only its heartbeat.
        for _ in range(2):
            heartbeat = "heartbeat" in bucket.objects() and bucket.read("heartbeat")
            wait_until(lambda seen=heartbeat: "heartbeat" in bucket.objects() and bucket.read("heartbeat") != seen, WAIT)
        wait_backup(cluster)
        objects = bucket.objects()
        wait_backup(cluster)
        assert bucket.objects() == objects

        # Snapshots replace the log that is not backed up yet, and the increment is large enough to end the chain.
        bucket.stop()
        with zookeeper(cluster) as client:
            for number in range(36):
                client.ensure_path(f"/large/{number % 6}")
                client.set(f"/large/{number % 6}", bytes([number]) * 500_000)
        wait_until(lambda: metric(cluster, "errors_total") > 0, WAIT, every=0.1)
        bucket.start()
        wait_until(lambda: not set(tree_objects(bucket)) & set(objects), WAIT, "the deletion of the first chain")
        wait_backup(cluster)
        for key in tree_objects(bucket, ".full"):
            bucket.delete(key)
        wait_until(lambda: tree_objects(bucket, ".full"), WAIT, "a replacement of the deleted backup")
        wait_backup(cluster)
        destroy(cluster)

        restore(node, "--take-over")
        objects, node.settings[INTERVAL] = tree_objects(bucket), 0
        cluster.start()
        with zookeeper(cluster) as client:
            assert all(client.get(f"/large/{it % 6}")[0] == bytes([it]) * 500_000 for it in range(30, 36))
        assert read(cluster.consumer()) == list(range(10))
        assert tree_objects(bucket) == objects


def test_a_missing_increment_in_the_middle_of_the_znode_backup_is_replaced_at_once(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 200}) as cluster, zookeeper(cluster) as client:
        wait_backup(cluster)
        for number in range(3):
            client.create(f"/change-{number}")
            wait_backup(cluster)
        full_backups, increment = set(tree_objects(bucket, ".full")), tree_objects(bucket)[-3]
        assert increment not in full_backups
        bucket.delete(increment)
        # A backup that reports success must be complete.
        wait_backup(cluster)
        assert set(tree_objects(bucket, ".full")) - full_backups


def test_a_node_without_a_broker_warns_that_it_writes_no_backups(tmp_path: Path) -> None:
    node = Node({"listeners": "", "remote.log.storage.url": (tmp_path / "bucket").as_uri()}, tmp_path)
    output = restore(node, "--dry-run", code=1)
    assert "no effect on a node without a broker" in output
    assert "it has no backup of the tree" in output


@pytest.mark.long
def test_an_export_rejects_tiered_topics_but_accepts_their_copy(bucket: Bucket, tmp_path: Path) -> None:
    copy, target = Node(folder=tmp_path / "copy"), tmp_path / "kafka"
    with TieredCluster(bucket, 1) as cluster:
        cluster.create()
        cluster.produce(range(25))
        cluster.wait_tiered(10)
        source = ["--from-kafka", cluster.kafka, "--command-config", cluster.folder / "client.properties"]
        Zoolog()("import", *source, "--finish", *copy.arguments())
        cluster.terminate(1)
        export = ["export", *cluster.nodes[1].arguments()]
        assert "these topics are tiered: events" in Zoolog().fails(1, *export, "--to-kafka", target)
        assert not target.exists()
        assert "the records of events in the bucket" in Zoolog()(*export, "--to-zookeeper", tmp_path / "zookeeper")
    with copy:
        assert len(Zoolog(ZOOLOG_KAFKA=str(copy.kafka))("read", TOPIC).splitlines()) == 25
        copy.stop()
    Zoolog()("export", *copy.arguments(), "--to-kafka", target)
    assert (target / "events-0" / f"{0:020}.log").stat().st_size > 250_000
