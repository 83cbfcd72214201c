"""Replacing Apache ZooKeeper one server at a time, and going back the same way, under Curator and kazoo clients."""

import itertools
import shutil
import signal
import socket
import threading

import pytest
from kazoo.exceptions import NoAuthError, ReconfigInProcessError
from kazoo.security import make_acl, make_digest_acl

from harness.waiting import wait_until
from moving.new_hosts import prepare
from moving.rolling import (
    FENCE,
    LONG_SESSION_SECONDS,
    WAIT_SECONDS,
    CuratorLock,
    Ensemble,
    Workload,
    connect,
    secure_quorum,
    srvr,
)
from moving.servers import START_SECONDS, succeeded, zoolog

pytestmark = pytest.mark.timeout(900)
long = pytest.mark.long


def by_role(ensemble):
    """The IDs of three voters: the followers, then the leader."""
    leader = ensemble.leader()
    return [*(number for number in (1, 2, 3) if number != leader), leader]


def there(ensemble, workload, order, how="stop"):
    for count, number in enumerate(order, 1):
        ensemble.replace(number, how)
        stage = "replaced" if count == len(ensemble.places) else "switched" if count > len(order) // 2 else "waiting"
        ensemble.wait_stage(stage)
        workload.progress()


def back(ensemble, workload, order, how="stop"):
    for count, number in enumerate(order, 1):
        assert "skipped" not in ensemble.revert(number, how)
        if count > len(order) // 2:
            ensemble.wait_serving(*order[:count])
        else:
            assert "to go back" in ensemble.wait_stage("switched")["next_step"]
        workload.progress()


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def log_of(ensemble, number):
    return (ensemble.places[number].folder / "stderr.txt").read_text()


def assert_same_trees(ensemble):
    trees = []
    for place in ensemble.places.values():
        client = connect(place.address)
        client.sync("/")
        trees.append((sorted(client.get_children("/")), client.get("/rolling/counter")))
        client.stop()
        client.close()
    assert all(tree == trees[0] for tree in trees)
    return trees[0][0]


@pytest.mark.parametrize(
    "roles", [(0, 1, 2), *(pytest.param(roles, marks=long) for roles in list(itertools.permutations(range(3)))[1:])], ids=str
)
def test_three_servers_there_and_back(owned, roles):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    workload.open_session()
    servers = by_role(ensemble)
    there(ensemble, workload, [servers[role] for role in roles])
    assert "guessable" in ensemble.wait_stage("replaced")["way_back"]
    assert "migration stage waiting" in log_of(ensemble, servers[roles[0]])
    workload.open_session()
    servers = by_role(ensemble)
    back(ensemble, workload, [servers[role] for role in roles])
    workload.verify()
    assert_same_trees(ensemble)


@long
def test_five_servers_there_and_back(owned):
    ensemble = owned(Ensemble(5)).start()
    workload = owned(Workload(ensemble.hosts))
    there(ensemble, workload, [1, 2, 3, 4, 5])
    workload.open_session()
    back(ensemble, workload, [2, 4, 1, 5, 3])
    workload.verify()
    assert_same_trees(ensemble)


@long
def test_tls_sasl_an_observer_dynamic_files_and_separate_log_directories(owned, tmp_path):
    ensemble = owned(Ensemble(3, observers=1, dynamic=True))
    secure_quorum(tmp_path, ensemble)
    for place in ensemble.places.values():
        place.configure({"dataLogDir": place.folder / "logs"})
    workload = owned(Workload(ensemble.start().hosts))
    for number, stage in [(4, "waiting"), (1, "waiting"), (2, "switched"), (3, "replaced")]:
        ensemble.replace(number)
        ensemble.wait_stage(stage)
        workload.progress()
    workload.open_session()
    ensemble.revert(4)
    back(ensemble, workload, [3, 1, 2])
    ensemble.wait_serving(4)
    workload.verify()
    assert_same_trees(ensemble)


@long
def test_every_step_survives_kill_and_a_second_migration_follows(owned):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    for number in by_role(ensemble):
        ensemble.replace(number, "kill")
        ensemble.replace(number, "kill")
        workload.progress()
    ensemble.wait_stage("replaced")
    workload.open_session()
    order = by_role(ensemble)[::-1]
    for count, number in enumerate(order, 1):
        ensemble.revert(number, "kill")
        assert "already belongs" in ensemble.revert(number, "kill")
        ensemble.wait_serving(*(order[:count] if count > 1 else order[1:]))
        workload.progress()
    there(ensemble, workload, by_role(ensemble), "kill")
    workload.verify()
    assert_same_trees(ensemble)


