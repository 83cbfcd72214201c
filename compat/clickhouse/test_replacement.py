"""ClickHouse keeps inserting while its Apache ZooKeeper ensemble is replaced with Zoolog, one server at a time, and restored."""

from contextlib import closing
from pathlib import Path

import pytest

from clickhouse.test_chdb import Sql, clickhouse, install  # noqa: F401
from harness.waiting import wait_until
from moving.clients import Worker
from moving.rolling import WAIT_SECONDS, Ensemble

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]


def retried(sql: Sql, statement: str) -> str:
    """ClickHouse fails the statement in progress at every disconnect, and then opens a new session."""

    def attempt() -> list[str]:
        try:
            return [sql(statement)]
        except AssertionError as error:
            if "KEEPER_EXCEPTION" not in str(error):
                raise
            return []

    return wait_until(attempt, WAIT_SECONDS, statement, every=0.2)[0]


class Inserter(Worker):
    """Draws serial IDs and inserts them. ZooKeeper stores both the counter and the table."""

    def __init__(self, sql: Sql):
        super().__init__()
        self.sql = sql
        self.thread.start()

    def step(self, number: int) -> None:
        serial = int(retried(self.sql, "SELECT generateSerialID('ids')"))
        retried(self.sql, f"INSERT INTO map VALUES ({number}, {serial})")
        self.acknowledged.append((number, serial))
        self.ending.wait(0.3)


def test_clickhouse_survives_a_replacement_and_its_rollback(tmp_path: Path) -> None:
    with closing(Ensemble(3)) as ensemble, clickhouse(tmp_path, ensemble.start().hosts, options="") as sql:
        # In chDB, a ReplicatedMergeTree table stays read-only.
        sql("CREATE TABLE map (key UInt64, value UInt64) ENGINE = KeeperMap('/map') PRIMARY KEY key")
        inserter, leader = Inserter(sql), ensemble.leader()
        order = sorted(ensemble.places, key=lambda number: number == leader)
        inserter.progress(3)
        for number, stage in zip(order, ["waiting", "switched", "replaced"], strict=True):
            ensemble.replace(number)
            ensemble.wait_stage(stage)
            inserter.progress(3)
        for number in order:
            ensemble.revert(number)
            inserter.progress(3)
        ensemble.wait_serving(*order)
        inserter.progress(3)
        inserter.end()

        serials = [serial for _, serial in inserter.acknowledged]
        assert serials == sorted(set(serials)), "an ID was issued twice"
        rows = retried(sql, "SELECT key, value FROM map ORDER BY key").splitlines()
        assert rows == [f"{number}\t{serial}" for number, serial in inserter.acknowledged]
