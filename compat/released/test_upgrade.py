"""Rolling upgrades of three nodes from each release. `cargo xtask upgrade` builds the releases and sets ZOOLOG_RELEASES."""

import contextlib
import json
import os
import struct
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.exceptions import NoNodeError, UnimplementedError
from members import dynamic
from members.ensemble import Ensemble
from members.test_reconfig import grow

from harness import raw, topics
from harness.cluster import Cluster
from harness.command import Zoolog, environment
from harness.node import NodeError
from harness.paths import server_binary
from harness.voters import wait_directories_recorded
from harness.waiting import wait_until
from released import contents, load
from released.load import SECONDS
from released.releases import RELEASES

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

LEVELS = {commit: it.level for commit, it in RELEASES.items()}
LATEST = 5
COORDINATOR_NOT_AVAILABLE = 15
SETTINGS = {
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "auto.leader.rebalance.enable": "false",
    "admin.enableServer": "true",
    "admin.serverAddress": "127.0.0.1",
    "admin.serverPort": 0,
}


def release(commit):
    if "ZOOLOG_RELEASES" not in os.environ:
        pytest.skip("needs the released binaries: run `cargo xtask upgrade`")
    return Path(os.environ["ZOOLOG_RELEASES"]).resolve() / commit


def marks_of(directory):
    """From level 4 on, the three-node archives are `long`, because `test_level4.py` opens that level's data in less time."""
    return [pytest.mark.long for it in RELEASES.values() if it.directory == directory.name and it.level >= 4]


@contextlib.contextmanager
def cluster_of(commit, settings=None):
    with Cluster(3, SETTINGS | (settings or {}), binary=release(commit)) as cluster:
        try:
            yield cluster
        except BaseException:
            print(cluster.said())
            raise


def status(cluster, *arguments):
    """The exit code and the JSON of this version's `zoolog status`."""
    command = [server_binary(), "status", "--kafka", cluster.kafka, "-o", "json", *arguments]
    done = subprocess.run(command, env=environment({}), capture_output=True, timeout=2 * SECONDS, check=False)
    return done.returncode, json.loads(done.stdout)


def wait_healthy(cluster):
    code, facts = status(cluster, "--wait", str(int(SECONDS)))
    assert code == 0, facts
    return facts


def replace(cluster, number, binary=None):
    """One step of the documented procedure. Without `binary` the node gets the version under test."""
    assert cluster.terminate(number) == 0
    cluster.nodes[number].binary = binary
    cluster.start_node(number, SECONDS)
    return wait_healthy(cluster)


def wait_level(cluster, level):
    wait_until(lambda: status(cluster)[1].get("cluster_level") == level, SECONDS, f"cluster level {level}", every=0.2)


def give_roles(cluster, wanted):
    """Makes one of the nodes `wanted` the quorum leader, and one of them the controller."""
    def leads():
        leader = cluster.wait_leader(SECONDS)
        if leader not in wanted:
            replace(cluster, leader, cluster.nodes[leader].binary)
        return cluster.wait_leader(SECONDS) in wanted

    def controls():
        with contextlib.suppress(NoNodeError):
            if json.loads(zk.get("/controller")[0])["brokerid"] in wanted:
                return True
            zk.delete("/controller")
        return False

    wait_until(leads, 3 * SECONDS, f"one of {wanted} to lead the quorum")
    zk = contents.client(cluster.zk)
    wait_until(controls, SECONDS, f"one of {wanted} to be the controller", every=0.5)
    zk.stop()
    zk.close()


def find_transaction_coordinator(address):
    """The error code of FindCoordinator, version 1."""
    with raw.connect(address) as connection:
        connection.sendall(raw.frame(struct.pack(">hhih", 10, 1, 7, -1) + struct.pack(">h1sb", 1, b"t", 1)))
        return struct.unpack_from(">iih", raw.receive_frame(connection))[2]


def assert_coordination_refuses_level_2(node):
    zk = contents.client(node.zk)
    with pytest.raises(UnimplementedError):
        zk.reconfig(joining=None, leaving="3", new_members=None)
    zk.stop()
    zk.close()
    restore = urllib.request.Request(f"http://{node.http}/commands/restore", b"snapshot", {"Authorization": "ip"})
    with pytest.raises(urllib.error.HTTPError) as refusal:
        urllib.request.urlopen(restore, timeout=SECONDS)
    assert refusal.value.code == 503 and b"need cluster level 2" in refusal.value.read()


def level_2_clients(cluster, producer):
    return [load.TransactionalProducer(cluster.kafka), load.GroupConsumer(cluster.kafka, "consumer", producer)]


