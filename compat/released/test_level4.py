"""Cluster links, migrations and timelines continue in the binary under test from each state that a release has written."""

import json
import shutil
from contextlib import closing

import pytest

from harness import raw
from harness.command import SECONDS
from harness.node import from_environment
from links import logs, steps
from links.clusters import ZoologCluster
from moving.new_hosts import NewHosts
from moving.rolling import FENCE, Ensemble, connect
from moving.servers import succeeded, zoolog
from released import data_dirs, level3
from released.contents import SESSION_MS
from released.level4 import links, migrations, states, timelines
from released.releases import PREVIOUS, RELEASES
from released.test_upgrade import release
from transactions import clients as transactions

pytestmark = [
    pytest.mark.skipif(bool(from_environment()), reason="the data directories need nodes of their own"),
    pytest.mark.timeout(600),
]
COMMITS = [commit for commit, it in RELEASES.items() if it.level >= 4]


def archive_of(commit, name):
    return data_dirs.HERE / RELEASES[commit].directory / name


def each_state(name, fast, without=None):
    """Parametrizes a test with the states in each release's archive. All but the oldest one's `fast` are marked `long`."""
    return pytest.mark.parametrize(("archive", "state"), [
        pytest.param(
            archive_of(commit, name), state, id=f"{RELEASES[commit].directory}-{state}",
            marks=[] if state in fast and commit == COMMITS[0] else [pytest.mark.long])
        for commit in COMMITS for state in states.listing(archive_of(commit, name)) if state != without])


def assert_records(cluster, expected):
    steps.eventually(lambda: transactions.committed(cluster.kafka, links.TOPIC), expected)


def write(cluster, value, records):
    steps.write(cluster, links.TOPIC, value)
    records.append(value)


@each_state(links.ARCHIVE, fast=["following", "promoted"])
def test_a_link_continues_until_it_is_finalized(archive, state, tmp_path):
    expected = states.unpack(archive, state, tmp_path)
    records, settled = expected["records"], links.STATES[state]
    with links.pair_in(tmp_path) as pair:
        source, target = pair.source, pair.target
        if state not in links.FAILOVER:
            source.start()
        target.start()
        pair.wait_state(settled)
        assert_records(target, records)
        if state in ("paused", "restored"):
            assert "paused" in target.cli.fails(1, *links.PROMOTE)
            target.link("resume")
        if expected["znode"]:
            steps.eventually(lambda: target.cli.run("get", links.ZNODE, code=None).stdout.decode(), expected["znode"])

        if settled == "following":
            assert steps.write_error(target, links.TOPIC) == "POLICY_VIOLATION"
            target.cli.fails(1, "set", links.ZNODE, "refused")
            write(source, "at the source", records)
        elif settled == "failed-over":
            assert [it["transactional_id"] for it in target.status()["failover"]["transactions"]] == ["payer"]
        elif state == "promoted-with-znodes":
            assert steps.write_error(source, links.TOPIC) == "MSG_SIZE_TOO_LARGE"
            source.cli.fails(1, "set", links.ZNODE, "refused")
        elif settled:
            write(target, "forwarded or written back", records)
            logs.wait_equal(source.kafka, target.kafka, links.TOPIC, epochs=False)
            if settled == "promoted":
                target.link("demote", "--yes")
                settled = "forwarding"
        if settled in ("following", "forwarding"):
            target.link("status", "--wait")
            target.cli(*links.PROMOTE)
        if settled:
            target.link("finalize", "--yes")

        assert "no link" in target.cli.fails(3, "link", "status")
        assert steps.committed(target, links.GROUP, links.TOPIC) == expected["offset"]
        producer = transactions.producer(target.kafka, "payer")
        transactions.begin(producer, links.TOPIC, "last")
        producer.commit_transaction(SECONDS)
        assert_records(target, [*records, "last"])
        target.cli("create", "/writable")
        if state in links.MIGRATION:
            # The link had stored the values of the settings that it replaced at the source.
            assert "false" not in source.cli("config", "show", "transaction.partition.verification.enable")


@pytest.mark.long
@pytest.mark.parametrize("first", ["source", "target"])
@pytest.mark.parametrize("state", ["following", "forwarding", "promoted"])
@pytest.mark.parametrize("commit", [PREVIOUS])
def test_linked_clusters_are_upgraded_one_at_a_time(commit, state, first, tmp_path):
    old, records = release(commit), states.unpack(archive_of(commit, links.ARCHIVE), state, tmp_path)["records"]
    with links.pair_in(tmp_path, old) as pair:
        order = [pair.source.start(), pair.target.start()][::1 if first == "source" else -1]
        for cluster in order:
            data_dirs.stop(cluster)
            cluster.nodes[1].binary = None
            cluster.start()
            write(pair.source if state == "following" else pair.target, f"record {len(records)}", records)
            logs.wait_equal(pair.source.kafka, pair.target.kafka, links.TOPIC, epochs=False)
            pair.wait_state(state)
        assert_records(pair.target, records)


