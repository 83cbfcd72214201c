"""The command line of Apache ZooKeeper 3.9.5."""

import re

from harness import java

MAIN = "org.apache.zookeeper.ZooKeeperMain"


class Cli:
    """Runs commands in one session and gives the output of each.

    `events` are the watch events of the last run as (type, path). A thread of its own prints them, so which command's output
    they fall into is chance, and their order is not.
    """

    def __init__(self, address: str) -> None:
        self.address = address
        self.events: list[tuple[str, str]] = []

    def __call__(self, *commands: str) -> list[str]:
        """Run the commands in their order."""
        marked: list[str] = []
        for number, command in enumerate(commands):
            # A marker's error message separates the outputs of two commands.
            marked += [command, f"get /--mark-{number}"]
        # Without waiting, the connection event, which another thread prints, may appear between the responses.
        connect = ["-waitforconnection", "-server", self.address]
        done = java.run("zookeeper-3.9.5", MAIN, *connect, stdin="\n".join([*marked, "quit", ""]), merge=True, check=False)
        self.events = re.findall(r"WatchedEvent state:SyncConnected type:(\w+) path:(/\S+)", done.stdout)
        outputs: list[str] = []
        rest = done.stdout.split("JLine support is disabled\n", 1)[1]
        for number in range(len(commands)):
            output, _, rest = rest.partition(f"Node does not exist: /--mark-{number}\n")
            outputs.append(output.strip())
        return outputs
