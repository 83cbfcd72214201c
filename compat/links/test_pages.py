"""The procedure of docs/operating/kafka-migration.md works as written, against Apache Kafka."""

import pytest
from manual import pages
from manual.terminal import Terminal

from harness import topics
from harness.paths import ROOT
from links import logs
from moving.clients import Sender, records_of


@pytest.mark.long
@pytest.mark.timeout(900)
def test_the_migration_page_moves_a_running_producer(cluster, owned, tmp_path):
    source, target, terminal = cluster("kafka-4.3.1"), cluster(), owned(Terminal(tmp_path))
    topics.create(source.kafka, "orders", 3)
    sender = None
    for step in pages.read(ROOT / "docs/operating/kafka-migration.md"):
        if isinstance(step, pages.Output):
            terminal.expect(step)
        elif isinstance(step, pages.Command):
            if "finalize" in step.words:
                sender.end()
                logs.wait_equal(source.kafka, target.kafka, "orders", epochs=False)
            terminal.run(step.line.replace("old1:9092", source.kafka).replace("new1:9092", target.kafka))
            if "forward" in step.words:
                sender = Sender(target.kafka, "orders")
            if sender and not sender.ending.is_set():
                sender.progress(60)
    assert not target.status()
    assert records_of(target.kafka, "orders") == sorted(sender.acknowledged)