@pytest.mark.long
@pytest.mark.parametrize("commit", [PREVIOUS])
def test_a_link_switches_at_each_step_of_a_rolling_upgrade_and_of_its_rollback(commit):
    old, records = release(commit), []
    with closing(ZoologCluster(binary=old)) as source, closing(ZoologCluster(3, binary=old)) as target:
        source.start().cli("topic", "create", links.TOPIC, "--partitions", 1)
        target.start().link("start", "--from", source.kafka, "--no-tree")
        target.link("forward")
        switches = {"forwarding": links.PROMOTE, "promoted": ("link", "demote", "--yes")}
        for number, binary in ((1, None), (1, old), (1, None), (2, None), (3, None)):
            state = target.status()["state"]
            target.terminate(number)
            target.nodes[number].binary = binary
            target.start_node(number)
            target.wait_in_sync()
            assert target.status()["state"] == state
            write(target, f"record {len(records)}", records)
            logs.wait_equal(source.kafka, target.kafka, links.TOPIC, epochs=False)
            target.cli(*switches[state])
        steps.eventually(lambda: target.status()["source_brokers"], [source.kafka])
        target.link("update", "--delete-delay", "5m")
        target.link("finalize", "--yes")
        assert_records(target, records)


@pytest.mark.long
@pytest.mark.parametrize("state", ["following", "paused", "promoted-with-znodes", "failed-over"])
@pytest.mark.parametrize("commit", [PREVIOUS])
def test_a_standby_with_znodes_keeps_its_state_through_a_rolling_upgrade(commit, state):
    old, records = release(commit), []
    with closing(ZoologCluster(binary=old)) as source, closing(ZoologCluster(3, binary=old)) as target:
        source.start().cli("topic", "create", links.TOPIC, "--partitions", 1)
        source.cli("create", links.ZNODE, "blue")
        write(source, "first", records)
        steps.commit(source, links.GROUP, links.TOPIC, 1)
        target.start().link("start", "--from", source.kafka)
        target.link("status", "--wait")
        entering = {
            "paused": ("link", "pause"), "promoted-with-znodes": links.PROMOTE, "failed-over": ("link", "failover", "--yes")}
        if state in entering:
            target.cli(*entering[state])
        settled = links.STATES[state]
        for number in target.ids:
            target.terminate(number)
            target.nodes[number].binary = None
            target.start_node(number)
            target.wait_in_sync()
            status = target.status()
            assert (status["state"], status["is_paused"]) == (settled, state == "paused")
            write(source if settled == "following" else target, f"record {len(records)}", records)
            assert_records(target, records[:1] if state == "paused" else records)
        if state == "paused":
            target.link("resume")
        if settled == "following":
            assert_records(target, records)
            assert target.cli.json("link", "failover", "--yes")["group_offsets"] == []
        target.link("finalize", "--yes")
        assert (steps.committed(target, links.GROUP, links.TOPIC), target.cli("get", links.ZNODE)) == (1, "blue\n")
        assert_records(target, records)


def ensemble_on(archive, state, directory):
    """An ensemble on new ports with the directories of a state, and the state's listing. Nothing runs yet."""
    expected = states.unpack(archive, state, directory)
    ensemble = migrations.without_broker(Ensemble(len(list(directory.glob("node*"))), settings=migrations.ZOOKEEPER_SETTINGS))
    for number, place in ensemble.places.items():
        shutil.rmtree(place.data)
        shutil.move(directory / f"node{number}" / "data", place.data)
    return ensemble, expected


def assert_application_continues(ensemble, expected):
    ensemble.wait_serving(*ensemble.places)
    for place in ensemble.places.values():
        with closing(connect(place.address)) as client:
            found = json.loads(json.dumps(migrations.znodes(client)))
            client.create("/written-", sequence=True)
            client.stop()
        assert found == expected["znodes"]
    for session in expected["sessions"]:
        password = bytes.fromhex(session["password"])
        with closing(raw.Session(place.address, session=session["id"], password=password, timeout_ms=SESSION_MS)) as resumed:
            assert (resumed.id, resumed.timeout) == (session["id"], SESSION_MS)