@long
def test_a_restarted_old_service_exits_and_an_early_node_can_return_and_convert_again(owned):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    first, second, leader = by_role(ensemble)
    ensemble.replace(first)
    assert zoolog("revert", ensemble.places[first].file).returncode == 1, "the node is running"
    ensemble.stop(first, "kill")
    assert ensemble.launch_apache(first).wait(START_SECONDS) != 0
    assert "had not received any writes" in ensemble.revert(first)
    ensemble.wait_serving(first)
    workload.progress()

    for number in (first, second):
        ensemble.replace(number)
    ensemble.wait_stage("switched")
    workload.progress()
    # With the remaining Apache server, the old service would have a majority.
    ensemble.stop(second, "kill")
    assert ensemble.launch_apache(second).wait(START_SECONDS) != 0
    assert "Mode: " not in srvr(ensemble.places[leader].port)
    ensemble.wait_stage("paused", is_safe=False)
    ensemble.replace(second)
    workload.verify()


@long
def test_a_lagging_server_gets_the_writes_in_both_directions(owned):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    lagging, follower, leader = by_role(ensemble)
    ensemble.stop(lagging, "kill")
    workload.progress(120)
    ensemble.replace(follower)
    assert f"start server {lagging}" in ensemble.wait_stage("paused", is_safe=False)["next_step"]
    ensemble.replace(lagging)
    workload.progress()
    ensemble.replace(leader)
    ensemble.wait_stage("replaced")

    lagging, follower, leader = by_role(ensemble)
    ensemble.stop(lagging, "kill")
    workload.progress(20)
    for number in (lagging, follower):
        ensemble.revert(number)
    workload.progress()
    ensemble.revert(leader)
    ensemble.wait_serving(1, 2, 3)
    workload.verify()
    assert_same_trees(ensemble)


def depose_with_a_tail(ensemble, workload, directory):
    """Kills all servers after the leader has logged writes that no follower has. Returns the IDs, the leader last."""
    *followers, leader = by_role(ensemble)
    place = ensemble.places[leader]
    client, lock = connect(place.address), CuratorLock(workload.open_session(LONG_SESSION_SECONDS), "/rolling/lock")
    # A Zoolog leader appends no more while an earlier write waits for the followers, so the workload must be idle.
    assert lock.acquire(timeout=WAIT_SECONDS)
    wait_until(lambda: len(client.get_children("/rolling/lock")) == 3, WAIT_SECONDS, "the workload to wait for the lock")
    tail = client.transaction()
    for number in range(1000):
        tail.create(f"/uncommitted-{number}")
    for number in followers:
        follower = ensemble.places[number]
        (follower.node.process if follower.node and follower.node.process else follower.process).send_signal(signal.SIGSTOP)
    tail.commit_async()

    def has_tail():
        files = [file for file in (place.data / directory).iterdir() if file.name.startswith("log.") or file.suffix == ".log"]
        return any(b"/uncommitted-999" in file.read_bytes() for file in files)

    wait_until(has_tail, WAIT_SECONDS, "the leader to log the writes")
    for number in (leader, *followers):
        ensemble.stop(number, "kill")
    client.stop()
    client.close()
    threading.Thread(target=lock.release, daemon=True).start()
    return [*followers, leader]


@long
def test_the_uncommitted_tail_of_a_deposed_leader_loses_in_both_directions(owned, kazoo):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    first, second, deposed = depose_with_a_tail(ensemble, workload, "version-2")
    # It has no majority, but it makes this a rolling migration.
    ensemble.launch_apache(second)
    wait_until(lambda: listens(ensemble.places[second].port + 2), START_SECONDS, "its election port", every=0.2)
    for number in (first, second):
        ensemble.replace(number)
    workload.progress()
    ensemble.replace(deposed)
    ensemble.wait_stage("replaced")
    succeeded("status", "--zk", ensemble.hosts, "--wait")
    assert "Apache ZooKeeper never committed" in log_of(ensemble, deposed)
    assert not kazoo(ensemble.places[deposed].address).exists("/uncommitted-0")

    first, second, deposed = depose_with_a_tail(ensemble, workload, "__znodes-0")
    for number in (first, second):
        ensemble.replace(number)
    workload.progress(2)
    # The deposed leader has the longer log, and the other server has the later epoch.
    for number in (deposed, first):
        ensemble.revert(number)
    ensemble.wait_serving(deposed, first)
    ensemble.revert(second)
    ensemble.wait_serving(second)
    workload.verify()
    assert not any(name.startswith("uncommitted") for name in assert_same_trees(ensemble))