@pytest.mark.parametrize("leading", ["old", "new"])
@pytest.mark.parametrize("commit", LEVELS)
def test_a_rolling_upgrade_under_load(commit, leading):
    level, old = LEVELS[commit], release(commit)
    with cluster_of(commit) as cluster, contextlib.closing(load.Load()) as clients:
        for topic in (load.PLAIN, load.TRANSACTIONAL):
            topics.create(cluster.kafka, topic, load.PARTITIONS, copies=3)
        producer = load.IdempotentProducer(cluster.kafka)
        clients.add([load.ZnodeWriter(cluster.zk), producer, load.GroupConsumer(cluster.kafka, "classic", producer)])
        if level >= 2:
            clients.add(level_2_clients(cluster, producer))

        # A node can go back while the cluster is mixed.
        for binary in (None, old):
            replace(cluster, 1, binary)
            clients.wait_for_progress()

        for upgraded in ([1], [1, 2]):
            assert replace(cluster, upgraded[-1])["cluster_level"] == level
            give_roles(cluster, upgraded if leading == "new" else [n for n in cluster.ids if n not in upgraded])
            clients.wait_for_progress()
            for number in upgraded:
                error = find_transaction_coordinator(cluster.address(number, "kafka"))
                assert error == (0 if level >= 2 else COORDINATOR_NOT_AVAILABLE)
        assert [node["level"] for node in wait_healthy(cluster)["nodes"]] == [LATEST, LATEST, level]
        with urllib.request.urlopen(f"http://{cluster.nodes[1].http}/metrics", timeout=SECONDS) as metrics:
            assert f"\nzoolog_cluster_level {level}\n" in metrics.read().decode()
        if level < 2:
            assert_coordination_refuses_level_2(cluster.nodes[1])

        # The last old node counts while it is down, and it is missed as a voter.
        assert cluster.terminate(3) == 0
        wait_until(lambda: "voter 3 is missing" in str(status(cluster)[1]["problems"]), SECONDS, "a missing voter", every=0.2)
        code, facts = status(cluster)
        assert (code, facts["cluster_level"]) == (1, level)
        clients.wait_for_progress()
        cluster.nodes[3].binary = None
        cluster.start_node(3, SECONDS)
        wait_level(cluster, LATEST)
        version = Zoolog()("--version").split()[1]
        assert [(node["version"], node["level"]) for node in wait_healthy(cluster)["nodes"]] == [(version, LATEST)] * 3

        if level == LATEST:
            # The level has not risen, so a finished upgrade can be rolled back, and repeated.
            for binary in (old, None):
                assert replace(cluster, 2, binary)["cluster_level"] == LATEST
                clients.wait_for_progress()
        elif level >= 3:
            # From the third release on, an upgrade that has raised the level is final.
            assert cluster.terminate(2) == 0
            cluster.nodes[2].binary = old
            with pytest.raises(NodeError, match=f"the cluster is at level {LATEST}"):
                cluster.start_node(2, SECONDS)
            cluster.nodes[2].binary = None
            cluster.start_node(2, SECONDS)
        elif level == 2:
            # A finished upgrade can be rolled back to the second release, and repeated.
            replace(cluster, 2, old)
            wait_level(cluster, level)
            clients.wait_for_progress()
            replace(cluster, 2)
            wait_level(cluster, LATEST)
            logs = "".join((node.folder / "stderr.txt").read_text() for node in cluster.nodes.values())
            assert "the cluster level is 2" in logs and "level is 1" not in logs and " to 1 because" not in logs
        else:
            clients.add(level_2_clients(cluster, producer))
        clients.wait_for_progress()
        clients.verify()


def test_records_aborted_while_both_releases_ran_stay_hidden_after_the_upgrade():
    with cluster_of("d80a6cd") as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
        admin.create_topics([NewTopic("t", 1, replica_assignment=[[1, 3, 2]])])["t"].result(SECONDS)
        for number in (2, 1):
            replace(cluster, number, release("eda726c"))

        def move_leader(wanted):
            def leader():
                return admin.list_topics("t", timeout=SECONDS).topics["t"].partitions[0].leader

            def has_moved():
                if (current := leader()) not in (wanted, -1):
                    replace(cluster, current, cluster.nodes[current].binary)
                return leader() == wanted

            wait_until(has_moved, 2 * SECONDS, f"node {wanted} to lead the partition")

        move_leader(1)
        names = (f"id-{number}" for number in range(1000))

        def new_producer():
            # Node 3 rejects transactions, both as a coordinator and in FindCoordinator.
            producer = Producer({"bootstrap.servers": cluster.kafka, "transactional.id": next(names), "log_level": 0})
            with contextlib.suppress(KafkaException):
                producer.init_transactions(10)
                return [producer]
            return None

        (producer,) = wait_until(new_producer, 2 * SECONDS, "a coordinator of the second release")
        for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
            producer.begin_transaction()
            producer.produce("t", value.encode())
            assert producer.flush(SECONDS) == 0
            end(SECONDS)
        wait_until(lambda: load.read_committed(cluster.kafka, "t", 1) == [["committed"]], SECONDS, "the commit marker")
        for number in (3, 2, 1):
            replace(cluster, number)
        move_leader(3)
        assert load.read_committed(cluster.kafka, "t", 1) == [["committed"]]


