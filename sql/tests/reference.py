"""Random orders, and DuckDB as the reference for query results."""

import json
import random
from collections import Counter
from collections.abc import Iterable, Mapping
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import duckdb
from querying import SEED, Record, Row

BEGIN = 1_700_000_000_000
CUSTOMERS = ["ann", "bob", "cem", "dörte", "eve", "o'hara", 'say "hi"', "💡"]
ORDER = {
    "id": "BIGINT",
    "customer": "VARCHAR",
    "amount": "BIGINT",
    "price": "DOUBLE",
    "paid": "BOOLEAN",
    "status": "VARCHAR",
    "at_ms": "BIGINT",
    "tags": "VARCHAR[]",
    "ship": "STRUCT(city VARCHAR, zip BIGINT)",
}
OF_RECORD = {"_partition": "BIGINT", "_offset": "BIGINT", "_key": "VARCHAR", "ms": "BIGINT"}


def orders(count: int, partitions: int = 3, disorder_ms: int = 3000, first: int = 0) -> list[Record]:
    """Numbered orders, ten a second, whose times are out of order. Some fields are null or missing."""
    dice, made = random.Random(SEED + first), []
    for number in range(first, first + count):
        time, customer = BEGIN + 100 * number - dice.randrange(disorder_ms + 1), dice.choice(CUSTOMERS)
        order = {
            "id": number,
            "customer": customer,
            "amount": dice.choice([None, *range(-5, 60)]),
            "price": dice.randrange(4000) / 4,
            "paid": dice.random() < 0.7,
            "status": dice.choice(["new", "sent", "failed", None]),
            "at_ms": time,
            "tags": dice.sample(["a", "b", "c"], dice.randrange(4)),
            "ship": {"city": dice.choice(["Oslo", "Rom"]), "zip": dice.randrange(99)},
        }
        order.pop(dice.choice(["ship", "status", "amount", *["nothing"] * 20]), None)
        made.append(Record(order, customer, dice.randrange(partitions), time))
    return made


class Reference:
    """DuckDB with the same records."""

    def __init__(self) -> None:
        self.database = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})

    def load(self, name: str, records: Iterable[Record], columns: Mapping[str, str] = ORDER) -> "Reference":
        """A table of the records that were written to a new topic, each to the partition that it names."""
        offsets: Counter[int] = Counter()
        with TemporaryDirectory() as directory:
            path = Path(directory) / "rows.json"
            with path.open("w", encoding="utf-8") as file:
                for it in records:
                    place = {"_partition": it.partition, "_offset": offsets[it.partition], "_key": it.key, "ms": it.time}
                    print(json.dumps(it.value | place), file=file)
                    offsets[it.partition] += 1
            source = f"read_json('{path}', columns = {dict(columns) | OF_RECORD})"
            self.database.execute(f"CREATE TABLE {name} AS SELECT * EXCLUDE ms, epoch_ms(ms) AS _timestamp FROM {source}")
        return self

    def __call__(self, query: str) -> list[Row]:
        """The rows of a query."""
        reply = self.database.execute(query)
        names = [column[0] for column in reply.description]
        return [dict(zip(names, row, strict=True)) for row in reply.fetchall()]


def plain(value: Any) -> Any:
    """A value in a form that is the same for both engines."""
    match value:
        case dict():
            return tuple(sorted((key, plain(inner)) for key, inner in value.items() if inner is not None))
        case list():
            return tuple(map(plain, value))
        case datetime():
            return value.isoformat(timespec="microseconds").removesuffix("000").removesuffix(".000") + "Z"
        case float() | Decimal():
            return round(float(value), 6)
        case _:
            return value


def assert_same(ours: Iterable[Row], theirs: Iterable[Row], what: str = "") -> None:
    """Asserts that both have the same non-empty multiset of rows."""
    one, other = Counter(map(plain, ours)), Counter(map(plain, theirs))
    assert one == other, f"{what}: too many {list((one - other).items())[:3]}, missing {list((other - one).items())[:3]}"
    assert one, f"{what} has no rows, so it shows nothing"
