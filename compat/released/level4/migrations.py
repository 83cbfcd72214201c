"""The directories of Apache's servers and of their successors, in each stage of a migration.

Apache's servers run only while the archive is made. The tests start nodes on all directories.
"""

import signal
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from harness import ports, raw
from harness.node import External, Node
from harness.paths import server_binary
from links import steps
from moving.new_hosts import NewHosts, prepare
from moving.rolling import Ensemble, connect
from moving.servers import START_SECONDS, kraft_places, succeeded
from released import data_dirs, listing
from released.contents import SESSION_MS
from released.level4 import states
from transactions.clients import committed

ZOOKEEPER_ARCHIVE = Path("level4") / "zookeeper-migrations.tar.xz"
KAFKA_ARCHIVE = Path("level4") / "kafka-migrations.tar.xz"
ROOT, TOPIC, GROUP = "/app", "orders", "billing"
ZOOKEEPER_SETTINGS = {"maxSessionTimeout": SESSION_MS, "standaloneEnabled": "false"}


def without_broker(ensemble: Ensemble) -> Ensemble:
    """Makes the nodes run only ZooKeeper, as the manual's procedure does."""
    ensemble.overrides["listeners"] = ""
    return ensemble


def znodes(client: KazooClient) -> dict[str, Any]:
    """The application's znodes with their data, stats and ACLs."""
    client.sync(ROOT)
    return listing.znodes(client, ROOT)


def finalize(ensemble: Ensemble) -> None:
    """Finalizes the migration, and waits until each node has deleted its state."""
    succeeded("migration", "finalize", "--zk", ensemble.hosts, "--yes")
    steps.eventually(lambda: any((place.data / ".zoolog_migration").exists() for place in ensemble.places.values()), False)


class _Application:
    """Changes znodes and opens a session in each stage, and records the directories of an ensemble."""

    def __init__(self, recorder: states.Recorder) -> None:
        self.recorder = recorder
        self.sessions: list[dict[str, Any]] = []
        self.znodes: dict[str, Any] = {}

    def write(self, ensemble: Ensemble) -> None:
        """Creates a persistent and an ephemeral znode. The session of the latter stays open."""
        address, name = ensemble.places[ensemble.leader()].address, len(self.sessions)
        with closing(connect(address)) as client:
            client.create(f"{ROOT}/item-", f"value {name}".encode(), sequence=True, makepath=True)
            session = raw.Session(address, timeout_ms=SESSION_MS)
            assert session.call(1, 1, raw.create_body(f"{ROOT}/owner-{name}", flags=1))[2] == 0
            session.close()
            self.sessions.append({"id": session.id, "password": session.password.hex()})
            self.znodes = znodes(client)
            client.stop()

    def record(self, state: str, ensemble: Ensemble, is_open: bool = True) -> None:
        """Records all servers as if they crashed. `is_open` says whether nodes on the directories are in a rolling migration."""
        places = ensemble.places.values()
        with states.frozen([*(it.process for it in places), *(it.node.process for it in places if it.node)]):
            directories = {f"node{number}/data": place.data for number, place in ensemble.places.items()}
            self.recorder.add(state, directories, {"is_open": is_open, "sessions": self.sessions, "znodes": self.znodes})


def _replacement(application: _Application) -> None:
    with closing(without_broker(Ensemble(3, settings=ZOOKEEPER_SETTINGS))) as ensemble:
        application.write(ensemble.start())
        first, second, third = ensemble.leader_last()
        prepare(ensemble, first)
        application.write(ensemble)
        application.record("prepared", ensemble, is_open=False)
        ensemble.places[first].end_apache()
        ensemble.wait_stage("waiting")
        application.write(ensemble)
        application.record("waiting", ensemble)
        for number, stage in ((second, "switched"), (third, "replaced")):
            ensemble.replace(number)
            ensemble.wait_stage(stage)
            application.write(ensemble)
            application.record(stage, ensemble)
        ensemble.revert(first)
        ensemble.wait_stage("switched")
        application.write(ensemble)
        application.record("one-reverted", ensemble)
        ensemble.revert(second)
        ensemble.wait_serving(first, second)
        application.write(ensemble)
        application.record("majority-reverted", ensemble)
        for number in (first, second):
            ensemble.replace(number)
        ensemble.wait_stage("replaced")
        finalize(ensemble)
        application.write(ensemble)
        application.record("finalized", ensemble, is_open=False)


