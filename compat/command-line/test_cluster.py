"""Replicas, voters, locks and `status` on three nodes, of which one fails."""

import json

import pytest

from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until


def test_replicas_are_moved_and_a_dead_node_is_named():
    with Cluster(3, {"broker.session.timeout.ms": 4000, "min.insync.replicas": 1}) as cluster:
        zoolog = Zoolog(ZOOLOG_ZK=cluster.zk, ZOOLOG_KAFKA=cluster.kafka)

        def wait_for(lines, template, *words):
            wait_until(lambda: zoolog(*words, "--template", template).split() == lines, 60, f"{words}: {lines}", every=0.2)

        wait_for(["[1,2,3]"], "{brokers}", "status", "--wait")
        assert "controller.quorum.voters" in zoolog.fails(1, "node", "remove", 3, "-y")
        zoolog("topic", "create", "t", "-p", 2, "-r", 1)
        zoolog("write", "t", "kept", "-p", 0)
        assert "3 available brokers" in zoolog.fails(1, "topic", "set", "t", "-r", 4)
        zoolog("topic", "set", "t", "-r", 3, "--wait")
        assert [sorted(it["in_sync"]) for it in zoolog.json("partition", "list", "t")] == [[1, 2, 3]] * 2
        assert "replication factor to 2" in zoolog.fails(2, "topic", "set", "t", "-r", 2)
        zoolog("topic", "set", "t", "-r", 2, "--wait", "-y")
        for leader, follower in ((1, 2), (2, 1)):
            zoolog("partition", "move", "t", 0, "--to", f"{leader},{follower}", "--wait")
            zoolog("partition", "elect", "t", 0)
            wait_for([str(leader)], "{leader}", "partition", "list", "t", 0)
        zoolog("partition", "move", "t", 1, "--to", 1, "--wait", "-y")
        zoolog("topic", "create", "healthy", "-p", 1, "-r", 1)
        zoolog("partition", "move", "healthy", 0, "--to", 2, "--wait")
        zoolog("write", "healthy", stdin=(b"x" * 900_000 + b"\n") * 6)
        move = ["partition", "move", "healthy", 0, "--to", 3, "--throttle"]
        with zoolog.start(*move, "1kB") as slow:
            wait_for(["[3]"], "{adding}", "partition", "list", "--reassigning")
            assert "already throttled" in zoolog.fails(1, *move, "1GB")
            assert slow.interrupt() == 1
        wait_for(["[2]"], "{replicas}", "partition", "list", "healthy")
        zoolog(*move, "1GB")
        assert "throttled" not in zoolog("topic", "show", "healthy") + zoolog("config", "show")
        assert "--throttle" in zoolog.fails(2, "topic", "set", "t", "-p", 5, "--throttle", "1GB")
        zoolog.fails(3, "partition", "move", "t", 9, "--to", 1)

        # The lock's session is on the first node.
        with zoolog.start("lock", "/lock", "--", "sh", "-c", "echo held; read line") as holder:
            assert holder.line() == "held"
            cluster.kill(1)
            holder.write_line("done")
            assert holder.process.wait(60) == 0
        zoolog("lock", "/lock", "--wait", 0, "--", "true")
        wait_for(["t"], "{topic}", "topic", "list", "--offline", "^[^_]")
        wait_for(["t"], "{topic}", "topic", "list", "--under-replicated", "^[^_]")
        wait_until(lambda: "node 1 is down" in zoolog.fails(1, "status"), 60, "the broker session to expire", every=0.3)
        status = json.loads(zoolog.run("status", "-o", "json", code=1).stdout)
        assert [(it["topic"], it["leader"]) for it in status["unhealthy_partitions"][:2]] == [("t", None), ("t", 2)]
        for text in ("node 1 is down", "offline partitions: 1 (t-1)", "t-0"):
            assert text in str(status["problems"]), status["problems"]
        assert "all records of t-1" in zoolog.fails(2, "node", "remove", 1)
        assert "t-1, and permanently lose" in zoolog.fails(2, "partition", "elect", "--unclean")
        zoolog("partition", "move", "t", 1, "--to", 3)
        wait_for(["[3]"], "{adding}", "partition", "list", "--reassigning")
        zoolog("partition", "cancel", "t")
        wait_for(["[1]"], "{replicas}", "partition", "list", "t", 1)
        zoolog.fails(3, "partition", "cancel", "t")
        assert zoolog("read", "t", "-p", 0) == "kept\n"


@pytest.mark.long
def test_a_frozen_node_that_is_still_registered_is_named_and_blocks_no_command():
    with Cluster(3, {"broker.session.timeout.ms": 20000, "controller.quorum.auto.join.enable": "true"}) as cluster:
        zoolog = Zoolog(ZOOLOG_ZK=cluster.zk, ZOOLOG_KAFKA=cluster.kafka)
        zoolog("status", "--wait")
        assert "auto.join.enable" in zoolog.fails(1, "node", "remove", 3, "-y")
        cluster.nodes[1].pause()
        assert "node 1 is unresponsive" in zoolog.fails(1, "status", "--timeout", 2)
        for words in (["topic", "list"], ["node", "list"], ["topic", "create", "t", "-r", 2], ["group", "list"], ["ls"]):
            zoolog(*words, "--timeout", 3600)
        cluster.nodes[1].resume()


@pytest.mark.long
def test_a_lost_quorum_is_named_and_an_unclean_election_restores_a_partition():
    with Cluster(3, {"broker.session.timeout.ms": 4000, "min.insync.replicas": 1}) as cluster:
        zoolog = Zoolog(ZOOLOG_ZK=cluster.zk, ZOOLOG_KAFKA=cluster.kafka)
        zoolog("topic", "create", "t", "-p", 1)
        zoolog("partition", "move", "t", 0, "--to", "1,2", "--wait", "-y")
        zoolog("node", "drain", 3)
        assert "2 available brokers" in zoolog.fails(1, "topic", "set", "t", "-r", 3)
        zoolog("node", "resume", 3)
        zoolog("write", "t", "kept")
        cluster.terminate(1)
        zoolog("write", "t", "lost")
        cluster.kill(2)
        assert "no quorum" in zoolog.fails(1, "ls", "--timeout", 5)
        cluster.start_node(1)
        wait_until(lambda: zoolog.json("partition", "list", "t", "--offline"), 60, "an offline partition", every=0.3)
        election = zoolog.run("partition", "elect", "t", "--unclean", "-y", "-o", "json")
        assert json.loads(election.stdout) == {"elected": 1, "failed": 0}
        assert b"In a compacted topic, a group may have skipped a key" in election.stderr
        assert zoolog("read", "t") == "kept\n"
