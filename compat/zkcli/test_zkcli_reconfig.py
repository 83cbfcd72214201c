"""`config` and `reconfig` of ZooKeeper's command line, against an ensemble that changes while it runs."""

import pytest

from harness.cluster import Cluster
from harness.node import Node, from_environment
from harness.topics import nodes
from harness.waiting import wait_until
from harness.zkcli import Cli

SETTINGS = {
    "reconfigEnabled": "true",
    # The password is `test`.
    "superDigest": "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
}
LOGIN = "addauth digest super:test"


def members(text):
    """The lines of a printed list by number, and its version."""
    pairs = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    version = pairs.pop("version")
    return {int(key.removeprefix("server.")): line for key, line in pairs.items()}, version


@pytest.fixture
def ensemble():
    if from_environment() or nodes() > 1:
        pytest.skip("needs an ensemble that the test may change")
    with Cluster(3, SETTINGS, replicated=False) as cluster:
        yield cluster


def test_members_join_and_leave(ensemble):
    cli = Cli(ensemble.zk)
    listed, version = members(cli("config")[0])
    assert sorted(listed) == [1, 2, 3] and int(version, 16) > 0
    assert all(line.endswith(":participant") for line in listed.values())

    fourth = Node({
        **SETTINGS,
        "node.id": 4,
        "controller.quorum.bootstrap.servers": ensemble.kafka,
    })
    try:
        fourth.start()
        client = fourth.zk.rsplit(":", 1)[1]
        line = f"server.4={fourth.kafka}:3888:participant;{client}"
        out = cli(
            f"reconfig -add {line}",
            LOGIN,
            f"reconfig -v 1 -add {line}",
            "reconfig -add nonsense",
            "reconfig -members server.8=zoo8:1:2:participant;3,server.9=zoo9:1:2:participant;3",
            f"reconfig -v {version} -add {line}",
            "config -c",
            "reconfig -s -remove 4",
            "config",
        )
        assert out[0].startswith("Insufficient permission")
        assert out[2].startswith("version No is not valid")
        assert out[3].startswith("Arguments are not valid")
        assert out[4].startswith("No quorum of new config is connected")
        assert out[5].startswith("Committed new configuration:\n")
        listed, _ = members(out[5])
        assert listed[4] == f"{fourth.kafka}:3888:participant;0.0.0.0:{client}"
        assert f"0.0.0.0:{client}" in out[6]
        assert sorted(members(out[7].split("cZxid")[0])[0]) == [1, 2, 3]
        assert "dataVersion = -1" in out[7]
        assert sorted(members(out[8])[0]) == [1, 2, 3]
    finally:
        fourth.close()


def test_all_members_are_listed_again(ensemble):
    cli = Cli(ensemble.zk)
    listed, _ = members(cli("config")[0])
    kept = ",".join(f"server.{number}={listed[number]}" for number in (1, 2))
    out = cli(LOGIN, f"reconfig -members {kept}")
    assert members(out[1])[0] == {number: listed[number] for number in (1, 2)}
    # A removed server continues as an observer, and still serves clients.
    wait_until(lambda: ensemble.mode(3) == "observer", what="the third server has no vote")
    assert members(Cli(ensemble.address(3, "zk"))("config")[0])[0] == members(out[1])[0]
