"""A server's configuration file and directories, which Apache's server and Zoolog use in turn."""

import struct
import subprocess
import uuid
import zlib
from collections.abc import Mapping
from pathlib import Path

from harness import java
from harness.node import Node
from harness.paths import server_binary
from harness.peers import SINGLE_NODE, Peer
from moving.releases import CURRENT, jar_set

START_SECONDS = 90.0
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
ZOOKEEPER_MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"


def zoolog(*arguments: object) -> subprocess.CompletedProcess[str]:
    """Runs a command of Zoolog that ends by itself."""
    line = [str(server_binary()), *map(str, arguments)]
    return subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=START_SECONDS, check=False)


def succeeded(*arguments: object) -> str:
    """What such a command prints; it must end with 0."""
    done = zoolog(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def node_on(directory: Path, *files: Path, settings: Mapping[str, object] | None = None) -> Node:
    """A node that is configured by the files, with free ports for the listeners that they omit."""
    text = "".join(file.read_text() for file in files)
    keys = {line.partition("=")[0] for line in text.splitlines()}
    omitted = {"log.dirs": None} | dict.fromkeys(keys & {"clientPort", "listeners"})
    return Node(omitted | dict(settings or {}), folder=directory, files=files)


def snapshot_of(znodes: Mapping[str, str | None]) -> bytes:
    """The smallest snapshot of ZooKeeper with these paths and data."""

    def text(value: str | None) -> bytes:
        return struct.pack(">i", -1) if value is None else struct.pack(">i", len(value.encode())) + value.encode()

    nodes = b"".join(text(path) + text(data) + struct.pack(">q", -1) + bytes(60) for path, data in znodes.items())
    content = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, 0) + nodes + text("/")
    return content + struct.pack(">q", zlib.adler32(content)) + text("/")


class Place(Peer):
    """The place of one server."""

    def __init__(self, name: str, port: int, settings: Mapping[str, object]):
        super().__init__(name)
        self.port = port
        self.address = f"127.0.0.1:{port}"
        self.settings = dict(settings)
        self.file = self.folder / name
        self.data = self.folder / "data"
        self.node: Node | None = None

    def configure(self, changes: Mapping[str, object]) -> None:
        """Changes keys of the configuration file."""
        self.settings |= changes
        self.write(self.file.name, self.settings)

    def end_apache(self, how: str = "stop") -> None:
        """Stops or kills Apache's server."""
        process = self.process
        assert process is not None
        if how == "kill":
            process.kill()
        else:
            process.terminate()
        process.wait(START_SECONDS)

    def zoolog(self, *more: Path, settings: Mapping[str, object] | None = None) -> Node:
        """Launches Zoolog on the same file."""
        self.node = node_on(self.folder, self.file, *more, settings=settings).launch()
        return self.node

    def close(self) -> None:
        """Ends the running process, and removes the directories."""
        if self.node is not None:
            self.node.close()
        if self.process is not None:
            self.end_apache("kill")
        super().close()


class ZooKeeperPlace(Place):
    """That of a ZooKeeper server, which writes snapshots often. `members` are the ports of each server of an ensemble."""

    def __init__(self, port: int, number: int = 0, members: Mapping[int, int] | None = None, version: str = CURRENT):
        lines = {f"server.{one}": f"127.0.0.1:{first}:{first + 1}" for one, first in (members or {}).items()}
        common = {"tickTime": 2000, "initLimit": 20, "syncLimit": 10, "snapCount": 200, "maxSessionTimeout": 120_000}
        listener = {"clientPort": port, "clientPortAddress": "127.0.0.1", "admin.enableServer": "false"}
        super().__init__("zoo.cfg", port, lines | common | listener | {"extendedTypesEnabled": "true", "preAllocSize": 64})
        self.jars = jar_set(version)
        self.configure({"dataDir": self.data})
        self.data.mkdir()
        if members:
            (self.data / "myid").write_text(f"{number}\n")

    def start_apache(self) -> None:
        """Starts Apache's server."""
        self.spawn(java.command(self.jars, ZOOKEEPER_MAIN, self.file), self.port)

    def move_out(self) -> str:
        """Stops Zoolog, exports, and points the file to the result."""
        assert self.node is not None and self.node.stop() == 0
        output = succeeded("export", self.file, "--to-zookeeper", self.folder / "back")
        self.configure({"dataDir": self.folder / "back", "dataLogDir": self.folder / "back"})
        return output


class KafkaPlace(Place):
    """That of a Kafka with two log dirs."""

    def __init__(self, jars: str, port: int, settings: Mapping[str, object]):
        super().__init__("server.properties", port, SINGLE_NODE | {"offsets.topic.num.partitions": 3})
        self.jars = jars
        self.dirs = [self.folder / "d1", self.folder / "d2"]
        listeners = {"listeners": f"PLAINTEXT://{self.address}", "advertised.listeners": f"PLAINTEXT://{self.address}"}
        small = {"transaction.state.log.num.partitions": 3, "log.cleaner.dedupe.buffer.size": 2 << 20}
        self.configure(listeners | small | {"log.dirs": ",".join(map(str, self.dirs))} | dict(settings))

    def launch_apache(self) -> None:
        """Starts Apache's server, and doesn't wait."""
        line = java.command(self.jars, "kafka.Kafka", self.file, options=["-Xmx512m"])
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder)

    def start_apache(self) -> None:
        """Starts Apache's server."""
        self.spawn(java.command(self.jars, "kafka.Kafka", self.file, options=["-Xmx512m"]), self.port)

    def format(self, cluster: str) -> None:
        """Writes what kafka-storage.sh would, without a JVM of its own; Kafka does without bootstrap.checkpoint."""
        for directory in self.dirs:
            directory.mkdir()
            (directory / "meta.properties").write_text(f"version=1\ncluster.id={cluster}\nnode.id={self.settings['node.id']}\n")

    def export(self) -> str:
        """Exports, and points the file to the result."""
        output = succeeded("export", self.file, "--to-kafka", self.folder / "back")
        self.configure({"log.dirs": self.folder / "back"})
        return output


def kraft_places(first_port: int, count: int) -> list[KafkaPlace]:
    """The formatted places of a Kafka 4.3.1 whose nodes are brokers and controllers; they take two ports each."""
    ports = {number: first_port + 2 * (number - 1) for number in range(1, count + 1)}
    cluster = "A" + uuid.uuid4().hex[:20] + "A"
    places = []
    for number, port in ports.items():
        place = KafkaPlace("kafka-4.3.1", port, {
            "process.roles": "broker,controller",
            "node.id": number,
            "controller.quorum.voters": ",".join(f"{one}@127.0.0.1:{at + 1}" for one, at in ports.items()),
            "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
            "controller.listener.names": "CONTROLLER",
            "metadata.log.max.record.bytes.between.snapshots": 2000,
            "offsets.topic.replication.factor": count,
            "transaction.state.log.replication.factor": count,
        })
        place.format(cluster)
        places.append(place)
    return places