def test_a_log_with_an_expired_tombstone_is_copied_by_the_previous_release_and_survives_a_rollback():
    old = release("94253cb1")
    with cluster_of("94253cb1", {"log.cleaner.backoff.ms": 50}) as cluster:
        config = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1", "segment.ms": "1"}
        admin = AdminClient({"bootstrap.servers": cluster.kafka, "log_level": 0})
        admin.create_topics([NewTopic("t", 1, replica_assignment=[[1, 2, 3]], config=config)])["t"].result(SECONDS)
        topics.produce(cluster.kafka, "t", [("kept", "value"), ("first", "value"), ("second", "value")])

        def leader():
            return admin.list_topics("t", timeout=SECONDS).topics["t"].partitions[0].leader

        def elect_node_1():
            Zoolog()("partition", "elect", "t", 0, "--kafka", cluster.kafka)
            wait_until(lambda: leader() == 1, SECONDS, "node 1 to lead the partition")

        def keys():
            return {it.key().decode() for it in topics.read_all(cluster.kafka, "t")} - {"filler"}

        def expired_ends():
            return [int(it.name.rpartition("_")[2]) for it in (cluster.nodes[1].data / "t-0").glob(".zoolog_expired_*")]

        def has_key(number, key):
            # Compaction can replace a segment after it was listed.
            with contextlib.suppress(FileNotFoundError):
                return any(key.encode() in it.read_bytes() for it in (cluster.nodes[number].data / "t-0").glob("*.log"))
            return True

        def delete_and_expire(key):
            (offset,) = topics.produce(cluster.kafka, "t", [(key, None)])

            def has_expired():
                topics.produce(cluster.kafka, "t", [("filler", "value")])
                return not any(has_key(number, key) for number in cluster.ids)

            wait_until(has_expired, SECONDS, f"the tombstone of {key} to expire", every=0.1)
            return offset

        replace(cluster, 1)
        elect_node_1()
        tombstone = delete_and_expire("first")
        assert expired_ends() == [tombstone + 1]

        # An old follower without a log gets the leader's expired end with the records.
        assert cluster.terminate(3) == 0
        cluster.nodes[3].wipe()
        cluster.start_node(3, SECONDS)
        wait_healthy(cluster)
        assert has_key(3, "kept")

        # The previous release serves and compacts the directory that has the file.
        replace(cluster, 1, old)
        elect_node_1()
        assert keys() == {"kept", "second"}
        delete_and_expire("second")
        assert expired_ends() == [tombstone + 1]

        for number in cluster.ids:
            replace(cluster, number)
            assert keys() == {"kept"}
        assert all(has_key(number, "kept") for number in cluster.ids)
        assert not [it for node in cluster.nodes.values() for it in node.data.rglob("*set_aside*")]


@pytest.mark.parametrize("commit", LEVELS)
def test_an_upgraded_node_with_a_new_disk_gets_its_vote_from_an_old_leader(commit):
    with cluster_of(commit) as cluster:
        wait_directories_recorded(cluster)
        leader = cluster.wait_leader()
        replaced, other = (number for number in cluster.ids if number != leader)
        assert cluster.terminate(replaced) == 0
        cluster.nodes[replaced].wipe()
        cluster.nodes[replaced].binary = None
        cluster.start_node(replaced, SECONDS)
        roles = {node["node"]: node["role"] for node in wait_healthy(cluster)["nodes"]}
        assert roles[replaced] in ("voter", "leader")
        assert cluster.terminate(other) == 0
        with contextlib.closing(load.Load()) as clients:
            clients.add([load.ZnodeWriter(cluster.address(replaced, "zk"))])
            clients.verify()


def test_an_ensemble_that_grew_by_reconfig_gets_its_dynamic_files_and_can_roll_back(tmp_path):
    old = release("eda726c")
    with contextlib.closing(Ensemble(tmp_path)) as ensemble:
        servers = [ensemble[ensemble.add(binary=old)] for _ in range(3)]
        entries = grow(servers)
        for binary in (None, old):
            for server in servers:
                server.binary = binary
                server.restart()
                dynamic.wait_voting(*servers)
                assert dynamic.stored(server) == entries
        with dynamic.client(servers[0]) as session:
            assert session.exists("/kept")
