"""Commands do not report a healthy cluster or a complete result falsely, name the cause of a failure, and do not wait in vain."""

import json
import re
from contextlib import closing

import pytest
from confluent_kafka import Producer
from service.monitoring import get

from harness.cluster import Cluster
from harness.command import Person, Zoolog
from harness.waiting import wait_until

SETTINGS = {
    "offsets.topic.num.partitions": 3, "offsets.topic.replication.factor": 1, "min.insync.replicas": 1,
    "admin.enableServer": None, "admin.serverPort": 0, "admin.serverAddress": "127.0.0.1",
}


def status(zoolog):
    return json.loads(zoolog.run("status", "-o", "json", code=None).stdout)


def wait_for_problem(zoolog, text):
    wait_until(lambda: text in str(status(zoolog)["problems"]), 60, text, every=0.3)


def test_addresses_that_lead_to_another_node_are_named():
    cluster = Cluster(3, SETTINGS)
    first = cluster.nodes[1].kafka
    alias = first.replace("127.0.0.1", "localhost")
    cluster.nodes[2].settings["advertised.listeners"] = f"PLAINTEXT://{first}"
    cluster.nodes[3].settings["advertised.listeners"] = f"PLAINTEXT://{alias}"
    with cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=first)
        wait_for_problem(zoolog, f"nodes 1, 2 advertise the same address, {first}; set advertised.listeners")
        wait_for_problem(zoolog, f"node 3 advertises {alias}, which leads to node 1")
        assert "advertised.listeners" in zoolog.fails(1, "status").splitlines()[0]
        assert [disk["node"] for disk in status(zoolog)["disks"]] == [1]
        series = 'zoolog_health_finding{cause="advertised_address_wrong",node_id=""} 1'
        wait_until(lambda: any(series in get(node, "/metrics")[1] for node in cluster.nodes.values()), 60, series, every=0.3)


def test_an_address_that_leads_to_another_cluster_or_protocol_is_named(new_node, server):
    for address, text in (server.kafka, "leads to another cluster"), (server.zk, "advertised.listeners"):
        node = new_node({"advertised.listeners": f"PLAINTEXT://{address}"}).start()
        assert text in Zoolog().fails(1, "status", "--kafka", node.kafka)
        node.kill()


