"""`serve --prepare` loads the tree beside the running server, and `import --check` estimates the pause."""

import pytest

from harness.waiting import wait_until
from moving.clients import Creator
from moving.new_hosts import log_of, prepare
from moving.rolling import SHORT_SESSION_SECONDS, WAIT_SECONDS, Ensemble, Workload, connect
from moving.servers import succeeded

pytestmark = pytest.mark.timeout(900)
USED_COPY = "the logs of the running server"


def test_a_prepared_node_replaces_its_server_when_that_stops(owned, kazoo):
    ensemble = owned(Ensemble(1, settings={"standaloneEnabled": "false"}).start())
    place, client = ensemble.places[1], kazoo(ensemble.hosts)
    session, creator = client.client_id, Creator(client)
    short = connect(ensemble.hosts, timeout=6)
    assert "with --prepare; the shortest session timeout is 6.0 s" in succeeded("import", "--check", place.file)
    short.stop()
    short.close()

    files = {path.name for path in place.data.iterdir()}
    node = prepare(ensemble, 1)
    creator.progress(450)
    assert {path.name for path in place.data.iterdir()} == files | {".lock", ".zoolog_prepared"}
    place.end_apache("kill")
    creator.progress(20)
    creator.end()
    creator.assert_nothing_is_lost(client)
    assert client.client_id == session
    assert USED_COPY in log_of(node) and "digest equals Apache's" in log_of(node) and "loading the tree again" not in log_of(node)


@pytest.mark.long
def test_a_rolling_replacement_with_prepared_nodes_and_an_election(owned):
    ensemble = owned(Ensemble(3).start())
    workload = owned(Workload(ensemble.hosts))
    workload.open_session()
    first = ensemble.leader()
    nodes = {number: prepare(ensemble, number) for number in ensemble.places}
    nodes[first].kill()
    ensemble.places[first].end_apache("kill")
    workload.progress()
    ensemble.launch_apache(first)
    ensemble.wait_serving(first)
    nodes[first] = prepare(ensemble, first)
    for number in set(nodes) - {first}:
        wait_until(lambda it=nodes[number]: log_of(it).count("stage prepared") > 1, WAIT_SECONDS, "the tree to be loaded again")

    leader = ensemble.leader()
    for number, stage in zip(sorted(nodes, key=lambda it: it == leader), ["waiting", "switched", "replaced"], strict=True):
        ensemble.places[number].end_apache("kill")
        ensemble.wait_stage(stage)
        workload.progress()
        assert USED_COPY in log_of(nodes[number])
    workload.verify()


@pytest.mark.long
def test_no_snapshot_is_transferred_during_either_pause(owned):
    ensemble = owned(Ensemble(3).start())
    workload = owned(Workload(ensemble.hosts))
    nodes = {number: prepare(ensemble, number) for number in ensemble.places}
    order = ensemble.leader_last()
    for number, stage in zip(order, ["waiting", "switched", "replaced"], strict=True):
        workload.open_session()
        ensemble.places[number].end_apache()
        ensemble.wait_stage(stage)
        workload.progress()
    for number in order[:2]:
        wait_until(lambda it=nodes[number]: "compacted the prepared" in log_of(it), WAIT_SECONDS, "the compaction")
        assert "installing a snapshot" not in log_of(nodes[number])
    snapshots = [min(place.data.glob("__znodes-0/*.checkpoint")).read_bytes() for place in map(ensemble.places.get, order[:2])]
    assert snapshots[0] == snapshots[1]

    first, follower, leader = ensemble.leader_last()
    ensemble.revert(first)
    assert "revert them together" in ensemble.wait_stage("switched")["next_step"]
    workload.progress()
    zxids = {ensemble.revert(number).partition("at zxid ")[2].split()[0] for number in (leader, follower)}
    assert len(zxids) == 1
    workload.verify()


@pytest.mark.long
def test_curator_keeps_a_session_of_six_seconds_there_and_back(owned):
    ensemble = owned(Ensemble(3).start())
    workload = owned(Workload(ensemble.hosts, curator_timeout=SHORT_SESSION_SECONDS))
    for number in ensemble.places:
        prepare(ensemble, number)
    for number, stage in zip(ensemble.leader_last(), ["waiting", "switched", "replaced"], strict=True):
        ensemble.places[number].end_apache()
        ensemble.wait_stage(stage)
        workload.progress()
    first, second, last = ensemble.leader_last()
    ensemble.revert(first)
    ensemble.wait_stage("switched")
    workload.progress()
    for number in (second, last):
        ensemble.revert(number)
        ensemble.wait_serving(first, number)
        workload.progress()
    workload.verify()
