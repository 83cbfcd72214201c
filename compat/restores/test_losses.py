"""Topics that a revert of the znodes removes, and `zoolog loss`."""

import shutil

import pytest

from harness import topics
from harness.waiting import wait_until
from restarts.nodes import TOPIC

YOUNG = "young"
RECORDS = {0: ["a", "b"], 1: [], 2: ["c"]}


def create_young(site):
    topics.create(site.cluster.kafka, YOUNG, len(RECORDS), copies=len(site.cluster.ids))
    for partition, values in RECORDS.items():
        topics.produce(site.cluster.kafka, YOUNG, [(None, it.encode()) for it in values], partition)


def records(site, topic):
    return {index: [it.value().decode() for it in topics.read_all(site.cluster.kafka, topic, index)] for index in RECORDS}


def losses(site, *words):
    return sorted((it["node"], it["kind"], it["partition"]) for it in site.zoolog().json("loss", "list", *words))


def revert_znodes(site, change):
    """Runs `change`, and then reverts the znode logs of all nodes to the state before it."""
    logs = {number: next(node.folder.glob("*/__znodes-0")) for number, node in site.cluster.nodes.items()}
    site.stop(*logs)
    for number, log in logs.items():
        shutil.copytree(log, site.backups / str(number))
    site.start(*logs)
    change()
    site.stop(*site.running())
    for number, log in logs.items():
        shutil.rmtree(log)
        shutil.copytree(site.backups / str(number), log)


def test_a_younger_topic_is_reported_until_it_is_restored(single):
    revert_znodes(single, lambda: create_young(single))
    strays = [(1, "records_stray", f"{YOUNG}-{index}") for index in RECORDS]
    for _ in range(2):
        single.start(1)
        assert losses(single) == [(1, "records_lost", "__znodes-0"), *strays]
        assert f"zoolog loss restore {YOUNG}" in single.zoolog().fails(1, "status")
        single.cluster.kill(1)
    single.start(1)
    zoolog = single.zoolog()
    zoolog.fails(3, "loss", "restore", TOPIC)
    assert zoolog.json("loss", "restore", YOUNG)["partitions"] == list(RECORDS)
    assert records(single, YOUNG) == RECORDS
    assert topics.produce(single.cluster.kafka, YOUNG, [(None, b"d")]) == [2]
    assert "--yes" in zoolog.fails(2, "loss", "acknowledge")
    assert [it["kind"] for it in zoolog.json("loss", "acknowledge", "--yes")["acknowledged"]] == ["records_lost"]
    zoolog("status", "--wait")
    single.stop(1)
    single.start(1)
    assert (losses(single), records(single, YOUNG)) == ([], RECORDS | {0: ["a", "b", "d"]})


def test_a_younger_topic_is_reported_at_the_next_start_if_its_notice_cannot_be_written(single):
    revert_znodes(single, lambda: create_young(single))
    root = single.cluster.nodes[1].folder
    (next(root.glob(f"*/{YOUNG}-0")) / "records_stray.txt").symlink_to("missing/file")
    single.start(1)
    single.stop(1)
    (next(root.glob(f"*/{YOUNG}-0*")) / "records_stray.txt").unlink()
    single.start(1)
    assert (1, "records_stray", f"{YOUNG}-0") in losses(single)


def test_an_acknowledged_topic_is_restored_beside_a_new_one_of_its_name(single):
    def change():
        create_young(single)
        single.zoolog()("topic", "alter", TOPIC, "--partitions", 2)
        topics.produce(single.cluster.kafka, TOPIC, [(None, b"added")], 1)

    revert_znodes(single, change)
    single.recover(1, "--restored")
    single.start(1)
    zoolog = single.zoolog()
    assert {kind for _, kind, _ in losses(single)} == {"records_stray"}
    zoolog("loss", "acknowledge", YOUNG, "--yes")
    assert losses(single) == [(1, "records_stray", f"{TOPIC}-1")]
    zoolog("loss", "restore", TOPIC)
    assert [it.value() for it in topics.read_all(single.cluster.kafka, TOPIC, 1)] == [b"added"]
    topics.create(single.cluster.kafka, YOUNG, copies=1)
    assert "--as" in zoolog.fails(1, "loss", "restore", YOUNG)
    zoolog("loss", "restore", YOUNG, "--as", "old")
    assert records(single, "old") == RECORDS
    zoolog("status", "--wait")