def test_read_reports_that_it_stopped_at_an_open_transaction(zoolog, servers, name):
    zoolog("topic", "create", name, "-p", 1)
    zoolog("write", name, "before")
    producer = Producer({"bootstrap.servers": servers.kafka, "transactional.id": name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(name, "open")
    assert producer.flush(60) == 0
    zoolog("write", name, "later")
    for flags in [], ["-g", name]:
        done = zoolog.run("read", name, *flags)
        assert done.stdout == b"before\n"
        assert f"the last 2 offsets of {name}-0; see `zoolog transaction list`" in done.stderr.decode()
    assert zoolog.run("read", name, "-n", 1).stderr == zoolog.run("read", name, "--uncommitted").stderr == b""
    producer.commit_transaction(60)
    wait_until(lambda: zoolog("read", name) == "before\nopen\nlater\n", 60, "the commit marker")
    assert zoolog.run("read", name).stderr == b""


def test_maintenance_is_listed_and_impossible_waits_end():
    with Cluster(3, SETTINGS) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_ZK=cluster.zk)
        wait_until(lambda: status(zoolog).get("brokers") == [1, 2, 3], 60, "three brokers", every=0.2)
        zoolog("topic", "create", "single", "-p", 3, "-r", 1)
        zoolog("topic", "create", "triple", "-p", 3, "-r", 3)
        zoolog("status", "--wait")
        # These waits have no time limit.
        error = zoolog.fails(1, "node", "maintain", 3, "--wait")
        assert "stays the leader of 1 partition: the replication factor of single is 1" in error
        assert 3 not in [it["leader"] for it in zoolog.json("partition", "list", "triple")]
        assert b"replication factor of single" in zoolog.run("node", "maintain", 3).stderr
        assert "waiting does not help" in zoolog.fails(1, "node", "safe-to-stop", 3, "--wait")

        zoolog("status", "--wait")
        for words in ["status"], ["node", "list"]:
            piped = zoolog.run(*words)
            assert b"node 3 is in maintenance" in piped.stderr and b"maintenance" not in piped.stdout
            with Person(zoolog, *words) as person:
                person.sees("up,maintenance")
        for nodes in status(zoolog)["nodes"], zoolog.json("node", "list"):
            assert [it["desired_state"] for it in nodes] == ["active", "active", "maintenance"]

        assert "add a node or lower the replication factor" in zoolog.fails(1, "node", "drain", 3, "--wait")
        assert b"node 3 is draining" in zoolog.run("node", "list").stderr


def test_failures_name_a_stopped_node_and_a_lost_quorum(tmp_path):
    with closing(Cluster(3, SETTINGS | {"broker.session.timeout.ms": 6000})) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka, ZOOLOG_ZK=cluster.zk)
        cluster.launch(1)
        cluster.launch(2)
        wait_for_problem(zoolog, "reaches 2 of 3 voters, and the first start of a cluster needs all of them")
        cluster.start_node(3)
        wait_until(lambda: status(zoolog).get("brokers") == [1, 2, 3], 60, "three brokers", every=0.2)
        zoolog("topic", "create", "orders", "-p", 6, "-r", 3)
        zoolog("group", "seek", "billing", "start", "orders")

        cluster.kill(3)
        for text in "node 3 is down, with", "voter 3 is missing", "offline partitions":
            wait_for_problem(zoolog, text)
        lines = [line for line in zoolog.fails(1, "status").splitlines() if "partitions" not in line and "disk" not in line]
        assert re.fullmatch("zoolog: node 3 is down.*do not stop another voter.*", "\n".join(lines)), lines
        with Person(zoolog, "status") as person:
            person.sees("the table omits")
        assert b"groups may be missing" in zoolog.run("group", "list").stderr
        assert "node 3 is down" in zoolog.fails(1, "topic", "create", "wide", "-r", 4).splitlines()[0]

        cluster.kill(2)
        wait_until(lambda: not (it := status(zoolog))["zookeeper"] and "no quorum" in str(it["problems"]), 60, every=0.3)
        for words in ["write", "orders", "x"], ["read", "orders"], ["topic", "delete", "orders", "-y"], ["create", "/a"]:
            assert zoolog.fails(1, *words, "--timeout", 1).startswith("zoolog: warning: no quorum"), words
        assert zoolog.fails(1, "migration", "finalize", "--yes", "--timeout", 1).startswith("zoolog: warning: no quorum")
        with Person(zoolog, "import", f"--override=log.dirs={tmp_path}", "--from-keeper", cluster.zk) as person:
            person.sees("zoolog: warning: no quorum")
        with Person(zoolog, "write", "orders", "x", "--timeout", 3600) as person:
            person.sees("no quorum")


@pytest.mark.long
def test_a_paused_link_is_a_notice_and_is_not_waited_for(new_node):
    small = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    source, copy = new_node(small).start(), new_node(small).start()
    zoolog = Zoolog(ZOOLOG_KAFKA=copy.kafka)
    Zoolog(ZOOLOG_KAFKA=source.kafka)("write", "orders", "x")
    zoolog("link", "start", "--from", source.kafka)
    zoolog("link", "status", "--wait", "1m")
    zoolog("link", "pause")
    notices = zoolog.run("status", "--wait").stderr.decode()
    assert "read-only copy" in notices and "link is paused" in notices
    assert "zoolog link resume" in zoolog.fails(1, "link", "status", "--wait", "1h")


def test_sizes_and_durations_are_converted_or_their_forms_are_listed(server, name):
    zoolog = Zoolog(ZOOLOG_KAFKA=server.kafka)
    zoolog("topic", "create", name, "retention.bytes=10G", "retention.ms=1.5h")
    template = "{settings.retention.bytes} {settings.retention.ms}"
    assert zoolog("topic", "show", name, "--template", template) == f"{10 << 30} 5400000\n"
    assert "1.5GiB" in zoolog.fails(1, "topic", "set", name, "retention.bytes=10 gigs")
    assert "1h30m" in zoolog.fails(1, "topic", "create", f"{name}-other", "retention.ms=1month")
    assert "a whole number of hours" in zoolog.fails(1, "config", "check", "--override", "log.retention.hours=7d")
    zoolog.fails(3, "link", "status", "--wait", "1.5m")


def test_a_limited_history_is_reported_with_json_output_too(server, name):
    zoolog = Zoolog(ZOOLOG_ZK=server.zk)
    zoolog("create", f"/{name}", "first")
    zoolog("set", f"/{name}", "second")
    assert b"there are older changes" in zoolog.run("history", f"/{name}", "-n", 1, "-o", "json").stderr
