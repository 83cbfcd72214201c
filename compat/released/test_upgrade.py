"""Rolling upgrades of three nodes from the previous release, and the refusal of older nodes.

`cargo xtask upgrade` builds the releases and sets ZOOLOG_RELEASES.
"""

import contextlib
import json
import os
import signal
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from kazoo.exceptions import NoNodeError

from harness import raw, topics
from harness.cluster import Cluster
from harness.command import Zoolog, environment
from harness.paths import server_binary
from harness.voters import wait_directories_recorded
from harness.waiting import wait_until
from released import contents, load
from released.load import SECONDS
from released.releases import PREVIOUS, REFUSED, RELEASES

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

OLD = RELEASES[PREVIOUS].level
NEW = OLD + 1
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


def start_load(cluster, clients):
    for topic in (load.PLAIN, load.TRANSACTIONAL):
        topics.create(cluster.kafka, topic, load.PARTITIONS, copies=3)
    producer = load.IdempotentProducer(cluster.kafka)
    consumers = [load.GroupConsumer(cluster.kafka, protocol, producer) for protocol in ("classic", "consumer")]
    clients.add([load.ZnodeWriter(cluster.zk), producer, load.TransactionalProducer(cluster.kafka), *consumers])


def launch(cluster, number, binary, message):
    """Restarts a node that is expected to wait, until `message` is in a node's log."""
    assert cluster.terminate(number) == 0
    cluster.nodes[number].binary = binary
    cluster.launch(number)
    logs = [node.folder / "stderr.txt" for node in cluster.nodes.values()]
    wait_until(lambda: any(message in it.read_text() for it in logs), SECONDS, message, every=0.2)


def replace_waiting(cluster, number, binary=None):
    """Like `replace`, for a node that has not become ready, and so exits with the signal's code."""
    assert cluster.terminate(number) == 128 + signal.SIGTERM
    cluster.nodes[number].binary = binary
    cluster.start_node(number, SECONDS)
    return wait_healthy(cluster)


def wait_refused(cluster, number):
    wait_until(lambda: f"node {number} is refused" in str(status(cluster)[1]["problems"]), SECONDS, "a refusal", every=0.5)


@pytest.mark.parametrize("leading", ["old", "new"])
def test_a_rolling_upgrade_under_load(leading):
    old = release(PREVIOUS)
    with cluster_of(PREVIOUS) as cluster, contextlib.closing(load.Load()) as clients:
        start_load(cluster, clients)
        for upgraded in ([1], [1, 2]):
            assert replace(cluster, upgraded[-1])["cluster_level"] == OLD
            give_roles(cluster, upgraded if leading == "new" else [n for n in cluster.ids if n not in upgraded])
            clients.wait_for_progress()

        # A node can go back while the cluster is mixed.
        for binary in (old, None):
            assert replace(cluster, 1, binary)["cluster_level"] == OLD
            clients.wait_for_progress()
        assert [node["level"] for node in wait_healthy(cluster)["nodes"]] == [NEW, NEW, OLD]
        with urllib.request.urlopen(f"http://{cluster.nodes[1].http}/metrics", timeout=SECONDS) as metrics:
            assert f"\nzoolog_cluster_level {OLD}\n" in metrics.read().decode()
        # A client that starts at the old node finds a new one.
        listed = Zoolog().run("client", "list", "--kafka", cluster.address(3, "kafka"))
        assert b"zookeeper" in listed.stdout or b"kafka" in listed.stdout
        assert b"the clients of node 3 are missing: it runs an earlier release" in listed.stderr

        # The last old node counts while it is down, and it is missed as a voter.
        assert cluster.terminate(3) == 0
        wait_until(lambda: "voter 3 is missing" in str(status(cluster)[1]["problems"]), SECONDS, "a missing voter", every=0.2)
        code, facts = status(cluster)
        assert (code, facts["cluster_level"]) == (1, OLD)
        clients.wait_for_progress()
        cluster.nodes[3].binary = None
        cluster.start_node(3, SECONDS)
        wait_level(cluster, NEW)
        version = Zoolog()("--version").split()[1]
        assert [(node["version"], node["level"]) for node in wait_healthy(cluster)["nodes"]] == [(version, NEW)] * 3

        # The upgrade is final.
        launch(cluster, 2, old, "node 2 is refused")
        wait_refused(cluster, 2)
        clients.wait_for_progress()
        replace_waiting(cluster, 2)
        clients.verify()


def test_a_new_node_waits_in_an_older_cluster_and_two_continue_without_the_third():
    old = release(REFUSED)
    with cluster_of(REFUSED) as cluster, contextlib.closing(load.Load()) as clients:
        start_load(cluster, clients)
        clients.wait_for_progress()
        launch(cluster, 1, None, "cannot join it at cluster level 4")
        clients.wait_for_progress()
        assert "not currently serving" in raw.four_letters(cluster.address(1, "zk"), "srvr")
        assert (cluster.nodes[1].data / ".zoolog_partitions").exists()
        assert replace_waiting(cluster, 1, old)["cluster_level"] == 4

        # The operator ignores the message.
        launch(cluster, 1, None, "cannot join it")
        assert cluster.terminate(2) == 0
        cluster.nodes[2].binary = None
        cluster.start_node(2, SECONDS)
        wait_level(cluster, NEW)
        wait_refused(cluster, 3)
        clients.wait_for_progress()
        replace(cluster, 3)
        clients.verify()


def test_a_link_to_an_older_source_copies_but_does_not_switch():
    with Cluster(1, binary=release(REFUSED)) as source, Cluster(1, binary=release(REFUSED)) as linked:
        start = ["link", "start", "--from", source.kafka, "--no-tree", "--kafka"]
        subprocess.run([release(REFUSED), *start, linked.kafka], env=environment({}), timeout=SECONDS, check=True)
        with Cluster(1) as standby:
            assert "upgrade it to level" in Zoolog().fails(1, *start, standby.kafka)
        replace(linked, 1)
        topics.create(source.kafka, "orders")
        topics.produce(source.kafka, "orders", [("key", "value")])
        Zoolog()("link", "status", "--wait", "--kafka", linked.kafka)
        for command in (["forward"], ["promote", "--yes"]):
            assert "upgrade it to level" in Zoolog().fails(1, "link", *command, "--kafka", linked.kafka)
        Zoolog()("link", "failover", "--yes", "--kafka", linked.kafka)
        assert [it.value() for it in topics.read_all(linked.kafka, "orders")] == [b"value"]


def test_an_upgraded_node_with_a_new_disk_gets_its_vote_from_an_old_leader():
    with cluster_of(PREVIOUS) as cluster:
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