@long
def test_prepared_nodes_survive_kill_and_drop_an_uncommitted_tail(owned):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    nodes = {number: prepare(ensemble, number) for number in ensemble.places}
    first, second, leader = by_role(ensemble)
    workload.progress()
    ensemble.places[first].end_apache()
    ensemble.wait_stage("waiting")
    ensemble.replace(first, "kill")
    workload.progress()
    client = connect(ensemble.places[leader].address)
    ensemble.places[second].process.send_signal(signal.SIGSTOP)
    client.create_async("/uncommitted")
    patches = next(ensemble.places[leader].data.glob(".zoolog_prepared/*.log"))
    wait_until(lambda: b"/uncommitted" in patches.read_bytes(), WAIT_SECONDS, "the leader to log the write")
    for number, stage in [(second, "switched"), (leader, "replaced")]:
        ensemble.places[number].end_apache("kill")
        ensemble.wait_stage(stage)
    client.stop()
    client.close()
    for number in nodes:
        ensemble.replace(number, "kill")
        ensemble.wait_serving(*nodes)
    workload.verify()
    assert "uncommitted" not in assert_same_trees(ensemble)


@long
def test_exports_of_stopped_nodes_are_ranked_by_epoch(owned):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    there(ensemble, workload, by_role(ensemble))
    first, second, deposed = depose_with_a_tail(ensemble, workload, "__znodes-0")
    for number in (first, second):
        ensemble.replace(number)
    workload.progress(2)
    for number in (first, second):
        ensemble.stop(number, "kill")
    for number in (deposed, first):
        place = ensemble.places[number]
        succeeded("export", place.file, "--to-zookeeper", place.folder / "back")
        place.configure({"dataDir": place.folder / "back"})
        ensemble.launch_apache(number)
    workload.verify()
    assert not workload.client.exists("/uncommitted-0")


@long
def test_a_reverted_node_rejoins_and_a_node_with_a_new_disk_goes_back_too(owned):
    ensemble = owned(Ensemble(3)).start()
    workload = owned(Workload(ensemble.hosts))
    there(ensemble, workload, by_role(ensemble))
    ensemble.revert(1)
    ensemble.wait_stage("switched")
    workload.progress(20)
    ensemble.replace(1)
    ensemble.wait_stage("replaced")
    assert "continuing with this node's own log" in log_of(ensemble, 1)

    ensemble.stop(2, "kill")
    shutil.rmtree(ensemble.places[2].data)
    ensemble.places[2].data.mkdir()
    (ensemble.places[2].data / "myid").write_text("2\n")
    ensemble.replace(2)
    ensemble.wait_stage("replaced")
    assert (ensemble.places[2].data / FENCE).exists()

    # The fenced files of node 1 must not be converted after it has lost its log.
    ensemble.stop(1, "kill")
    shutil.rmtree(ensemble.places[1].data / "__znodes-0")
    ensemble.replace(1)
    ensemble.wait_stage("replaced")
    assert "this node has lost its znode log" in log_of(ensemble, 1)
    workload.open_session()
    back(ensemble, workload, [2, 1, 3])
    workload.verify()
    assert_same_trees(ensemble)


@long
def test_finalizing_prevents_a_rollback(owned, kazoo, monkeypatch):
    ensemble = owned(Ensemble(3, dynamic=True)).start()
    admin = kazoo(ensemble.hosts)
    admin.add_auth("digest", "admin:secret")
    admin.set_acls("/", [make_digest_acl("admin", "secret", all=True), make_acl("world", "anyone", read=True, create=True)])
    finalize = ["migration", "finalize", "--yes", "--zk", ensemble.hosts]
    as_admin = [*finalize, "--user", "admin"]
    monkeypatch.setenv("ZOOLOG_PASSWORD", "secret")
    assert zoolog(*as_admin).returncode == 3
    for number in (1, 2):
        ensemble.replace(number)
    ensemble.wait_stage("switched")
    assert "replace server 3" in zoolog(*as_admin).stderr
    ensemble.replace(3)
    ensemble.wait_stage("replaced")
    with pytest.raises(ReconfigInProcessError):
        admin.reconfig(joining=None, leaving="3", new_members=None)
    assert zoolog(*finalize).returncode == 1

    for _ in range(2):
        succeeded(*as_admin)
    wait_until(lambda: not any("Migration" in srvr(place.port) for place in ensemble.places.values()), WAIT_SECONDS, "the end")
    for change in (lambda: admin.create("/zookeeper/migration/open"), lambda: admin.delete("/zookeeper/migration")):
        with pytest.raises(NoAuthError):
            change()
    kazoo(ensemble.hosts).create("/later")
    ensemble.stop(1)
    place = ensemble.places[1]
    assert "the migration was finalized" in zoolog("revert", place.file).stderr and (place.data / FENCE).exists()
    assert "the passwords of 1 session" in succeeded("export", place.file, "--to-zookeeper", place.folder / "back")
    ensemble.launch_zoolog(1).wait_ready(START_SECONDS)


