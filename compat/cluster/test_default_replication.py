"""Without any replication setting, three nodes survive the loss of a disk, also if they began as one node."""

from contextlib import closing

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from harness import topics
from harness.cluster import Cluster
from harness.command import Zoolog
from harness.waiting import wait_until

WAIT = 90


def min_isr(cluster, topic):
    admin = AdminClient({"bootstrap.servers": cluster.nodes[1].kafka, "log_level": 0})
    (described,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return described.result(WAIT)["min.insync.replicas"].value


def replicas(zoolog, topic):
    return {len(row["in_sync"]) for row in zoolog.json("partition", "list", topic)}


def findings(zoolog):
    return {it["cause"]: it for it in zoolog.json("status", "--wait", WAIT)["findings"]}


def test_three_nodes_keep_records_and_offsets_when_a_disk_is_destroyed():
    with Cluster(3, replicated=False) as cluster:
        zoolog = Zoolog(ZOOLOG_KAFKA=cluster.kafka)
        zoolog("status", "--wait")
        zoolog("topic", "create", "orders", "-p", 6)
        producer, errors = Producer({"bootstrap.servers": cluster.kafka}), []
        for number in range(120):
            topic, partition = ("orders", number % 6) if number < 60 else ("automatic", 0)
            producer.produce(topic, str(number), partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WAIT) == 0 and errors == [None] * 120
        assert len(zoolog("read", "orders", "-g", "readers").split()) == 60
        assert (min_isr(cluster, "orders"), min_isr(cluster, "automatic")) == ("2", "2")
        assert findings(zoolog) == {}

        victim = zoolog.json("partition", "list", "automatic")[0]["leader"]
        cluster.kill(victim)
        cluster.nodes[victim].wipe()
        cluster.start_node(victim)
        cluster.wait_in_sync(timeout=WAIT)
        assert sorted(map(int, (zoolog("read", "orders") + zoolog("read", "automatic")).split())) == list(range(120))
        assert zoolog("read", "orders", "-g", "readers") == ""

        # Explicit settings stay, and are named without making the cluster unhealthy.
        zoolog("topic", "create", "single", "-r", 1)
        zoolog("topic", "create", "lenient", "min.insync.replicas=1")
        zoolog("topic", "create", "cached", "flush.ms=1000")
        zoolog("topic", "create", "flushed", "flush.messages=1")
        expected = {"topics_unreplicated": "single", "topics_min_isr_one": "lenient", "topics_unflushed": "cached"}
        wait_until(lambda: {cause: it["summary"].split(": ")[-1] for cause, it in findings(zoolog).items()} == expected, WAIT)
        warnings = str(zoolog.json("config", "check", "--override", "log.flush.interval.ms=5")["warnings"])
        assert "one replica: single" in warnings and "with log.flush.interval.ms=5, a power loss" in warnings
        found = findings(zoolog)
        for cause, topic in expected.items():
            zoolog(*found[cause]["advice"].split("`")[1].replace("TOPIC", topic).split()[1:])
        wait_until(lambda: findings(zoolog) == {}, WAIT)


def test_topics_gain_replicas_and_stay_writable_while_one_node_grows_to_three():
    with closing(Cluster(3, replicated=False)) as cluster:
        first = cluster.nodes[1]
        for node in cluster.nodes.values():
            node.settings["controller.quorum.voters"] = f"1@{first.kafka}"
        zoolog = Zoolog(ZOOLOG_KAFKA=str(first.kafka))
        cluster.start_node(1)
        zoolog("write", "orders", "0")
        zoolog("topic", "create", "single", "-r", 1)
        assert zoolog("read", "orders", "-g", "readers") == "0\n"
        assert min_isr(cluster, "orders") == "1" and findings(zoolog) == {}

        # Without retries, a single NOT_ENOUGH_REPLICAS fails the test.
        producer, errors = Producer({"bootstrap.servers": first.kafka, "retries": 0, "acks": "all"}), []

        def write_until(count):
            def has_grown():
                producer.produce("orders", str(len(errors) + 1), on_delivery=lambda error, _: errors.append(error))
                assert producer.flush(WAIT) == 0
                return replicas(zoolog, "orders") == replicas(zoolog, "__consumer_offsets") == {count}

            wait_until(has_grown, WAIT, every=0.05)

        for number in 2, 3:
            cluster.launch(number)
            write_until(number)
        assert set(errors) == {None}
        wait_until(lambda: min_isr(cluster, "orders") == "2", WAIT)
        assert replicas(zoolog, "single") == {1} and list(findings(zoolog)) == ["topics_unreplicated"]
        for number in 2, 3:
            assert list(cluster.nodes[number].data.glob("orders-0/*.log"))
        assert len(topics.read_all(first.kafka, "orders")) == len(errors) + 1

        # A lowered factor stays when a broker registers.
        wait_until(lambda: not zoolog.json("partition", "list", "--reassigning"), WAIT)
        for topic in "orders", "__consumer_offsets":
            zoolog("topic", "set", topic, "-r", 2, "--wait", "--yes")
        cluster.terminate(3)
        cluster.start_node(3)
        cluster.wait_in_sync(timeout=WAIT)
        assert replicas(zoolog, "orders") == replicas(zoolog, "__consumer_offsets") == {2}


@pytest.mark.long
@pytest.mark.parametrize("origin", ["import", "link"])
def test_a_topic_from_another_cluster_gains_replicas(origin, tmp_path):
    with Cluster(1) as source, closing(Cluster(3, replicated=False)) as cluster:
        Zoolog(ZOOLOG_KAFKA=source.kafka)("topic", "create", "orders", "-r", 1)
        Zoolog(ZOOLOG_KAFKA=source.kafka)("write", "orders", "kept")
        first = cluster.nodes[1]
        for node in cluster.nodes.values():
            node.settings["controller.quorum.voters"] = f"1@{first.kafka}"
        zoolog = Zoolog(ZOOLOG_KAFKA=str(first.kafka))
        if origin == "import":
            file = tmp_path / "server.properties"
            file.write_text(f"node.id=1\nlog.dirs={first.data}\n")
            Zoolog()("import", file, "--from-kafka", source.kafka, "--finish")
        cluster.start_node(1)
        if origin == "link":
            zoolog("link", "start", "--from", source.kafka, "--no-tree")
        wait_until(lambda: replicas(zoolog, "orders") == {1}, WAIT)
        for number in 2, 3:
            cluster.start_node(number)
        wait_until(lambda: replicas(zoolog, "orders") == {3} and min_isr(cluster, "orders") == "2", WAIT)
        assert zoolog("read", "orders") == "kept\n"
