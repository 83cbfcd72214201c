"""The feature flags during a rolling upgrade and downgrade of an ensemble without brokers. Run by `cargo xtask upgrade`."""

from contextlib import closing
from pathlib import Path

import pytest
from released.test_upgrade import release

from clickhouse import keeper as k
from clickhouse.keeper import Error, Keeper
from harness import raw
from harness.node import Node
from harness.waiting import wait_until


@pytest.mark.long
def test_flags_are_announced_only_while_all_members_support_them() -> None:
    old = release("eda726c")
    with k.zookeeper_only(old) as ensemble:
        def replace(number: int, binary: Path | None) -> None:
            ensemble.terminate(number)
            ensemble.nodes[number].binary = binary
            ensemble.start_node(number)
            ensemble.wait_whole()

        def flags(*numbers: int) -> set[bool]:
            return {k.has_flags(ensemble.address(number, "zk")) for number in numbers}

        last = ensemble.wait_leader()
        first, second = (number for number in ensemble.ids if number != last)
        with closing(raw.Session(ensemble.address(last, "zk"))) as session:
            for path in "/keeper", "/keeper/api_version":
                assert session.call(1, 1, raw.create_body(path, b"\xff"))[2] == Error.OK
        replace(first, None)
        replace(second, None)
        assert flags(first, second) == {False}
        ensemble.terminate(last)
        ensemble.wait_leader()
        assert flags(first, second) == {False}
        replace(last, old)
        assert flags(first, second) == {False}
        replace(last, None)
        wait_until(lambda: flags(*ensemble.ids) == {True})

        with closing(Keeper(ensemble.address(first, "zk"))) as client:
            assert client(k.get("/keeper/api_version")) == b"\xff", "the stored znode survives the upgrade"
            assert client(k.multi(k.create_if_not_exists("/a"), k.remove_recursive("/keeper"))) == ["/a", None]
            replace(last, old)
            wait_until(lambda: flags(*ensemble.ids) == {False})
            with pytest.raises(ConnectionError):
                client(k.try_remove("/a"))


@pytest.mark.long
def test_an_old_observer_counts_until_it_has_left() -> None:
    old = release("eda726c")
    with k.zookeeper_only() as ensemble:
        address, voters = ensemble.address(1, "zk"), ensemble.nodes[1].settings["controller.quorum.voters"]
        wait_until(lambda: k.has_flags(address))
        with Node({"node.id": 4, "controller.quorum.voters": voters}, binary=old):
            wait_until(lambda: not k.has_flags(address))
        wait_until(lambda: k.has_flags(address), 60, every=0.5)


@pytest.mark.long
def test_nodes_of_version_0_2_replicate_large_requests_and_keep_their_levels() -> None:
    with k.zookeeper_only(release("1a9473b6")) as ensemble:
        upgraded = ensemble.wait_leader() % 3 + 1
        ensemble.terminate(upgraded)
        ensemble.nodes[upgraded].binary = None
        ensemble.start_node(upgraded)
        with closing(Keeper(ensemble.address(upgraded, "zk"))) as client:
            client.socket.settimeout(120)
            assert client(k.filtered_list("/zookeeper", 0)) == (["config", "quota"], 2)
            assert b'"level":3' in client(k.get("/zookeeper/levels"))
            rows = [f"/row{number}" for number in range(20_000)]
            assert client(k.multi(*(k.create_if_not_exists(row, bytes(400)) for row in rows))) == rows
        for number in ensemble.ids:
            with closing(Keeper(ensemble.address(number, "zk"))) as client:
                wait_until(lambda it=client: it(k.get(rows[-1])) == bytes(400))