@pytest.mark.long
def test_a_restored_partition_continues_from_its_longest_replica(site):
    def change():
        create_young(site)
        site.cluster.wait_in_sync([YOUNG])
        site.stop(1)
        topics.produce(site.cluster.kafka, YOUNG, [(None, b"late")])

    revert_znodes(site, change)
    site.start(1, 2, 3)
    site.stop(3)
    assert "other losses may remain: broker 3" in site.zoolog().fails(1, "loss", "list")
    assert "--allow-missing" in site.zoolog().fails(1, "loss", "restore", YOUNG)
    site.start(3)
    site.cluster.wait_in_sync([TOPIC])
    site.zoolog()("loss", "restore", YOUNG)
    site.cluster.wait_in_sync([YOUNG])
    assert records(site, YOUNG) == RECORDS | {0: ["a", "b", "late"]}
    site.converge()
    site.zoolog()("loss", "acknowledge", "--yes")
    site.zoolog()("status", "--wait")


def move_young(site, node):
    site.zoolog()("partition", "move", YOUNG, 0, "--to", node, "--wait", "--yes")


def test_a_replica_that_moved_after_the_backup_is_reported_and_served_again(site):
    def change():
        move_young(site, 2)
        wait_until(lambda: not (site.cluster.nodes[1].data / f"{YOUNG}-0").exists(), what="the deletion of the replica")
        topics.produce(site.cluster.kafka, YOUNG, [(None, b"late")])

    topics.create(site.cluster.kafka, YOUNG, copies=1)
    move_young(site, 1)
    topics.produce(site.cluster.kafka, YOUNG, [(None, b"early")])
    revert_znodes(site, change)
    site.start(1, 2, 3)
    zoolog = site.zoolog()
    assert losses(site, YOUNG) == [(2, "records_stray", f"{YOUNG}-0")]
    assert f"zoolog partition move {YOUNG} 0" in zoolog.fails(1, "status")
    zoolog("partition", "move", YOUNG, 0, "--to", 2, "--yes")
    wait_until(lambda: (site.cluster.nodes[2].data / f"{YOUNG}-0").exists(), what="the use of the stray directory")
    zoolog("partition", "elect", YOUNG, 0, "--unclean", "--yes")
    assert [it.value() for it in topics.read_all(site.cluster.kafka, YOUNG, 0)] == [b"early", b"late"]


def test_a_replica_that_was_moved_while_its_node_was_down_is_not_reported(site):
    topics.create(site.cluster.kafka, YOUNG, copies=3)
    topics.produce(site.cluster.kafka, YOUNG, [(None, b"a")])
    site.cluster.wait_in_sync([YOUNG])
    site.stop(3)
    move_young(site, 1)
    site.start(3)
    assert list(site.cluster.nodes[3].data.glob(f"{YOUNG}-0.*-stray"))
    assert losses(site) == []


def test_a_topic_that_was_deleted_while_a_node_was_down_is_not_reported(site):
    create_young(site)
    site.cluster.wait_in_sync([YOUNG])
    site.stop(3)
    site.zoolog()("topic", "delete", YOUNG, "--yes")
    site.start(3)
    assert list(site.cluster.nodes[3].data.glob(f"{YOUNG}-0.*-stray"))
    site.zoolog()("status", "--wait")
    assert losses(site) == []


def test_acknowledging_needs_alter_and_covers_more_losses_than_status_lists(single):
    node = single.cluster.nodes[1]
    single.stop(1)
    for index in range(1_100):
        stray = node.data / f"many-{index}.{index:032x}-stray"
        stray.mkdir()
        (stray / "records_lost.txt").write_text("offsets 0 to 1 are lost\n")
    node.settings |= {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    single.start(1)
    zoolog = single.zoolog()
    assert "zoolog loss list" in zoolog.fails(1, "status")
    assert len(zoolog.json("loss", "acknowledge", "many", "--node", 1, "--yes")["acknowledged"]) == 1_100
    zoolog("status", "--wait")
    (node.data / f"{TOPIC}-0/records_lost.txt").touch()
    zoolog("acl", "create", "--allow", "ANONYMOUS", "--operation", "describe", "--cluster")
    wait_until(lambda: zoolog.run("acl", "list", code=None).stdout.count(b"ANONYMOUS"), what="the ACL")
    assert "authoriz" in zoolog.fails(1, "loss", "acknowledge", "--yes").lower()
    assert losses(single) == [(1, "records_lost", f"{TOPIC}-0")]