def _new_hosts(application: _Application) -> None:
    """A node that only relays has no files, so the first state is that after the promotion."""
    with closing(Ensemble(1, settings=ZOOKEEPER_SETTINGS)) as old, closing(NewHosts(old, settings=ZOOKEEPER_SETTINGS)) as new:
        application.write(old.start())
        without_broker(new)
        new.follow().fence().wait_state("relaying")
        promoted = new.promote("--stop-command", new.stop_command(), "--max-pause", 30)
        assert promoted.returncode == 0, promoted.stderr
        new.wait_stage("replaced")
        new.kill_fences()
        application.record("old-host-fenced", old, is_open=False)
        application.write(new)
        application.record("new-hosts-promoted", new)
        finalize(new)
        application.write(new)
        application.record("new-hosts-finalized", new, is_open=False)


def kafka_node(directory: Path, binary: Path | None = None) -> Node:
    """A node with the ID of Kafka's broker."""
    settings = {"node.id": "1", "listeners": f"PLAINTEXT://127.0.0.1:{ports.block(1)}", "offsets.topic.num.partitions": "3"}
    return Node(data_dirs.SETTINGS | settings, directory / "node1", binary)


def read_kafka(node: Node) -> dict[str, Any]:
    """The records, the group's offset and a setting of the topic."""
    return {
        "records": committed(str(node.kafka), TOPIC),
        "offset": steps.committed(node, GROUP, TOPIC),
        "max.message.bytes": steps.config(node, TOPIC)["max.message.bytes"],
    }


def _kafka(recorder: states.Recorder, work: Path) -> None:
    """Apache Kafka is replaced in place. That node is then the source of a live copy."""
    (place,) = kraft_places(ports.block(2), 1)
    with closing(place), closing(kafka_node(work / "in-place")) as node, closing(kafka_node(work / "copy")) as copy:
        node.data.parent.mkdir(parents=True)
        place.dirs[0].rename(node.data)
        place.configure({"log.dirs": node.data, "log.retention.ms": -1})
        place.start_apache()
        old = External(zk=None, kafka=place.address)
        steps.cli(old)("topic", "create", TOPIC, "--partitions", 1, "retention.ms=-1", "max.message.bytes=123456")
        steps.write(old, TOPIC, "first", "second")
        steps.commit(old, GROUP, TOPIC, 1)
        place.end_apache()

        steps.write(node.start(START_SECONDS), TOPIC, "third")
        found = read_kafka(node)
        data_dirs.stop(node)
        recorder.add("in-place", {"node1/data": node.data}, found)

        copy.folder.mkdir(parents=True)
        source = ("--from-kafka", node.start().kafka)
        line = [server_binary(), "import", *copy.arguments(), *source]
        with subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as running:
            assert any("caught up" in output for output in running.stdout or ())
            running.send_signal(signal.SIGINT)
            assert running.wait(START_SECONDS) == 0
        recorder.add("copying", {"node1/data": copy.data, "source/node1/data": node.data}, found)
        succeeded("import", *copy.arguments(), *source, "--finish")
        recorder.add("copied", {"node1/data": copy.data}, found)


def make(_binary: Path, work: Path, target: Path) -> None:
    """Runs the migrations with the binary in ZOOLOG_BIN, and writes their archives and listings below `target`."""
    recorder = states.Recorder(work / "kafka")
    _kafka(recorder, work)
    recorder.save(target / KAFKA_ARCHIVE)
    recorder = states.Recorder(work / "zookeeper")
    _replacement(_Application(recorder))
    _new_hosts(_Application(recorder))
    recorder.save(target / ZOOKEEPER_ARCHIVE)
