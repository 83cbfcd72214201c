"""The commands that change a link's state: what they reject, how they fence the source, and what an interruption leaves."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from kazoo.exceptions import NoAuthError

from harness import ports
from harness.command import Zoolog
from harness.waiting import wait_until
from links import logs
from links.clusters import SECONDS
from moving.servers import AUTHORIZER

pytestmark = pytest.mark.timeout(600)
PROMOTE = ("link", "promote", "--yes", "--quiet-period", "0s")


def linked(cluster, count=1, settings=None, kind="zoolog"):
    source, target = cluster(kind, settings=settings), cluster(count=count, settings=settings)
    source.cli = Zoolog(ZOOLOG_KAFKA=source.kafka)
    source.cli("topic", "create", "orders", "--partitions", 3)
    source.cli("write", "orders", "first")
    target.link("start", "--from", source.kafka, "--foreign")
    logs.wait_equal(source.kafka, target.kafka, "orders")
    return source, target


def values(one):
    return sorted(one.cli("read", "orders", "--template", "{value}").split())


def wait_state(one, state):
    wait_until(lambda: one.status().get("state") == state, SECONDS, f"the state {state}", every=0.1)


def controller_of(one):
    return AdminClient({"bootstrap.servers": one.kafka}).list_topics(timeout=SECONDS).controller_id


def open_transaction(one):
    producer = Producer({
        "bootstrap.servers": one.kafka, "transactional.id": "slow", "transaction.timeout.ms": 300_000,
        # With the defaults, librdkafka waits for a frozen coordinator for longer than the test does.
        "socket.timeout.ms": 10_000, "socket.connection.setup.timeout.ms": 5_000})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce("orders", b"open")
    assert producer.flush(SECONDS) == 0
    return producer


def test_rejected_commands_report_why_and_change_nothing(cluster, zk_client, tmp_path):
    source, target = cluster(), cluster()
    start = ("link", "start", "--no-tree", "--from")
    for one in (source, target):
        one.cli("topic", "create", "both")
    source.cli("topic", "create", "orders")
    assert "no link" in target.cli.fails(1, "link", "pause")
    for words, reason in [
        ([target.kafka], "cannot follow itself"),
        ([f"127.0.0.1:{ports.block(1)}"], "cannot connect"),
        ([source.kafka], "topics named both"),
        ([source.kafka, "--topics", "("], "regular expression"),
        ([source.kafka, "--command-config", tmp_path / "absent"], "every node needs this file"),
    ]:
        assert reason in target.cli.fails(1, *start, *words)
    assert b"topics named both" in target.cli.run("link", "check", "--from", source.kafka, code=1).stdout
    assert "no link" in target.cli.fails(3, "link", "status")
    client = zk_client(hosts=target.zk)
    with pytest.raises(NoAuthError):
        client.create("/cluster/link", b"{}")

    for _ in range(2):
        target.cli(*start, source.kafka, "--topics", "orders")
    for access in (client.get, client.delete, lambda path: client.set(path, b"{}")):
        with pytest.raises(NoAuthError):
            access("/cluster/link")
    assert "already has a link" in target.cli.fails(1, *start, source.kafka)
    assert "itself a copy" in source.cli.fails(1, *start, target.kafka, "--failback", "--yes")
    for command in ("promote", "demote", "failover", "finalize"):
        assert "--yes" in target.cli.fails(2, "link", command)
    for command in ("demote", "finalize"):
        assert "the link is following" in target.cli.fails(1, "link", command, "--yes")
    target.link("pause")
    assert "paused" in target.cli.fails(1, *PROMOTE)
    assert "nothing was changed" in target.link("failover", "--dry-run")
    assert "following" in target.link("status")

    source.freeze(1)
    target.link("failover", "--yes")
    source.thaw(1)
    target.link("finalize", "--yes")
    assert not client.exists("/cluster/link")
    target.cli("write", "orders", "here")


def test_a_planned_switch_fences_the_source_in_both_directions(cluster):
    old, new = linked(cluster)
    old.cli("topic", "create", "deleted")
    old.cli("topic", "create", "excluded")
    old.cli("write", "orders", "second")
    assert "producer of topic orders" in new.cli.fails(1, "link", "promote", "--yes")
    new.cli(*PROMOTE, "--no-write-back")
    assert "MESSAGE_TOO_LARGE" in old.cli.fails(1, "write", "orders", "stray")
    new.cli("write", "orders", "third")
    back = ("link", "start", "--from", new.kafka, "--no-tree")
    assert "finalize" in old.cli.fails(1, *back)
    new.link("finalize", "--yes")
    assert "--failback" in old.cli.fails(1, *back)
    new.cli("topic", "delete", "deleted", "--yes")
    warnings = old.cli.json(*back, "--failback", "--topics", "orders|deleted", "--yes")["warnings"]
    assert any("they are held" in it and it.endswith(": deleted, excluded") for it in warnings), warnings
    for topic in ("deleted", "excluded"):
        assert "POLICY_VIOLATION" in old.cli.fails(1, "write", topic, "stray")
        old.link("release", topic, "--yes")
    old.cli(*PROMOTE, "--no-write-back")
    old.cli("write", "orders", "fourth")
    assert "MESSAGE_TOO_LARGE" in new.cli.fails(1, "write", "orders", "stray")
    assert values(old) == ["first", "fourth", "second", "third"]


@pytest.mark.parametrize("kind", ["zoolog", pytest.param("kafka-4.3.1", marks=pytest.mark.long)])
def test_a_demotion_removes_the_fence_and_keeps_the_changes_since_the_promotion(cluster, kind):
    source, target = linked(cluster, settings=AUTHORIZER | {"super.users": "User:ANONYMOUS"}, kind=kind)
    source.cli("acl", "create", "--allow", "ann", "--operation", "write", "--topic", "orders")
    before = source.cli.json("acl", "list")
    revoked = ("--allow", "bob", "--operation", "read", "--topic", "orders")
    source.cli("acl", "create", *revoked)
    source.cli("quota", "set", "--client-id", "app", "producer_byte_rate=1000000")
    target.link("forward")
    assert target.cli.json(*PROMOTE)["fence"] == "acls"
    assert source.cli("acl", "list").lower().count("deny") == 3
    target.cli("write", "orders", "second")
    target.cli("acl", "delete", *revoked, "--yes")
    target.cli("quota", "set", "--client-id", "app", "producer_byte_rate=2000000")
    target.cli("topic", "set", "orders", "retention.ms=987654321", "--partitions", 4, "--yes")
    target.cli("topic", "create", "new")
    target.cli("write", "new", "promoted")
    target.cli("read", "new", "--group", "billing")
    target.link("demote", "--yes")
    target.cli("write", "new", "demoted")
    logs.wait_equal(source.kafka, target.kafka, "orders", "new", "__consumer_offsets", epochs=False)
    assert source.cli("read", "new", "--group", "billing").split() == ["demoted"]
    for one in (source, target):
        assert "987654321" in one.cli("topic", "show", "orders")
        assert "2000000" in one.cli("quota", "list")
    assert source.cli.json("acl", "list") == target.cli.json("acl", "list") == before
    assert values(source) == ["first", "second"]


@pytest.mark.long
def test_a_promotion_that_times_out_returns_to_forwarding(cluster):
    source, target = linked(cluster)
    target.link("forward")
    producer = open_transaction(target)
    assert "still open (slow)" in target.cli.fails(1, *PROMOTE, "--pause-timeout", "2s")
    assert target.status()["state"] == "forwarding"
    producer.commit_transaction(SECONDS)
    assert values(source) == ["first", "open"]


@pytest.mark.long
@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_the_next_controller_rolls_a_promotion_back(cluster, fault):
    source, target = linked(cluster, 3)
    target.link("forward")
    producer, controller = open_transaction(target), controller_of(target)
    with target.cli.start(*PROMOTE, "--pause-timeout", "100s"):
        wait_state(target, "draining")
    getattr(target, fault)(controller)
    wait_state(target, "forwarding")
    producer.commit_transaction(SECONDS)
    (target.thaw if fault == "freeze" else target.start_node)(controller)
    target.wait_in_sync()
    assert target.status()["state"] == "forwarding"
    assert values(source) == ["first", "open"]
    target.cli(*PROMOTE)
    assert values(target) == ["first", "open"]


@pytest.mark.long
def test_a_failover_completes_after_all_nodes_were_killed_in_it(cluster):
    source, target = linked(cluster, 3, {"broker.session.timeout.ms": 20_000})
    producer = open_transaction(source)
    logs.wait_equal(source.kafka, target.kafka, "orders", "__transaction_state")
    source.kill_all()
    del producer
    controller = controller_of(target)
    # The failover waits for the frozen node's confirmation.
    target.freeze(next(it for it in target.ids if it not in (controller, target.leader())))
    with target.cli.start("link", "failover", "--yes"):
        wait_state(target, "detaching")
    target.kill_all()
    target.start()
    wait_state(target, "failed-over")
    assert [it["transactional_id"] for it in target.status()["failover"]["transactions"]] == ["slow"]
    target.cli("write", "orders", "second")
    assert values(target) == ["first", "second"]


@pytest.mark.long
def test_a_failover_names_an_offline_topic_and_completes_without_it(cluster):
    source, target = cluster(), cluster(count=3, settings={"default.replication.factor": 1, "min.insync.replicas": 1})
    source.cli("topic", "create", "lost", "--partitions", 3)
    source.cli("topic", "create", "orders", "--partitions", 1)
    target.link("start", "--from", source.kafka, "--foreign")
    topics = AdminClient({"bootstrap.servers": target.kafka}).list_topics(timeout=SECONDS).topics
    source.kill_all()
    survivor = topics["orders"].partitions[0].leader
    target.kill(next(it.leader for it in topics["lost"].partitions.values() if it.leader != survivor))
    assert "zoolog link release lost" in target.cli.fails(1, "link", "failover", "--yes")
    assert "offline partition" in target.cli.fails(1, "link", "release", "orders", "--yes")
    target.link("release", "lost", "--yes")
    assert "topic lost" in str(target.cli.json("link", "failover", "--yes")["warnings"])
    target.cli("write", "orders", "here")


@pytest.mark.long
def test_a_recovered_cluster_writes_nothing_back_until_it_is_resumed(cluster):
    source, target = linked(cluster)
    target.cli(*PROMOTE)
    target.terminate(1)
    target.cli("recover", *target.nodes[1].arguments(), "--restored", "--yes")
    target.start_node(1)
    # The source has all records, but a paused link does not write back topics and settings.
    assert "until you run `zoolog link resume`" in target.cli.fails(1, "link", "status", "--wait")
    target.cli("write", "orders", "second")
    assert "was restored" in target.cli.fails(1, "link", "status", "--wait", 5)
    assert "paused" in target.cli.fails(1, "link", "demote", "--yes")
    assert values(source) == ["first"]
    target.link("resume")
    logs.wait_equal(source.kafka, target.kafka, "orders", epochs=False)


def test_each_command_requires_its_permission(cluster):
    source, target = linked(cluster)
    target.terminate(1)
    target.nodes[1].settings |= AUTHORIZER | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
    target.start_node(1)
    for command in ("check", "start", "update"):
        assert "super.users" in target.cli.fails(1, "link", command, "--from", source.kafka)
    target.link("pause")
    assert "orders" in target.link("status")
    target.cli("acl", "create", "--allow", "ann", "--operation", "read", "--topic", "orders")
    target.cli("acl", "create", "--allow", "ANONYMOUS", "--operation", "describe", "--cluster")
    assert "CLUSTER_AUTHORIZATION_FAILED" in target.cli.fails(1, "link", "failover", "--yes")
    assert "CLUSTER_AUTHORIZATION_FAILED" in target.cli.fails(1, "link", "verify")
    assert "orders" not in target.link("status", "-o", "json")


@pytest.mark.long
def test_a_new_leader_watches_for_direct_producers_before_a_promotion(cluster):
    source, target = linked(cluster)
    target.link("forward")
    target.kill_all()
    source.cli("write", "orders", "unseen")
    target.start()
    with ThreadPoolExecutor() as pool:
        refusal = pool.submit(target.cli.fails, 1, "link", "promote", "--yes")
        wait_until(lambda: refusal.done() or (target.status().get("watched_ms") or 0) > 4000, SECONDS, every=0.3)
        source.cli("write", "orders", "seen")
        assert "producer of topic orders" in refusal.result()
