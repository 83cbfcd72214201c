"""Unmodified external engines do what jobs don't support, between a job and a query."""

import random
import subprocess
import time

from querying import SEED, TIMEOUT, Record, fresh

from harness import java
from harness.paths import ROOT
from harness.waiting import wait_until

MINUTE = 60_000


def test_kafka_streams_joins_the_stream_of_a_job_with_another(jobs, node, tmp_path):
    dice, begin = random.Random(SEED), int(time.time() * 1000) - 20 * MINUTE

    def events():
        made = [(number, f"customer-{dice.randrange(20)}", begin + dice.randrange(10 * MINUTE)) for number in range(200)]
        return made, jobs.topic([Record({"id": number}, key, time=at) for number, key, at in made])

    (orders, of_orders), (payments, of_payments) = events(), events()
    even, joined = fresh(), jobs.topic()
    jobs(f"CREATE STREAM {even} AS SELECT * FROM {of_orders} WHERE id % 2 = 0")
    jobs.caught_up(even)
    expected = sorted(
        (order, payment)
        for order, buyer, ordered in orders
        for payment, payer, paid in payments
        if order % 2 == 0 and buyer == payer and abs(ordered - paid) <= MINUTE
    )
    assert len(expected) > 50
    arguments = [node.kafka, even, of_payments, joined]
    line = java.command("streams-4.3.1", str(ROOT / "examples/Join.java"), *arguments, options=[f"-Djava.io.tmpdir={tmp_path}"])
    with subprocess.Popen(line) as streams:
        try:
            wait_until(lambda: len(jobs.read(joined)) >= len(expected), TIMEOUT, "the joined records", every=1)
        finally:
            streams.terminate()
    rows = jobs(f'SELECT j."first".id AS one, j."second".id AS other FROM {joined} j ORDER BY 1, 2')
    assert [(row["one"], row["other"]) for row in rows] == expected
