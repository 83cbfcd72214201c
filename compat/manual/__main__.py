"""`python -m manual PAGE...`: runs the commands of pages, in a network namespace so that the ports they use are free.

A later page continues with the nodes and files of the earlier ones.
test_pages.py runs it by `unshare --map-root-user --net`.
"""

import fcntl
import re
import socket
import struct
import sys
import tempfile
from pathlib import Path

from harness import raw
from harness.paths import ROOT
from harness.waiting import wait_until
from manual import pages
from manual.terminal import Terminal

# The zoo.cfg of this page is for three hosts.
CLUSTER = Path("docs/operating/cluster-setup.md")
HOSTS = {f"zoo{number}": f"127.0.0.{number}" for number in (1, 2, 3)}


def raise_loopback() -> None:
    """A new network has its loopback device down."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as one:
        get_flags, set_flags, is_up = 0x8913, 0x8914, 0x1
        name, flags = struct.unpack("16sh", fcntl.ioctl(one, get_flags, struct.pack("16sh", b"lo", 0)))
        fcntl.ioctl(one, set_flags, struct.pack("16sh", name, flags | is_up))


def type_pages(terminal: Terminal, paths: list[Path]) -> None:
    """Every step in the order of the text."""
    steps = [step for path in paths for step in pages.read(path)]
    if not any(isinstance(step, pages.Command) and step.server for step in steps):
        # The page assumes that a node is running.
        terminal.start("zoolog")
    for step in steps:
        match step:
            case pages.File():
                (terminal.folder / step.name).write_text(step.content, encoding="utf-8")
            case pages.Stop():
                terminal.stop()
            case pages.Output():
                terminal.expect(step)
            case pages.Command(is_build=True):
                print(f"({step.line})", flush=True)
            case pages.Command(server=str(line)):
                terminal.start(line)
            case pages.Command(follows=True):
                terminal.follow(step.line)
            case pages.Command():
                terminal.run(step.line)
    terminal.stop()


def mode(address: str) -> str | None:
    """The mode that a node reports, or None until it responds."""
    try:
        found = re.search(r"^Mode: (\w+)$", raw.four_letters(address, "srvr", 5), re.MULTILINE)
    except OSError:
        return None
    return found and found[1]


def start_three_hosts(terminal: Terminal, zoo_cfg: str) -> None:
    """Starts the ensemble of a zoo.cfg that names zoo1 to zoo3; here they are three addresses of one host."""
    for number, address in enumerate(HOSTS.values(), 1):
        directory = terminal.folder / f"machine{number}"
        data = directory / "data"
        data.mkdir(parents=True)
        (data / "myid").write_text(f"{number}\n", encoding="utf-8")
        config = re.sub(r"^dataDir=.*$", f"dataDir={data}", zoo_cfg, flags=re.MULTILINE)
        for name, its_address in HOSTS.items():
            config = config.replace(name, its_address)
        (directory / "zoo.cfg").write_text(config, encoding="utf-8")
        # The nodes use the same ports, so on one host each must bind only its own address.
        terminal.start(
            f"zoolog serve {directory / 'zoo.cfg'} --override clientPortAddress={address} "
            f"--override listeners=PLAINTEXT://{address}:9092")
    wanted = ["follower", "follower", "leader"]
    addresses = [f"{address}:2181" for address in HOSTS.values()]
    wait_until(lambda: sorted(str(mode(server)) for server in addresses) == wanted, 60, f"the modes {wanted}", every=0.2)
    assert "[1, 2, 3]" in terminal.run("zkCli.sh -server 127.0.0.2:2181 ls /brokers/ids")
    terminal.stop()


def main(names: list[str]) -> None:
    """Runs the pages, whose paths are relative to the root of the checkout."""
    raise_loopback()
    paths = [ROOT / name for name in names]
    with tempfile.TemporaryDirectory(prefix="zoolog-manual-") as directory:
        terminal = Terminal(Path(directory))
        try:
            type_pages(terminal, paths)
            if ROOT / CLUSTER in paths:
                start_three_hosts(terminal, (terminal.folder / "zoo.cfg").read_text(encoding="utf-8"))
        finally:
            terminal.close()


if __name__ == "__main__":
    main(sys.argv[1:])
