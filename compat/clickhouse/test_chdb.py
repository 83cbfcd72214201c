"""ClickHouse's own client, from the package chdb-core, against three nodes without brokers."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from clickhouse.keeper import Keeper, filtered_list, zookeeper_only
from harness.cluster import Cluster
from harness.command import Running, Zoolog
from harness.paths import TOOLS

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

HERE = Path(__file__).parent
PACKAGES = TOOLS / "chdb"
# ClickHouse must contact only the test's servers: no crash reports, no cloud metadata service, no other host name.
CONFIG = """<clickhouse>
  <zookeeper>{nodes}{options}<availability_zone_autodetect>false</availability_zone_autodetect></zookeeper>
  <send_crash_reports><enabled>false</enabled><send_logical_errors>false</send_logical_errors></send_crash_reports>
  <placement><use_imds>false</use_imds></placement>
  <interserver_http_host>127.0.0.1</interserver_http_host>
  <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
</clickhouse>"""
LONG_XIDS = "<use_xid_64>true</use_xid_64>"
Sql = Callable[[str], str]


@pytest.fixture(scope="module", autouse=True)
def install() -> None:
    """The package takes over 500 MB, so it is not part of the common environment."""
    requirements, stamp = HERE / "requirements.txt", PACKAGES / "installed.txt"
    if not stamp.exists() or stamp.read_text() != requirements.read_text():
        options = ["--quiet", "--no-deps", "--upgrade", "--target", str(PACKAGES), "-r", str(requirements)]
        subprocess.run([sys.executable, "-m", "pip", "install", *options], check=True)
        stamp.write_text(requirements.read_text())


@pytest.fixture
def ensemble() -> Iterator[Cluster]:
    with zookeeper_only() as ensemble:
        yield ensemble


@contextmanager
def clickhouse(directory: Path, servers: str, options: str = LONG_XIDS) -> Iterator[Sql]:
    nodes = "".join(f"<node><host>127.0.0.1</host><port>{it.rpartition(':')[2]}</port></node>" for it in servers.split(","))
    config = directory / "config.xml"
    config.write_text(CONFIG.format(nodes=nodes, options=options))
    command = [sys.executable, str(HERE / "chdb_session.py"), f"{directory}/data?config-file={config}"]
    with Running(command, {"PYTHONPATH": str(PACKAGES), "HOME": str(directory), "AWS_EC2_METADATA_DISABLED": "true"}) as process:
        def sql(statement: str) -> str:
            process.write_line(statement)
            result = json.loads(process.line())
            assert "rows" in result, f"{statement}: {result['error']}"
            return result["rows"]

        yield sql


def follower(ensemble: Cluster) -> str:
    return ensemble.address(ensemble.wait_leader() % 3 + 1, "zk")


def events(sql: Sql, name: str) -> int:
    return int(sql(f"SELECT sum(value) FROM system.events WHERE event = '{name}'"))


def children(ensemble: Cluster, path: str) -> list[str]:
    with closing(Keeper(follower(ensemble))) as client:
        return client(filtered_list(path, 0))[0]


def fill_map(sql: Sql, keys: int) -> None:
    sql("CREATE TABLE map (key String, value UInt64) ENGINE = KeeperMap('/map') PRIMARY KEY key")
    for start in range(0, keys, 2000):
        sql(f"INSERT INTO map SELECT hex(SHA256(toString(number))), 1 FROM numbers({start}, {min(keys - start, 2000)})")


@pytest.mark.parametrize("options", ["", LONG_XIDS, f"{LONG_XIDS}<use_compression>true</use_compression>"],
                         ids=["default", "xid64", "compression"])
def test_keeper_map_batches_its_requests(ensemble: Cluster, tmp_path: Path, options: str) -> None:
    with clickhouse(tmp_path, follower(ensemble), options) as sql:
        fill_map(sql, 200)
        assert sql("SELECT sum(value) FROM map") == "200"
        assert 0 < events(sql, "ZooKeeperTransactions") < 25
        sql("DROP TABLE map SYNC")
        assert children(ensemble, "/maps") == []


def test_requests_larger_than_jute_maxbuffer(ensemble: Cluster, tmp_path: Path) -> None:
    with clickhouse(tmp_path, follower(ensemble)) as sql:
        fill_map(sql, 12_000)
        assert sql("SELECT sum(value) FROM map SETTINGS max_threads = 1") == "12000"
        sql("CREATE TABLE m (key UInt64, value String) ENGINE = KeeperMap('/m') PRIMARY KEY key")
        sql("INSERT INTO m SELECT number, 'v' FROM numbers(20000)")
        assert sql("SELECT count() FROM m") == "20000"
        assert events(sql, "ZooKeeperInit") == 1


def test_replicas_are_created_and_dropped(ensemble: Cluster, tmp_path: Path) -> None:
    with clickhouse(tmp_path, follower(ensemble)) as sql:
        for replica in "a", "b":
            sql(f"CREATE TABLE {replica} (n UInt64) ENGINE = ReplicatedMergeTree('/tables/t', '{replica}') ORDER BY n")
        assert children(ensemble, "/tables/t/replicas") == ["a", "b"]
        for replica in "a", "b":
            sql(f"DROP TABLE {replica} SYNC")
        assert children(ensemble, "/tables") == []


def test_tables_continue_after_a_failover_and_an_import(ensemble: Cluster, tmp_path: Path) -> None:
    with clickhouse(tmp_path, ensemble.zk) as sql:
        fill_map(sql, 200)
        assert sql("SELECT max(generateSerialID('ids')) FROM numbers(5)") == "4"
        ensemble.kill(ensemble.wait_leader())
        leader = ensemble.wait_leader()
        sql("INSERT INTO map VALUES ('late', 1)")
    with closing(zookeeper_only()) as target:
        Zoolog()("import", "--from-keeper", ensemble.address(leader, "zk"), *target.nodes[2].arguments())
        with clickhouse(tmp_path, target.start().address(1, "zk")) as sql:
            assert sql("SELECT sum(value) FROM map") == "201"
            assert sql("SELECT generateSerialID('ids')") == "5"