@each_state(migrations.ZOOKEEPER_ARCHIVE, fast=["switched"], without="old-host-fenced")
def test_a_migration_from_zookeeper_is_completed(archive, state, tmp_path):
    ensemble, expected = ensemble_on(archive, state, tmp_path)
    with closing(ensemble):
        for number in ensemble.places:
            ensemble.launch_zoolog(number)
        assert_application_continues(ensemble, expected)
        if expected["is_open"]:
            ensemble.wait_stage("replaced")
            migrations.finalize(ensemble)
        steps.eventually(lambda: "migration_stage" in succeeded("status", "--zk", ensemble.hosts, "-o", "json"), False)


@pytest.mark.long
@pytest.mark.parametrize("commit", [PREVIOUS])
def test_the_fence_of_an_old_host_holds_until_it_is_removed(commit, tmp_path):
    old, expected = ensemble_on(archive_of(commit, migrations.ZOOKEEPER_ARCHIVE), "old-host-fenced", tmp_path)
    with closing(old), closing(NewHosts(old)) as new:
        assert "fenced for a move to new hosts" in zoolog("revert", old.places[1].file).stderr
        assert "may have been promoted" in new.unfence(1).stderr
        new.follow().wait_state("copying")
        removed = new.unfence(1)
        assert removed.returncode == 0, removed.stderr
        assert_application_continues(old.start(), expected)


@pytest.mark.long
@pytest.mark.parametrize("state", ["replaced", "new-hosts-promoted"])
@pytest.mark.parametrize("commit", [PREVIOUS])
def test_a_rollback_to_apache_zookeeper_stays_possible(commit, state, tmp_path):
    ensemble, expected = ensemble_on(archive_of(commit, migrations.ZOOKEEPER_ARCHIVE), state, tmp_path)
    with closing(ensemble):
        for number in ensemble.places:
            ensemble.launch_zoolog(number)
        ensemble.wait_stage("replaced")
        ensemble.revert(1)
        ensemble.wait_stage("switched")
        for number in (2, 3):
            ensemble.revert(number)
        assert not any((place.data / FENCE).exists() for place in ensemble.places.values())
        assert_application_continues(ensemble, expected)


@pytest.mark.long
@pytest.mark.parametrize("commit", [PREVIOUS])
def test_nodes_are_upgraded_while_a_migration_is_open(commit, tmp_path, monkeypatch):
    old = release(commit)
    ensemble, expected = ensemble_on(archive_of(commit, migrations.ZOOKEEPER_ARCHIVE), "replaced", tmp_path)
    with closing(ensemble):
        with monkeypatch.context() as patch:
            patch.setenv("ZOOLOG_BIN", str(old))
            for number in ensemble.places:
                ensemble.launch_zoolog(number)
        for number in ensemble.places:
            ensemble.wait_stage("replaced")
            ensemble.replace(number)
            assert_application_continues(ensemble, expected)


@each_state(migrations.KAFKA_ARCHIVE, fast=["in-place"])
def test_a_migration_from_kafka_is_completed(archive, state, tmp_path):
    expected = states.unpack(archive, state, tmp_path)
    node = migrations.kafka_node(tmp_path)
    if state == "copying":
        with migrations.kafka_node(tmp_path / "source") as source:
            steps.write(source, migrations.TOPIC, "later")
            expected["records"].append("later")
            succeeded("import", *node.arguments(), "--from-kafka", source.kafka, "--finish")
    with node:
        assert migrations.read_kafka(node) == expected
        assert steps.write(node, migrations.TOPIC, "last") == [len(expected["records"])]


@each_state(timelines.ARCHIVE, fast=["bucket_import"])
def test_a_timeline_continues_and_is_followed_by_a_later_one(archive, state, tmp_path):
    expected = states.unpack(archive, state, tmp_path)
    with timelines.cluster_in(tmp_path, state) as cluster:
        assert timelines.read(cluster) == expected
        client = level3.client(cluster)
        level3.take_over(cluster)
        client("set", timelines.ZNODE, "red")
        used_zxid = client.json("get", timelines.ZNODE)["mzxid"]
        assert used_zxid > expected["timeline"]["zxid"]
        level3.produce(cluster, range(len(expected["records"]), 50))
        level3.wait_for_backup(cluster)
        data_dirs.stop(cluster)
        timelines.import_from_bucket(cluster)
        found = timelines.read(cluster.start())
        assert found["timeline"]["zxid"] > used_zxid and found["znode"] == "red\n"
        assert found["records"] == list(range(max(40, len(found["records"]))))
