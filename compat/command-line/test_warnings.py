"""Commands report what will be lost and what has no effect."""

import pytest

from harness import ports
from harness.command import Person, Zoolog


@pytest.fixture
def zoolog(server):
    return Zoolog(ZOOLOG_ZK=server.zk, ZOOLOG_KAFKA=server.kafka)


def test_a_loss_of_records_is_named_before_it_happens(zoolog, name):
    zoolog("write", name, "a", "b")
    assert "up to 2 records" in zoolog.fails(2, "topic", "delete", name)
    assert f"all records of 1 topic ({name})" in zoolog.fails(2, "rm", "-r", f"/brokers/topics/{name}")
    assert "all records of" in zoolog.fails(2, "rm", "-r", "/brokers")
    zoolog("create", "-p", f"/{name}/config/users/ann")
    error = zoolog.fails(2, "rm", "-r", f"/{name}")
    assert "3 znodes" in error and "Kafka" not in error
    with Person(zoolog, "rm", "-r", f"/{name}") as person:
        person.sees("[y/N]")
        person.types("y\n")
        person.sees("and 3 below it")
    with Person(zoolog, "topic", "set", name, "retention.ms=1") as person:
        assert "up to 2 records older" in person.sees("[y/N]")
        person.types("n\n")
        assert person.code() == 1
    assert zoolog.run("topic", "set", name, "retention.ms=86400000").stderr == b""
    assert b"last record of each key" in zoolog.run("topic", "set", name, "cleanup.policy=compact").stderr


def test_an_unknown_key_is_rejected_and_one_without_effect_is_stored(node):
    zoolog = Zoolog(ZOOLOG_ZK=node.zk, ZOOLOG_KAFKA=node.kafka)
    before = zoolog("config", "show")
    for setting, cause in [
        ("num.partitons=3", "num.partitions?"), ("tickTime=1", "restart"), ("retention.ms=1", "topic set"),
    ]:
        assert cause in zoolog.fails(1, "config", "set", "message.max.bytes=5000", setting)
    assert zoolog("config", "show") == before
    assert b"no effect" in zoolog.run("config", "set", "num.io.threads=16").stderr
    assert b"num.partitions?" in zoolog.run("config", "set", "num.partitons=3", "--force").stderr
    assert [zoolog.json("config", "set", "--unset", "num.io.threads")["changed"] for _ in range(2)] == [True, False]
    zoolog("config", "set", "--node", 0, "message.max.bytes=5000")
    assert b"node 0 keeps its own" in zoolog.run("config", "set", "message.max.bytes=6000").stderr
    assert b"no effect" in zoolog.run("topic", "create", "t", "local.retention.ms=1000").stderr
    assert b"no effect" in zoolog.run("topic", "set", "t", "local.retention.ms=2000").stderr


def test_settings_of_zookeeper_groups_and_loggers(zoolog, name):
    assert zoolog.json("config", "show", "ticktime") == [{"key": "tickTime", "source": "zookeeper", "value": "2000"}]
    zoolog("config", "set", "--group", name, "consumer.session.timeout.ms=50000")
    assert "group 50000" in zoolog("config", "show", "--group", name, "--template", "{source} {value}")
    loggers = ["--loggers", "--node", zoolog.json("node", "list")[0]["node"]]
    zoolog("config", "set", *loggers, "broker=ERROR")
    assert "broker=ERROR" in zoolog("config", "show", *loggers, "--template", "{key}={value}").split()
    zoolog("config", "set", *loggers, "--unset", "broker")


@pytest.mark.parametrize(("line", "cause"), [
    ("tickTime=2000", "neither dataDir"), ("dataDir=", "neither dataDir"), ("dataLogDir=/srv/x", "neither dataDir"),
    ("log.dirs=/srv/x # disk", "comment"), ('dataDir="/srv/x"', "quotes"), ("log.dirs=/srv/x,/tmp/x", "PrivateTmp"),
    ("dataDir=~/x", "not expanded"), ("log.dir=$HOME/x", "not expanded"), ("dataDir=C:\\data", "Windows"),
    ("log.dirs=/srv/x;/srv/y", "one path"), ("dataDir=/srv/x\u200b", "invisible"), ("log.dirs=/srv/my disk, /tmpfs ", None),
])
def test_an_unintended_data_directory_causes_a_warning(tmp_path, line, cause):
    (tmp_path / "zoo.cfg").write_text(line)
    warnings = [it for it in Zoolog().json("config", "check", tmp_path / "zoo.cfg")["warnings"] if "is not checked" not in it]
    assert cause in "".join(warnings) if cause else warnings == []


def test_config_check_agrees_with_a_start(new_node, tmp_path):
    node = new_node({"log.dirs": tmp_path / "data # disk"}).start()
    Zoolog(ZOOLOG_KAFKA=node.kafka)("write", "t", "x")
    Zoolog()("config", "check", *node.arguments())
    node.stop()
    assert "the comment is part of the path" in (node.folder / "stderr.txt").read_text()
    (tmp_path / "other").mkdir()
    (tmp_path / "other/meta.properties").write_text("version=1\nnode.id=7\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n")
    port = ports.block(1)
    for settings, cause in [
        ([f"log.dirs={tmp_path}/other/meta.properties/x"], "not a directory"),
        ([f"dataDir={tmp_path}/empty"], "no metadata"),
        ([f"log.dirs={node.settings['log.dirs']},{tmp_path}/other", "node.id=0"], "belongs to node 7"),
        ([f"clientPort={port}", f"listeners=PLAINTEXT://127.0.0.1:{port}"], "both use port"),
        (["sql.listener=5432"], "expected host:port"),
        (["listeners=SSL://127.0.0.1:0", "inter.broker.listener.name=SSL"], "ssl.keystore.location"),
    ]:
        arguments = [*node.arguments(), *(f"--override={it}" for it in settings)]
        assert cause in Zoolog().fails(1, "config", "check", *arguments)
        Zoolog().fails(1, "serve", *arguments)