@long
def test_hierarchical_quorums_wait_for_all_voters(owned):
    ensemble = owned(Ensemble(3, settings={"group.1": "1:2:3"})).start()
    ensemble.stop(1)
    ensemble.launch_zoolog(1)
    wait_until(lambda: "a rolling migration is not possible" in log_of(ensemble, 1), START_SECONDS, "the warning")
    assert not (ensemble.places[1].data / FENCE).exists()
    advice = ensemble.wait_stage("unenrolled", is_safe=False)["next_step"]
    assert "zoolog revert" in advice and "group.N" in advice and "zoolog recover" not in log_of(ensemble, 1)
    ensemble.revert(1)
    ensemble.wait_serving(1)


@long
@pytest.mark.parametrize("is_rolling", [True, False])
def test_an_ensemble_that_never_had_a_client_is_replaced(owned, kazoo, is_rolling):
    ensemble = owned(Ensemble(3)).start()
    order = ensemble.leader_last()
    assert not [log for place in ensemble.places.values() for log in place.data.glob("version-2/log.*")]
    if is_rolling:
        for number, stage in zip(order, ["waiting", "switched", "replaced"], strict=True):
            ensemble.replace(number)
            ensemble.wait_stage(stage)
    else:
        for step in (ensemble.stop, ensemble.launch_zoolog):
            for number in order:
                step(number)
    ensemble.wait_serving(*order)
    kazoo(ensemble.hosts).create("/first")


@long
def test_a_young_ensemble_without_its_log_directory_is_refused_when_a_client_reconnects(owned, kazoo, tmp_path):
    ensemble = owned(Ensemble(3))
    for number, place in ensemble.places.items():
        place.configure({"dataLogDir": tmp_path / str(number)})
    client = connect(ensemble.start().places[1].address)
    client.create("/written")
    for number, place in ensemble.places.items():
        ensemble.stop(number)
        place.configure({"dataLogDir": ""})
    node = ensemble.launch_zoolog(1)
    wait_until(lambda: not node.alive(), WAIT_SECONDS, "the refusal")
    assert "a client has seen" in node.said()
    client.stop()
    for number, place in ensemble.places.items():
        place.configure({"dataLogDir": tmp_path / str(number)})
        ensemble.launch_zoolog(number)
    ensemble.wait_serving(*ensemble.places)
    assert kazoo(ensemble.hosts).exists("/written")


@long
def test_an_outdated_majority_without_clients_waits_for_the_last_server(owned, kazoo, tmp_path):
    ensemble = owned(Ensemble(3)).start()
    *outdated, last = ensemble.leader_last()
    client = kazoo(ensemble.hosts)
    client.create("/early")
    for number in outdated:
        shutil.copytree(ensemble.places[number].data / "version-2", tmp_path / str(number))
    client.create("/late")
    client.stop()
    for number in outdated:
        ensemble.stop(number)
        shutil.rmtree(ensemble.places[number].data / "version-2")
        shutil.copytree(tmp_path / str(number), ensemble.places[number].data / "version-2")
    wait_until(lambda: "not currently serving" in srvr(ensemble.places[last].port), WAIT_SECONDS, "no majority")
    for number in outdated:
        ensemble.launch_zoolog(number)
    assert ensemble.wait_stage("unenrolled", is_safe=False)["next_step"].startswith(f"replace server {last}, or ")
    ensemble.stop(last)
    ensemble.launch_zoolog(last)
    ensemble.wait_serving(*ensemble.places)
    assert kazoo(ensemble.hosts).exists("/late")


@long
def test_a_rollback_on_an_outdated_export_is_not_approved(owned, kazoo, tmp_path):
    ensemble = owned(Ensemble(3)).start()
    ensemble.overrides["listeners"] = ""
    kazoo(ensemble.hosts).create("/early")
    for number, stage in zip(ensemble.leader_last(), ["waiting", "switched", "replaced"], strict=True):
        ensemble.replace(number)
        ensemble.wait_stage(stage)

    def export(number):
        ensemble.stop(number)
        succeeded("revert", ensemble.places[number].file, "--override=listeners=")
        (snapshot,) = ensemble.places[number].data.glob("version-2/snapshot.*")
        return snapshot

    outdated = shutil.copy(export(1), tmp_path)
    ensemble.launch_zoolog(1)
    ensemble.wait_stage("replaced")
    kazoo(ensemble.places[3].address).create("/late")
    for number in (1, 2):
        snapshot = export(number)
        snapshot.unlink()
        shutil.copy(outdated, snapshot.parent)
    for number in (1, 2):
        ensemble.launch_apache(number)
    ensemble.wait_serving(1, 2)
    wait_until(lambda: "do not revert" in ensemble.wait_stage("waiting", is_safe=False)["next_step"], WAIT_SECONDS, "the advice")
    assert "/late" in log_of(ensemble, 3)
